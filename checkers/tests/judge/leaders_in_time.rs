//! One leader at a time, and all follow the leader: seeded histories against the twins, and each excuse at its bounds.

use serde_json::{Value, json};
use temblor_checkers::verdict::Judgement::{self, Invalid, Unknown, Valid};

use super::timed::Timed;
use super::twin::leaders_in_time::{Act, NAMES, Story, all_follow, has_claim, is_paused, longest_overlap};
use crate::linearizability::dice::Dice;

const NODES: usize = 4;
const TICK_MS: u64 = 250;

fn draw(dice: &mut Dice, acts: &[Act]) -> Vec<(usize, Act)> {
    let mut story = vec![(0, Act::Claims)];
    while story.len() < 24 {
        let node = dice.below(NODES as u32) as usize;
        let tick = story.len() - 1;
        let act = match acts[dice.below(acts.len() as u32) as usize] {
            _ if is_paused(&story, node, tick) => Act::Resumes,
            Act::Claims if has_claim(&story, node, tick) => Act::Idles,
            Act::Follows(leader) if leader == node => Act::Idles,
            act => act,
        };
        story.push((node, act));
    }
    story
}

fn history(property: &str, story: &Story, keys: &Value) -> Timed {
    let mut history = Timed::new(property, keys);
    let mut pauses = [0; NODES];
    for (tick, &(node, act)) in story.iter().enumerate() {
        pauses[node] = if act == Act::Pauses { 1_000 + tick } else { pauses[node] };
        let pause = json!({ "id": pauses[node], "class": "pause", "node": format!("n{node}") });
        match act {
            Act::Claims => history.node(node, "leader", json!({})),
            Act::StepsDown => history.node(node, "steps-down", json!({})),
            Act::Works => history.node(node, "works", json!({})),
            Act::Follows(leader) => history.node(node, "steps-down", json!({ "leader": format!("n{leader}") })),
            Act::Restarts => history.restart(node),
            Act::Pauses | Act::Resumes => {
                let f = if act == Act::Pauses { "pause" } else { "resume" };
                history.nemesis("invoke", f, pause.clone());
                history.nemesis("ok", f, pause);
            }
            Act::Idles => {}
        }
        history.now_ms += TICK_MS;
    }
    history
}

/// Asserts that the checker agrees with its twin on many stories, of which enough are violations and enough are not.
fn compare(property: &str, acts: &[Act], twin: impl Fn(&Story) -> Judgement) {
    let mut counts = [0; 2];
    for seed in 0..1_000 {
        let story = draw(&mut Dice(seed), acts);
        let found = history(property, &story, &json!({})).judge();
        assert_eq!(found.judgement, twin(&story), "{story:?}\n{found:?}");
        counts[usize::from(found.judgement == Invalid)] += 1;
    }
    assert!(counts.iter().all(|count| *count > 30), "{counts:?}");
}

#[test]
fn overlaps_are_those_of_the_twin() {
    use Act::{Claims, Follows, Idles, Pauses, Restarts, StepsDown, Works};
    let twin = |story: &Story| if longest_overlap(story, NODES) as u64 * TICK_MS > 1_000 { Invalid } else { Valid };
    compare(NAMES[0], &[Claims, StepsDown, StepsDown, Follows(1), Restarts, Pauses, Idles], twin);
    compare(NAMES[0], &[Claims, StepsDown, Works, Works, Restarts, Pauses], twin);
}

#[test]
fn stragglers_are_those_of_the_twin() {
    let mut acts = vec![Act::Follows(0); 20];
    acts.extend([Act::Follows(1), Act::Claims, Act::StepsDown, Act::Restarts]);
    compare(NAMES[1], &acts, |story| match all_follow(story, NODES) {
        Some(true) => Valid,
        Some(false) => Invalid,
        None => Unknown,
    });
}

/// The verdict on two nodes that both lead from 1 s until `until_ms`, after `excuse` has added its ops at 2 s.
fn overlap(until_ms: u64, guarantees: Value, excuse: impl Fn(&mut Timed)) -> (Judgement, bool) {
    let mut history = Timed::new(NAMES[0], &json!({ "settle_us": 1_000_000, "guarantees": guarantees }));
    history.node(1, "leader", json!({}));
    history.now_ms = 1_000;
    history.node(2, "leader", json!({}));
    history.now_ms = 2_000;
    excuse(&mut history);
    history.now_ms = until_ms;
    history.node(1, "steps-down", json!({}));

    let property = history.judge();
    (property.judgement, property.judgement == Valid && property.exercised == 0)
}

