//! The grammar of scenes: every meaningful pair of values occurs, and the faults that a user names get similar shares.

use super::scenes::{drawn, operated};
use super::*;
use crate::draw::scenes::grammar::{AXES, SceneChoice, pairs};
use crate::draw::{Guide, ObservedBehaviour, Rate, Revisit, Stage, draw_guided, mutate};
use crate::faults::traits::ON_VERSION;
use crate::plan::{Ask, Call, STARTS};
use crate::setting::RoleSetting;

const SECOND: u64 = 1_000_000;

/// Two replicated roles that can do and survive everything.
fn fully_featured(asks: Ask) -> Setting {
    let mut setting = Setting { main_request: asks, ..operated(6, 6) };
    (setting.large_values, setting.renewals) = (true, true);
    setting.survives = ["disk", "io", "clock"].map(str::to_owned).into();
    let role = |name: &str, nodes: &[String]| RoleSetting {
        name: name.to_owned(),
        nodes: nodes.to_vec(),
        processes: vec!["db".to_owned()],
        serves: true,
        leader: true,
        is_of_suite: false,
        faulty_max: 3,
        actions: setting.actions.iter().map(|action| action.name.clone()).collect(),
        own_actions: Vec::new(),
        events: setting.events.clone(),
        min_members: Some(2),
        is_client: false,
        is_checked: false,
        is_worker: false,
        calls: vec!["left".to_owned()],
    };
    setting.roles = vec![role("left", &setting.nodes[..3]), role("right", &setting.nodes[3..])];
    setting
}

#[test]
fn every_pair_of_values_occurs_unless_the_grammar_says_why_not() {
    let mut guide = Guide { files: vec!["*.wal".to_owned()], serves_disks: true, ..Guide::default() };
    let faults = Vec::from_iter(FAULTS.iter().filter(|fault| fault.name != "bites" && !fault.has(ON_VERSION)));
    let values = Vec::from_iter(AXES.iter().flat_map(|axis| axis.iter().map(|(value, _)| *value)));
    let mut wanted = BTreeSet::new();
    for (at, one) in values.iter().enumerate() {
        let others = values[at..].iter().filter(|other| other.axis() != one.axis() && other.fits(None, &[*one]));
        wanted.extend(others.flat_map(|other| pairs("", &[*one, *other]).pop()));
        wanted.extend(
            faults.iter().filter(|fault| one.fits(Some(fault), &[])).flat_map(|fault| pairs(fault.name, &[*one])),
        );
    }
    assert!(wanted.len() > 2_500, "{}", wanted.len());
    if quick_tier::is_on() {
        wanted = wanted.into_iter().step_by(10).collect();
    }
    for seed in 0..20_000_u64 {
        let (asks, workload) = if seed % 3 == 0 { (Ask::Acquire, "lock") } else { (Ask::Write, "lin-kv") };
        // A rare fault gets its turn beside those that the other places of a scene need.
        let name = faults[seed as usize / 3 % faults.len()].name;
        let missing = wanted
            .iter()
            .find_map(|pair: &String| faults.iter().find(|fault| pair.starts_with(&format!("{}+", fault.name))));
        let name = missing.filter(|_| seed > quick_tier::cases(1_000)).map_or(name, |fault| fault.name);
        let nemesis = [name, "kill", "partition", "delay", "action", if seed % 5 == 0 { "replace" } else { "kill" }];
        let options = Wishes {
            workload: workload.to_owned(),
            length_us: 40 * SECOND,
            rate: 1,
            beyond_model: true,
            ..options(&nemesis)
        };
        guide.rate = [Rate::Low, Rate::Usual, Rate::Saturating][seed as usize / 7 % 3];
        guide.first_start = (seed % 4 == 1).then(Revisit::default);
        let (plan, scenes) = draw_guided(&fully_featured(asks), &options, seed, &guide).unwrap();
        assert_eq!((check(&plan), check_against(&plan, &fully_featured(asks))), (Ok(()), Ok(())), "seed {seed}");
        for scene in scenes {
            let fault = crate::faults::find(&scene.fault);
            assert!(scene.values.iter().all(|value| value.fits(fault, &scene.values)), "{scene:?}");
            for pair in scene.pairs() {
                wanted.remove(&pair);
                *guide.tried.entry(pair).or_default() += 1;
            }
        }
        if wanted.is_empty() {
            return;
        }
    }
    panic!("{} pairs never occur: {wanted:?}", wanted.len());
}

