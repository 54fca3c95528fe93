//! Cores: small, without an order, and found by steps that make no wrong history of a right one.

use temblor_checkers::linearizability::brute_force::has_order;
use temblor_checkers::linearizability::core::core;
use temblor_checkers::linearizability::operation::{Action, Object, TimedOperation};

use crate::linearizability::aims::{AIMS, history};
use crate::linearizability::dice::Dice;

const ROUNDS: u64 = 1_500;

/// What nobody writes.
const STRANGE: u32 = 1_000;

#[test]
fn a_core_has_no_order_and_nothing_can_be_left_out_of_it() {
    let mut sizes = [0; 12];
    for (round, aim) in (0..ROUNDS).flat_map(|round| AIMS.iter().map(move |aim| (round, aim))) {
        let (object, operations) = history(aim, &mut Dice(round * 77 + 5));
        if has_order(&object, &operations) == Some(false) {
            let (smaller, core) = core(&object, &operations);
            assert_eq!(has_order(&smaller, &core), Some(false), "{}: {object:?} {operations:#?} {core:#?}", aim.name);
            assert!(core.len() <= operations.len());
            sizes[core.len()] += 1;
        }
    }
    assert!(sizes[1] > 500 && sizes[2..].iter().sum::<i32>() > 500, "{sizes:?}");
}

/// If one step made a wrong history of a right one, the wrong read behind it could be left out.
#[test]
fn what_is_right_does_not_become_wrong_on_the_way() {
    for (round, aim) in (0..ROUNDS).flat_map(|round| AIMS.iter().map(move |aim| (round, aim))) {
        let (mut object, mut operations) = history(aim, &mut Dice(round * 131 + 9));
        if has_order(&object, &operations) == Some(false) {
            continue;
        }
        let strange = match &mut object {
            Object::Register => STRANGE,
            Object::Text(texts) => {
                texts.push(b"?".to_vec());
                texts.len() as u32 - 1
            }
        };
        let last = TimedOperation { action: Action::Read(strange), call: 100, end: 101 };
        operations.push(last);
        let (_, core) = core(&object, &operations);
        assert_eq!(core, [last], "{}: {object:?} {operations:#?}", aim.name);
    }
}
