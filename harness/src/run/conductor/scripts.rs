//! Routes the requests of the user's scripts, and does what they need of the nemesis, the tests and the nodes.

use std::sync::Arc;

use serde_json::json;

use super::Conductor;
use crate::run::nemesis::NotApplied;
use crate::run::scripts::faults::poll_wait;
use crate::run::scripts::{Response, Wait};
use crate::run::user_tests::UserTests;
use crate::run::user_tests::execution::Origin;

impl Conductor<'_> {
    /// Handles a line of a connection, which sends no other until it has the reply.
    pub(super) fn handle_script_line(&mut self, connection: u64, line: &[u8]) {
        let response = self.with_scripts(|scripts, cx| scripts.handle_line(connection, line, cx));

        // Over this socket, a test can reach a server without sending packets. So from now on, a lack of packets does
        // not show that the user's tests never used the system.
        if self.scripts.is_in_use {
            self.user_tests.note_bypass();
        }
        self.respond(connection, response);
    }

    /// Does what a request still needs of the run, and replies to its connection or lets that wait.
    fn respond(&mut self, connection: u64, response: Result<Response, String>) {
        let reply = match response {
            Ok(Response::Reply(fields)) => Ok(fields),
            Ok(Response::Wait(wait)) => return self.scripts.waits.push((connection, wait)),
            Ok(Response::Execute { test, node, command }) => {
                return self.with_user_tests(|tests, cx| {
                    tests.start_execution(*test, node, Origin::Script { connection }, command, cx)
                });
            }
            Ok(Response::Stop) => {
                self.with_user_tests(UserTests::end_script);
                Ok(json!({}))
            }
            Ok(Response::Indicate(node, indication)) => {
                self.handle_indication(node, indication);
                Ok(json!({}))
            }
            Ok(Response::OutOfPhase(why)) => {
                // A test that fails because of this refusal must not count against the system.
                self.user_tests.excuse_load(why);
                Err(why.to_owned())
            }
            Err(error) => Err(error),
        };
        self.out.reply(connection, reply);
    }

    /// Begins the faults whose turn has come, and answers those who have waited.
    pub(super) fn advance_scripts(&mut self) {
        for (connection, wait) in std::mem::take(&mut self.scripts.waits) {
            let response = match wait {
                Wait::Queued(id) => self.try_to_begin(id).map(Response::Wait),
                wait => poll_wait(wait, &self.run, &self.nemesis, &self.out),
            };
            self.respond(connection, response);
        }
    }

    /// Injects a fault if its turn has come, and returns what to wait for next. One that cannot begin is forgotten.
    fn try_to_begin(&mut self, id: u32) -> Result<Wait, String> {
        let fault = &Arc::clone(&self.scripts.faults[&id]);
        let begun = if !self.run.is_in_main_phase() {
            Err("the fault phase is over".to_owned())
        } else if self.with_nemesis(|nemesis, cx| nemesis.is_next_in_line(fault, cx)) {
            self.with_nemesis(|nemesis, cx| nemesis.try_to_inject(fault, cx)).map_err(|NotApplied(reason)| reason)
        } else {
            return Ok(Wait::Queued(id));
        };

        if begun.is_err() {
            self.scripts.forget(id);
        }
        begun.map(|()| Wait::InForce(id))
    }
}
