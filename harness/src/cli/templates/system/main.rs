//! The adapter for %NAME%: turns temblor's requests into calls to the daemon on this machine.
//!
//! This example assumes an HTTP store with GET /KEY and PUT /KEY. Adapt `call` and its callers to your system.

mod adapter;

use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use adapter::Failure;
use serde_json::{Value, json};

/// Keep this below 4 seconds: temblor gives up on a request after 5.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Makes one request and never retries, because the first attempt might still take effect. The reply is null if there is no such
/// key.
fn call(method: &str, key: &Value, value: &Value) -> Result<Value, Failure> {
    // This machine's address, not localhost.
    let address = std::env::args().nth(1).expect("the address of this machine");
    let path = format!("/{}", key.to_string().replace('"', ""));
    let body = if method == "GET" { String::new() } else { value.to_string() };
    let response = send(method, &format!("{address}:%PORT%"), &path, &body, 4)?;
    let text = &response.text;
    match response.status() {
        "404" if method == "GET" => Ok(Value::Null), // no such key
        // Return Refused only if the request had no effect and never will have one. If it takes effect later, temblor reports a
        // violation although the system is correct.
        "409" => Err(Failure::Refused(11, "this node accepts no writes".to_owned())),
        "200" | "201" if method == "GET" => Ok(serde_json::from_str(text)?),
        "200" | "201" | "204" => Ok(Value::Null),
        // The outcome is unknown, as after a timeout. For a write, that is always safe.
        status => Err(Failure::Unknown(format!("status {status}: {text}"))),
    }
}

/// Sends a request. A write follows only 307 and 308: servers also send the other redirects after they have written.
fn send(method: &str, host: &str, path: &str, body: &str, redirects: u8) -> Result<Response, Failure> {
    // No connection, so nothing has happened.
    let mut stream = connect(host).map_err(|error| Failure::Refused(11, format!("no connection to {host}: {error}")))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let request = format!("{method} {path} HTTP/1.0\r\nHost: {host}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(request.as_bytes())?;
    let response = Response::read(stream)?;
    let follows = matches!((method, response.status()), (_, "307" | "308") | ("GET", "301" | "302" | "303"));
    let location = response.header("Location").filter(|_| follows && redirects > 0).unwrap_or_default();
    let (host, path) = match location.strip_prefix("http://").or(location.strip_prefix("//")) {
        Some(rest) => rest.find('/').map_or((rest, "/"), |slash| rest.split_at(slash)),
        None if location.starts_with('/') => (host, location),
        None => return Ok(response),
    };
    send(method, host, path, body, redirects - 1).map_err(|error| Failure::Unknown(format!("redirected: {error:?}")))
}

fn connect(host: &str) -> std::io::Result<TcpStream> {
    let addresses = host.to_socket_addrs().or_else(|_| (host, 80).to_socket_addrs())?;
    let address = addresses.min_by_key(|address| address.is_ipv6()).ok_or(std::io::ErrorKind::NotFound)?;
    TcpStream::connect_timeout(&address, TIMEOUT)
}

struct Response {
    head: String,
    text: String,
}

impl Response {
    /// Reads a whole response. A crash can truncate it, and a truncated number would look like a different value.
    fn read(mut stream: TcpStream) -> Result<Self, Failure> {
        let mut all = String::new();
        stream.read_to_string(&mut all)?;
        let cut_short = || Failure::Unknown(format!("an incomplete response: {all}"));
        let (head, text) = all.split_once("\r\n\r\n").ok_or_else(cut_short)?;
        let response = Self { head: head.to_owned(), text: text.to_owned() };
        match response.header("Content-Length") {
            Some(length) if length.parse() != Ok(text.len()) => Err(cut_short()),
            _ => Ok(response),
        }
    }

    fn status(&self) -> &str {
        self.head.split_whitespace().nth(1).unwrap_or_default()
    }

    fn header(&self, wanted: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(':'));
        headers.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value.trim())
    }
}

fn main() {
    // Ready means that a write was acknowledged: a daemon listens long before the cluster has a leader.
    let is_ready = |_nodes: &Value| match call("PUT", &json!("ready"), &json!(1)) {
        Ok(_) => true,
        // A follower is ready once it sees the write of another node.
        Err(_) if call("GET", &json!("ready"), &Value::Null).is_ok_and(|value| !value.is_null()) => true,
        Err(error) => {
            eprintln!("not ready: {error:?}");
            false
        }
    };
    // Other requests: "cas" with key, from and to; "add" with element; "send" with key and msg; "txn" with txn;
    // "transfer" with from, to and amount; "enqueue" with value; or your own workload's. Requests run concurrently.
    adapter::serve(is_ready, |kind, body| match kind {
        // Use the consistency level that you promise. Many systems allow stale reads by default.
        "read" => Ok(json!({ "value": call("GET", &body["key"], &Value::Null)? })),
        "write" => call("PUT", &body["key"], &body["value"]).map(|_| json!({})),
        _ => Err(Failure::Refused(10, format!("{kind} is not supported"))),
    });
}
