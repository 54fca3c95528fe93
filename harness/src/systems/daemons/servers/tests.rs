//! Which roles count as servers, and whom each role calls.

use crate::systems::daemons::{Description, bundled};

/// Each role, with `*` for a server and the roles that it calls.
fn traffic(description: &Description) -> String {
    let mut roles = description.role_settings(&description.node_names(2));
    roles.sort_by(|one, other| one.name.cmp(&other.name));
    let each = roles
        .iter()
        .map(|role| format!("{}{}({})", role.name, if role.is_client { "" } else { "*" }, role.calls.join(" ")));
    Vec::from_iter(each).join(" ")
}

/// Each role has its name, its keys, the argument of its daemon, and that daemon's keys.
fn described(roles: &[(&str, &str, &str, &str)]) -> String {
    let mut text = "format = 1\nabout = 'x'\npromises.logs = ['no-creation']\n".to_owned();
    for (name, keys, argument, patterns) in roles {
        text += &format!(
            "[role.{name}]\nnodes = 2\n{keys}\n[[role.{name}.process]]\nname = 'p'\ncommand = ['p', '{argument}']\n{patterns}\n"
        );
    }
    traffic(&Description::parse(&text, None).unwrap())
}

const SENDS: &str = "broadcast = ['sent <id>']";
const GETS: &str = "deliver = ['got <id>']";
const PORT: &str = "ready = { port = 1 }";

#[test]
fn a_role_whose_address_others_have_is_a_server() {
    let roles = [
        ("mq", "", "", ""),
        ("sub", "after = 'mq'", "{mq.first.address}", GETS),
        ("pub", "after = 'sub'", "mq1:5672", SENDS),
    ];
    assert_eq!(described(&roles), "mq*() pub(mq) sub(mq)");
}

#[test]
fn clients_with_the_address_in_a_script_call_every_server() {
    let roles = [("mq", PORT, "", ""), ("sub", "after = 'mq'", "", GETS), ("pub", "after = 'sub'", "", SENDS)];
    assert_eq!(described(&roles), "mq*() pub(mq) sub(mq)");
}

#[test]
fn a_role_that_serves_and_calls_is_a_server() {
    let roles =
        [("db", "", "", ""), ("api", "", "{db.first.address}", GETS), ("load", "", "{api.first.address}", SENDS)];
    assert_eq!(described(&roles), "api*(db) db*() load(api)");
}

#[test]
fn a_port_for_a_health_check_makes_no_server() {
    let roles = [("mq", "", "", SENDS), ("worker", PORT, "{mq.first.address}", GETS)];
    assert_eq!(described(&roles), "mq*() worker(mq)");
}

#[test]
fn peers_are_servers_although_they_call_a_registry() {
    let both = format!("{SENDS}\n{GETS}");
    let roles = [
        ("registry", "", "", ""),
        ("member", "each.all = '{address}'", "{registry.first.address},{others.all}", &both),
    ];
    assert_eq!(described(&roles), "member*(member registry) registry*()");
}

#[test]
fn without_any_sign_the_role_that_starts_first_serves() {
    assert_eq!(described(&[("a", "", "", GETS), ("b", "after = 'a'", "", SENDS)]), "a*() b(a)");
    assert_eq!(described(&[("a", "", "", GETS), ("b", "", "", SENDS)]), "a*() b*()");
}

#[test]
fn the_key_overrules_the_guess() {
    let roles = [("a", "server = true", "{b.first.address}", GETS), ("b", "server = false", "", SENDS)];
    assert_eq!(described(&roles), "a*() b(a)");
}

#[test]
fn the_bundled_systems_have_the_right_servers() {
    for (system, expected) in [
        ("patroni", "client(db) db*(dcs) dcs*(dcs)"),
        ("mosquitto", "broker*() client(broker)"),
        ("kazoo", "app(zookeeper) zookeeper*()"),
    ] {
        let text = bundled().find(|(name, _)| *name == system).unwrap().1;
        assert_eq!(traffic(&Description::parse(text, None).unwrap()), expected);
    }
}
