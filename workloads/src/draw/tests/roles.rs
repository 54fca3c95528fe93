//! Plans for clusters with roles, with changes of the members, and with upgrades.

use std::collections::BTreeSet;

use super::setting;
use crate::draw::{Wishes, draw};
use crate::faults::name_of;
use crate::plan::{Ask, Fault, Kind, Plan};
use crate::setting::{Action, Crashes, Role, RoleSetting, Setting};
use crate::validity::{check, check_against};

pub(super) fn role(name: &str, nodes: u32, faulty_max: u32, processes: &[&str]) -> RoleSetting {
    RoleSetting {
        name: name.to_owned(),
        nodes: (1..=nodes).map(|number| format!("{name}{number}")).collect(),
        processes: processes.iter().map(|name| (*name).to_owned()).collect(),
        serves: processes.is_empty(),
        leader: !processes.is_empty(),
        faulty_max,
        ..RoleSetting::default()
    }
}

pub(super) fn cluster(roles: Vec<RoleSetting>) -> Setting {
    let nodes = roles.iter().flat_map(|role| role.nodes.clone()).collect();
    let (faulty_max, patience_us) = (roles.iter().map(|role| role.faulty_max).sum(), Some(1_000_000));
    let real = Setting { crashes: Crashes::Recover, leader: true, consensus: true, patience_us, ..setting(1) };
    let mut setting = Setting { nodes, faulty_max, main_request: Ask::Add, ..real };
    setting.actions = roles.iter().flat_map(|role| &role.actions).map(|name| Action::new(name, Role::Leader)).collect();
    (setting.roles, setting.survives) = (roles, ["disk", "io", "clock"].map(str::to_owned).into());
    setting
}

/// Databases, of which all may crash; their coordination service, of which one may; and clients.
pub(super) fn three_roles(databases: u32) -> Setting {
    let db =
        RoleSetting { actions: vec!["switch".to_owned()], ..role("db", databases, databases, &["patroni", "pool"]) };
    cluster(vec![db, RoleSetting { min_members: Some(2), ..role("dcs", 3, 1, &["etcd"]) }, role("client", 2, 0, &[])])
}

pub(super) fn one_role(nodes: u32) -> Setting {
    cluster(vec![RoleSetting { serves: true, min_members: Some(2), ..role("node", nodes, nodes, &["etcd"]) }])
}

pub(super) fn options(nemesis: &str) -> Wishes {
    let nemesis = nemesis.split(',').map(str::to_owned).collect();
    Wishes { workload: "g-set".to_owned(), nemesis, length_us: 30_000_000, rate: 2, ..Wishes::default() }
}

pub(super) fn valid(setting: &Setting, options: &Wishes, seed: u64) -> Plan {
    let plan = draw(setting, options, seed).unwrap();
    let checked = check(&plan).and_then(|()| check_against(&plan, setting));
    assert_eq!(checked, Ok(()), "seed {seed}, {options:?}: {}", plan.to_json());
    plan
}

fn faults(setting: &Setting, nemesis: &str) -> Vec<Fault> {
    (0..30).flat_map(|seed| valid(setting, &options(nemesis), seed).faults).collect()
}

fn aim(fault: &Fault) -> String {
    fault.on.as_ref().map(ToString::to_string).unwrap_or_default()
}

