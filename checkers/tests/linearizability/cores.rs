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
    for (round, aim) in (0..quick_tier::cases(ROUNDS)).flat_map(|round| AIMS.iter().map(move |aim| (round, aim))) {
        let (object, operations) = history(aim, &mut Dice(round * 77 + 5));
        if has_order(&object, &operations) == Some(false) {
            let (smaller, core) = core(&object, &operations);
            assert_eq!(has_order(&smaller, &core), Some(false), "{}: {object:?} {operations:#?} {core:#?}", aim.name);
            assert!(core.len() <= operations.len());
            sizes[core.len()] += 1;

            for at in 0..core.len() {
                let rest = leave_out(&smaller, &core, at);
                assert_eq!(has_order(&smaller, &rest), Some(true), "{}: {smaller:?} {core:#?} needs no {at}", aim.name);
            }
        }
    }
    let enough = quick_tier::cases(500);
    assert!(sizes[1] > enough && sizes[2..].iter().sum::<i32>() > enough, "{sizes:?}");
}

/// The history without one operation and, if that is a change, without all that could depend on it, whatever their times.
fn leave_out(object: &Object, operations: &[TimedOperation], at: usize) -> Vec<TimedOperation> {
    let mut rest = operations.to_vec();
    let mut removed = vec![rest.remove(at)];
    while let Some(change) = removed.pop() {
        if !change.action.is_read() {
            removed.extend(rest.extract_if(.., |other| could_depend_on(object, other.action, change.action)));
        }
    }
    rest
}

fn could_depend_on(object: &Object, action: Action, change: Action) -> bool {
    match (object, action, change) {
        (Object::Register, Action::Differs(_), _) => true,
        (Object::Register, ..) => action.needs().is_some() && action.needs() == change.makes(),
        (Object::Text(texts), Action::Read(read), Action::Write(part) | Action::Append(part)) => {
            let read = &texts[read as usize];
            (0..=read.len()).any(|start| read[start..].starts_with(&texts[part as usize]))
        }
        (Object::Text(_), ..) => false,
    }
}

/// If one step made a wrong history of a right one, the wrong read behind it could be left out.
#[test]
fn what_is_right_does_not_become_wrong_on_the_way() {
    for (round, aim) in (0..quick_tier::cases(ROUNDS)).flat_map(|round| AIMS.iter().map(move |aim| (round, aim))) {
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
