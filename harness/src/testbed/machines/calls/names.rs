//! The names of calls. They go into histories, so they have no value of a header or a query, and only known words of a payload.

use httparse::Header;

use super::framing::values;
use crate::host::pattern::template;
use crate::host::wildcard::Wildcard;

/// The keys of a query that say which operation it is, in S3 and its like. Any other key could be a secret.
const KEYS: &str =
    "acl attributes comp delete list-type location partNumber tagging uploadId uploadType uploads versioning versions";
const CONDITIONS: [&str; 3] = ["if-match", "if-none-match", "if-unmodified-since"];
/// The words that name a call in SQL and other protocols, and how far into a payload they are looked for.
const VERBS: &str = "BEGIN COMMIT ROLLBACK SELECT INSERT UPDATE DELETE UPSERT MERGE REPLACE CREATE DROP ALTER COPY SHOW FIND FINDANDMODIFY PUB HPUB PING SET GET INCR APPEND CAS";
const SEARCHED: usize = 64;
/// The longest path in a name, in characters, and the longest part that is no id.
const PATH_MAX: usize = 200;
const SEGMENT_MAX: usize = 100;

/// The path of a request's target. The form for proxies has a host, and may have a password.
pub(super) fn path(target: &str) -> &str {
    let path = target.split(['?', '#', ';']).next().unwrap_or_default();
    if path.starts_with('/') { path } else { path.match_indices('/').nth(2).map_or("/", |(at, _)| &path[at..]) }
}

/// `PUT /bucket/log/*.json if-none-match`
pub(super) fn of_http(method: &str, target: &str, headers: &[Header<'_>]) -> String {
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
    let query = target.split_once('?').map_or("", |(_, query)| query);
    let keys =
        Vec::from_iter(KEYS.split(' ').filter(|key| query.split('&').any(|pair| pair.split('=').next() == Some(key))))
            .join("&");
    let name = format!("{method} {path}{}{keys}", if keys.is_empty() { "" } else { "?" });
    CONDITIONS
        .iter()
        .filter(|name| values(headers, name).next().is_some())
        .fold(name, |name, condition| name + " " + condition)
}

/// The command at the beginning of a payload, if it shows one.
pub(super) fn verb(payload: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(&payload[..payload.len().min(SEARCHED)]).to_ascii_uppercase();
    // In the protocol of Redis, the first string of the array is the command.
    if let [count, length, command, _, ..] = Vec::from_iter(text.split("\r\n"))[..]
        && count.starts_with('*')
        && length == format!("${}", command.len())
        && !command.is_empty()
        && command.bytes().all(|byte| byte.is_ascii_alphabetic())
    {
        return Some(command.to_owned());
    }
    // The last byte of a length may look like a letter.
    let text = if payload.starts_with(b"Q\0") {
        String::from_utf8_lossy(payload.get(5..payload.len().min(SEARCHED))?).to_ascii_uppercase()
    } else {
        text
    };
    text.split(|c: char| !c.is_ascii_alphabetic())
        .find(|word| VERBS.split(' ').any(|verb| verb == *word))
        .map(str::to_owned)
}

/// Whether a pattern stands for a name. In one with a path, `*` stays within its part.
pub(super) fn matches(pattern: &str, name: &str) -> bool {
    let has_form = || ['/', ' ', '?'].iter().all(|sign| pattern.matches(*sign).count() == name.matches(*sign).count());
    (!pattern.contains(" /") || has_form()) && Wildcard::new(pattern).matches(name)
}
