//! Writes the end of an item's plan, which checks what the fault did to its victim. Healthy replicas would repair the
//! victim unnoticed, so they are isolated, one group after the other.
//!
//! `add_ending` is called once the fault has struck. Nothing runs here: the methods of [`Script`] only add entries to
//! the plan, at its current time.

use super::injection::{FaultMode, Injection};
use super::script::{RequestMix, Script};
use super::situations::{FEW_WRITES, State};
use crate::plan::{Call, Condition, Kind, LEADER};
use crate::setting::Role;

/// The number of requests during a stall or a cut.
const REQUESTS_DURING_FAULT: u64 = 30;
/// The number of small records that fill a page. A full disk only refuses a write that needs a new page.
pub(super) const PAGE_OF_WRITES: u64 = 150;

impl Script<'_> {
    /// Writes the checks that follow the item's fault. `fault` is that fault with its id, or `None` for a recording.
    pub(crate) fn add_ending(&mut self, fault: Option<(&Injection, u32)>) {
        let mode = fault.map(|(injection, _)| &injection.mode);
        let victim = [self.victim.clone()];
        let mut fault_keeping_victim_down = fault.and_then(|(injection, id)| self.wait_out_fault(injection, id));
        self.contend_for_locks();
        if matches!(self.situation.state, State::FirstStart | State::Joins | State::Leaves) {
            // These situations can only finish with all nodes running.
            if let Some(id) = fault_keeping_victim_down.take() {
                self.heal(id);
            }
            self.warm_up_again();
        }

        // Restart a victim that has not crashed, because its memory may hide what it has lost on its disk.
        if mode.is_none_or(|mode| !mode.crashes()) && self.situation.state != State::Leaves && !self.is_baseline(mode) {
            self.wait(Condition::Served(victim.to_vec()), None);
            self.read(&victim);
            // As in random plans, a restart is part of an I/O error, even if no crash was selected.
            let lacks_crash = matches!(mode, Some(FaultMode::Error)) && self.allowed_crash().is_none();
            if lacks_crash && self.builder.may_crash_and_restart(&victim[0]) {
                self.builder.reserve_crash(&victim[0]);
                self.add_fault(self.now(), None, Kind::Restart { node: victim[0].clone() });
            } else {
                self.restart(&victim[0]);
            }
        }

        // Bring the victim back while the replicas that could repair it are isolated.
        let (up_to_date, rest) = if self.has_failover() { self.minorities_by_freshness() } else { Default::default() };
        self.isolate_only(&up_to_date);
        if let Some(id) = fault_keeping_victim_down {
            self.heal(id);
        }
        self.check_service();

        // Those replicas have now missed writes. Isolate the other minority, so that only the victim has all writes,
        // and has to lead.
        let mut has_restarted = false;
        if !rest.is_empty() {
            self.isolate_only(&rest);
            self.check_service();
        } else if mode.is_some_and(FaultMode::loses_data) {
            has_restarted = self.move_leadership();
        }

        // A recovery may leave damage that only the next one meets.
        if mode.is_some_and(|mode| {
            mode.loses_data() || matches!(mode, FaultMode::Exact(_)) || mode.crashes() && self.nodes().len() == 1
        }) {
            self.isolate_only(&[]);
            if !has_restarted {
                self.restart(&victim[0]);
            }
        }
    }

    /// Runs the actions that may move the leadership. Where no node may be isolated, only they can make the victim
    /// lead. Returns whether the victim was restarted first.
    fn move_leadership(&mut self) -> bool {
        // An action that any node accepts can still ask the leader to step down.
        let has_leader_action = self.builder.actions.iter().any(|action| action.on == Role::Leader);
        let elects_leaders = self.has_failover() && self.builder.setting.leader;
        let runs_on = if elects_leaders && !has_leader_action { Role::Any } else { Role::Leader };
        let actions = Vec::from_iter(self.builder.actions.iter().filter(|action| action.on == runs_on).cloned());

        if actions.is_empty() || !self.situation.allows_damage() || self.nodes().len() == 1 {
            return false;
        }

        let victim = self.victim.clone();
        // Such an action may also be maintenance, and repair damage that only the next start would meet.
        if !has_leader_action {
            self.restart(&victim);
            self.check_service();
        }

        // An election may go to any other node. Once the victim has won, the remaining rounds would only depose it.
        let rounds = if self.nodes().len() > 2 { self.nodes().len() } else { 1 };
        for (nth, action) in (0..rounds).flat_map(|_| &actions).enumerate() {
            // The run skips this action if the victim leads already.
            let is_optional = nth > 0 && self.builder.setting.leader;
            if is_optional {
                self.wait_for(vec![Condition::Leads(victim.clone())], 0);
            }
            let id = if has_leader_action {
                let peer = Some(victim.clone());
                self.add_fault(
                    self.now(),
                    None,
                    Kind::Action { name: action.name.clone(), node: LEADER.to_owned(), peer },
                )
            } else {
                self.add_action(&action.name, &victim)
            };
            if is_optional {
                self.builder.plan.scenes.last_mut().expect("it was just added").skips.push(id);
            }
            self.wait(Condition::Fault(id), None);
            self.check_service();
        }
        !has_leader_action
    }

    /// Waits or sends requests while the fault `id` takes effect. Returns the id if that fault keeps the victim down.
    fn wait_out_fault(&mut self, injection: &Injection, id: u32) -> Option<u32> {
        let has_led =
            self.situation.starts_as_leader() && !matches!(self.situation.state, State::IsDeposed | State::FirstStart);
        match injection.mode {
            FaultMode::Stall | FaultMode::Cut(_) => {
                self.send(&self.connected_nodes(), REQUESTS_DURING_FAULT, Some(self.outage_us()), RequestMix::Usual)
            }
            FaultMode::Error if injection.call() == Some(Call::Write) => {
                self.send(&self.connected_nodes(), PAGE_OF_WRITES, None, RequestMix::WritesOnly)
            }
            FaultMode::Error => self.send(
                &self.connected_nodes(),
                FEW_WRITES,
                Some(self.builder.percent_of_patience(50)),
                RequestMix::WritesOnly,
            ),
            FaultMode::Action(_) => {}
            FaultMode::Blackout => return Some(id),
            _ => {
                // A new leader goes on without what the old one may not have passed on.
                if has_led && self.has_failover() && self.nodes().len() > 1 && !self.situation.prelude.peer_lags {
                    self.wait(Condition::Served(self.connected_peers()), None);
                }
                return Some(id);
            }
        }
        self.heal(id);
        None
    }

    /// Whether the item records ordinary service or a start. Other items depend on those recordings, so a bug in
    /// recovery must not spoil them.
    fn is_baseline(&self, mode: Option<&FaultMode>) -> bool {
        let is_service =
            matches!(self.situation.state, State::Follows | State::Leads) && self.situation.prelude.writes == 0;
        mode.is_none() && (is_service || matches!(self.situation.state, State::Recovers | State::FirstStart))
    }

    fn warm_up_again(&mut self) {
        self.wait_until_it_works();
        self.write(self.nodes(), FEW_WRITES);
        self.send_each_kind();
        self.wait(Condition::Answered(self.nodes().to_vec()), None);
    }

    /// Two minorities without the victim: the one that certainly has all writes, and the rest. Both are empty if no
    /// node can be isolated.
    pub(crate) fn minorities_by_freshness(&self) -> (Vec<String>, Vec<String>) {
        let up_to_date = match self.situation.state {
            State::Leaves | State::FirstStart => return Default::default(),
            _ if self.allowed_isolation().is_none() || !self.has_peers() => return Default::default(),
            State::Votes => self.minority(),
            _ if self.situation.starts_as_leader() => self.minority(),
            _ => self.first_minority(),
        };
        let rest = self
            .nodes()
            .iter()
            .filter(|node| !up_to_date.contains(node) && **node != self.victim)
            .take(up_to_date.len())
            .cloned()
            .collect();
        (up_to_date, rest)
    }

    /// Reads from the victim, and sends writes to the nodes that are not isolated.
    fn check_service(&mut self) {
        let connected = self.connected_nodes();
        let victim = [self.victim.clone()];
        self.wait(Condition::Ready, None);
        self.ending.push(self.builder.plan.scenes.len());
        self.wait(Condition::Served(connected.clone()), None);
        self.read(&victim);
        self.write(&connected, 2);
    }
}
