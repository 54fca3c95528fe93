//! How many requests were answered while faults were at work. If there were hardly any, a run has tested nothing, though it kept all
//! promises: perhaps its nodes were down most of the time, or the machine was too busy.

use std::borrow::Cow;
use std::io::BufRead;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::words::counted;

/// One request of so many must be answered. In ordinary runs, at least one of eight is, whatever the faults.
const ONE_OF: u64 = 20;

/// What counts of a line of a history.
#[derive(Deserialize)]
struct Line<'a> {
    process: Value,
    #[serde(rename = "type")]
    kind: Cow<'a, str>,
    f: Cow<'a, str>,
    #[serde(default)]
    error: Option<(String, IgnoredAny)>,
}

/// Why a history shows hardly anything, if so. What counts are the requests from the first fault to the heal; without a fault, all.
pub fn too_few(history: impl BufRead) -> Option<String> {
    let (mut asked, mut answered, mut before) = (0_u64, 0_u64, None);
    for line in history.lines() {
        let line = line.ok()?;
        let Line { process, kind, f, error } = serde_json::from_str(&line).ok()?;
        match (process.is_number(), kind.as_ref()) {
            (false, _) if f == "heal" => break,
            (false, "invoke") if before.is_none() => (before, asked, answered) = (Some(asked), 0, 0),
            (true, "invoke") => asked += 1,
            // A request that a node refused tells something about it, but not one that never left.
            (true, "fail") if error.is_some_and(|(code, _)| code == "unsent") => {}
            (true, "ok" | "fail") => answered += 1,
            _ => {}
        }
    }
    let when = if before.is_some() { " after the first fault" } else { "" };
    match asked {
        0 if before.unwrap_or(0) > 0 => Some(format!("clients asked for nothing{when}")),
        _ if answered * ONE_OF < asked => {
            Some(format!("nodes answered {answered} of {}{when}", counted(asked, "request", "requests")))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::too_few;

    /// A run with so many requests before the first fault, and after it some that were answered, refused and never sent.
    fn complaint(before: usize, after: Option<(usize, usize, usize)>) -> Option<String> {
        let client =
            |kind: &str, error: &str| format!(r#"{{"process":1,"type":"{kind}","f":"read","value":{{}}{error}}}"#);
        let request = |kind: &str, error: &str| [client("invoke", ""), client(kind, error)];
        let nemesis =
            |kind: &str, f: &str| format!(r#"{{"process":"nemesis","type":"{kind}","f":"{f}","value":{{}}}}"#);
        let mut lines = vec![nemesis("info", "run")];
        lines.extend((0..before).flat_map(|_| request("ok", "")));
        if let Some((answered, refused, unsent)) = after {
            lines.push(nemesis("invoke", "kill"));
            lines.extend((0..answered).flat_map(|_| request("ok", "")));
            lines.extend((0..refused).flat_map(|_| request("fail", r#","error":["code 22","no"]"#)));
            lines.extend((0..unsent).flat_map(|_| request("fail", r#","error":["unsent","the node is down"]"#)));
        }
        lines.push(nemesis("ok", "heal"));
        // The last reads say nothing about the faults.
        lines.extend((0..50).flat_map(|_| request("ok", "")));
        too_few(lines.join("\n").as_bytes())
    }

    #[test]
    fn only_answers_after_the_first_fault_count() {
        assert_eq!(complaint(9, None), None);
        assert_eq!(complaint(0, Some((0, 0, 0))), None, "a system without clients");
        assert_eq!(complaint(99, Some((5, 0, 95))), None);
        assert_eq!(complaint(99, Some((0, 5, 95))), None);
        assert_eq!(complaint(99, Some((4, 0, 96))).unwrap(), "nodes answered 4 of 100 requests after the first fault");
        assert_eq!(complaint(99, Some((0, 0, 0))).unwrap(), "clients asked for nothing after the first fault");
    }
}
