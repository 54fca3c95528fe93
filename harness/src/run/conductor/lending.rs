//! Lends the larger parts their contexts, and applies their notices.
//!
//! A part can't call the conductor, which is borrowed meanwhile. So it returns notices, which the conductor applies in
//! their order as soon as the call is over. Ops and commands never wait for that.

use temblor_workloads::workloads::RequestEnd;

use super::Conductor;
use crate::run::nemesis::Nemesis;
use crate::run::nodes::Nodes;
use crate::run::phases::scenes::Scenes;
use crate::run::phases::{Checks, Phase, scenes};
use crate::run::requests::{EndProgress, Requests};
use crate::run::scripts::Scripts;
use crate::run::user_tests::UserTests;
use crate::run::{nemesis, nodes, requests, scripts, user_tests};

impl Conductor<'_> {
    /// Calls the nemesis, and then does what it has asked for.
    pub(super) fn with_nemesis<T>(&mut self, call: impl FnOnce(&mut Nemesis, &mut nemesis::Context<'_>) -> T) -> T {
        let mut cx = nemesis::Context {
            now_ns: self.run.now_ns,
            are_faults_paused: self.scripts.are_faults_paused(&self.run),
            last_write: self.checks.recovery.last_write,
            run: &self.run,
            clients: &self.requests.clients,
            scripts: &self.scripts,
            nodes: &mut self.nodes,
            recorder: &mut self.out.recorder,
            outbox: &mut self.out.outbox,
            schedule: &mut self.schedule,
            triggers: &mut self.triggers,
            command_timers: &mut self.command_timers,
            notices: Vec::new(),
        };
        let result = call(&mut self.nemesis, &mut cx);
        let notices = cx.notices;
        self.apply_notices(notices);
        result
    }

    fn apply_notices(&mut self, notices: Vec<nemesis::Notice>) {
        for notice in notices {
            match notice {
                nemesis::Notice::Disruption => self.note_possible_data_loss(),
                nemesis::Notice::ProlongHeal(until_ns) => self.run.phases.prolong_heal(until_ns),
                nemesis::Notice::NodeRestarted => self.reached.restarts += 1,
                nemesis::Notice::DaemonRestarted => {
                    self.reached.restarts += 1;
                    self.run.phases.daemons_ready_ns = self.run.now_ns + self.run.task.ready_ns();
                }
                nemesis::Notice::Left(node) => self.obligations.exempt(node),
                nemesis::Notice::Joined(node) => self.obligations.record_join(node),
                nemesis::Notice::Explain { node, what } => {
                    self.nodes.report_misbehaviour(node, what, &self.run, &mut self.out)
                }
                nemesis::Notice::Acted { name, result } => self.reached.count_action(&name, result),
                nemesis::Notice::Crashed(id) => self.coverage.crashes.push(id.into()),
                nemesis::Notice::Incomplete(id) => self.coverage.incomplete.push(id),
                nemesis::Notice::Note(note) => self.out.notes.push(note),
                nemesis::Notice::NoteOnce(note) => self.out.note_once(note),
                nemesis::Notice::Write(node) => {
                    self.with_requests(|requests, cx| requests.send_conflicting_write(node, cx))
                }
                nemesis::Notice::Inject(fault) => self.inject(&fault),
                nemesis::Notice::Wake(id) => self.with_nemesis(|nemesis, cx| nemesis.on_timer(id, cx)),
            }
        }
    }

    /// Calls the requests, and then passes on what has become of them.
    pub(super) fn with_requests<T>(&mut self, call: impl FnOnce(&mut Requests, &mut requests::Context<'_>) -> T) -> T {
        self.with_checks(|_, requests, cx| call(requests, cx))
    }

    /// Calls a check that sends requests, and then passes on what has become of those.
    pub(super) fn with_checks<T>(
        &mut self,
        call: impl FnOnce(&mut Checks, &mut Requests, &mut requests::Context<'_>) -> T,
    ) -> T {
        let mut cx = requests::Context {
            end_progress: self.end_progress(),
            run: &self.run,
            nodes: &mut self.nodes,
            obligations: &mut self.obligations,
            schedule: &mut self.schedule,
            out: &mut self.out,
            notices: &mut self.request_notices,
        };
        let result = call(&mut self.checks, &mut self.requests, &mut cx);

        let mut notices = std::mem::take(&mut self.request_notices);
        for notice in notices.drain(..) {
            self.apply_request_notice(notice);
        }
        self.request_notices = notices;
        result
    }

    fn apply_request_notice(&mut self, notice: requests::Notice) {
        match notice {
            requests::Notice::Succeeded(pending) => self.checks.recovery.record_success(self.run.now_ns, pending),
            requests::Notice::Answered(pending) => self.checks.final_reads.answer(pending.node, pending.asked),
            requests::Notice::Classified(pending, end) => {
                if end == RequestEnd::Served {
                    self.checks.episode_keys.note_served(pending);
                }
                self.coverage.record_service(pending, end, &self.run, &self.nodes);
            }
            requests::Notice::Completed(pending, completed) => {
                self.checks.final_writes.record_outcome(pending, completed, &self.run)
            }
            requests::Notice::FinalReadRefused(node) => self.checks.final_reads.note_refusal(node),
            requests::Notice::Progress => self.checks.recovery.settle_restart_ns = self.run.now_ns,
            requests::Notice::SeriesContinues => self.prolong_reading(),
        }
    }

    pub(super) fn end_progress(&self) -> EndProgress {
        EndProgress {
            last_request_before_heal: self.checks.recovery.last_request_before_heal,
            have_final_reads_begun: self.checks.final_reads.have_begun(),
            compares_before_final_writes: self.replicas.is_before_final_writes,
            is_writing_keys: self.checks.final_writes.is_writing,
            will_faulty_nodes_return: self.will_faulty_nodes_return(),
        }
    }

    /// Calls the user's tests, and then changes the phase as they have asked.
    pub(super) fn with_user_tests<T>(
        &mut self,
        call: impl FnOnce(&mut UserTests, &mut user_tests::Context<'_>) -> T,
    ) -> T {
        let mut cx = user_tests::Context {
            run: &self.run,
            nemesis: &self.nemesis,
            scripts: &self.scripts,
            nodes: &mut self.nodes,
            suite: &mut self.suite,
            clients: &mut self.requests.clients,
            lag_samples: &mut self.lag_samples,
            out: &mut self.out,
            notices: Vec::new(),
        };
        let result = call(&mut self.user_tests, &mut cx);

        for notice in cx.notices {
            match notice {
                user_tests::Notice::EndMainPhase => {
                    if self.run.is_in_main_phase() {
                        self.run.phases.current = Phase::Main(self.run.now_ns);
                    }
                }
                user_tests::Notice::SkipScenes => self.run.phases.scenes.is_cut_short = true,
                user_tests::Notice::CutShort(why) => self.cut_short(why),
                user_tests::Notice::FailedStart => self.run.phases.has_failed_start = true,
                user_tests::Notice::RunOver => self.run.phases.current = Phase::Over,
            }
        }
        result
    }

    pub(super) fn with_scripts<T>(&mut self, call: impl FnOnce(&mut Scripts, &mut scripts::Context<'_>) -> T) -> T {
        let mut cx = scripts::Context {
            running_commands: self.user_tests.script_commands(),
            run: &self.run,
            nodes: &self.nodes,
            nemesis: &self.nemesis,
            suite: &mut self.suite,
            clients: &mut self.requests.clients,
            schedule: &mut self.schedule,
            out: &mut self.out,
        };
        call(&mut self.scripts, &mut cx)
    }

    pub(super) fn with_scenes<T>(&mut self, call: impl FnOnce(&mut Scenes, &mut scenes::Context<'_>) -> T) -> T {
        let mut cx = scenes::Context {
            run: &self.run,
            nodes: &self.nodes,
            nemesis: &self.nemesis,
            scripts: &self.scripts,
            user_tests: &self.user_tests,
            triggers: &self.triggers,
            requests: &self.requests,
            recovery: &self.checks.recovery,
            connections: &self.connections,
            readiness: &mut self.readiness,
            out: &mut self.out,
        };
        call(&mut self.scenes, &mut cx)
    }

    pub(super) fn with_nodes<T>(&mut self, call: impl FnOnce(&mut Nodes, &mut nodes::outputs::Context<'_>) -> T) -> T {
        let mut cx = nodes::outputs::Context {
            run: &self.run,
            obligations: &mut self.obligations,
            schedule: &mut self.schedule,
            out: &mut self.out,
        };
        call(&mut self.nodes, &mut cx)
    }
}