#[test]
fn named_classes_get_similar_shares_and_a_stall_lasts_as_long_as_a_pause() {
    let faults = |nemesis: &[&str]| {
        Vec::from_iter((0..60).flat_map(|seed| drawn(&operated(3, 1), nemesis, 30 * SECOND, seed).faults))
    };
    for names in [["io", "partition"], ["kill", "pause"], ["clock", "link"]] {
        let all = faults(&names);
        let [one, other] = names.map(|name| all.iter().filter(|fault| fault.is_meant_by(name)).count());
        assert!(one < 2 * other && other < 2 * one, "{names:?}: {one} and {other}");
    }
    let long_share = |name: &str| {
        let all = Vec::from_iter(faults(&[name]).into_iter().filter(|fault| fault.is_meant_by(name)));
        let is_long = |fault: &&Fault| match fault.fault {
            Kind::StallAtIo { stall_us, crash, .. } => crash.is_none() && stall_us >= 3 * SECOND,
            _ => fault.for_us >= Some(3 * SECOND),
        };
        100 * all.iter().filter(is_long).count() / all.len()
    };
    let [pauses, stalls] = ["pause", "stall-at-io"].map(long_share);
    assert!(stalls >= 25 && pauses < 2 * stalls, "{pauses} % and {stalls} %");
}

#[test]
fn a_single_node_mostly_gets_faults_of_its_disk() {
    let mut setting = operated(1, 1);
    setting.survives = ["power-failure", "io", "disk-full"].map(str::to_owned).into();
    let plans = (0..100).map(|seed| drawn(&setting, &["all"], 50 * SECOND, seed));
    let with_disks = plans.filter(|plan| plan.faults.iter().any(|fault| fault.fault.is_of_disk())).count();
    assert!(with_disks >= 90, "{with_disks} of 100");
}

#[test]
fn a_search_draws_a_scene_again_and_aims_at_what_it_led_to() {
    let (setting, options) =
        (operated(3, 3), Wishes { length_us: 30 * SECOND, rate: 5, ..options(&["kill", "partition"]) });
    for seed in 0..200 {
        let (_, scenes) = draw_guided(&setting, &options, seed, &Guide::default()).unwrap();
        let (behaviour, stage) =
            [("disk:rename *.tmp", Stage::Recovery), ("log:saved *", Stage::Service)][seed as usize % 2];
        let spot = ObservedBehaviour {
            behaviour: behaviour.to_owned(),
            stage,
            node: "n2".to_owned(),
            after_us: SECOND,
            ..ObservedBehaviour::default()
        };
        let revisit = Revisit { scene: Some(scenes[0].clone()), spot: Some(spot) };
        let (plan, again) =
            draw_guided(&setting, &options, seed + 1_000, &Guide { revisits: vec![Some(revisit)], ..Guide::default() })
                .unwrap();
        assert_eq!((check(&plan), check_against(&plan, &setting)), (Ok(()), Ok(())), "seed {seed}");
        assert_eq!((&again[0].fault, again[0].seed), (&scenes[0].fault, scenes[0].seed));
        let fault = plan.faults.iter().find(|fault| fault.id == again[0].aimed.as_ref().unwrap().0).unwrap();
        match (&fault.fault, stage) {
            (Kind::CrashAtIo { node, at, .. }, Stage::Recovery) => {
                assert_eq!(
                    (&**node, at.call, at.file.as_deref(), fault.when.event()),
                    ("n2", Call::Rename, Some("*.tmp"), Some(STARTS))
                );
            }
            _ => assert_eq!(fault.when.event(), Some("log:saved *"), "seed {seed}"),
        }
    }
}

