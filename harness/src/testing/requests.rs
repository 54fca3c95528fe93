//! The workloads agree with the checkers, the bundled algorithms and the manual.

use temblor_checkers::table::CHECKERS;

use temblor_workloads::plan::Ask;

use temblor_workloads::workloads::{Asked, LEASE_MS, RequestContext};

#[test]
fn every_workload_names_known_properties_and_a_bundled_algorithm() {
    for workload in temblor_workloads::workloads::WORKLOADS {
        for name in workload.requests.iter().map(|request| &request.property).chain(workload.properties) {
            assert!(CHECKERS.iter().any(|checker| checker.name == *name), "{}: {name}", workload.name);
        }
        assert!(workload.algorithm.is_empty() || temblor_node::algorithms::system(workload.algorithm, None).is_ok());
    }
}

/// Every request as in the documentation.
#[test]
fn the_page_shows_each_request_and_its_answer() {
    let page = include_str!("../../docs/workloads.md");
    let (key, value) = (4, 17);
    assert_eq!(LEASE_MS, 1_000);
    let known = RequestContext { value: None, offset: 0, delta: 0, principal: Ask::Txn };
    let of = |ask| Asked::of(ask, value, key, &known);
    for asked in [
        Asked::Broadcast(value),
        Asked::Messages,
        Asked::Echo(3),
        Asked::Generate(3),
        Asked::Charge(value),
        Asked::Ledger,
        Asked::Read(key),
        Asked::Write { key, value },
        Asked::Cas { key, from: value, to: 18 },
        Asked::Add(value),
        Asked::Count(5),
        Asked::Content,
        Asked::Send { key, message: value },
        Asked::Poll { key, from: 0 },
        Asked::Commit { key, offset: 0 },
        Asked::Committed(key),
        Asked::Acquire(key),
        Asked::Release { key, token: 3 },
        Asked::Delete(key),
        Asked::Renew { key, token: 3 },
        Asked::Load { key, token: 3 },
        Asked::Store { key, token: 3, value: 18 },
        Asked::Put { key, value },
        Asked::Remove(key),
        Asked::List,
        Asked::Watch { watcher: 2, from: 122, open: true },
        of(Ask::Txn),
        of(Ask::Balances),
        of(Ask::Enqueue),
        of(Ask::Dequeue),
    ] {
        let request = asked.body(2).replace("\"msg_id\":2,", "").replace(",\"msg_id\":2", "");
        assert!(page.contains(&format!("| `{request}` |")), "{request}");
        let answer = asked
            .result_field()
            .map_or(format!("`{}`", asked.reply()), |result| format!("{{\"type\":\"{}\",\"{result}\":", asked.reply()));
        assert!(page.contains(&answer), "{answer}");
        assert!(CHECKERS.iter().any(|checker| checker.name == asked.property()), "{asked:?}");
    }
}
