//! Calls whose request takes several packets or turns.

use serde_json::{Value, json};

use super::names::{GREETING, LOGIN, READY, SYNC, mysql, postgres, redis};
use super::{CALLER, End, ROUTE, Registry, Relay, SERVER, armed, evidence, output, send, wait};

/// Each exchange is the packets of a request, and the reply.
type Exchanges<'a> = [(Vec<Vec<u8>>, &'a [u8])];

const MYSQL_OK: &[u8] = b"\x07\0\0\x01\0\x07\0\0\0\0\0";

/// The position of the exchange after which a fault has closed the connection. Until then, every byte has to pass.
fn hit_by(fault: &Value, greeting: &str, exchanges: &Exchanges<'_>) -> Option<usize> {
    let (mut relay, mut registry) = (Relay::new(ROUTE), armed(fault.clone()));
    send(&mut relay, SERVER, greeting, &mut registry);
    exchanges.iter().position(|(packets, reply)| {
        relay.output[CALLER].clear();
        for packet in packets {
            send(&mut relay, CALLER, packet, &mut registry);
            wait(&mut relay, 10, &mut registry);
        }
        assert_eq!(std::mem::take(&mut relay.output[SERVER]), packets.concat());
        send(&mut relay, SERVER, reply, &mut registry);
        wait(&mut relay, 200, &mut registry);
        let is_hit = relay.due_end(CALLER).is_some();
        assert!(is_hit || relay.output[CALLER] == *reply);
        is_hit
    })
}

fn exact(name: &str) -> Value {
    json!({ "name": name, "exact": true })
}

fn logged_in(exchanges: Vec<(Vec<Vec<u8>>, &[u8])>) -> Vec<(Vec<Vec<u8>>, &[u8])> {
    [vec![(vec![LOGIN.to_vec()], READY.as_bytes())], exchanges].concat()
}

#[test]
fn a_message_without_a_reply_does_not_name_the_next_call() {
    let exchanges = [
        (vec![mysql(3, "BEGIN")], MYSQL_OK),
        (vec![mysql(0x16, "INSERT INTO t VALUES (?)")], MYSQL_OK),
        (vec![mysql(0x18, "\x07\0\0\0long"), mysql(0x17, "\x07\0\0\0")], MYSQL_OK),
        (vec![mysql(0x19, "\x07\0\0\0"), mysql(3, "COMMIT")], MYSQL_OK),
    ];
    assert_eq!(hit_by(&exact("INSERT"), GREETING, &exchanges), Some(2));
    for fault in [exact("COMMIT (INSERT)"), json!({ "name": "COMMIT" }), exact("turn 4"), json!({ "name": "turn 4" })] {
        assert_eq!(hit_by(&fault, GREETING, &exchanges), Some(3), "{fault}");
    }
}

#[test]
fn a_pipeline_is_named_at_its_sync() {
    let run = |text: &str| vec![postgres(b'P', &format!("\0{text}\0\0")), postgres(b'B', "\0\0"), postgres(b'E', "")];
    let synced = |texts: &[&str]| Vec::from_iter(texts.iter().flat_map(|text| run(text)).chain([SYNC.to_vec()]));
    let exchanges = logged_in(vec![
        (synced(&["DELETE FROM t"]), READY.as_bytes()),
        (synced(&["BEGIN", "INSERT INTO t", "COMMIT"]), READY.as_bytes()),
        ([run("UPDATE t"), vec![b"H\0\0\0\x04".to_vec()]].concat(), b"C\0\0\0\x05\0"),
        (vec![SYNC.to_vec()], READY.as_bytes()),
    ]);
    for (name, position) in [("DELETE", 1), ("PREPARE", 1), ("COMMIT (INSERT)", 2), ("UPDATE", 4)] {
        assert_eq!(hit_by(&exact(name), "", &exchanges), Some(position), "{name}");
    }
}

#[test]
fn a_copy_is_done_after_its_rows() {
    let rows = postgres(b'd', &"row\n".repeat(100));
    let exchanges = logged_in(vec![
        (vec![postgres(b'Q', "COPY t FROM STDIN")], b"G\0\0\0\x07\0\0\0"),
        (vec![rows[..9].to_vec(), rows[9..].to_vec(), b"c\0\0\0\x04".to_vec()], READY.as_bytes()),
    ]);
    for fault in [exact("COPY"), json!({ "name": "COPY" }), exact("COPY (rows)"), exact("turn 3")] {
        assert_eq!(hit_by(&fault, "", &exchanges), Some(2), "{fault}");
    }
}

#[test]
fn rows_that_look_like_a_copy_or_follow_a_failed_one_change_no_later_call() {
    let row = [b"D\0\0\0\x0e\0\x01\0\0\0\x04G\0\0\0", READY.as_bytes()].concat();
    let error = [b"E\0\0\0\x05\0", READY.as_bytes()].concat();
    let exchanges = logged_in(vec![
        (vec![postgres(b'Q', "INSERT INTO t RETURNING x")], &row),
        (vec![postgres(b'Q', "COPY t FROM STDIN")], b"G\0\0\0\x07\0\0\0"),
        (vec![postgres(b'd', "x")], &error),
        (vec![postgres(b'd', "1"), b"c\0\0\0\x04".to_vec(), postgres(b'Q', "DELETE FROM t")], READY.as_bytes()),
    ]);
    for (name, position) in [("INSERT", 1), ("DELETE", 4)] {
        assert_eq!(hit_by(&exact(name), "", &exchanges), Some(position), "{name}");
    }
}

