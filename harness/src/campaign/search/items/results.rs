//! Decides from a finished run whether each of its items has held, has failed or was not met, and records that.
//!
//! `Worklist::end` calls `record_run`. The run's [`ItemPlan`] has an episode and faults for each item, and [`Observed`]
//! says what really happened. The results and recordings go into the search's [`Knowledge`], and the worklist's own
//! `chain_length` adapts to them.

use temblor_workloads::draw::items::{Episode, Item, ItemPlan, Step};

use super::{CHAIN_LENGTH_MAX, Worklist, key, key_for, now};
use crate::campaign::records::record::RunLine;
use crate::campaign::records::status::RunMark;
use crate::campaign::search::chains;
use crate::campaign::search::failed_recoveries::RecoveryGoal;
use crate::campaign::search::learned::Recording;
use crate::campaign::search::source::{Knowledge, PlannedRun};
use crate::campaign::settings::cells::Cell;
use crate::run::coverage::behaviours::Observed;
use crate::runner::sources::worklist::Outcome;

/// This many scenes after a situation may still show its events, because logs are read at intervals.
const LATE_SCENES: usize = 3;

/// Why an item was not met. `in_words` explains each reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Miss {
    NoPlan,
    NoSituation,
    NoEffect,
    OtherState,
    NoEnding,
    NoData,
    NoReturn,
    PossibleLoss,
    Untested,
    NoVerdict,
    OtherCall,
    UnreadWrites,
    UnreadEpisode,
}

impl Miss {
    fn in_words(self) -> &'static str {
        match self {
            Self::NoPlan => "no plan for it fits the model and the selected faults",
            Self::NoSituation => "its situation did not come about; check the patterns for leaders and events",
            Self::NoEffect => "its fault had no effect, or its step never happened",
            Self::OtherState => "its fault did not leave the crash state that screening had found",
            Self::NoEnding => "the nodes that had to serve after the fault did not do so in time",
            Self::NoData => "no data was in flight when the connection broke",
            Self::NoReturn => "the client did not connect again in time",
            Self::PossibleLoss => "its run may have missed a loss",
            Self::Untested => "its run was untested",
            Self::NoVerdict => "its run was inconclusive",
            Self::OtherCall => "its fault may have hit another call",
            Self::UnreadEpisode => "some node did not serve its reads before the next item of its chain",
            Self::UnreadWrites => "some writes from before its fault were never read",
        }
    }
}