#[test]
fn every_plan_keeps_to_the_budgets_and_has_what_was_requested() {
    let stopping = Setting { crashes: Crashes::Stop, ..three_roles(3) };
    for (setting, names) in [
        (three_roles(1), "all"),
        (three_roles(2), "all,membership,upgrade:db,upgrade:dcs"),
        (three_roles(3), "kill:db.patroni,partition:db/dcs,link:client,pause:etcd,kill:dcs,switch"),
        (stopping, "kill,partition"),
        (one_role(3), "membership,partition,kill"),
        (one_role(5), "join,leave,replace,all,upgrade"),
    ] {
        for seed in 0..40 {
            let (length_us, interval_us) =
                [(30_000_000, None), (2_000_000, None), (30_000_000, Some(1_000_000))][seed as usize % 3];
            let plan = valid(&setting, &Wishes { length_us, interval_us, ..options(names) }, seed);
            assert_eq!(Plan::parse(&plan.to_json()).unwrap(), plan);
            for name in &plan.requested {
                let (name, wanted) = name.split_once(':').unwrap_or((name, ""));
                let is_meant = |fault: &Fault| {
                    let is_action = matches!(&fault.fault, Kind::Action { name: its, .. } if its == name);
                    let has_name = [name_of(&fault.fault), crate::faults::class_of(&fault.fault)].contains(&name);
                    (has_name || is_action) && (wanted.is_empty() || aim(fault) == wanted)
                };
                assert!(plan.faults.iter().any(is_meant), "seed {seed}: no {name}:{wanted} in {}", plan.to_json());
            }
        }
    }
}

#[test]
fn aimed_faults_hit_nothing_else() {
    let drawn = faults(&three_roles(2), "kill:db.patroni,partition:db/dcs");
    let hit: BTreeSet<String> = drawn.iter().map(|fault| format!("{}:{}", name_of(&fault.fault), aim(fault))).collect();
    assert_eq!(Vec::from_iter(hit), ["kill:db.patroni", "partition:db/dcs", "restart:db.patroni"]);
}

#[test]
fn other_plans_aim_at_roles_processes_and_links_by_themselves() {
    let aims: BTreeSet<String> = faults(&three_roles(2), "all").iter().map(aim).collect();
    for wanted in ["db", "dcs", "db.patroni", "db.pool", "dcs.etcd", "db/dcs", "db/client", "client/db"] {
        assert!(aims.contains(wanted), "{wanted} is not in {aims:?}");
    }
    assert!(!aims.contains("client/client") && !aims.contains(""), "{aims:?}");
}

#[test]
fn members_change_only_on_request_and_never_beside_damage() {
    assert!(!faults(&one_role(3), "all").iter().any(|fault| fault.fault.changes_members()));
    let drawn = faults(&one_role(3), "all,membership");
    assert!(!drawn.iter().any(|fault| fault.fault.damages()));
    let changes = drawn.iter().filter(|fault| fault.fault.changes_members());
    let changes: BTreeSet<_> = changes.map(|fault| (name_of(&fault.fault), fault.for_us.is_some())).collect();
    assert_eq!(Vec::from_iter(changes), [("join", false), ("leave", false), ("leave", true), ("replace", false)]);
}

#[test]
fn some_replacements_leave_only_a_lagging_minority_with_the_empty_node() {
    let cut = |fault: &Fault| BTreeSet::from_iter(fault.fault.links().iter().map(|(from, to)| format!("{from} {to}")));
    let drawn = faults(&one_role(3), "replace,partition");
    let has_scene = drawn.iter().filter(|fault| fault.fault.target() == Some("node1")).any(|change| {
        let at_us = change.when.earliest_us();
        let ends =
            |fault: &&Fault| fault.when.earliest_us().zip(fault.for_us).map(|(at, lasts)| at + lasts + 1) == at_us;
        [["node1 node2", "node1 node3"], ["node1 node3", "node1 node2"]].iter().any(|[lagging, copy]| {
            let before = drawn.iter().filter(ends).map(cut).any(|cut| cut.contains(*lagging));
            let mut after = drawn.iter().filter(|fault| fault.when == change.when).map(cut);
            before && after.any(|cut| cut.contains(*copy) && !cut.contains(*lagging))
        })
    });
    assert!(has_scene);
}

