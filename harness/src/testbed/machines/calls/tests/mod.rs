mod names;
mod streams;
mod turns;

use serde_json::{Value, json};

use super::protocols::{CALLER, Identity, SERVER};
use super::registry::{CallNotice, CallOrder, Registry, Route};
use super::relay::Relay;
use super::target::End;

const ROUTE: Route = Route { from: 0, to: 1, port: 80 };
const POST: &str = "POST /orders/17?token=secret HTTP/1.1\r\nAuthorization: secret\r\nContent-Length: 6\r\n\r\nsecret";
const GET: &str = "GET /a HTTP/1.1\r\n\r\n";
const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";

fn armed(mut fault: Value) -> Registry {
    fault["links"] = json!([["n1", "n2"]]);
    let mut registry = Registry::default();
    registry.execute(
        1,
        CallOrder::Arm { fault: serde_json::from_value(fault).unwrap(), links: vec![(0, 1)], ports: vec![] },
    );
    registry
}

fn send(relay: &mut Relay, side: usize, text: impl AsRef<[u8]>, registry: &mut Registry) {
    registry.now_ns += 1;
    relay.feed(side, text.as_ref(), registry);
    relay.advance(registry);
}

fn output(relay: &mut Relay, side: usize) -> String {
    String::from_utf8(std::mem::take(&mut relay.output[side])).unwrap()
}

fn wait(relay: &mut Relay, ms: u64, registry: &mut Registry) {
    registry.now_ns += ms * 1_000_000;
    relay.advance(registry);
}

fn recorded(registry: &mut Registry) -> Vec<Identity> {
    let seen = |notice| if let CallNotice::Seen(call) = notice { Some(call.identity) } else { None };
    registry.take_notices().into_iter().filter_map(seen).collect()
}

fn evidence(registry: &mut Registry) -> Value {
    registry.execute(1, CallOrder::Heal);
    let Some(CallNotice::Ended { hit, .. }) = registry.take_notices().pop() else { return Value::Null };
    hit.map_or_else(|why| json!(why), |hit| json!(hit))
}

#[test]
fn traffic_passes_byte_for_byte_however_it_is_split() {
    let exchanges = [
        (&*format!("\r\n{POST}\r\n{GET}\r\n"), &*format!("{OK}HTTP/1.1 304 No\r\nContent-Length: 9\r\n\r\n")),
        ("HEAD /v1/b HTTP/1.1\r\n\r\n", "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n"),
        (
            "PUT http://me:secret@host/c/5.json?uploads&secret HTTP/1.1\r\nIf-Match: secret\r\nExpect: 100-continue\r\nTransfer-Encoding: chunked\r\n\r\n",
            "HTTP/1.1 100 Continue\r\n\r\n",
        ),
        (
            "4;x=y\r\nGET \r\n0\r\nSum: 1\r\n\r\n",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n",
        ),
        ("GET /ws HTTP/1.1\r\nUpgrade: websocket\r\n\r\n", "HTTP/1.1 101 Switching\r\n\r\nhello"),
        ("secret", "HTTP/1.1 nonsense"),
    ];
    for size in [1, 2, 3, 7, 50, 1_000] {
        let (mut relay, mut registry) = (Relay::new(ROUTE), Registry::default());
        registry.records = true;
        for (side, text) in exchanges.iter().flat_map(|(request, reply)| [(CALLER, request), (SERVER, reply)]) {
            text.as_bytes().chunks(size).for_each(|chunk| send(&mut relay, side, chunk, &mut registry));
            assert_eq!(output(&mut relay, 1 - side), *text);
        }
        assert_eq!(
            Vec::from_iter(recorded(&mut registry).iter().map(Identity::name)),
            ["POST /orders/*", "GET /a", "HEAD /v1/b", "PUT /c/*.json?uploads if-match", "GET /ws", "turn 1"]
        );
    }
}

#[test]
fn what_only_begins_like_http_passes_too() {
    for text in [
        "PING",
        "GET key\r\n",
        "\n",
        "POST / HTTP/1.1\r\nContent-Length: 9\r\n\r\nhalf",
        "POST / HTTP/1.1\r\nContent-Length: x\r\n\r\n",
        "PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
    ] {
        let (mut relay, mut registry) = (Relay::new(ROUTE), Registry::default());
        send(&mut relay, CALLER, text, &mut registry);
        registry.now_ns += 1_000_000_000;
        relay.advance(&mut registry);
        assert_eq!(output(&mut relay, SERVER), text);
    }
}

#[test]
fn a_fault_spares_the_pipelined_call_before_it_and_drops_the_one_after_it() {
    for (caller, got, end) in [
        (json!("close"), "", End::Close),
        (json!("reset"), "", End::Reset),
        (json!({ "bytes": 4 }), "HTTP", End::Close),
        (json!({ "bytes": 999 }), &OK[..OK.len() - 1], End::Close),
    ] {
        let (mut relay, mut registry) = (Relay::new(ROUTE), armed(json!({ "name": "POST *", "caller": caller })));
        send(&mut relay, CALLER, [GET, POST, GET].concat(), &mut registry);
        send(&mut relay, SERVER, OK.repeat(2), &mut registry);
        assert_eq!([SERVER, CALLER].map(|side| output(&mut relay, side)), [[GET, POST].concat(), [OK, got].concat()]);
        assert_eq!(relay.due_end(CALLER), Some(end));
        let hit = evidence(&mut registry);
        assert!(hit["reply"] == "200" && !hit.to_string().contains("secret"), "{hit}");
    }
}