impl Worklist {
    /// Records what became of each item of a run, and keeps its recording.
    pub(super) fn record_run(
        &mut self,
        knowledge: &mut Knowledge,
        cell: &Cell,
        planned: &PlannedRun,
        line: &RunLine,
        observed: &Observed,
    ) {
        let (items, item_plan) = planned.items.as_ref().expect("the run has items");
        let goal = planned.goal.as_ref();

        // In a failed chain, `blamed` has the positions of the episodes that may have caused the violation.
        let blamed = (line.mark == RunMark::Violation).then(|| chains::blamed_episodes(item_plan, observed));
        for (position, item) in items.iter().enumerate().take(chains::episodes_played(item_plan, observed)) {
            // Find the result of the run as far as it concerns this item.
            let has_own_reads = self.planner.judges_each_read && !item_plan.episodes[position].readers.is_empty();
            let lacks_reads = observed.has_unread_writes && !has_own_reads;
            let mark = match &blamed {
                // The items after a violation stay in the queue, and so do earlier ones if it has cost them their
                // reads.
                Some(blamed) if position > *blamed.end() || position < *blamed.start() && lacks_reads => continue,
                Some(blamed) if position < *blamed.start() => RunMark::Ok,
                // Several episodes may be to blame, so each of their items has to run alone.
                Some(blamed) if blamed.start() < blamed.end() => {
                    self.state(knowledge).alone.insert(key(item));
                    continue;
                }
                _ if line.is_recording() => RunMark::Ok,
                _ => line.mark,
            };

            // An episode that has checked its own reads holds, even if the failure prevented the final ones.
            let mut outcome = Self::outcome(planned, position, mark, observed);
            if blamed.is_some() && outcome == Err(Miss::UnreadWrites) && has_own_reads {
                outcome = Ok(Outcome::Held);
            }
            // The run may have missed the harm: a client may be connected but stuck, or a queue empty at its crash.
            let may_hide_loss = line.reached().is_some_and(|reached| reached.excused_losses.is_some());
            if outcome == Ok(Outcome::Held) && may_hide_loss && !item.is_recording() {
                outcome = Err(Miss::PossibleLoss);
            }
            self.adapt_chains(outcome);

            // A recording yields the steps of its situation, and crash states for screening.
            let shows_steps = outcome.is_ok() || mark == RunMark::Untested && item_plan.faults[position].is_empty();
            if item.is_recording() && shows_steps {
                let is_met = self.keep_steps(knowledge, item, item_plan, observed);
                if let Some(recording) = planned.take_recording(cell).filter(|_| is_met) {
                    if self.ownership.screens(&item.situation) {
                        self.screener.add(recording, &self.planner);
                    } else {
                        self.screener.add_files(&recording, &self.planner);
                    }
                }
                // A recording of remote calls only has to list them, however little its run has tested.
                if item.is_of_calls() {
                    outcome = Ok(outcome.unwrap_or(Outcome::Held).max(Outcome::Held));
                }
                if outcome == Ok(Outcome::Held) && !is_met {
                    outcome = Err(Miss::NoSituation);
                }
            }

            if let Some(step) = item.step() {
                let has_hit = matches!(outcome, Err(Miss::PossibleLoss)) || outcome.is_ok_and(|is| is >= Outcome::Held);
                knowledge.memory(cell).count_aim(&step.event, has_hit);
            }
            let is_blocked = mark == RunMark::Violation && line.item().is_some_and(|item| item.is_blocked);
            match outcome {
                _ if is_blocked => self.record(knowledge, item, goal, Outcome::Blocked),
                Ok(outcome) => self.record(knowledge, item, goal, outcome),
                Err(miss) => self.record_miss(knowledge, item, goal, miss),
            }
        }
    }

    /// Lets chains grow while items hold. On a system whose episodes lack their evidence, each item would need a second
    /// run.
    fn adapt_chains(&mut self, outcome: Result<Outcome, Miss>) {
        self.chain_length = match outcome {
            Ok(Outcome::Held) => CHAIN_LENGTH_MAX.min(self.chain_length + 1),
            Err(Miss::UnreadEpisode | Miss::UnreadWrites | Miss::NoVerdict) => self.chain_length.saturating_sub(3),
            _ => self.chain_length,
        };
    }

    /// What became of the item at this position in a run.
    fn outcome(planned: &PlannedRun, position: usize, mark: RunMark, observed: &Observed) -> Result<Outcome, Miss> {
        let (items, item_plan) = planned.items.as_ref().expect("the run has items");
        // A crash that changes no files has had its effect if the node was killed.
        let has_effect = |id: &u32| {
            observed.effective.contains(id)
                || !items[position].changes_files() && observed.crashes.contains(&u64::from(*id))
        };
        let episode = &item_plan.episodes[position];
        // `ending` has the scenes in which the nodes must serve again, and `proofs` the events of the situation.
        let has_ending = episode.ending.iter().all(|scene| was_met(*scene, observed));
        let has_situation = items[position].proofs.iter().all(|event| has_preceded_fault(event, episode, observed));
        // A chain is cut short if the system takes too long to recover, and then the heal gives it a second chance.
        let played = chains::episodes_played(item_plan, observed);
        let has_stopped_chain = position + 1 == played && played < items.len();
        // The final reads judge the last episode of a run.
        let was_read = position + 1 == played || has_served_its_keys(episode, observed);

        match mark {
            _ if !item_plan.faults[position].iter().all(has_effect) => Err(Miss::NoEffect),
            _ if planned.has_met_goal == Some(false) => Err(Miss::OtherState),
            RunMark::Violation => Ok(Outcome::Failed),
            _ if planned.goal.is_some() && planned.has_met_goal.is_none() => Ok(Outcome::NotTried),
            RunMark::Ok if !has_situation => Err(Miss::NoSituation),
            RunMark::Ok if !has_ending && items[position].is_of_connection() => Err(Miss::NoReturn),
            RunMark::Ok if !episode.needs_data.iter().all(|id| observed.met_data.contains(id)) => Err(Miss::NoData),
            RunMark::Ok if !has_ending || has_stopped_chain => Err(Miss::NoEnding),
            RunMark::Ok if !was_read => Err(Miss::UnreadEpisode),
            RunMark::Ok if item_plan.is_approximate => Err(Miss::OtherCall),
            RunMark::Ok if observed.has_unread_writes => Err(Miss::UnreadWrites),
            RunMark::Ok => Ok(Outcome::Held),
            RunMark::Untested => Err(Miss::Untested),
            _ => Err(Miss::NoVerdict),
        }
    }

