use expect_test::expect;

use super::{ActiveFault, Decision, FaultEffect, Frame, decide, exponential};
use crate::chance::mix;
use crate::plan::{Bite, Kind, PartitionMode, PlannedFate};

fn loss(id: u32, chance_ppm: u32) -> ActiveFault {
    ActiveFault::new(id, &Kind::Loss { chance_ppm, links: vec![] }).unwrap()
}

fn cut(id: u32, mode: PartitionMode) -> ActiveFault {
    ActiveFault::new(id, &Kind::Partition { shape: String::new(), mode, cut: vec![], around_leader: None }).unwrap()
}

fn delay(id: u32, delay_us: u64) -> ActiveFault {
    ActiveFault::new(id, &Kind::Delay { delay_us, links: vec![] }).unwrap()
}

fn frame(key: &[u8]) -> Frame<'_> {
    Frame { from: 0, to: 1, key, bytes: 64, at_ns: 0 }
}

#[test]
fn a_link_without_faults_lets_everything_pass() {
    assert_eq!(decide(7, &mut [], frame(b"relay/1")), Decision::default());
}

#[test]
fn the_first_fault_that_blocks_wins_and_delays_add_up() {
    let mut active = [delay(1, 5), cut(2, PartitionMode::Hold), cut(3, PartitionMode::Drop), delay(4, 7)];
    let decision = decide(7, &mut active, frame(b"relay/1"));
    assert_eq!(decision.blocked, Some((2, PartitionMode::Hold)));
    assert_eq!((decision.delay_ns, decision.delayed_by), (12_000, Some(4)));
}

fn fault(id: u32, kind: Kind) -> ActiveFault {
    ActiveFault::new(id, &kind).unwrap()
}

fn struck(active: &[ActiveFault]) -> Vec<u32> {
    active.iter().filter(|fault| fault.struck).map(|fault| fault.id).collect()
}

#[test]
fn a_fault_that_names_frames_gives_each_its_fate_and_leaves_the_others_alone() {
    let link = ("n1".to_owned(), "n2".to_owned());
    let bite = |key: &str, nth, fate| Bite { link: link.clone(), key: key.to_owned(), nth, fate };
    let frames = vec![
        bite("a", 1, PlannedFate::Lost),
        bite("b", 2, PlannedFate::LateUs(5)),
        bite("c", 1, PlannedFate::Doubled),
        bite("c", 1, PlannedFate::AtUs(7)),
    ];
    let kind = |silent: &[&str]| Kind::Bites {
        frames: frames.clone(),
        silent: silent.iter().map(|name| (*name).to_owned()).collect(),
    };
    let decide_all =
        |mut active: [ActiveFault; 1]| [b"a", b"a", b"b", b"b", b"c"].map(|key| decide(7, &mut active, frame(key)));
    let [lost, passed, first, late, third] = decide_all([ActiveFault::on_link(1, &kind(&[]), ("n1", "n2")).unwrap()]);
    assert_eq!(
        (lost.blocked, passed, first),
        (Some((1, PartitionMode::Drop)), Decision::default(), Decision::default())
    );
    assert_eq!((late.set_aside_by, late.delay_ns), (Some(1), 5_000));
    assert_eq!((third.doubled_by, third.arrives_ns), (Some(1), Some(7_000)));
    let elsewhere = decide_all([ActiveFault::on_link(1, &kind(&[]), ("n2", "n1")).unwrap()]);
    assert!(elsewhere.iter().all(|decision| *decision == Decision::default()));
    let silent = decide_all([ActiveFault::on_link(1, &kind(&["n1"]), ("n1", "n2")).unwrap()]);
    let lost: Vec<bool> = silent.iter().map(|decision| decision.blocked.is_some()).collect();
    assert_eq!(lost, [true, true, true, false, false]);
}

#[test]
fn exponential_times_have_their_mean_and_a_long_tail() {
    let times: Vec<u64> = (0..100_000).map(|at| exponential(mix(7, &[at]), 1_000_000)).collect();
    let mean = times.iter().sum::<u64>() / times.len() as u64;
    assert!((950_000..1_080_000).contains(&mean), "{mean}");
    let beyond = |ns: u64| times.iter().filter(|time| **time > ns).count();
    assert!((45_000..55_000).contains(&beyond(693_000)) && (500..2_500).contains(&beyond(4_600_000)));
}