#[test]
fn every_plan_of_a_search_is_within_any_model() {
    let mut guide = Guide { files: vec!["*.wal".to_owned()], ..Guide::default() };
    for seed in 0..quick_tier::cases(3_000_u64) {
        let nodes = 1 + seed as usize % 5;
        let mut setting = operated(nodes, if seed % 7 < 3 || nodes < 3 { nodes } else { (nodes - 1) / 2 });
        setting.survives = ["disk", "io", "clock"].map(str::to_owned).into();
        let options = Wishes { length_us: (2 + seed % 41) * SECOND, rate: 3, ..options(&["all"]) };
        let (plan, scenes) = draw_guided(&setting, &options, seed, &guide).unwrap();
        assert_eq!((check(&plan), check_against(&plan, &setting)), (Ok(()), Ok(())), "seed {seed}");
        let begun = plan.scenes.first().map_or(plan.length_us, |scene| scene.at_us);
        let is_early = |when: &When| plan.surroundings.from_first_start && due_us(when) < begun.min(SECOND / 2);
        assert!(!plan.operations.iter().any(|operation| is_early(&operation.when)), "seed {seed}");
        let behaviour = ["disk:sync log", "log:ready"][seed as usize / 3 % 2].to_owned();
        let spot = (seed % 3 > 0).then(|| ObservedBehaviour {
            behaviour,
            node: "n1".to_owned(),
            after_us: seed * 3_000,
            ..ObservedBehaviour::default()
        });
        guide.first_start = (seed % 4 == 0).then(|| Revisit { scene: None, spot: spot.clone() });
        guide.revisits =
            scenes.into_iter().map(|scene| Some(Revisit { scene: Some(scene), spot: spot.clone() })).collect();
    }
}

#[test]
fn some_scenes_are_quiet_and_some_plans_end_with_reads_and_a_restart() {
    let setting = Setting { main_request: Ask::Write, ..operated(3, 3) };
    let options = Wishes { workload: "lin-kv".to_owned(), length_us: 30 * SECOND, rate: 20, ..options(&["kill"]) };
    let (mut quiet, mut restarted) = (0, 0);
    for seed in 0..100 {
        let (plan, scenes) = draw_guided(&setting, &options, seed, &Guide::default()).unwrap();
        let times = Vec::from_iter(plan.operations.iter().filter_map(|operation| operation.when.earliest_us()));
        let has_gap = times.array_windows().any(|[first, second]| second - first > SECOND * 3 / 4);
        let is_quiet = scenes.iter().any(|scene| scene.values.contains(&SceneChoice::Quiet));
        assert!(has_gap || !is_quiet, "seed {seed}");
        quiet += u32::from(is_quiet);
        let last = plan.faults.iter().filter(|fault| fault.for_us.is_none() && due_us(&fault.when) > 29 * SECOND);
        restarted += u32::from(last.count() >= 3);
    }
    assert!((20..80).contains(&quiet) && (15..50).contains(&restarted), "{quiet} and {restarted} of 100");
}

#[test]
fn a_variant_of_a_plan_is_within_the_model_and_keeps_its_requests() {
    for setting in [durable(), setting(5)] {
        let plans = Vec::from_iter((0..200).map(|seed| draw(&setting, &options(&["all"]), seed).unwrap()));
        let variants = plans
            .windows(2)
            .filter_map(|two| Some((&two[0], mutate(&two[0], &two[1], &setting, SECOND, two[0].seed)?)));
        let variants = Vec::from_iter(variants);
        assert!(variants.len() > 180, "{}", variants.len());
        for (plan, variant) in variants {
            assert!(
                variant != *plan && variant.operations == plan.operations && check_against(&variant, &setting).is_ok()
            );
        }
    }
}
