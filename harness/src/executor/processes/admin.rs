//! Carries out what an operator does, through the control channels of the machines.

use std::io;

use super::Machine;
use crate::run::order::{Admin, Event, Outcome};
use crate::systems::daemons::{AdminCommand, Extent, Membership};
use crate::testbed::machines::control::{Request, Response};

impl Machine<'_> {
    /// Sends a node's machine the request of a fault.
    pub(super) fn administer(&mut self, fault: u32, node: usize, admin: Admin) {
        let run = |which, peer| self.admin_command(fault, &which, node, peer);
        let request = match admin {
            Admin::Run { action, peer } => run(AdminCommand::Action(action), peer),
            Admin::SetUp(step) => run(AdminCommand::Setup(step), node),
            Admin::Remove(peer) => run(AdminCommand::Remove, peer),
            Admin::Add(peer) => run(AdminCommand::Add, peer),
            Admin::Promote(peer) => run(AdminCommand::Promote, peer),
            Admin::Upgrade(key) => run(AdminCommand::Upgrade(key), node),
            Admin::CheckReady => run(AdminCommand::Ready, node),
            Admin::Cancel => Ok(Request::Cancel { fault }),
            Admin::Terminate => Ok(Request::Terminate { fault }),
            Admin::Daemon(daemon, order) => Ok(Request::Order { fault, daemon, order }),
        };
        match request {
            Ok(request) if self.seats[node].life.as_ref().is_some_and(|life| life.request(&request)) => {}
            Ok(_) => self.refuse(fault, node, "the machine does not take requests".to_owned()),
            Err(error) => self.refuse(fault, node, error.to_string()),
        }
    }

    fn admin_command(&self, fault: u32, which: &AdminCommand, node: usize, peer: usize) -> io::Result<Request> {
        let (folder, plan) = (self.setup.folder, self.setup.plan);
        let real = self.launch_of(node).real.as_ref().expect("a valid plan has commands for real systems only");
        let cluster = (Membership { names: &plan.nodes, node, is_new: false }, self.conductor.view());
        let mut program = real.admin_command(which, cluster, peer, &folder.data(&plan.nodes[node]))?;
        program.environment.insert(super::berth::WORKLOAD.to_owned(), plan.workload.clone());
        Ok(Request::Run { fault, program })
    }

    /// Passes a machine's response on to the conductor.
    pub(super) fn responded(&mut self, node: usize, response: Response) {
        // What was logged until now belongs to the time of the fault.
        self.read_logs(node, Extent::Piece);
        let (fault, outcome) = match response {
            Response::Ended { daemon, status, is_terminated: true } => {
                return self.conductor.add_status(node, &daemon, &status);
            }
            Response::Ended { daemon, status, .. } => return self.seats[node].ended_daemon = Some((daemon, status)),
            Response::Ran { fault, status: Some(status), output } => (fault, Outcome::Ran { status, output }),
            Response::Ran { fault, status: None, output } => (fault, Outcome::Refused(output)),
            Response::Done { fault, effect } => (fault, effect.map_or_else(Outcome::Refused, Outcome::Done)),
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
