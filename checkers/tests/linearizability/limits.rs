//! Histories that are long, crowded or hard: an answer, or `Unknown` within the limit.

use temblor_checkers::linearizability::operation::{Action, NEVER, Object, TimedOperation};
use temblor_checkers::linearizability::{SearchResult, search};

use crate::linearizability::dice::Dice;

/// Operations that are all open at the same time.
fn at_once(actions: Vec<Action>) -> Vec<TimedOperation> {
    let count = actions.len() as u32;
    let one = |(at, action)| TimedOperation { action, call: at, end: count + at };
    (0..count).zip(actions).map(one).collect()
}

#[test]
fn hundreds_may_be_open_at_a_time() {
    let writes = (1..=400).map(Action::Write);
    let reads = (0..400).map(|_| Action::Read(7));
    assert_eq!(
        search(&Object::Register, &at_once(writes.clone().chain(reads).collect()), 1_000_000_000).0,
        SearchResult::Order
    );
    let strange = at_once(writes.chain([Action::Read(401)]).collect());
    std::assert_matches!(search(&Object::Register, &strange, 1_000_000_000).0, SearchResult::Nothing(_));
}

#[test]
fn a_thousand_lost_writes_decide_nothing_by_themselves() {
    let mut operations = Vec::new();
    for at in 0..10_000 {
        let (call, value) = (2 * at, 1 + at % 5);
        let lost = at % 10 == 0;
        operations.push(TimedOperation {
            action: Action::Write(value),
            call,
            end: if lost { NEVER } else { call + 1 },
        });
        if !lost {
            operations.push(TimedOperation { action: Action::Read(value), call: call + 20_000, end: NEVER });
        }
    }
    assert_eq!(search(&Object::Register, &operations, 100_000_000).0, SearchResult::Order);
    let last = TimedOperation { action: Action::Read(9), call: 50_000, end: 50_001 };
    operations.push(last);
    std::assert_matches!(search(&Object::Register, &operations, 100_000_000).0, SearchResult::Nothing(_));
}

/// Two clients append the same, and a write hides only the first. So the other append has to be the one that the first read sees, although it
/// returns later. Random histories hardly ever show that.
#[test]
fn of_equal_operations_the_one_that_must_take_effect_may_come_first() {
    let operation = |action, call, end| TimedOperation { action, call, end };
    let operations = [
        operation(Action::Append(1), 0, 6),
        operation(Action::Write(0), 1, 2),
        operation(Action::Append(1), 3, 7),
        operation(Action::Read(1), 4, 5),
        operation(Action::Read(1), 8, 9),
    ];
    assert_eq!(search(&Object::Text(vec![Vec::new(), b"a".to_vec()]), &operations, 1_000_000).0, SearchResult::Order);
}

/// One key, few values, and some operations without a reply: many ways look good for long.
#[test]
fn a_wrong_turn_is_taken_back() {
    let mut dice = Dice(5);
    let (mut value, mut operations, mut open) = (0, Vec::new(), vec![None; 10]);
    let mut place = 0;
    while operations.len() < 20_000 || open.iter().any(Option::is_some) {
        let client = dice.below(10) as usize;
        let Some((at, is_done)) = open[client] else {
            if operations.len() < 20_000 {
                let action = if dice.below(2) == 0 { Action::Read(0) } else { Action::Write(1 + dice.below(5)) };
                open[client] = Some((operations.len(), false));
                operations.push(TimedOperation { action, call: place, end: NEVER });
                place += 1;
            }
            continue;
        };
        let operation: &mut TimedOperation = &mut operations[at];
        if is_done {
            (operation.end, open[client]) = (place, None);
            place += 1;
            continue;
        }
        match operation.action {
            Action::Write(new) => value = new,
            _ => operation.action = Action::Read(value),
        }
        open[client] = (!dice.chance(1)).then_some((at, true));
    }
    assert_eq!(search(&Object::Register, &operations, 20_000_000).0, SearchResult::Order);
}

/// Who read what before whom, if all was open at once? There are too many answers.
#[test]
fn what_takes_too_long_is_unknown() {
    let mut dice = Dice(3);
    let writes = (1..200).flat_map(|value| [Action::Write(value), Action::Read(value)]);
    let mut operations = at_once(writes.collect());
    operations.push(TimedOperation { action: Action::Read(dice.below(200)), call: 1_000, end: 1_001 });
    // A value that is written twice.
    operations.push(TimedOperation { action: Action::Write(1), call: 1_002, end: 1_003 });
    let (found, left) = search(&Object::Register, &operations, 1_000_000);
    assert_eq!((found, left), (SearchResult::Unknown, 0));
}

#[test]
fn nothing_at_all_has_an_order() {
    assert_eq!(search(&Object::Register, &[], 10).0, SearchResult::Order);
    assert_eq!(search(&Object::Text(vec![Vec::new()]), &[], 10).0, SearchResult::Order);
}
