//! Plans and items for a broker with clients.

use std::collections::BTreeSet;

use super::roles::{cluster, options, role, valid};
use crate::draw::Wishes;
use crate::draw::items::{Item, ItemPlanner, Recordings};
use crate::draw::prevented::prevents;
use crate::faults::name_of;
use crate::plan::{Condition, Fault, Kind, Plan, When};
use crate::setting::{ConnectionKind, RoleSetting, Setting};

fn client(name: &str, nodes: u32) -> RoleSetting {
    let calls = vec!["broker".to_owned()];
    RoleSetting { is_client: true, is_checked: true, leader: false, calls, ..role(name, nodes, nodes, &[name]) }
}

/// The publishers are the main role.
fn messaging() -> Setting {
    let broker = RoleSetting { leader: false, ..role("broker", 1, 1, &["mq"]) };
    let roles = vec![RoleSetting { serves: true, ..client("pub", 3) }, client("sub", 2), broker];
    Setting { leader: false, consensus: false, bound_ms: 4_000, ..cluster(roles) }
}

fn plans(setting: &Setting, nemesis: &str) -> Vec<Plan> {
    (0..100).map(|seed| valid(setting, &options(nemesis), seed)).collect()
}

fn faults(setting: &Setting, nemesis: &str) -> Vec<Fault> {
    plans(setting, nemesis).into_iter().flat_map(|plan| plan.faults).collect()
}

/// The pairs of roles that have link faults, each in alphabetical order.
fn linked_roles(faults: &[Fault]) -> BTreeSet<String> {
    let role_of = |node: &str| node.trim_end_matches(char::is_numeric).to_owned();
    let mut pairs = BTreeSet::new();
    for fault in faults {
        let ends = fault.fault.links().iter().flat_map(|(from, to)| [role_of(from), role_of(to)]);
        pairs.insert(Vec::from_iter(BTreeSet::from_iter(ends)).join("/"));
    }
    pairs.remove("");
    pairs
}

fn planner(nemesis: &str) -> ItemPlanner {
    let mut planner = ItemPlanner::new(messaging(), Wishes { rate: 10, ..options(nemesis) }).unwrap();
    planner.set_connections(["pub", "sub"].map(|name| ConnectionKind::new(name, "broker", Some(1883))).into());
    planner
}

fn connection_items(planner: &ItemPlanner) -> Vec<Item> {
    planner.list(&Recordings::new()).into_iter().filter(Item::is_of_connection).collect()
}

#[test]
fn the_broker_gets_half_of_the_faults_and_its_clients_a_third() {
    for nemesis in ["kill", "kill,pause", "all"] {
        let mut on_nodes = faults(&messaging(), nemesis);
        on_nodes.retain(|fault| fault.fault.target().is_some());
        let on_broker = on_nodes.iter().filter(|fault| fault.on.as_ref().unwrap().role == "broker").count();
        let percent = 100 * on_broker / on_nodes.len();
        assert!((50..=66).contains(&percent), "{nemesis}: {percent} %");
    }
}

#[test]
fn every_link_fault_has_the_broker_at_one_end() {
    let pairs = linked_roles(&faults(&messaging(), "partition,link,connection"));
    assert!(pairs.contains("broker/pub") && pairs.contains("broker/sub"), "{pairs:?}");
    assert!(pairs.iter().all(|pair| pair.starts_with("broker/")), "{pairs:?}");
}

#[test]
fn an_observed_connection_between_clients_gets_faults_too() {
    let mut setting = messaging();
    setting.connections =
        vec![ConnectionKind::new("pub", "broker", Some(1883)), ConnectionKind::new("sub", "pub", Some(80))];
    assert!(linked_roles(&faults(&setting, "partition,link")).contains("pub/sub"));
}