#[test]
fn an_upgrade_comes_to_every_node_and_goes_back_only_if_it_may() {
    let mut setting = one_role(3);
    let count = |plan: &Plan, name| plan.faults.iter().filter(|fault| name_of(&fault.fault) == name).count();
    let counts = |setting: &Setting| -> BTreeSet<(usize, usize)> {
        let plans = (0..60).map(|seed| valid(setting, &options("partition,upgrade"), seed));
        plans.map(|plan| (count(&plan, "upgrade"), count(&plan, "downgrade"))).collect()
    };
    assert_eq!(counts(&setting), [(3, 0)].into());
    setting.downgrades = true;
    assert_eq!(counts(&setting), [(1, 1), (2, 2), (3, 0), (3, 3)].into());
}

#[test]
fn what_a_cluster_lacks_is_refused_by_name() {
    for (setting, nemesis, words) in [
        (three_roles(2), "kill:dv", "no role dv; did you mean db?"),
        (three_roles(2), "kill:db.patron", "db has no process patron; did you mean patroni?"),
        (three_roles(2), "partition:db.pool", "can't target a single process"),
        (three_roles(2), "kill:db/dcs", "write kill:db"),
        (three_roles(2), "kill:client", "does not allow any node of client to crash"),
        (three_roles(1), "partition:db/db", "a single node"),
        (three_roles(2), "membership:db", "has no [membership]"),
        (three_roles(2), "partition:db-dcs", "write partition:db/dcs"),
        (three_roles(2), "partition:db,dcs", "partition:ROLE/dcs"),
        (three_roles(2), "db:kill", "write kill:db"),
        (three_roles(2), "kill=db", "write kill:db"),
        (three_roles(2), "kil:db", "did you mean kill?"),
        (one_role(2), "membership", "at least 3 nodes"),
        (one_role(3), "membership,wipe", "the data on a majority"),
        (one_role(3), "downgrade", "upgrade.downgrade = true"),
        (setting(3), "upgrade", "don't restart"),
        (setting(3), "kill:db", "no role db"),
    ] {
        let workload = if setting.is_real() { "g-set" } else { "broadcast" }.to_owned();
        let refusal = draw(&setting, &Wishes { workload, ..options(nemesis) }, 1).unwrap_err().0;
        assert!(refusal.contains(words), "{nemesis}: {refusal}");
    }
}

#[test]
fn a_written_plan_is_checked_role_by_role() {
    let setting = three_roles(2);
    for (written, words) in [
        (r#""fault":{"kill":{"node":"db1"}}},{"id":2,"when":{"at_us":0},"fault":{"kill":{"node":"dcs1"}}"#, ""),
        (
            r#""fault":{"kill":{"node":"dcs1"}}},{"id":2,"when":{"at_us":0},"fault":{"kill":{"node":"dcs2"}}"#,
            "2 nodes in the role dcs",
        ),
        (r#""on":"db","fault":{"kill-all":{}}"#, ""),
        (r#""fault":{"kill-all":{}}"#, "outside the model of fifo in the role dcs"),
        (r#""on":"db.pool","fault":{"kill":{"node":"dcs1"}}"#, "dcs1 has a different role"),
        (
            r#""on":"db/dcs","fault":{"partition":{"cut":[["db1","client1"]]}}"#,
            "does not include the link from db1 to client1",
        ),
        (r#""fault":{"action":{"name":"switch","node":"dcs1"}}"#, "not an action of the role dcs"),
        (r#""fault":{"leave":{"node":"db1"}}"#, "needs [membership]"),
        (
            r#""fault":{"join":{"node":"dcs1"}}},{"id":2,"when":{"at_us":0},"fault":{"join":{"node":"dcs2"}}"#,
            "2 are needed",
        ),
    ] {
        let faults = serde_json::from_str(&format!(r#"[{{"id":1,"when":{{"at_us":0}},{written}}}]"#)).unwrap();
        let plan = Plan { faults, ..valid(&setting, &options("none"), 1) };
        let refusal = check_against(&plan, &setting).err().map(|flaw| flaw.what).unwrap_or_default();
        assert!(refusal.contains(words) && refusal.is_empty() == words.is_empty(), "{written}: {refusal}");
    }
}
