//! HTTP/2 and gRPC.

use loona_hpack::Encoder;
use serde_json::json;

use super::{CALLER, End, Identity, ROUTE, Registry, Relay, SERVER, armed, evidence, recorded, send, wait};

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

fn block(encoder: &mut Encoder<'_>, fields: &[(&str, &str)]) -> Vec<u8> {
    encoder.encode(fields.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes())))
}

/// The preface, and calls on the streams 1, 3 and 5. Their headers have padding, a priority and a continuation.
pub(super) fn requests() -> Vec<Vec<u8>> {
    let mut encoder = Encoder::new();
    let mut all = vec![[&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(4, 0, 0, b"")].concat()];
    for (stream, path, kind) in
        [(1, "/shop.v1.Till/Look", "grpc"), (3, "/shop.v1.Till/Charge", "grpc"), (5, "/a/7", "json")]
    {
        let kind = format!("application/{kind}");
        let block =
            block(&mut encoder, &[(":method", "POST"), (":path", path), ("content-type", &kind), ("key", "secret")]);
        let first = frame(1, 8 | 32, stream, &[b"\x02prior", &block[..3], b"\0\0"].concat());
        all.push([first, frame(9, 4, stream, &block[3..]), frame(0, 1, stream, b"secret")].concat());
    }
    all
}

/// The headers with the data, and the trailers.
fn reply(stream: u32, size: usize, status: &str) -> [Vec<u8>; 2] {
    let headers = |flags, field| frame(1, flags, stream, &block(&mut Encoder::new(), &[field]));
    [
        [headers(4, (":status", "200")), frame(0, 0, stream, &vec![0; size])].concat(),
        headers(5, ("grpc-status", status)),
    ]
}

#[test]
fn frames_pass_at_once_however_they_are_split() {
    for size in [1, 2, 5, 9, 1_000] {
        let (mut relay, mut registry) = (Relay::new(ROUTE), Registry::default());
        registry.records = true;
        send(&mut relay, SERVER, frame(4, 0, 0, b""), &mut registry);
        send(&mut relay, CALLER, &requests()[0], &mut registry);
        relay.output = Default::default();
        for (side, bytes) in [(CALLER, requests()[1..].concat()), (SERVER, reply(3, 9, "0").concat())] {
            for chunk in bytes.chunks(size) {
                send(&mut relay, side, chunk, &mut registry);
                assert_eq!(std::mem::take(&mut relay.output[1 - side]), chunk);
            }
        }
        assert_eq!(
            Vec::from_iter(recorded(&mut registry).iter().map(Identity::name)),
            ["gRPC shop.v1.Till/Look", "gRPC shop.v1.Till/Charge", "HTTP/2 POST /a/*"]
        );
    }
}

#[test]
fn a_fault_waits_for_the_trailers_of_its_own_stream_and_keeps_them_from_the_caller() {
    for (name, size) in [("gRPC */Charge", 9), ("/shop.v1.Till/Charge", 100_000)] {
        let (mut relay, mut registry) = (Relay::new(ROUTE), armed(json!({ "name": name })));
        send(&mut relay, CALLER, requests().concat(), &mut registry);
        let (other, [data, trailers]) = (reply(1, 9, "0").concat(), reply(3, size, "0"));
        send(&mut relay, SERVER, [&other[..], &data].concat(), &mut registry);
        wait(&mut relay, 1_000, &mut registry);
        assert_eq!((std::mem::take(&mut relay.output[CALLER]), relay.due_end(CALLER)), (other, None));
        send(&mut relay, SERVER, trailers, &mut registry);
        let mut sent = requests();
        if size > 9 {
            sent.extend([0, 3].map(|stream| frame(8, 0, stream, &(data.len() as u32).to_be_bytes())));
        }
        assert_eq!((&relay.output[SERVER], relay.due_end(CALLER)), (&sent.concat(), Some(End::Close)));

        let mut retry = Relay::new(ROUTE);
        send(&mut retry, CALLER, requests().concat(), &mut registry);
        send(&mut retry, SERVER, [reply(1, 0, "0").concat(), reply(3, 0, "6").concat()].concat(), &mut registry);
        let hit = evidence(&mut registry);
        assert_eq!(
            [&hit["name"], &hit["reply"], &hit["retry"]["reply"]],
            ["gRPC shop.v1.Till/Charge", "OK", "ALREADY_EXISTS"]
        );
    }
}

#[test]
fn turns_are_still_counted_and_wait_for_their_stream() {
    for fault in [json!({ "name": "HTTP/2 turn 2" }), json!({ "name": "*", "nth": 2 }), json!({ "nth": 2 })] {
        let (mut relay, mut registry) = (Relay::new(ROUTE), armed(fault));
        for request in [requests()[..2].concat(), requests()[2].clone()] {
            send(&mut relay, CALLER, request, &mut registry);
            send(&mut relay, SERVER, frame(6, 0, 0, b"the ping"), &mut registry);
            wait(&mut relay, 1_000, &mut registry);
            relay.output[CALLER].clear();
            assert_eq!(relay.due_end(CALLER), None);
        }
        send(&mut relay, SERVER, reply(3, 0, "0").concat(), &mut registry);
        let hit = evidence(&mut registry);
        assert_eq!(
            [&hit["name"], &hit["full_name"], &hit["reply"]],
            ["HTTP/2 turn 2", "gRPC shop.v1.Till/Charge", "OK"]
        );
    }
}

#[test]
fn a_message_within_a_stream_is_a_call_of_its_own() {
    for (name, end) in [("gRPC a.B/Chat (message)", Some(End::Close)), ("gRPC *", None)] {
        let (mut relay, mut registry) = (Relay::new(ROUTE), armed(json!({ "name": name, "nth": 2 })));
        let fields = [(":method", "POST"), (":path", "/a.B/Chat"), ("content-type", "application/grpc")];
        send(
            &mut relay,
            CALLER,
            [requests().remove(0), frame(1, 4, 1, &block(&mut Encoder::new(), &fields))].concat(),
            &mut registry,
        );
        for end in [None, end] {
            send(&mut relay, CALLER, frame(0, 0, 1, b"pay"), &mut registry);
            send(&mut relay, SERVER, frame(0, 0, 1, b"paid"), &mut registry);
            assert_eq!(
                (std::mem::take(&mut relay.output[CALLER]).is_empty(), relay.due_end(CALLER)),
                (end.is_some(), end)
            );
        }
    }
}
