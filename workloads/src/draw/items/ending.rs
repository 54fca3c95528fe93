//! The end of an item's plan. Healthy copies would repair the victim unseen, so they are taken away, one group after the other.

use super::injection::{Injection, Mode};
use super::script::Script;
use super::situations::{FEW, State};
use crate::plan::{Call, Condition, Kind, LEADER};
use crate::setting::Role;

/// So many requests come during a stall or a cut.
const DURING: u64 = 30;
/// So many small records fill a page. A full disk only refuses a write that needs a new one.
pub(super) const PAGE_OF_WRITES: u64 = 150;

impl Script<'_> {
    /// Ends the plan after this fault, which has this id.
    pub fn end(&mut self, fault: Option<(&Injection, u32)>) {
        let (mode, victim) = (fault.map(|(injection, _)| &injection.mode), [self.victim.clone()]);
        let mut down = fault.and_then(|(injection, id)| self.outlast(injection, id));
        self.contend();
        if matches!(self.situation.state, State::FirstStart | State::Joins | State::Leaves) {
            // These need all nodes to come to their end.
            down.take().into_iter().for_each(|id| self.lift(id));
            self.open_again();
        }
        // What a node has in memory may hide what it has lost on its disk.
        if mode.is_none_or(|mode| !mode.crashes()) && self.situation.state != State::Leaves && !self.is_baseline(mode) {
            self.wait(Condition::Served(victim.to_vec()), None);
            self.read(&victim);
            // As in random plans, a restart is part of an I/O error, even if no crash was selected.
            let lacks_crash = matches!(mode, Some(Mode::Error)) && self.crash().is_none();
            if lacks_crash && self.draft.recovers() && self.draft.reserve_crash(&victim[0]) {
                self.add(self.now(), None, Kind::Restart { node: victim[0].clone() });
            } else {
                self.restart(&victim[0]);
            }
        }
        let (best, rest) = if self.has_failover() { self.copies() } else { Default::default() };
        self.isolate_only(&best);
        down.into_iter().for_each(|id| self.lift(id));
        self.serve();
        // Now the best copies lag. Without the rest, only the victim has all writes, and has to lead.
        let mut has_restarted = false;
        if !rest.is_empty() {
            self.isolate_only(&rest);
            self.serve();
        } else if mode.is_some_and(Mode::loses_data) {
            has_restarted = self.hand_over();
        }
        // A recovery may leave damage that only the next one meets.
        if mode.is_some_and(|mode| {
            mode.loses_data() || matches!(mode, Mode::Exact(_)) || mode.crashes() && self.nodes().len() == 1
        }) {
            self.isolate_only(&[]);
            if !has_restarted {
                self.restart(&victim[0]);
            }
        }
    }

    /// Runs the actions that may move the leadership. Where no node may be taken away, only they can make the victim lead.
    /// Returns whether it has restarted the victim first.
    fn hand_over(&mut self) -> bool {
        // An action that any node accepts can still ask the leader to step down.
        let has_leader_action = self.draft.actions.iter().any(|action| action.on == Role::Leader);
        let elects = self.has_failover() && self.draft.setting.leader;
        let role = if elects && !has_leader_action { Role::Any } else { Role::Leader };
        let actions = Vec::from_iter(self.draft.actions.iter().filter(|action| action.on == role).cloned());

        if actions.is_empty() || !self.situation.allows_damage() || self.nodes().len() == 1 {
            return false;
        }

        let victim = self.victim.clone();
        // Such an action may also be maintenance, and repair damage that only the next start would meet.
        if !has_leader_action {
            self.restart(&victim);
            self.serve();
        }

        // An election may go to any other node. Once the victim has won, the remaining rounds would only depose it.
        let rounds = if self.nodes().len() > 2 { self.nodes().len() } else { 1 };
        for (nth, action) in (0..rounds).flat_map(|_| &actions).enumerate() {
            let is_optional = nth > 0 && self.draft.setting.leader;
            if is_optional {
                self.wait_for(vec![Condition::Leads(victim.clone())], 0);
            }
            let id = if has_leader_action {
                let peer = Some(victim.clone());
                self.add(self.now(), None, Kind::Action { name: action.name.clone(), node: LEADER.to_owned(), peer })
            } else {
                self.act(&action.name, &victim)
            };
            if is_optional {
                self.draft.plan.scenes.last_mut().expect("it was just added").skips.push(id);
            }
            self.wait(Condition::Fault(id), None);
            self.serve();
        }
        !has_leader_action
    }

    /// Lets a fault have its time. Returns its id if it keeps the victim down.
    fn outlast(&mut self, injection: &Injection, id: u32) -> Option<u32> {
        let has_led =
            self.situation.is_of_leader() && !matches!(self.situation.state, State::IsDeposed | State::FirstStart);
        match injection.mode {
            Mode::Stall | Mode::Cut(_) => self.send(&self.present(), DURING, Some(self.outage_us()), false),
            Mode::Error if injection.call() == Some(Call::Write) => {
                self.send(&self.present(), PAGE_OF_WRITES, None, true)
            }
            Mode::Error => self.send(&self.present(), FEW, Some(self.draft.percent(50)), true),
            Mode::Action(_) => {}
            Mode::Blackout => return Some(id),
            _ => {
                // A new leader goes on without what the old one may not have passed on.
                if has_led && self.has_failover() && self.nodes().len() > 1 && !self.situation.prelude.peer_lags {
                    self.wait(Condition::Served(self.others()), None);
                }
                return Some(id);
            }
        }
        self.lift(id);
        None
    }

    /// Whether it records ordinary service or a start. Other items depend on that, so a flaw in recoveries must not spoil it.
    fn is_baseline(&self, mode: Option<&Mode>) -> bool {
        let is_service =
            matches!(self.situation.state, State::Follows | State::Leads) && self.situation.prelude.writes == 0;
        mode.is_none() && (is_service || matches!(self.situation.state, State::Recovers | State::FirstStart))
    }

    fn open_again(&mut self) {
        self.wait_until_it_works(false);
        self.write(self.nodes(), FEW);
        self.send_each_kind();
        self.wait(Condition::Answered(self.nodes().to_vec()), None);
    }

    /// Two minorities without the victim: the one that is sure to have all writes, and the rest.
    pub fn copies(&self) -> (Vec<String>, Vec<String>) {
        let best = match self.situation.state {
            State::Leaves | State::FirstStart => return Default::default(),
            _ if self.isolation().is_none() || !self.has_peers() => return Default::default(),
            State::Votes => self.minority(),
            _ if self.situation.is_of_leader() => self.minority(),
            _ => self.first_minority(),
        };
        let rest = self
            .nodes()
            .iter()
            .filter(|node| !best.contains(node) && **node != self.victim)
            .take(best.len())
            .cloned()
            .collect();
        (best, rest)
    }

    /// Lets the nodes that are there take writes, and reads the victim.
    fn serve(&mut self) {
        let (present, victim) = (self.present(), [self.victim.clone()]);
        self.wait(Condition::Ready, None);
        self.ending.push(self.draft.plan.scenes.len());
        self.wait(Condition::Served(present.clone()), None);
        self.read(&victim);
        self.write(&present, 2);
    }
}