#[test]
fn jitter_is_spread_evenly_up_to_its_most_and_is_the_same_for_the_same_frame() {
    let delays = |seed: u64| -> Vec<u64> {
        let mut active = [fault(1, Kind::Jitter { delay_max_us: 1, mean_us: 0, links: vec![] })];
        (0..10_000).map(|_| decide(seed, &mut active, frame(b"a")).delay_ns).collect()
    };
    let drawn = delays(7);
    assert_eq!(drawn, delays(7));
    assert_ne!(drawn, delays(8));
    assert_eq!((drawn.iter().min(), drawn.iter().max()), (Some(&0), Some(&1_000)));
    let mean = drawn.iter().sum::<u64>() / 10_000;
    assert!((480..520).contains(&mean), "{mean}");
}

#[test]
fn what_reorder_strikes_is_set_aside_for_its_time_and_the_rest_is_not_touched() {
    let mut active = [fault(1, Kind::Reorder { chance_ppm: 300_000, delay_us: 5, links: vec![] })];
    let decisions: Vec<Decision> = (0..1_000).map(|_| decide(7, &mut active, frame(b"a"))).collect();
    let (aside, rest): (Vec<_>, Vec<_>) = decisions.into_iter().partition(|d| d.set_aside_by.is_some());
    let set_aside = Decision { set_aside_by: Some(1), delay_ns: 5_000, delayed_by: Some(1), ..Decision::default() };
    assert!(aside.iter().all(|decision| *decision == set_aside));
    assert!(rest.iter().all(|decision| *decision == Decision::default()));
    assert!((240..360).contains(&aside.len()), "{}", aside.len());
}

#[test]
fn a_link_of_limited_rate_is_a_queue_that_empties_with_time() {
    let mut active = [fault(1, Kind::Rate { bytes_per_second: 1_000_000, links: vec![] })];
    let mut delay = |at_ns: u64| decide(7, &mut active, Frame { at_ns, ..frame(b"a") }).delay_ns;
    // 64 bytes take 64 us.
    assert_eq!([delay(0), delay(0), delay(10_000)], [64_000, 128_000, 182_000]);
    assert_eq!(delay(192_000), 64_000);
    assert_eq!(delay(1_000_000), 64_000);
}

#[test]
fn a_frame_meets_the_faults_in_their_order_what_is_lost_takes_no_rate_and_a_copy_takes_its_own() {
    let rate = || fault(9, Kind::Rate { bytes_per_second: 1_000_000, links: vec![] });
    let after = |first: ActiveFault| {
        let mut active = [first, rate()];
        decide(7, &mut active, frame(b"a"));
        (active[1].busy_until_ns, struck(&active))
    };
    assert_eq!(after(cut(1, PartitionMode::Drop)), (0, vec![1]));
    assert_eq!(after(delay(1, 5)), (5_000 + 64_000, vec![1, 9]));
    let double = fault(1, Kind::Duplicate { chance_ppm: 1_000_000, links: vec![] });
    assert_eq!(after(double), (128_000, vec![1, 9]));
    let mut charged_first = [rate(), cut(1, PartitionMode::Drop)];
    decide(7, &mut charged_first, frame(b"a"));
    assert_eq!((charged_first[0].busy_until_ns, struck(&charged_first)), (64_000, vec![1]));
}

#[test]
fn a_flap_is_a_cut_while_it_is_down_and_a_half_open_link_leads_nowhere() {
    let flap = fault(1, Kind::Flap { up_us: 5, down_us: 5, links: vec![] });
    assert_eq!(decide(7, &mut [flap], frame(b"a")).blocked, Some((1, PartitionMode::Drop)));
    let half_open = fault(2, Kind::HalfOpen { links: vec![] });
    assert_eq!(half_open.effect, FaultEffect::HalfOpen);
    assert_eq!(decide(7, &mut [half_open], frame(b"a")).blocked, Some((2, PartitionMode::Drop)));
    assert!(ActiveFault::new(3, &Kind::ResetConnections { links: vec![] }).is_none());
}

#[test]
fn a_retransmission_has_its_own_chance_and_other_keys_do_not_shift_it() {
    let fates = |keys: &[&str]| -> Vec<bool> {
        let mut active = [loss(1, 500_000)];
        let lost = |key: &&str| decide(7, &mut active, frame(key.as_bytes())).blocked.is_some();
        keys.iter().map(lost).collect()
    };
    let alone = fates(&["a"; 64]);
    assert!(alone.contains(&true) && alone.contains(&false));
    let mixed = fates(&["a", "b"].repeat(64));
    let of_a: Vec<bool> = mixed.into_iter().step_by(2).collect();
    assert_eq!(of_a[..64], alone);
}