#[test]
fn random_plans_break_a_connection_while_it_is_being_repaired() {
    let returns = |plan: &Plan| {
        let conditions = plan.scenes.iter().flat_map(|scene| scene.until.iter().flatten());
        conditions.filter(|condition| matches!(condition, Condition::Connected { .. })).count()
    };
    assert!(plans(&messaging(), "all").iter().filter(|plan| returns(plan) >= 2).count() >= 20);
    assert!(plans(&messaging(), "kill,pause").iter().all(|plan| returns(plan) == 0));
}

#[test]
fn no_link_is_cut_only_while_the_broker_is_dead() {
    for plan in plans(&messaging(), "kill,partition") {
        let partitions = Vec::from_iter(plan.faults.iter().filter(|fault| name_of(&fault.fault) == "partition"));
        let is_prevented = |fault: &&Fault| plan.faults.iter().any(|kill| prevents(&plan, kill, fault));
        assert!(!partitions.iter().any(is_prevented), "seed {}", plan.seed);
    }
}

#[test]
fn a_kill_prevents_only_what_needs_its_node_and_ends_before_the_restart() {
    let fault = |at_us, for_us, fault| Fault { id: 1, when: When::AtUs(at_us), for_us: Some(for_us), on: None, fault };
    let pause = |node: &str| Kind::Pause { node: node.to_owned() };
    let kill = fault(10, 10, Kind::Kill { node: "broker1".to_owned() });
    for (other, is_prevented) in [
        (fault(11, 9, pause("broker1")), true),
        (fault(11, 10, pause("broker1")), false),
        (fault(9, 9, pause("broker1")), false),
        (fault(11, 9, pause("sub1")), false),
    ] {
        assert_eq!(prevents(&Plan::default(), &kill, &other), is_prevented, "{other:?}");
    }
}

#[test]
fn no_client_is_needed_for_a_quorum() {
    let items = planner("all").list(&Recordings::new());
    let of_clients = Vec::from_iter(items.iter().filter(|item| item.situation.starts_with("sub")));
    assert_ne!(of_clients.len(), 0);
    assert!(of_clients.iter().all(|item| !item.situation.contains("quorum")), "{of_clients:?}");
}

#[test]
fn the_first_breaks_need_no_earlier_run_and_keep_their_names() {
    let names = |items: Vec<Item>| BTreeSet::from_iter(items.into_iter().map(|item| (item.situation, item.text)));
    let mut unobserved = ItemPlanner::new(messaging(), options("all")).unwrap();
    unobserved.has_first_start = false;
    let early = connection_items(&planner("all")).into_iter().filter(Item::is_early).collect();
    assert_eq!(names(connection_items(&unobserved)), names(early));
    assert_eq!(connection_items(&unobserved).len(), 16);

    unobserved.has_first_start = true;
    assert_eq!(connection_items(&unobserved).len(), 0, "a run has shown no connection");
}

#[test]
fn each_kind_of_connection_gets_the_breaks_that_the_allowed_faults_can_make() {
    for (nemesis, count, allowed) in [
        ("all", 22, &["delay", "partition", "reset-connections"][..]),
        ("partition", 10, &["partition"]),
        ("half-open", 8, &["half-open"]),
        ("partition:sub", 5, &["partition"]),
        ("kill,pause", 0, &[]),
    ] {
        let planner = planner(nemesis);
        let items = connection_items(&planner);
        assert_eq!(items.len(), count, "{nemesis}");

        let mut used = BTreeSet::new();
        for (item, round) in items.iter().flat_map(|item| [(item, 0), (item, 1)]) {
            let plan = planner.draw(std::slice::from_ref(item), round, 1).unwrap_or_else(|| panic!("{item:?}")).plan;
            assert_eq!(Plan::parse(&plan.to_json()).as_ref(), Ok(&plan));
            used.extend(plan.faults.iter().map(|fault| name_of(&fault.fault).to_owned()));
        }
        assert_eq!(Vec::from_iter(used), allowed, "{nemesis}");
    }
}
