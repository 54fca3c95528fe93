//! Records the events that a script reports in the name of a node: broadcasts, deliveries and leaders.
//!
//! For example, `{"op":"report","node":"n1","f":"deliver","value":17}` goes to `record_report`. A report that would
//! make the history invalid is refused. [`Messages`] remembers the message ids for that.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};
use temblor_checkers::applied::{INSTALLED, START, STATE, has_index};
use temblor_checkers::messaging::group_of;
use temblor_checkers::op::MAX_MESSAGE;

use super::nodes::node_named;
use super::{Context, Response, Scripts};
use crate::run::node_output::{Indication, applied_value};
use crate::run::state::Run;

/// The longest id of a message or name of a group, in bytes.
const TEXT_MAX: usize = 200;
const MESSAGE_REPORTS: [&str; 5] = ["broadcast", "deliver", INSTALLED, STATE, START];
/// The reports about elections, each with the keys that it needs.
const ELECTION_REPORTS: [(&str, &[&str]); 6] = [
    ("leader", &[]),
    ("steps-down", &[]),
    ("works", &[]),
    ("term", &["term"]),
    ("vote", &["term", "for"]),
    ("follows", &["term", "leader"]),
];

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Report {
    node: String,
    f: String,
    #[serde(default)]
    value: Value,
}

/// The ids that scripts have used. The judge refuses a history in which they clash.
#[derive(Debug, Default)]
pub(super) struct Messages {
    /// Whether the ids are strings or numbers; `None` before the first.
    are_strings: Option<bool>,
    /// The node that has broadcast each id.
    senders: BTreeMap<String, String>,
}

impl Messages {
    pub(super) fn is_empty(&self) -> bool {
        self.are_strings.is_none()
    }
}

impl Scripts {
    /// Validates a report. Records it, unless it has to be handled like a node's own.
    pub(super) fn record_report(
        &mut self,
        Report { node, f, value }: Report,
        cx: &mut Context<'_>,
    ) -> Result<Response, String> {
        let node = node_named(&node, 0, cx.run, cx.nodes, cx.suite)?;
        let election_report = ELECTION_REPORTS.iter().find(|(name, _)| *name == f);
        if election_report.is_none() && !MESSAGE_REPORTS.contains(&&*f) {
            return Err(format!(
                "unknown f {f} (known: {}, {})",
                MESSAGE_REPORTS.join(", "),
                ELECTION_REPORTS.map(|(name, _)| name).join(", ")
            ));
        }
        self.check_recordable(&f, cx.run)?;
        self.recording.count(&value);

        // A start, and a report about an index of a replicated log, have forms of their own.
        if f == START {
            cx.out.recorder.node(cx.run.name(node), START, &json!({}));
            return Ok(Response::Reply(json!({})));
        }
        if f == INSTALLED || f == STATE || has_index(&f, &value) {
            return self.check_log_entry(node, f, &value, cx.run);
        }

        // A broadcast or a delivery has a message id, and perhaps a group.
        let Some((_, keys)) = election_report else {
            let id = value.get("message").unwrap_or(&value);
            let with_group = group_of(&value)?.map(|group| json!({ "message": id, "group": group }));
            self.check_message(cx.run.name(node), id, f == "broadcast", cx.run)?;
            cx.out.recorder.node(cx.run.name(node), &f, with_group.as_ref().unwrap_or(id));
            return Ok(Response::Reply(json!({})));
        };

        // A report about an election is handled like a node's own, so that it can trigger faults.
        let value = if value.is_null() { json!({}) } else { value };
        check_election(&f, keys, &value, cx.run)?;
        let is_plain_claim = f == "leader" && value.get("group").is_none();
        let term = if is_plain_claim { value["term"].as_u64() } else { None };
        Ok(Response::Indicate(node, term.map_or(Indication::Other(f, value), Indication::Leader)))
    }

    /// Validates a delivery, a snapshot or a state hash that has an index of a replicated log.
    fn check_log_entry(&mut self, node: usize, f: String, report: &Value, run: &Run<'_>) -> Result<Response, String> {
        let mut value = applied_value(&f, report)?;
        let mut fields = report.as_object().into_iter().flatten();
        if let Some((key, _)) = fields.find(|(key, field)| !field.is_null() && value.get(key).is_none()) {
            return Err(format!("the value of {f} does not take `{key}`"));
        }
        match value.get("message") {
            Some(id) => self.check_message(run.name(node), id, false, run)?,
            None => check_replica(run.name(node), run)?,
        }
        // A script may report an entry long after it was applied, even after a restart of its node.
        value["script"] = true.into();
        Ok(Response::Indicate(node, Indication::Other(f, value)))
    }

    /// Checks a message that this node broadcasts or delivers.
    pub(super) fn check_message(&mut self, node: &str, id: &Value, is_sent: bool, run: &Run<'_>) -> Result<(), String> {
        check_replica(node, run)?;
        if id.as_u64().is_none_or(|id| id > MAX_MESSAGE) && id.as_str().is_none_or(|id| id.len() > TEXT_MAX) {
            return Err(format!(
                "a message must be a whole number up to 2^53 - 1, or a string of at most {TEXT_MAX} bytes"
            ));
        }
        let messages = &mut self.messages;
        if *messages.are_strings.get_or_insert(id.is_string()) != id.is_string() {
            return Err("the messages in a run must be all numbers or all strings".to_owned());
        }

        // Each id belongs to the first node that broadcasts it.
        match is_sent.then(|| messages.senders.entry(id.to_string()).or_insert_with(|| node.to_owned())) {
            Some(sender) if sender != node => {
                Err(format!("{sender} has already broadcast {id}; an id must be unique in the run"))
            }
            _ => Ok(()),
        }
    }
}

/// Refuses a node whose role serves no clients.
fn check_replica(node: &str, run: &Run<'_>) -> Result<(), String> {
    if run.task.header.roles.iter().any(|role| !role.serves && role.nodes.iter().any(|name| name == node)) {
        return Err(format!("{node} is not a replica; specify the node that the client is connected to"));
    }
    Ok(())
}

/// Checks that a report about an election has its `keys`, in the right form, and no unknown ones.
fn check_election(f: &str, keys: &[&str], value: &Value, run: &Run<'_>) -> Result<(), String> {
    let fields = value.as_object().ok_or_else(|| format!(r#"the value of {f} is an object, such as {{"term":4}}"#))?;
    if let Some(key) = keys.iter().find(|key| !fields.contains_key(**key)) {
        return Err(format!("the value of {f} needs `{key}`"));
    }

    for (key, field) in fields {
        let (fits, form) = match key.as_str() {
            "term" => (field.as_u64().is_some_and(|term| term <= MAX_MESSAGE), "a whole number up to 2^53 - 1"),
            "group" => (field.as_str().is_some_and(|group| group.len() <= TEXT_MAX), "a short string"),
            key if keys.contains(&key) => (run.task.plan.nodes.iter().any(|node| field == node), "the name of a node"),
            _ => return Err(format!("the value of {f} does not take `{key}`")),
        };
        if !fits {
            return Err(format!("`{key}` must be {form}"));
        }
    }
    Ok(())
}
