//! Carries out what an operator does, through the control channels of the machines.

use super::Machine;
use crate::run::order::{Admin, Event, Outcome};
use crate::systems::daemons::Membership;
use crate::testbed::machines::control::{Request, Response};

impl Machine<'_> {
    /// Sends a node's machine the request of a fault.
    pub(super) fn administer(&mut self, fault: u32, node: usize, admin: Admin) {
        let request = match admin {
            Admin::Run { action, peer } => {
                let (folder, names) = (self.setup.folder, &self.setup.plan.nodes);
                let (cluster, data) = (Membership { names, node, is_new: false }, folder.data(&names[node]));
                let real = self.setup.launch.real.as_ref().expect("a valid plan has actions for real systems only");
                match real.action(&action, cluster, peer, &data) {
                    Ok(program) => Request::Run { fault, program },
                    Err(error) => return self.refuse(fault, node, error.to_string()),
                }
            }
            Admin::Cancel => Request::Cancel { fault },
            Admin::Terminate => Request::Terminate { fault },
        };
        if !self.seats[node].life.as_ref().is_some_and(|life| life.request(&request)) {
            self.refuse(fault, node, "the machine does not take requests".to_owned());
        }
    }

    /// Passes a machine's response on to the conductor.
    pub(super) fn responded(&mut self, node: usize, response: Response) {
        let (fault, outcome) = match response {
            Response::Ran { fault, status: Some(status), output } => (fault, Outcome::Ran { status, output }),
            Response::Ran { fault, status: None, output } => (fault, Outcome::Refused(output)),
            Response::Terminated { fault, statuses, is_complete } => {
                (fault, Outcome::Terminated { statuses, is_complete })
            }
        };
        self.notify(Event::Administered { fault, node, outcome });
    }

    fn refuse(&mut self, fault: u32, node: usize, why: String) {
        self.notify(Event::Administered { fault, node, outcome: Outcome::Refused(why) });
    }
}