    /// Records that an item was not met.
    pub(super) fn record_miss(&self, knowledge: &mut Knowledge, item: &Item, goal: Option<&RecoveryGoal>, miss: Miss) {
        self.record(knowledge, item, goal, Outcome::NotMet);
        self.progress(knowledge).results.set_reason(&key_for(item, goal), &self.context, miss.in_words());
    }

    /// Records what became of an item.
    pub(super) fn record(&self, knowledge: &mut Knowledge, item: &Item, goal: Option<&RecoveryGoal>, outcome: Outcome) {
        self.progress(knowledge).results.record(&key_for(item, goal), &self.context, outcome, now());
        if let Some(goal) = goal.filter(|_| outcome != Outcome::NotTried) {
            self.screener.with_findings(|findings| {
                let own = findings.kinds.all.iter_mut().filter(|kind| kind.id == goal.id);
                own.for_each(|kind| kind.count_try(outcome >= Outcome::Held));
            });
        }
    }

    /// Keeps the steps of a recording. Returns whether its situation has come about.
    fn keep_steps(&self, knowledge: &mut Knowledge, item: &Item, item_plan: &ItemPlan, observed: &Observed) -> bool {
        let steps_of_victim = observed
            .steps
            .iter()
            .filter(|step| step.node == item_plan.victim && item_plan.scenes.contains(&step.scene));
        let steps = if item.is_of_calls() {
            observed.calls.steps(&item_plan.scenes)
        } else {
            Step::of_events(steps_of_victim.map(|step| (step.at_us, &*step.event, step.times)))
        };

        // The run must have got through the situation's scenes, and shown the event that proves it, if there is one.
        let is_met = observed.scenes >= item_plan.scenes.end
            && item_plan.proof.is_none_or(|proof| steps.iter().any(|step| step.event == proof));
        if is_met {
            let recording = Recording { build: self.context.build.clone(), at: now(), steps };
            self.progress(knowledge).recordings.entry(item.situation.clone()).or_default().unite(recording);
            knowledge.recordings_made += 1;
        }
        is_met
    }
}

/// Whether the scene at this position began because its condition held, and not because its time was up.
fn was_met(scene: usize, observed: &Observed) -> bool {
    scene < observed.scenes && !observed.expired.contains(&scene)
}

/// Whether the keys of an episode were read before the next episode's fault.
fn has_served_its_keys(episode: &Episode, observed: &Observed) -> bool {
    let last = episode.scenes.end - 1;
    let has_read = |node: &String| was_met(last, observed) && observed.served.contains(&(last, node.clone()));
    // The wait before the next episode expires if a peer does not serve them.
    episode.readers.iter().all(has_read) && was_met(episode.scenes.end, observed)
}

