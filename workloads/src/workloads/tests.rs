use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::clients::{Clients, Completion, Fact, Outcome, Reaction, RunState, Step, Turn};
use super::request::items;
use super::{Asked, Finals, Transactions, of_plan, own, queue};
use crate::draw::tests::setting;
use crate::draw::{Wishes, draw};
use crate::plan::{Ask, Plan, RequestTemplate};
use crate::setting::Setting;
use crate::shrink::{Oracle, shrink};
use crate::validity::check;

fn one_node() -> Plan {
    Plan { nodes: vec!["n1".to_owned()], ..Plan::default() }
}

pub(super) fn asked(clients: &mut dyn Clients, client: u32, ask: Ask) -> Asked {
    clients.request(&one_node(), Turn::probe(client, 0, ask, 17, 4))
}

pub(super) fn complete(clients: &mut dyn Clients, client: u32, asked: Asked, outcome: Outcome<'_>) -> Reaction {
    clients.completed(&Completion::new(client, 0, asked, outcome), &RunState::new(&one_node(), false, &|_| true))
}

/// A valid plan of 500 requests, which reads as it was written.
fn drawn(asks: Ask, workload: &str, system: Setting) -> Plan {
    let nemesis = vec!["none".to_owned()];
    let wishes = Wishes { workload: workload.to_owned(), rate: 100, nemesis, ..Wishes::default() };
    let plan = draw(&Setting { main_request: asks, ..system }, &wishes, 7).unwrap();
    assert_eq!(Plan::parse(&plan.to_json()).as_ref(), Ok(&plan));
    plan
}

fn transactions(workload: &str, transactions: Transactions) -> Vec<Vec<Value>> {
    let plan = drawn(Ask::Txn, workload, Setting { transactions, ..setting(3) });
    plan.bodies.values().map(|body| items(&body["txn"]).to_vec()).collect()
}

#[test]
fn where_clients_only_look_the_workload_says_at_what() {
    let text = r#"{"format":1,"algorithm":"pn-counter","workload":"pn-counter","seed":1,"nodes":["n1"],
        "length_us":9,"operations":[{"when":{"at_us":1},"node":"n1","look":1}]}"#;
    assert_eq!(of_plan(&Plan::parse(text).unwrap()).asks, Ask::Change);
}

#[test]
fn transactions_have_the_wanted_shape_and_write_each_value_once() {
    let (keys, length_min, length_max, writes_per_key) = (Some(3), Some(2), Some(6), Some(10));
    let all = transactions(
        "txn-list-append",
        Transactions { keys, length_min, length_max, writes_per_key, blind_writes: false },
    );
    assert_eq!(all.iter().map(Vec::len).collect::<BTreeSet<_>>(), (2..=6).collect());
    let mut appended: BTreeMap<u64, BTreeSet<u64>> = BTreeMap::new();
    for op in all.iter().flatten().filter(|op| op[0] == "append") {
        assert!(appended.entry(op[1].as_u64().unwrap()).or_default().insert(op[2].as_u64().unwrap()), "{op}");
    }
    assert_eq!(appended.values().map(BTreeSet::len).max(), Some(10));
    assert!(appended.len() > 50 && appended.values().filter(|values| values.len() < 10).count() <= 3);
}

#[test]
fn a_register_is_read_before_it_is_written_unless_blind_writes_are_wanted() {
    let has_blind = |blind_writes| {
        let all = transactions("txn-rw-register", Transactions { blind_writes, ..Transactions::default() });
        assert!(all.iter().all(|txn| txn.len() <= 4) && all.iter().flatten().filter(|op| op[0] == "w").count() > 200);
        let is_blind = |txn: &[Value], at: usize| txn[at][0] == "w" && txn[..at].iter().all(|op| op[1] != txn[at][1]);
        all.iter().any(|txn| (0..txn.len()).any(|at| is_blind(txn, at)))
    };
    assert_eq!([false, true].map(has_blind), [false, true]);
}

#[test]
fn shrinking_drops_single_operations_of_a_transaction() {
    struct Appends;
    impl Oracle for Appends {
        fn fails(&mut self, plan: &Plan) -> bool {
            plan.bodies.values().any(|body| items(&body["txn"]).contains(&json!(["append", 1, 2])))
        }
        fn best(&mut self, _: &Plan) {}
        fn goes_on(&self) -> bool {
            true
        }
    }
    let transactions = Transactions { length_min: Some(4), ..Transactions::default() };
    let small = shrink(drawn(Ask::Txn, "txn-list-append", Setting { transactions, ..setting(3) }), &mut Appends);
    assert!(small.bodies.into_values().eq([json!({ "txn": [["append", 1, 2]] })]));
}

#[test]
fn a_wrong_body_is_refused_with_its_request() {
    let why = |asks: Ask, workload: &str, body: Option<Value>| {
        let mut plan = drawn(asks, workload, setting(3));
        plan.bodies.remove(&1);
        plan.bodies.extend(body.map(|body| (1, body)));
        check(&plan).unwrap_err().what
    };
    assert!(why(Ask::Txn, "txn-list-append", None).starts_with("`txn` 1 needs a body like"));
    assert!(why(Ask::Txn, "txn-list-append", Some(json!({ "txn": [["r", 1, 2]] }))).contains("needs a body"));
    assert!(why(Ask::Txn, "txn-list-append", Some(json!({ "txn": [["w", 1, 2]] }))).contains("not both"));
    assert!(why(Ask::Transfer, "bank", Some(json!({ "from": 1, "to": 8, "amount": 1 }))).contains("from 0 to 7"));
    assert_eq!(why(Ask::Enqueue, "queue", Some(json!({}))), "`enqueue` 1 has no body");
}

