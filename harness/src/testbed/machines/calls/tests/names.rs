//! The names and shapes of calls, and which of them a fault counts.

use expect_test::expect;
use serde_json::{Value, json};
use temblor_workloads::chance::mix;

use super::{CALLER, End, Identity, OK, ROUTE, Registry, Relay, SERVER, armed, evidence, recorded, send, wait};

pub(super) const LOGIN: &[u8] = b"\0\0\0\x0f\0\x03\0\0secret\0";
pub(super) const READY: &str = "Z\0\0\0\x05I";
pub(super) const SYNC: &[u8] = b"S\0\0\0\x04";
pub(super) const GREETING: &str = "\x03\0\0\0\x0a8\0";

fn post(path: &str, header: &str, body: &str) -> Vec<u8> {
    format!("POST {path} HTTP/1.1\r\n{header}Content-Length: {}\r\n\r\n{body}", body.len()).into()
}

pub(super) fn postgres(kind: u8, body: &str) -> Vec<u8> {
    [&[kind][..], &(body.len() as u32 + 5).to_be_bytes(), body.as_bytes(), b"\0"].concat()
}

pub(super) fn mysql(command: u8, body: &str) -> Vec<u8> {
    [&(body.len() as u32 + 1).to_le_bytes()[..], &[command], body.as_bytes()].concat()
}

pub(super) fn redis(commands: &str) -> Vec<u8> {
    let strings =
        |command: &str| Vec::from_iter(command.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())));
    String::from_iter(commands.split(';').map(strings).map(|all| format!("*{}\r\n{}", all.len(), all.concat()))).into()
}

fn identities(greeting: &str, requests: &[Vec<u8>], reply: &str) -> Vec<Identity> {
    let (mut relay, mut registry) = (Relay::new(ROUTE), Registry::default());
    registry.records = true;
    send(&mut relay, SERVER, greeting, &mut registry);
    for request in requests {
        send(&mut relay, CALLER, request, &mut registry);
        send(&mut relay, SERVER, reply, &mut registry);
    }
    wait(&mut relay, 3_000, &mut registry);
    assert_eq!(relay.output[SERVER], requests.concat());
    recorded(&mut registry)
}

/// A line for each call. Equal shapes have the same number.
fn table(calls: &[Identity]) -> String {
    let line = |call: &Identity| {
        let shape = calls.iter().position(|other| other.shape == call.shape).unwrap();
        format!("{} | {} | {:?} {shape}\n", call.short_name.as_ref().unwrap(), call.name(), call.access)
    };
    calls.iter().map(line).collect()
}

/// The position of the request that a fault hits.
fn hit_by(fault: Value, requests: &[Vec<u8>], reply: &str) -> Option<usize> {
    let (mut relay, mut registry) = (Relay::new(ROUTE), armed(fault));
    requests.iter().position(|request| {
        send(&mut relay, CALLER, request, &mut registry);
        send(&mut relay, SERVER, reply, &mut registry);
        wait(&mut relay, 200, &mut registry);
        relay.output[CALLER].clear();
        relay.due_end(CALLER).is_some()
    })
}

