//! `temblor ctl`: sends one request to the control socket of a running cluster, such as that of `temblor up`.
//!
//! The request and the reply are one line of JSON each. A request injects a fault, heals one or all, asks for the
//! status, or runs a command on a node's machine. For example, `temblor ctl lift 3` sends `{"op":"lift","id":3}`.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::{Map, Value, json};
use temblor_checkers::faults::evidence::CallEvidence;
use temblor_checkers::status::ProcessStatus;

use super::{answer, answer_json, complain};
use crate::cli::args::CtlArgs;
use crate::config::durations::parse_us;
use crate::host::exit::{Exit, UsageError, usage};
use crate::host::files::by_short_path;
use crate::host::relay::Relay;
use crate::host::terminal::show_panics;
use crate::report::diagram::calls;
use crate::testbed::images::beside;
use crate::testbed::machines::control::{CONTROL_FOLDER, CONTROL_INSIDE, SOCKET, SOCKET_VARIABLE, line};

/// Sends the request, prints the reply, and returns the exit code.
pub(super) fn ctl(args: &CtlArgs) -> u8 {
    show_panics();
    exchange(args).unwrap_or_else(|error| {
        complain(&error);
        if error.is::<UsageError>() { Exit::Usage.code() } else { Exit::Failed.code() }
    })
}

fn exchange(args: &CtlArgs) -> Result<u8> {
    let mut request = request(args)?;
    let socket = socket_path(args);
    let stream = by_short_path(&socket, |path| UnixStream::connect(path)).map_err(|error| {
        usage(format!("failed to reach a cluster at {}: {error}; start one with `temblor up SYSTEM`", socket.display()))
    })?;

    let relay = if args.what == "exec" && !args.json { Some(relay_stdio(args, &socket, &mut request)?) } else { None };
    (&stream).write_all(&line(&request)).context("failed to send the request")?;
    let mut reply = String::new();
    BufReader::new(stream).read_line(&mut reply).context("failed to read the reply")?;
    drop(relay);

    let reply: Value =
        serde_json::from_str(&reply).map_err(|_| anyhow::anyhow!("the cluster shut down without replying"))?;
    if args.json || args.what == "send" {
        answer_json(&reply.to_string())?;
    } else if reply["ok"] == true {
        answer(&describe_reply(&reply))?;
    }
    match reply["error"].as_str() {
        Some(error) => Err(usage(error.to_owned())),
        None => Ok(exit_code(&reply)),
    }
}

/// Connects the command of an `exec` request to this process's input and output, until the relay is dropped.
/// The request is rewritten to use pipes beside the socket, which the machine sees below [`CONTROL_INSIDE`].
fn relay_stdio(args: &CtlArgs, socket: &Path, request: &mut Value) -> Result<Relay> {
    let mut relay = Relay::new()?;
    // The folder of the pipes gets a random name. A pid would not be unique, because each machine has its own.
    let folder = tempfile::tempdir_in(socket.parent().unwrap_or(Path::new(".")))?.path().to_owned();
    let name = folder.file_name().unwrap_or_default().to_string_lossy();

    // An image may have no shell. So the pipes are opened outside the container, which the command then enters itself.
    if let Some(fields) = request.as_object_mut() {
        fields.remove("in");
    }
    let command = beside(args.within.as_deref(), args.command.clone());
    request["command"] = json!(relay.command(&command, &format!("{CONTROL_INSIDE}/{name}")));

    // `None`: the output is not copied to a log.
    relay.begin(&folder, None).context("failed to connect the command's input and output")?;
    Ok(relay)
}

/// The path of the control socket. The user may name the socket or a run's folder; the default is the latest run.
fn socket_path(args: &CtlArgs) -> PathBuf {
    let named = args.socket.clone().or_else(|| std::env::var_os(SOCKET_VARIABLE).map(PathBuf::from));
    match named {
        Some(path) if !path.is_dir() => path,
        run => run.unwrap_or("results/latest".into()).join("nodes").join(CONTROL_FOLDER).join(SOCKET),
    }
}

/// Translates the command line to a request. An unknown verb is taken as the name of a fault.
fn request(args: &CtlArgs) -> Result<Value> {
    let CtlArgs { what, words, length, to, on, command, .. } = args;
    let expected_form = |form: &str| Err(usage(format!("expected `temblor ctl {form}`")));
    let request = match (what.as_str(), words.as_slice()) {
        ("exec", [node]) if !command.is_empty() => {
            json!({ "op": "exec", "node": node, "command": command, "in": args.within })
        }
        ("exec", _) => return expected_form("exec NODE -- COMMAND"),
        _ if args.within.is_some() => return Err(usage("only exec takes --in".to_owned())),
        _ if !command.is_empty() => return Err(usage("only exec takes a command".to_owned())),
        ("status" | "heal" | "stop", []) => json!({ "op": what }),
        ("status" | "heal" | "stop", _) => return expected_form(what),
        ("lift", [id]) if id.parse::<u32>().is_ok() => json!({ "op": "lift", "id": id.parse::<u32>()? }),
        ("lift", _) => return expected_form("lift ID"),
        ("quiet", [time]) if parse_us(time).is_ok() => json!({ "op": "quiet", "for_us": parse_us(time).ok() }),
        ("quiet", _) => return expected_form("quiet 30s"),
        ("send", [text]) => serde_json::from_str(text).map_err(|error| usage(format!("invalid JSON: {error}")))?,
        ("send", _) => return expected_form("send JSON"),
        ("report", [node, f, fields @ ..]) if !f.contains('=') => {
            let value = Map::from_iter(fields.iter().map(|word| field_of_report(word)));
            json!({ "op": "report", "node": node, "f": f, "value": value })
        }
        _ => return Ok(inject_request(args)),
    };

    if length.is_some() || to.is_some() || on.is_some() {
        return Err(usage(format!("--for, --to and --on apply only to faults, not to {what}")));
    }
    Ok(request)
}