/// Adds a fault of a node that lasts for a second.
fn fault(history: &mut Timed, f: &str, class: &str, node: &str) {
    let value = json!({ "id": 1, "class": class, "node": node });
    history.nemesis("invoke", f, value.clone());
    history.now_ms += 1_000;
    history.nemesis("ok", f, value);
}

#[test]
fn the_bound_is_a_second_unless_the_system_sets_one() {
    assert_eq!(overlap(2_000, json!({}), |_| {}), (Valid, false));
    assert_eq!(overlap(2_001, json!({}), |_| {}), (Invalid, false));
    assert_eq!(overlap(4_000, json!({ "leader_overlap_us": 3_000_000 }), |_| {}), (Valid, false));
    assert_eq!(overlap(4_001, json!({ "leader_overlap_us": 3_000_000 }), |_| {}), (Invalid, false));
}

#[test]
fn a_stalled_leader_gets_the_bound_once_it_runs_again() {
    for (f, class) in [("stutter", "pause"), ("stall-at-io", "io"), ("disk-slow", "disk")] {
        assert_eq!(overlap(4_000, json!({}), |history| fault(history, f, class, "n1")), (Valid, false), "{f}");
        assert_eq!(overlap(4_001, json!({}), |history| fault(history, f, class, "n1")), (Invalid, false), "{f}");
        assert_eq!(overlap(4_000, json!({}), |history| fault(history, f, class, "n3")), (Invalid, false), "{f}");
    }
}

#[test]
fn a_wrong_clock_excuses_its_time_and_settle_unless_the_system_survives_it() {
    let jump = |history: &mut Timed| fault(history, "clock-jump", "clock", "n3");
    assert_eq!(overlap(4_000, json!({}), jump), (Valid, true));
    assert_eq!(overlap(4_001, json!({}), jump), (Invalid, false));
    assert_eq!(overlap(4_000, json!({ "survives": ["clock-jump"] }), jump), (Invalid, false));
}

#[test]
fn a_busy_host_excuses_only_its_time() {
    let late = |history: &mut Timed| history.nemesis("info", "late", json!({ "during_us": 1_000_000 }));
    assert_eq!(overlap(3_000, json!({}), late), (Unknown, false));
    assert_eq!(overlap(3_001, json!({}), late), (Invalid, false));
}

#[test]
fn leaders_of_different_groups_are_no_rivals() {
    let mut history = Timed::new(NAMES[0], &json!({}));
    history.node(1, "leader", json!({ "group": "a" }));
    history.node(2, "leader", json!({ "group": "b" }));
    history.now_ms = 9_000;
    let property = history.judge();
    assert_eq!((property.judgement, property.exercised), (Valid, 0));
}

#[test]
fn an_idle_leader_may_be_elected_again_without_stepping_down() {
    for (claims_again, expected) in [(true, Unknown), (false, Invalid)] {
        let mut history = Timed::new(NAMES[0], &json!({}));
        for (time_ms, node, f) in
            [(0, 1, "leader"), (0, 1, "works"), (900, 2, "leader"), (900, 2, "works"), (4_000, 2, "works")]
        {
            history.now_ms = time_ms;
            history.node(node, f, json!({}));
        }
        if claims_again {
            history.node(1, "leader", json!({}));
        }
        history.node(1, "works", json!({}));
        let property = history.judge();
        assert_eq!(property.judgement, expected);
    }
}

#[test]
fn a_follower_of_an_old_term_is_a_straggler_once_it_has_had_time() {
    for (term, end_ms, expected) in [(2, 3_000, Valid), (1, 3_000, Invalid), (1, 2_999, Unknown)] {
        let mut history = Timed::new(NAMES[1], &json!({ "settle_us": 4_000_000 }));
        history.now_ms = 1_000;
        history.node(0, "leader", json!({ "term": 2 }));
        for (node, term) in [(1, 2), (2, 2), (3, term)] {
            history.node(node, "follows", json!({ "term": term, "leader": "n0" }));
        }
        history.now_ms = end_ms;
        assert_eq!(history.judge().judgement, expected);
    }
}

#[test]
fn the_witness_of_work_ends_when_the_bound_is_exceeded() {
    let story = Vec::from_iter((0..40).map(|tick| (tick % 2, Act::Works)));
    let found = history(NAMES[0], &story, &json!({})).judge();
    let last_line = found.witnesses[0].steps.iter().map(|step| step.index).max();

    let shorter = history(NAMES[0], &story[..8], &json!({})).judge();
    assert_eq!(last_line, shorter.witnesses[0].steps.iter().map(|step| step.index).max());
}