fn requests() -> Vec<Vec<u8>> {
    let graphql =
        |query: &str, name: Value| post("/graphql", "", &json!({ "query": query, "operationName": name }).to_string());
    vec![
        post("/orders/search", "", r#"{"method":"Look","order":"secret"}"#),
        post("/orders/17", "", r#"{"order":7,"method":"Look"}"#),
        post("/orders/18", "", r#"{"method":"Charge","order":"secret"}"#),
        post("/", "X-Amz-Target: DynamoDB_20120810.PutItem\r\n", "{}"),
        post("/", "", r#"{"jsonrpc":"2.0","method":"till.charge"}"#),
        post("/search", "", r#"{"query":"query secret"}"#),
        post("/graphql", "Content-Type: application/graphql\r\n", "mutation Pay { pay }"),
        graphql("# query secret {\nmutation ($a: In = {b: \"}\"}) { secret: charge(card: \"secret\") }", json!(null)),
        graphql("fragment F on T { a } query Look { a } mutation Pay { b }", json!("Pay")),
        graphql("{ orders { id } }", json!("secret")),
    ]
}

fn statements() -> Vec<Vec<u8>> {
    let query = |text| postgres(b'Q', text);
    let synced = |message: Vec<u8>| [message, SYNC.to_vec()].concat();
    vec![
        LOGIN.to_vec(),
        synced(postgres(b'P', "s1\0INSERT INTO t VALUES ($1)\0\0")),
        query("BEGIN"),
        synced(postgres(b'B', "\0s1\0secret")),
        query("/* select */ update t set a = 'secret; delete' where b in (1, 2)"),
        query("commit"),
        query("update t set a = $x$;drop$x$ where b in (3)"),
        query("BEGIN; SELECT count(*) FROM t; WITH a AS (SELECT 1) DELETE FROM t; ROLLBACK TO s; END"),
        query("SELECT charge(7)"),
        query("SELECT count(*) FROM t"),
        query("INSERT INTO t VALUES (1)"),
        query("secret"),
    ]
}

#[test]
fn of_http() {
    expect![[r#"
        POST /orders/search | POST /orders/search | Writes 0
        POST /orders/* | POST /orders/* | Writes 0
        POST /orders/* | POST /orders/* | Writes 2
        POST / | POST / (DynamoDB_20120810.PutItem) | Writes 3
        POST / | POST / (till.charge) | Writes 4
        POST /search | POST /search | Writes 5
        POST /graphql | POST /graphql (mutation Pay) | Writes 3
        POST /graphql | POST /graphql (mutation charge) | Writes 7
        POST /graphql | POST /graphql (mutation Pay) | Writes 8
        POST /graphql | POST /graphql (anonymous query) | Reads 9
    "#]]
    .assert_eq(&table(&identities("", &requests(), OK)));
}

#[test]
fn of_postgres() {
    expect![[r#"
        turn 1 | login | Reads 0
        INSERT | PREPARE | Reads 0
        BEGIN | BEGIN | Reads 2
        turn 4 | INSERT | Stages 3
        SELECT | UPDATE | Stages 4
        COMMIT | COMMIT (INSERT, UPDATE) | Writes 5
        UPDATE | UPDATE | Writes 4
        BEGIN | COMMIT (DELETE) | Writes 7
        SELECT | SELECT | Writes 8
        SELECT | SELECT | Reads 9
        INSERT | INSERT | Writes 3
        turn 8 | SQL | Writes 11
    "#]]
    .assert_eq(&table(&identities("", &statements(), READY)));
}

#[test]
fn of_mysql() {
    let requests =
        [mysql(0x16, "DELETE FROM t"), mysql(0x17, "\x07\0\0\0"), mysql(3, r"INSERT '\';drop'"), mysql(3, "COMMIT")];
    expect![[r#"
        DELETE | PREPARE | Reads 0
        turn 2 | DELETE | Writes 1
        INSERT | INSERT | Writes 2
        COMMIT | COMMIT (DELETE, INSERT) | Writes 3
    "#]]
    .assert_eq(&table(&identities(GREETING, &requests, "\x05\0\0\x01\0\x07\0\0\0")));
}

#[test]
fn of_redis() {
    let requests =
        ["JSON.NUMINCRBY get 1", "get a", "get a;incr a", "multi;incr a;lpush b c;exec", "multi", "incr a", "exec"];
    expect![[r#"
        GET | JSON.NUMINCRBY | Writes 0
        GET | GET | Reads 0
        GET | GET (INCR) | Writes 0
        MULTI | MULTI (INCR, LPUSH) | Writes 0
        MULTI | MULTI | Writes 0
        INCR | INCR | Writes 0
        EXEC | EXEC (INCR) | Writes 0
    "#]]
    .assert_eq(&table(&identities("", &requests.map(redis), "+OK\r\n")));
}

#[test]
fn a_pattern_counts_by_short_names_and_an_exact_fault_by_full_ones() {
    let charge = identities("", &requests(), OK)[2].payload();
    for (fault, position) in [
        (json!({ "name": "POST /orders/*" }), Some(0)),
        (json!({ "name": "POST /orders/*", "exact": true }), Some(1)),
        (json!({ "name": "POST /orders/*", "exact": true, "payload": charge }), Some(2)),
        (json!({ "name": "POST /" }), Some(3)),
        (json!({ "name": "*PutItem*" }), None),
        (json!({ "name": "POST / (*PutItem)" }), Some(3)),
        (json!({ "name": "POST /graphql (*Pay)", "nth": 2 }), Some(8)),
    ] {
        assert_eq!(hit_by(fault.clone(), &requests(), OK), position, "{fault}");
    }
    for (fault, position) in [
        (json!({ "name": "INSERT", "nth": 2 }), 10),
        (json!({ "name": "INSERT", "exact": true }), 3),
        (json!({ "name": "turn 4" }), 3),
        (json!({ "name": "COMMIT" }), 5),
        (json!({ "name": "COMMIT (DELETE)" }), 7),
    ] {
        assert_eq!(hit_by(fault.clone(), &statements(), READY), Some(position), "{fault}");
    }
}

#[test]
fn a_commit_is_done_when_postgres_is_ready_again() {
    let (mut relay, mut registry) = (Relay::new(ROUTE), armed(json!({ "name": "BEGIN" })));
    send(&mut relay, CALLER, LOGIN, &mut registry);
    send(&mut relay, SERVER, READY, &mut registry);
    relay.output[CALLER].clear();
    send(&mut relay, CALLER, postgres(b'Q', "BEGIN; CALL work(); COMMIT").repeat(2), &mut registry);
    for (reply, end) in [(postgres(b'N', "a notice"), None), (READY.into(), None), (READY.into(), Some(End::Close))] {
        send(&mut relay, SERVER, reply, &mut registry);
        wait(&mut relay, 1_000, &mut registry);
        assert_eq!(relay.due_end(CALLER), end);
    }
    let hit = evidence(&mut registry);
    assert_eq!([&hit["name"], &hit["full_name"]], ["BEGIN", "COMMIT (CALL)"]);
}

#[test]
fn damaged_traffic_passes_unchanged() {
    let samples = [
        ("", requests(), OK),
        ("", statements(), READY),
        (GREETING, vec![mysql(0x16, "DELETE 'a' \"b\""), mysql(0x17, "\x07\0\0\0"), mysql(3, "")], "\0\0\0\0\0abcd"),
        ("", vec![redis("multi;evalsha a 1 b;exec"); 3], "+"),
        ("", super::streams::requests(), "\0\0\x01\x01\x05\0\0\0\x01\x08"),
    ];
    for seed in 0..quick_tier::cases(5_000) {
        let (greeting, mut requests, reply) = samples[seed as usize % samples.len()].clone();
        for change in 0..4 {
            let random = |what: u64, below: usize| mix(seed, &[change, what]) as usize % below;
            let which = random(0, requests.len());
            let at = random(1, requests[which].len());
            match random(2, 4) {
                0 => requests[which].truncate(at + 1),
                1 => requests[which][at] = b"\0\"'\\${}"[random(3, 7)],
                _ => requests[which][at] = random(3, 256) as u8,
            }
        }
        identities(greeting, &requests, reply);
    }
}