#[test]
fn a_late_call_arrives_after_its_retry_and_before_its_fault_ends() {
    let (mut first, mut second) = (Relay::new(ROUTE), Relay::new(ROUTE));
    let mut registry = armed(json!({ "server": "late", "caller": { "status": 500 } }));
    send(&mut first, CALLER, POST, &mut registry);
    assert!(output(&mut first, CALLER).starts_with("HTTP/1.1 500 "));
    first.ended(CALLER, End::Reset, &mut registry);
    send(&mut second, CALLER, POST, &mut registry);
    first.advance(&mut registry);
    assert_eq!((output(&mut first, SERVER), first.due_end(SERVER)), (String::new(), None));
    send(&mut second, SERVER, OK, &mut registry);
    first.advance(&mut registry);
    assert_eq!((&*output(&mut first, SERVER), evidence(&mut registry)), (POST, Value::Null));
    send(&mut first, SERVER, "HTTP/1.1 412 No\r\nContent-Length: 0\r\n\r\n", &mut registry);
    let hit = evidence(&mut registry);
    assert_eq!([&hit["got"], &hit["retry"]["reply"], &hit["reply"]], ["500", "200", "412"]);
}

#[test]
fn other_protocols_go_by_turns_and_get_no_status() {
    for (text, name) in [
        ("*2\r\n$4\r\nAUTH\r\n$6\r\nsecret\r\n", "AUTH"),
        ("Q\0\0\0Ainsert into t", "INSERT"),
        ("\x16\x03\x01 SET", "TLS turn 1"),
        ("PRI * HTTP/2.0\r\n\r\n", "HTTP/2 turn 1"),
    ] {
        for (caller, passed, expected) in
            [(json!("close"), "", "2 bytes"), (json!({ "status": 500 }), "ok", "no statuses yet")]
        {
            let (mut relay, mut registry) = (Relay::new(ROUTE), armed(json!({ "name": name, "caller": caller })));
            send(&mut relay, CALLER, text, &mut registry);
            send(&mut relay, SERVER, "ok", &mut registry);
            wait(&mut relay, 200, &mut registry);
            assert_eq!([SERVER, CALLER].map(|side| output(&mut relay, side)), [text, passed]);
            assert!(evidence(&mut registry).to_string().contains(expected), "{name}");
        }
    }
}

#[test]
fn a_connection_that_lost_a_pipelined_call_ends_even_if_its_fault_is_healed_early() {
    let (mut relay, mut registry) = (Relay::new(ROUTE), armed(json!({})));
    send(&mut relay, CALLER, [POST, GET].concat(), &mut registry);
    assert_eq!(evidence(&mut registry), "the call was still under way");
    relay.advance(&mut registry);
    assert_eq!(relay.due_end(CALLER), Some(End::Reset));
}

#[test]
fn a_fault_waits_for_the_end_of_a_reply_of_any_size_but_not_for_ever() {
    for (rest, ms, unfinished) in [("0\r\n\r\n", 0, json!(null)), ("1\r\na\r\n", 2_000, json!(true))] {
        let (mut relay, mut registry) = (Relay::new(ROUTE), armed(json!({})));
        send(&mut relay, CALLER, POST, &mut registry);
        let chunk = format!("200000\r\n{}\r\n", "a".repeat(2 << 20));
        send(
            &mut relay,
            SERVER,
            format!("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{chunk}"),
            &mut registry,
        );
        wait(&mut relay, 4_000, &mut registry);
        assert!(relay.due_end(CALLER).is_none() && relay.can_read(SERVER));
        send(&mut relay, SERVER, rest, &mut registry);
        wait(&mut relay, ms, &mut registry);
        assert_eq!((relay.due_end(CALLER), &evidence(&mut registry)["unfinished"]), (Some(End::Close), &unfinished));
    }
}

#[test]
fn a_retry_that_is_refused_before_its_body_is_in_the_evidence_and_another_write_is_not() {
    let put = "PUT /key HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 3\r\n\r\n";
    for (body, retry) in [("", json!("412")), ("two", json!(null))] {
        let (mut first, mut second, mut registry) = (Relay::new(ROUTE), Relay::new(ROUTE), armed(json!({})));
        send(&mut first, CALLER, [put, "one"].concat(), &mut registry);
        send(&mut first, SERVER, OK, &mut registry);
        send(&mut second, CALLER, [put, body].concat(), &mut registry);
        send(&mut second, SERVER, "HTTP/1.1 412 No\r\n\r\n", &mut registry);
        assert_eq!(evidence(&mut registry)["retry"]["reply"], retry);
    }
}

#[test]
fn a_conflict_has_the_code_that_s3_gives_it() {
    let (mut relay, mut registry) =
        (Relay::new(ROUTE), armed(json!({ "server": "never", "caller": { "status": 409 } })));
    send(&mut relay, CALLER, POST, &mut registry);
    assert!(output(&mut relay, CALLER).contains("<Code>ConditionalRequestConflict</Code>"));
}

#[test]
fn other_traffic_does_not_put_a_fault_off_and_a_caller_that_left_got_no_close() {
    for (leaves, got) in [(false, "a close"), (true, "no reply")] {
        let (mut relay, mut registry) = (Relay::new(ROUTE), armed(json!({})));
        for _ in 0..7 {
            send(&mut relay, CALLER, "ask", &mut registry);
            send(&mut relay, SERVER, "news", &mut registry);
            wait(&mut relay, 50, &mut registry);
            if leaves {
                relay.ended(CALLER, End::Close, &mut registry);
            }
        }
        assert_eq!((&*output(&mut relay, SERVER), relay.due_end(CALLER)), ("ask", Some(End::Close)));
        assert_eq!(evidence(&mut registry)["got"], got);
    }
}