#[test]
fn a_commit_before_a_flush_is_done_without_the_sync() {
    let run = |text: &str| [postgres(b'P', &format!("\0{text}\0\0")), postgres(b'B', "\0\0"), postgres(b'E', "")];
    let packets =
        ["BEGIN", "INSERT INTO t", "COMMIT", "SELECT 1"].into_iter().flat_map(run).chain([b"H\0\0\0\x04".to_vec()]);
    assert_eq!(hit_by(&exact("COMMIT (INSERT)"), "", &logged_in(vec![(packets.collect(), b"C\0\0\0\x05\0")])), Some(1));
}

#[test]
fn a_flush_after_the_reply_to_a_sync_does_not_hide_the_next_call() {
    let synced = |text: &str| {
        vec![postgres(b'P', &format!("\0{text}\0\0")), postgres(b'B', "\0\0"), postgres(b'E', ""), SYNC.to_vec()]
    };
    let exchanges = logged_in(vec![
        (synced("BEGIN"), READY.as_bytes()),
        (synced("INSERT INTO t"), READY.as_bytes()),
        ([vec![b"H\0\0\0\x04".to_vec()], synced("COMMIT")].concat(), READY.as_bytes()),
    ]);
    assert_eq!(hit_by(&exact("COMMIT (INSERT)"), "", &exchanges), Some(3));
}

#[test]
fn an_empty_packet_of_mysql_is_whole() {
    let exchanges =
        [(vec![vec![0, 0, 0, 3]], MYSQL_OK), (vec![mysql(0x19, "\x07\0\0\0"), mysql(3, "DELETE")], MYSQL_OK)];
    assert_eq!(hit_by(&exact("DELETE"), GREETING, &exchanges), Some(1));
}

#[test]
fn the_rest_of_a_pipeline_reaches_redis_after_its_first_reply() {
    let (mut relay, mut registry) = (Relay::new(ROUTE), armed(exact("SET")));
    for command in ["set a 1", "set b 2", "incr c"] {
        send(&mut relay, CALLER, redis(command), &mut registry);
        assert_eq!(output(&mut relay, SERVER).as_bytes(), redis(command));
        send(&mut relay, SERVER, "+OK\r\n", &mut registry);
        wait(&mut relay, 50, &mut registry);
    }
    wait(&mut relay, 100, &mut registry);
    assert_eq!((&*output(&mut relay, CALLER), relay.due_end(CALLER)), ("", Some(End::Close)));
}

#[test]
fn a_transaction_of_redis_is_named_wherever_it_is_split() {
    let whole = redis("multi;set a value;incrby b 1;exec");
    for at in redis("multi").len() + 1..whole.len() {
        let exchanges = [(vec![whole[..at].to_vec(), whole[at..].to_vec()], &b"+OK\r\n"[..])];
        assert_eq!(hit_by(&exact("MULTI (SET, INCRBY)"), "", &exchanges), Some(0), "{at}");
    }
}

#[test]
fn a_request_that_never_becomes_whole_waits_only_once() {
    let (mut relay, mut registry) = (Relay::new(ROUTE), Registry::default());
    send(&mut relay, SERVER, GREETING, &mut registry);
    send(&mut relay, CALLER, "x\0\0\0compressed", &mut registry);
    assert_eq!(output(&mut relay, SERVER), "");
    wait(&mut relay, 101, &mut registry);
    send(&mut relay, SERVER, "reply", &mut registry);
    send(&mut relay, CALLER, "more", &mut registry);
    assert_eq!(output(&mut relay, SERVER), "x\0\0\0compressedmore");
}

#[test]
fn an_upgraded_call_is_done_when_its_stream_has_ended() {
    let switch = "HTTP/1.1 101 Switching Protocols\r\nUpgrade: h2c\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    for (caller, passed, got) in [(json!("close"), switch, "a close"), (json!({ "status": 500 }), "", "500")] {
        let (mut relay, mut registry) = (Relay::new(ROUTE), armed(json!({ "name": "POST /pay", "caller": caller })));
        send(&mut relay, CALLER, "POST /pay HTTP/1.1\r\nUpgrade: h2c\r\n\r\n", &mut registry);
        send(&mut relay, SERVER, switch, &mut registry);
        wait(&mut relay, 500, &mut registry);
        assert_eq!((&*output(&mut relay, CALLER), relay.due_end(CALLER)), (passed, None));
        assert_eq!(output(&mut relay, SERVER).contains("PRI * HTTP/2"), passed.is_empty());
        send(&mut relay, SERVER, b"\0\0\x01\x01\x05\0\0\0\x01\x88", &mut registry);
        relay.output[CALLER].clear();
        assert_eq!(relay.due_end(CALLER), Some(End::Close));
        let hit = evidence(&mut registry);
        assert_eq!([&hit["reply"], &hit["got"]], ["200", got]);
    }
}
