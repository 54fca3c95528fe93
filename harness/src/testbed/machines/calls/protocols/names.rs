//! Derives the names of calls. Names go into histories, so they take from a header, a query or a payload only what
//! names the operation.

use httparse::Header;
use temblor_workloads::draw::items::Access;

use super::framing::values;
use super::identity::{Identity, access_of};
use super::payload::{self, is_identifier};
use crate::host::pattern::template;

/// The keys of a query that select the operation, in S3 and its like. Any other key could be a secret.
const QUERY_KEYS: &str =
    "acl attributes comp delete list-type location partNumber tagging uploadId uploadType uploads versioning versions";
/// The headers whose presence is part of a name.
const CONDITIONAL_HEADERS: [&str; 3] = ["if-match", "if-none-match", "if-unmodified-since"];
/// The words that name a call in SQL and other protocols, and how far into a payload they are looked for.
const VERBS: &str = "BEGIN COMMIT ROLLBACK SELECT INSERT UPDATE DELETE UPSERT MERGE REPLACE CREATE DROP ALTER COPY SHOW FIND FINDANDMODIFY PUB HPUB PING SET GET INCR APPEND CAS";
const VERB_SEARCH_BYTES: usize = 64;
/// The longest path in a name, in characters, and the longest part that is no id.
const PATH_MAX: usize = 200;
const SEGMENT_MAX: usize = 100;

/// The path of a request's target. The form for proxies has a host, and may have a password.
pub(super) fn path(target: &str) -> &str {
    let path = target.split(['?', '#', ';']).next().unwrap_or_default();
    if path.starts_with('/') { path } else { path.match_indices('/').nth(2).map_or("/", |(at, _)| &path[at..]) }
}

/// The identity that the head of an HTTP/1.1 request shows.
pub(super) fn of_request(method: &str, target: &str, headers: &[Header<'_>]) -> Identity {
    let header = |name| values(headers, name).find_map(|value| str::from_utf8(value).ok());
    let name = http_name(method, target, headers);
    // AWS services other than S3 name their operation in this header.
    let operation = header("x-amz-target").filter(|operation| is_identifier(operation));
    let is_signed_for_s3 = header("authorization").is_some_and(|signature| signature.contains("/s3/aws4_request"))
        || target.contains("%2Fs3%2Faws4_request");
    Identity {
        full_name: Some(operation.map_or_else(|| name.clone(), |operation| format!("{name} ({operation})"))),
        short_name: Some(name),
        shape: 0,
        access: access_of(method),
        is_to_s3: operation.is_none() && (is_signed_for_s3 || header("x-amz-content-sha256").is_some()),
        by_first_bytes: None,
    }
}

/// The identity of an HTTP/2 stream, with a name such as `gRPC shop.Till/Charge`, `HTTP/2 POST /orders`.
pub(super) fn of_stream(method: &str, target: &str, headers: &[Header<'_>]) -> Identity {
    let identity = of_request(if is_identifier(method) { method } else { "*" }, target, headers);
    let is_grpc = values(headers, "content-type").any(|kind| kind.starts_with(b"application/grpc"));
    let name = match target.strip_prefix('/').and_then(|path| path.split_once('/')) {
        Some((service, method)) if is_grpc && is_identifier(service) && is_identifier(method) => {
            format!("gRPC {service}/{method}")
        }
        _ => format!("HTTP/2 {}", identity.name()),
    };
    Identity { full_name: Some(name), short_name: None, ..identity }
}

/// Adds what the whole body of a request shows.
pub(super) fn add_body(identity: &mut Identity, body: &[u8], is_graphql: bool) {
    let mut operation = payload::read(body);
    if let Some(name) =
        str::from_utf8(body).ok().filter(|_| is_graphql).and_then(|text| payload::graphql_operation(text, None))
    {
        operation.name = name;
    }
    identity.shape = operation.shape;
    if !operation.name.is_empty() && identity.full_name == identity.short_name {
        identity.full_name = Some(format!("{} ({})", identity.name(), operation.name));
    }
    if operation.access == Access::Reads {
        identity.access = Access::Reads;
    }
}

/// The name of an HTTP request, such as `PUT /bucket/log/*.json if-none-match`.
fn http_name(method: &str, target: &str, headers: &[Header<'_>]) -> String {
    // Replace the ids in the path with wildcards, but keep a version such as `v1`.
    let is_version = |part: &str| matches!(part.as_bytes(), [b'v', b'0'..=b'9']);
    let parts = path(target).split('/').map(|part| {
        if is_version(part) {
            part.to_owned()
        } else if part.len() > SEGMENT_MAX {
            "*".to_owned()
        } else {
            template(part)
        }
    });
    let path = String::from_iter(Vec::from_iter(parts).join("/").chars().take(PATH_MAX));

    // Append the known query keys and the conditional headers, without their values.
    let query = target.split_once('?').map_or("", |(_, query)| query);
    let keys = Vec::from_iter(
        QUERY_KEYS.split(' ').filter(|key| query.split('&').any(|pair| pair.split('=').next() == Some(key))),
    )
    .join("&");
    let name = format!("{method} {path}{}{keys}", if keys.is_empty() { "" } else { "?" });
    CONDITIONAL_HEADERS
        .iter()
        .filter(|name| values(headers, name).next().is_some())
        .fold(name, |name, condition| name + " " + condition)
}

/// The command at the beginning of a payload, if it shows one.
pub(super) fn verb(payload: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(&payload[..payload.len().min(VERB_SEARCH_BYTES)]).to_ascii_uppercase();
    // In the protocol of Redis, the first string of the array is the command.
    if let [count, length, command, _, ..] = Vec::from_iter(text.split("\r\n"))[..]
        && count.starts_with('*')
        && length == format!("${}", command.len())
        && !command.is_empty()
        && command.bytes().all(|byte| byte.is_ascii_alphabetic())
    {
        return Some(command.to_owned());
    }
    // A PostgreSQL query begins with `Q` and a length, whose last byte may look like a letter. Skip both.
    let text = if payload.starts_with(b"Q\0") {
        String::from_utf8_lossy(payload.get(5..payload.len().min(VERB_SEARCH_BYTES))?).to_ascii_uppercase()
    } else {
        text
    };
    text.split(|c: char| !c.is_ascii_alphabetic())
        .find(|word| VERBS.split(' ').any(|verb| verb == *word))
        .map(str::to_owned)
}