/// Whether the victim of an episode showed this event in its situation. What it does after a crash does not count.
fn has_preceded_fault(event: &str, episode: &Episode, observed: &Observed) -> bool {
    let Episode { victim, scenes, situation, .. } = episode;
    let steps = || observed.steps.iter().filter(|step| step.node == *victim);
    let incarnation = steps().filter(|step| situation.contains(&step.scene)).map(|step| step.incarnation).max();

    let recent = situation.start..=scenes.end.min(situation.end + LATE_SCENES);
    steps().any(|step| step.event == event && recent.contains(&step.scene) && Some(step.incarnation) <= incarnation)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use temblor_workloads::draw::Wishes;
    use temblor_workloads::draw::items::{Item, ItemPlanner};
    use temblor_workloads::plan::Condition;

    use super::{Miss, Observed, Outcome, PlannedRun, RunMark, Worklist, chains};
    use crate::config::options::SystemArgs;
    use crate::runner::sources::feedback::GeneratedPlan;
    use crate::systems::System;

    /// A chain of etcd with a crash at the end of each situation, and a run of it in which everything happened, one
    /// scene per ns.
    fn chain(situations: &[&str]) -> (PlannedRun, Observed) {
        let args = SystemArgs { algorithm: "etcd".to_owned(), over: None, fanout: None, http: false };
        let system = System::find(&args, None).unwrap();
        let wishes = Wishes { workload: "lin-kv".to_owned(), nemesis: vec!["all".to_owned()], ..Wishes::default() };
        let mut planner = ItemPlanner::new(system.setting(system.node_names(3)), wishes).unwrap();
        planner.has_disks = true;
        planner.compares_replicas = true;

        let listed = planner.list(&situations.iter().map(|name| ((*name).to_owned(), Vec::new())).collect());
        let mut items: Vec<Item> = Vec::new();
        for name in situations {
            let crash =
                listed.iter().find(|item| item.situation == *name && item.text == "power loss at the last step");
            items.push(crash.unwrap_or_else(|| panic!("no item for {name}")).clone());
        }
        let item_plan = planner.draw(&items, 0, 1).unwrap();

        let scenes = item_plan.plan.scenes.len();
        let observed = Observed {
            effective: item_plan.plan.faults.iter().map(|fault| fault.id).collect(),
            scenes,
            scenes_ns: (0..scenes as u64).collect(),
            served: (0..scenes)
                .flat_map(|scene| item_plan.plan.nodes.iter().map(move |node| (scene, node.clone())))
                .collect(),
            ..Observed::default()
        };
        let planned = PlannedRun::new(GeneratedPlan::new(item_plan.plan.clone(), Vec::new()), Duration::ZERO);
        (PlannedRun { items: Some((items, item_plan)), ..planned }, observed)
    }

    #[test]
    fn an_item_is_not_held_if_its_chain_stopped_after_it() {
        let (planned, mut observed) = chain(&["follows", "leads", "follows"]);
        assert_eq!(Worklist::outcome(&planned, 1, RunMark::Ok, &observed), Ok(Outcome::Held));

        observed.scenes = planned.items.as_ref().unwrap().1.episodes[2].scenes.start;
        assert_eq!(Worklist::outcome(&planned, 0, RunMark::Ok, &observed), Ok(Outcome::Held));
        assert_eq!(Worklist::outcome(&planned, 1, RunMark::Ok, &observed), Err(Miss::NoEnding));
    }

    #[test]
    fn a_fault_after_a_refused_action_is_not_held() {
        let (planned, mut observed) = chain(&["runs defragment"]);
        assert_eq!(Worklist::outcome(&planned, 0, RunMark::Ok, &observed), Ok(Outcome::Held));

        let action = planned.plan().faults.iter().find(|fault| fault.is_meant_by("defragment")).unwrap();
        observed.effective.retain(|id| *id != action.id);
        assert_eq!(Worklist::outcome(&planned, 0, RunMark::Ok, &observed), Err(Miss::NoEffect));
    }

    #[test]
    fn one_item_is_blamed_only_if_no_earlier_one_may_be_the_cause() {
        let (planned, mut observed) = chain(&["follows", "leads", "follows"]);
        let (_, item_plan) = planned.items.as_ref().unwrap();
        let third_ns = item_plan.episodes[2].scenes.start as u64;
        for (harm_ns, blamed, is_one_item) in [
            (third_ns..=third_ns + 1, 2..=2, true),
            (third_ns - 1..=third_ns + 1, 1..=2, false),
            (third_ns - 1..=third_ns - 1, 1..=1, true),
        ] {
            observed.harm_ns = Some(harm_ns);
            assert_eq!(chains::blamed_episodes(item_plan, &observed), blamed);
            assert_eq!(
                planned.item(Some(&observed)).unwrap().text,
                match is_one_item {
                    true => "power loss at the last step",
                    false => "power loss at the last step, or an earlier item of its chain",
                }
            );
        }
    }

    #[test]
    fn an_item_is_held_only_if_the_writes_before_its_fault_were_read() {
        let args = SystemArgs { algorithm: "toy".to_owned(), over: None, fanout: None, http: false };
        let system = System::find(&args, None).unwrap();
        let wishes = Wishes { workload: "lin-kv".to_owned(), nemesis: vec!["kill".to_owned()], ..Wishes::default() };
        let planner = ItemPlanner::new(system.setting(system.node_names(3)), wishes).unwrap();
        let items = Vec::from_iter(planner.list(&Default::default()).into_iter().find(|item| item.is_sweep()));
        let item_plan = planner.draw(&items, 0, 1).unwrap();
        assert!(item_plan.plan.surroundings.keeps_evidence);
        let mut observed = Observed {
            effective: item_plan.faults[0].clone(),
            scenes: item_plan.plan.scenes.len(),
            ..Observed::default()
        };
        let planned = PlannedRun::new(GeneratedPlan::new(item_plan.plan.clone(), Vec::new()), Duration::ZERO);
        let planned = PlannedRun { items: Some((items, item_plan)), ..planned };
        assert_eq!(Worklist::outcome(&planned, 0, RunMark::Ok, &observed), Ok(Outcome::Held));
        observed.has_unread_writes = true;
        assert_eq!(Worklist::outcome(&planned, 0, RunMark::Ok, &observed), Err(Miss::UnreadWrites));
    }

    #[test]
    fn without_partitions_an_action_of_any_node_may_make_a_damaged_victim_lead() {
        let args = SystemArgs { algorithm: "nats".to_owned(), over: None, fanout: None, http: false };
        let system = System::find(&args, None).unwrap();
        let nemesis = ["power-failure", "stream-step-down"].map(str::to_owned).into();
        let wishes = Wishes { workload: "kafka".to_owned(), nemesis, ..Wishes::default() };
        let mut planner = ItemPlanner::new(system.setting(system.node_names(3)), wishes).unwrap();
        planner.has_disks = true;

        let items = planner.list(&[("follows".to_owned(), Vec::new())].into());
        for (text, actions) in [("power loss at the last step", 3), ("record its steps", 0)] {
            let item = items.iter().find(|item| item.situation == "follows" && item.text == text).unwrap();
            let plan = planner.draw(std::slice::from_ref(item), 0, 1).unwrap().plan;
            assert_eq!(
                plan.faults.iter().filter(|fault| fault.is_meant_by("stream-step-down")).count(),
                actions,
                "{text}"
            );

            // An action could repair what the second start would meet.
            let before_actions = plan.faults.iter().take_while(|fault| !fault.is_meant_by("stream-step-down"));
            assert_eq!(before_actions.count(), actions.min(2), "{text}");

            // A victim that has won continues leading: the further actions are skipped, and no restart follows them.
            let checks = plan.scenes.iter().filter(|scene| scene.until == Some(vec![Condition::Leads("n3".into())]));
            let skipped = Vec::from_iter(checks.flat_map(|scene| scene.skips.clone()));
            let after_first = plan.faults.iter().skip_while(|fault| !fault.is_meant_by("stream-step-down")).skip(1);
            assert_eq!(skipped, Vec::from_iter(after_first.map(|fault| fault.id)), "{text}");
        }
    }

    #[test]
    fn items_of_a_fixed_primary_aim_at_it_and_wait_for_no_failover() {
        let args = SystemArgs { algorithm: "toy".to_owned(), over: None, fanout: None, http: false };
        let system = System::find(&args, None).unwrap();
        for is_fixed in [false, true] {
            let mut setting = system.setting(system.node_names(3));
            setting.fixed_primary = is_fixed;
            setting.roles[0].leader = false;
            setting.leader = false;
            let nemesis = vec!["partition".to_owned()];
            let wishes = Wishes { workload: "lin-kv".to_owned(), nemesis, ..Wishes::default() };
            let planner = ItemPlanner::new(setting, wishes).unwrap();
            let items = planner.list(&Default::default());
            let plans = Vec::from_iter(items.chunks(1).map(|item| planner.draw(item, 0, 1).unwrap()));
            assert_eq!(plans.iter().any(|plan| plan.victim == "n1"), is_fixed);
            // The only faults of a plain recording are those that force a failover at its end.
            let recording = items.iter().position(|item| item.is_recording()).unwrap();
            assert_eq!(plans[recording].plan.faults.is_empty(), is_fixed);
        }
    }
}