#[test]
fn another_fault_seed_or_link_is_another_chance() {
    let fates = |seed: u64, id: u32, from: usize| -> Vec<bool> {
        let mut active = [loss(id, 500_000)];
        let fate = |_| decide(seed, &mut active, Frame { from, ..frame(b"a") }).blocked.is_some();
        (0..64).map(fate).collect()
    };
    let base = fates(7, 1, 0);
    assert_eq!(base, fates(7, 1, 0));
    for other in [fates(8, 1, 0), fates(7, 2, 0), fates(7, 1, 2)] {
        assert_ne!(base, other);
    }
}

#[test]
fn healing_a_cut_does_not_change_what_a_loss_decides() {
    let fates = |mut active: Vec<ActiveFault>| -> Vec<bool> {
        let mut fate = |_| {
            let decision = decide(7, &mut active, frame(b"a"));
            active.retain(|fault| fault.id != 9 || fault.effect != FaultEffect::Cut(PartitionMode::Drop));
            decision.blocked.is_some_and(|(id, _)| id == 1)
        };
        (0..64).map(&mut fate).collect()
    };
    assert_eq!(fates(vec![loss(1, 500_000)])[1..], fates(vec![cut(9, PartitionMode::Drop), loss(1, 500_000)])[1..]);
}

/// Which of the first 64 occurrences are lost, one bit each.
fn lost(seed: u64, id: u32, named: Frame<'_>) -> u64 {
    let mut active = [loss(id, 300_000)];
    (0..64).fold(0, |bits, at| bits | u64::from(decide(seed, &mut active, named).blocked.is_some()) << at)
}

#[test]
fn decisions_never_change() {
    let decisions = [
        lost(7, 1, frame(b"relay/17")),
        lost(7, 1, frame(b"ack/relay/17")),
        lost(u64::MAX, 3, Frame { from: 4, to: 2, ..frame(b"send/1") }),
        lost(0, 1, Frame { from: 1, to: 0, ..frame(b"") }),
    ];
    expect![[r#"
        [
            "110000154910404a",
            "011070848c027239",
            "07080c1487410964",
            "c2508410c1431580",
        ]
    "#]]
    .assert_debug_eq(&decisions.map(|bits| format!("{bits:016x}")));
}

#[test]
fn the_share_of_lost_and_doubled_frames_is_the_chance() {
    for chance_ppm in [0, 1_000, 200_000, 500_000, 999_000, 1_000_000] {
        let duplicate = ActiveFault::new(2, &Kind::Duplicate { chance_ppm, links: vec![] }).unwrap();
        let mut active = [loss(1, chance_ppm), duplicate];
        let (mut lost, mut doubled, mut both) = (0_i64, 0_i64, 0_i64);
        for message in 0..25_000 {
            for _ in 0..4 {
                let decision = decide(7, &mut active, frame(format!("relay/{message}").as_bytes()));
                let (is_lost, is_doubled) = (decision.blocked.is_some(), decision.doubled_by.is_some());
                lost += i64::from(is_lost);
                doubled += i64::from(is_doubled);
                both += i64::from(is_lost && is_doubled);
            }
        }
        // Four standard deviations of 100,000 throws are at most 632.
        let share = i64::from(chance_ppm) / 10;
        assert!((lost - share).abs() < 650 && (doubled - share).abs() < 650, "{chance_ppm}: {lost} {doubled}");
        // Independent: the share of both is the product.
        assert!((both - share * i64::from(chance_ppm) / 1_000_000).abs() < 650, "{chance_ppm}: {both}");
    }
}

#[test]
fn what_happens_to_one_key_says_nothing_about_the_next() {
    let fate = |message: u64| decide(7, &mut [loss(1, 500_000)], frame(format!("relay/{message}").as_bytes()));
    let fates: Vec<bool> = (0..100_001).map(|message| fate(message).blocked.is_some()).collect();
    for distance in [1, 2, 10] {
        let alike = fates.windows(distance + 1).filter(|window| window[0] == window[distance]).count();
        assert!((49_350..50_650).contains(&alike), "{distance}: {alike}");
    }
}