/// The request for a fault. Words of the form `key=value` are its fields, and the others name nodes.
fn inject_request(CtlArgs { what, words, length, to, on, .. }: &CtlArgs) -> Value {
    let nodes = Vec::from_iter(words.iter().filter(|word| !word.contains('=')).flat_map(|word| word.split(',')));
    let parse_field = if what == "call" { field_of_call } else { field_of_fault };
    let fields = Map::from_iter(words.iter().filter_map(|word| word.split_once('=')).map(parse_field));
    json!({ "op": "inject", "fault": what, "nodes": nodes, "to": to, "with": fields, "for_us": length, "on": on })
}

/// A field of an event that is reported for a node: a whole number or a string. A word without a key is the `message`.
fn field_of_report(word: &str) -> (String, Value) {
    let (key, text) = word.split_once('=').unwrap_or(("message", word));
    let number = serde_json::from_str(text).ok().filter(Value::is_u64);
    (key.to_owned(), number.unwrap_or_else(|| text.into()))
}

/// A field of a fault. `delay=300ms` stands for `delay_us=300000`.
fn field_of_fault((key, text): (&str, &str)) -> (String, Value) {
    let (sign, unsigned) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    match (serde_json::from_str(text), parse_us(unsigned)) {
        (Ok(value), _) => (key.to_owned(), value),
        (_, Ok(us)) => (format!("{}_us", key.trim_end_matches("_us")), json!(sign * us.cast_signed())),
        _ => (key.to_owned(), text.into()),
    }
}

/// A field of `call`, the fault on a remote call, which has no durations. `caller=500`, `caller=bytes:10` and
/// `hold=action:NAME` stand for objects.
fn field_of_call((key, text): (&str, &str)) -> (String, Value) {
    let value = match (key, text.split_once(':'), json_or_string(text)) {
        // These fields are strings even if they look like other JSON.
        ("name" | "during" | "payload", _, value) if !value.is_string() => text.into(),
        ("caller", _, Value::Number(status)) => json!({ "status": status }),
        ("caller", Some(("bytes", count)), _) => json!({ "bytes": json_or_string(count) }),
        ("hold", Some(("action", name)), _) => json!({ "action": name }),
        (.., value) => value,
    };
    (key.to_owned(), value)
}

fn json_or_string(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|_| text.into())
}

/// Describes a successful reply: the cluster's status, the state of a fault, or the remote call that a fault has hit.
fn describe_reply(reply: &Value) -> String {
    if let Some(nodes) = reply["nodes"].as_array() {
        let mut text: String = nodes.iter().map(node_line).collect();
        for fault in reply["faults"].as_array().into_iter().flatten() {
            text += &format!("fault {}: {}\n", fault["id"], fault["fault"]);
        }
        return text;
    }

    if let Some(id) = reply["id"].as_u64() {
        return match reply["effect"].as_bool() {
            None => format!("fault {id} is active\n"),
            Some(true) => format!("fault {id} has ended\n"),
            Some(false) => format!("fault {id} has ended and had no effect\n"),
        };
    }

    CallEvidence::read(reply).map_or(String::new(), |call| format!("It hit {}.\n", calls::in_words(&call.hit)))
}

fn node_line(node: &Value) -> String {
    let [name, role, address, state] =
        ["name", "role", "address", "state"].map(|key| node[key].as_str().unwrap_or_default());
    let leads = if node["leads"] == true { ", leads" } else { "" };
    format!("{name:<10} {role:<10} {address:<13} {state}{leads}\n")
}

/// The exit code for a reply: a command's status as a shell reports it, or inconclusive for a fault without effect.
fn exit_code(reply: &Value) -> u8 {
    match reply["status"].as_str().map(ProcessStatus::parse) {
        Some(ProcessStatus::Code(code @ 0..256)) => code as u8,
        Some(ProcessStatus::Signal(signal @ 0..128)) => 128 + signal as u8,
        None if reply["effect"] != false => Exit::Clean.code(),
        _ => Exit::Inconclusive.code(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fields_of_a_call_have_short_forms() {
        for (key, text, value) in [
            ("caller", "500", json!({ "status": 500 })),
            ("caller", r#"{"status":503}"#, json!({ "status": 503 })),
            ("caller", "bytes:10", json!({ "bytes": 10 })),
            ("caller", "reset", json!("reset")),
            ("hold", "action:compact", json!({ "action": "compact" })),
            ("name", "3", json!("3")),
            ("during", "5s", json!("5s")),
            ("nth", "2", json!(2)),
        ] {
            assert_eq!(field_of_call((key, text)), (key.to_owned(), value));
        }
    }
}
