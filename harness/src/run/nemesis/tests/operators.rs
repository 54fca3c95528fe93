//! Actions, membership changes and upgrades.

use super::*;
use crate::run::commands::Admin;
use crate::run::nodes::state::MemberState;

/// Answers the orders of a change until it is over. n1 exits once by itself, after so many rounds, if it is up then.
fn finish_change(rig: &mut Rig, exit_after: usize) {
    for round in 0..200 {
        if round == exit_after && rig.nodes[0].is_up() {
            rig.exit();
        }
        if rig.nemesis.is_idle() {
            return;
        }

        let orders = rig.orders();
        if orders.is_empty() {
            if rig.nodes[0].stage == Stage::Starting {
                rig.ready();
            }
            rig.tick();
        }
        for order in orders {
            match order {
                Command::OnMachine { .. } => rig.succeed(),
                Command::Kill(_) => rig.exit(),
                Command::DamageFiles { .. } => rig.damage(),
                _ => {}
            }
        }
    }
    panic!("the change never ends");
}

#[test]
fn an_action_is_ok_only_if_its_command_succeeds() {
    let cases: [(Step, &str); 5] = [
        (Rig::succeed, "ok action"),
        (
            |rig| {
                rig.outcome(Outcome::Ran {
                    status: CommandStatus::Exited(ProcessStatus::Code(1)),
                    output: String::new(),
                })
            },
            "info action",
        ),
        (Rig::tick, "info action"),
        (Rig::exit, "info action"),
        (|rig| rig.exit_of(1), "ok action"),
    ];
    for (step, ops) in cases {
        let mut rig = Rig::after(&json!({ "action": { "name": "compact", "node": "n1" } }), &[]);
        step(&mut rig);
        rig.succeed();
        assert_eq!(rig.ops(), ops);
    }
}

#[test]
fn a_change_of_the_members_completes_whenever_its_node_exits() {
    for name in ["leave", "replace"] {
        for exit_after in 0..14 {
            let mut rig = Rig::new();
            rig.inject(&json!({ "for_us": 50_000, "fault": { name: { "node": "n1" } } }));
            finish_change(&mut rig, exit_after);

            let ops = rig.ops().replace("invoke kill, ok kill, ", "");
            assert!(ops.contains("invoke leave, ok leave, invoke join, ok join"), "{name} {exit_after}: {ops}");
            assert_eq!(rig.nodes[0].membership, MemberState::Member);
        }
    }
}

#[test]
fn a_command_whose_member_exits_is_repeated_on_the_next_one() {
    let mut rig = Rig::after(&json!({ "leave": { "node": "n1" } }), &[]);
    rig.exit_of(1);
    rig.tick();
    std::assert_matches!(rig.orders()[..], [Command::OnMachine { node: 2, admin: Admin::Remove(0), .. }]);

    rig.call(Nemesis::give_up_changes);
    assert_eq!(rig.ops(), "info leave");
    assert!(rig.nemesis.is_idle());
}

#[test]
fn an_upgrade_waits_for_its_command_which_outlasts_the_exit_of_a_member() {
    let mut rig = Rig::new();
    rig.layout.upgrade = toml::from_str("before = ['true']").unwrap();
    rig.plan(&json!({ "upgrade": { "node": "n2" } }));
    assert!(!rig.call(|nemesis, cx| nemesis.admit(0, cx)));

    rig.call(Nemesis::on_upgrade_timer);
    rig.exit();
    rig.now_ns += 1_000_000_000;
    rig.call(Nemesis::on_upgrade_timer);
    assert!(!rig.call(|nemesis, cx| nemesis.admit(0, cx)));

    let success = Outcome::Ran { status: CommandStatus::SUCCESS, output: String::new() };
    rig.call(|nemesis, cx| nemesis.on_upgrade_result(&success, cx));
    assert_eq!(rig.lines()[0]["value"]["attempts"], 2);
    assert!(rig.call(|nemesis, cx| nemesis.admit(0, cx)));
}
