//! Notes in a diagram which node served a request, if that is not the node that was asked. An adapter reports this with
//! `served_by`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead};

use serde::Deserialize;
use serde_json::Value;
use temblor_checkers::steps::Actor;
use temblor_checkers::verdict::Witness;

use super::Diagram;
use super::row_kind::RowKind;
use crate::host::text::{clipped, harmless};

/// The greatest width of a server's name, in columns.
const NAME_MAX: usize = 32;

/// The fields of a history's line that matter here.
#[derive(Deserialize)]
struct Line {
    process: u64,
    #[serde(rename = "type")]
    kind: String,
    value: RequestValue,
    served_by: Option<Value>,
}

/// The value of a client's op, with the node that was asked.
#[derive(Deserialize)]
struct RequestValue {
    node: Option<String>,
}

/// Adds the server to the note of each request that another node served: at its reply, or at the request if the reply
/// is not a step.
pub(crate) fn add(diagram: &mut Diagram, witness: &Witness, history: impl BufRead) -> io::Result<()> {
    let servers = servers(witness, history)?;
    for row in &mut diagram.rows {
        if let Some(server) = row.step.and_then(|step| servers.get(&witness.steps.get(step - 1)?.index)) {
            row.note.push_str(&format!(" (served by {server})"));
            if let RowKind::Client { server: row_server, .. } = &mut row.kind {
                *row_server = Some(server.clone());
            }
        }
    }
    Ok(())
}

/// The servers that differ from the node that was asked, by the line of a step.
fn servers(witness: &Witness, history: impl BufRead) -> io::Result<BTreeMap<u64, String>> {
    let client_steps = witness.steps.iter().filter(|step| matches!(step.actor(), Actor::Client(_)));
    let mut unread_steps: BTreeSet<u64> = client_steps.map(|step| step.index).collect();
    // The steps that wait for their reply, by client.
    let mut open_requests = BTreeMap::new();
    let mut servers = BTreeMap::new();
    let mut lines = history.split(b'\n').zip(0..);

    while !unread_steps.is_empty() || !open_requests.is_empty() {
        let Some((line, index)) = lines.next() else { break };
        let line = line?;
        let is_step = unread_steps.remove(&index);
        let parsed = (is_step || !open_requests.is_empty()).then(|| serde_json::from_slice::<Line>(&line).ok());
        let Some(Line { process, kind, value, served_by }) = parsed.flatten() else { continue };
        if kind == "invoke" {
            if is_step {
                open_requests.insert(process, index);
            }
            continue;
        }

        let step = is_step.then_some(index).or(open_requests.remove(&process));
        let server = served_by.as_ref().and_then(Value::as_str).filter(|server| Some(*server) != value.node.as_deref());
        servers.extend(step.zip(server.map(|server| clipped(&harmless(server), NAME_MAX))));
    }
    Ok(servers)
}