#[test]
fn a_queue_is_drained_until_it_is_empty_and_nothing_is_missing() {
    let plan = Plan { operations: drawn(Ask::Enqueue, "queue", setting(3)).operations, ..one_node() };
    let (mut clients, run) = ((queue::QUEUE.clients)(&plan), RunState::new(&plan, true, &|_| true));
    complete(&mut *clients, 1, queue::ENQUEUE.with(17, 0), Outcome::Done(&Value::Null));
    assert_eq!(clients.healed(&run), [0]);
    for (value, is_progress) in [(json!(null), false), (json!(17), true), (json!(17), false), (json!(null), false)] {
        assert!(!clients.are_served(&run));
        let Step::Send(0, asked) = clients.wake(0, &run) else { panic!("it gave up before {value}") };
        clients.assign(0, 1);
        assert_eq!(
            complete(&mut *clients, 1, asked, Outcome::Done(&value)).facts.contains(&Fact::Progress),
            is_progress
        );
    }
    assert!(clients.are_served(&run));
    complete(&mut *clients, 1, queue::ENQUEUE.with(18, 0), Outcome::Unknown);
    assert!(!clients.are_served(&run));
}

#[test]
fn consumers_keep_a_backlog_that_lost_replies_cannot_explain() {
    let mut plan = drawn(Ask::Enqueue, "queue", setting(3));
    let mut clients = (queue::QUEUE.clients)(&plan);
    let turn = Turn::planned(1, 0, plan.operations.iter().find(|operation| operation.ask == Ask::Dequeue).unwrap());
    assert!(clients.request(&plan, turn).is_read());
    complete(&mut *clients, 1, queue::DEQUEUE.with(0, 0), Outcome::Unknown);
    for element in 1..=4 {
        assert!(!clients.request(&plan, turn).is_read());
        complete(&mut *clients, 1, queue::ENQUEUE.with(element, 0), Outcome::Done(&Value::Null));
    }
    assert!(clients.request(&plan, turn).is_read());
    complete(&mut *clients, 1, queue::DEQUEUE.with(0, 0), Outcome::Unknown);
    plan.surroundings.keeps_evidence = false;
    assert!(clients.request(&plan, turn).is_read());
}

#[test]
fn the_drain_does_not_wait_for_followers_that_refuse() {
    let plan = drawn(Ask::Enqueue, "queue", setting(3));
    let (mut clients, run) = ((queue::QUEUE.clients)(&plan), RunState::new(&plan, true, &|_| true));
    let refusals = [0, 1, 2].map(|node| (node, Outcome::Refused));
    for (node, outcome) in refusals.into_iter().chain([(1, Outcome::Done(&Value::Null))]) {
        assert!(!clients.are_served(&run));
        clients.assign(node, 1);
        complete(&mut *clients, 1, queue::DEQUEUE.with(0, 0), outcome);
    }
    assert!(clients.are_served(&run));
}

#[test]
fn own_requests_follow_their_templates_and_weights() {
    let requests: Vec<RequestTemplate> = serde_json::from_value(json!([
        { "type": "pay", "weight": 4, "sum": "-1..1", "id": "{number}", "card": ["c{number}", { "one_of": ["1..2", 7] }] },
        { "type": "look", "reads": true },
        { "type": "audit", "final": true },
    ]))
    .unwrap();
    let plan = drawn(Ask::Own, own("shop").name, Setting { requests, ..setting(3) });
    let paid: Vec<_> = plan.bodies.iter().filter(|(_, body)| body["type"] == "pay").collect();
    assert!((360..440).contains(&paid.len()) && plan.bodies.values().all(|body| body["type"] != "audit"));
    assert!(paid.iter().all(|(number, body)| body["id"] == **number && body["card"][0] == format!("c{number}")));
    let values = |of: fn(&Value) -> &Value| paid.iter().map(|(_, body)| of(body).to_string()).collect::<BTreeSet<_>>();
    assert!(values(|body| &body["sum"]).iter().eq(["-1", "0", "1"]));
    assert!(values(|body| &body["card"][1]).iter().eq(["\"1..2\"", "7"]));

    let probe = (of_plan(&plan).clients)(&plan).request(&plan, Turn::probe(1, 0, Ask::Own, 900, 0));
    assert_eq!((probe.kind(), &probe.value_in(&plan)["id"]), ("pay", &json!(900)));
    let Finals::Once(finals) = of_plan(&plan).finals else { panic!("it has final requests") };
    assert!(finals(&plan).iter().map(|(node, asked)| (*node, asked.reply())).eq((0..3).map(|node| (node, "audit_ok"))));
}

#[test]
fn a_template_that_cannot_be_drawn_is_refused() {
    let why = |template: Value| serde_json::from_value::<RequestTemplate>(template).unwrap().check().unwrap_err();
    assert!(why(json!({ "type": "pay", "sum": "5..1" })).contains("empty range"));
    assert!(why(json!({ "type": "pay", "sum": { "one_of": [] } })).contains("one_of"));
    assert!(why(json!({ "type": "pay", "node": 1 })).contains("`node`"));
    assert!(why(json!({ "type": "p\"y" })).contains("not a valid request type"));
}
