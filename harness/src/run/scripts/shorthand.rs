//! Parses a script's request for a fault, which is written either as in a plan, or as a name and a list of nodes.
//!
//! For example, `{"fault":"pause","nodes":["leader"]}` becomes the plan's `{"pause":{"node":"n2"}}` while n2 leads.
//! `accept_fault` calls `parse_injection`, which only reads the roles, the leaders and the system's actions.

use serde::Deserialize;
use serde_json::{Map, Value, json};
use temblor_workloads::faults::{Call, FAULTS, FaultEntry, find};
use temblor_workloads::plan::{Aim, Fault, Kind, Number, When};

use super::Scripts;
use super::nodes::node_named;
use crate::host::text::suggested;
use crate::run::nodes::Nodes;
use crate::run::state::Run;
use crate::run::user_tests::suite::Suite;

/// The default for the delay of a link, and for each half of a flap's period, in us.
const DEFAULT_US: u64 = 200_000;

/// The request for a fault.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Injection {
    /// The name of a fault or an action, or the `fault` of a plan.
    fault: Value,
    #[serde(default)]
    nodes: Vec<String>,
    /// The other end of the fault's links; all other servers if absent.
    to: Option<Vec<String>>,
    /// Further fields, as in a plan.
    #[serde(default)]
    with: Map<String, Value>,
    for_us: Option<u64>,
    on: Option<Aim>,
}

impl Scripts {
    /// The fault of a plan that a request stands for.
    pub(super) fn parse_injection(
        &self,
        mut injection: Injection,
        id: u32,
        when: When,
        run: &Run<'_>,
        nodes: &Nodes,
        suite: &Suite,
    ) -> Result<Fault, String> {
        let fault_value = match injection.fault.take() {
            Value::String(name) => self.fault_json(&name, &injection, run, nodes, suite)?,
            _ if !injection.nodes.is_empty() || injection.to.is_some() || !injection.with.is_empty() => {
                return Err("`nodes`, `to` and `with` apply only when you specify a fault by name".to_owned());
            }
            fault_value => fault_value,
        };

        // Through text, because a second deserializer for all kinds of fault is slow to compile.
        let fault: Kind = serde_json::from_str(&fault_value.to_string()).map_err(|error| {
            let place = format!(" at line {} column {}", error.line(), error.column());
            format!("invalid fault: {}", error.to_string().trim_end_matches(&place))
        })?;

        // A fault without victims would otherwise kill the script's machine too.
        let hits_all_nodes = fault.is_crash() && fault.victims().is_empty() && run.layout.roles.len() > 1;
        let on = injection.on.or_else(|| hits_all_nodes.then(|| run.layout.roles[0].name.clone().into()));
        Ok(Fault { id, when, for_us: injection.for_us, on, fault })
    }

    /// Builds the JSON that a plan has for the fault with this name.
    fn fault_json(
        &self,
        name: &str,
        injection: &Injection,
        run: &Run<'_>,
        nodes: &Nodes,
        suite: &Suite,
    ) -> Result<Value, String> {
        let role = injection.on.as_ref().map_or(0, |aim| run.role_named(&aim.role));
        let resolve_names = |names: &[String]| {
            // Within a scene, two names may have changed places.
            let each = names.iter().map(|name| {
                Ok(run.name(nodes.resolve_name(run.name(node_named(name, role, run, nodes, suite)?), run)))
            });
            each.collect::<Result<Vec<&str>, String>>()
        };
        let named = resolve_names(&injection.nodes)?;
        let to = injection.to.as_deref().map(resolve_names).transpose()?;

        let servers = (0..nodes.len()).filter(|node| run.layout.role(*node).has_daemons);
        let servers = Vec::from_iter(servers.map(|node| run.name(node)));
        let actions = Vec::from_iter(self.validation.iter().flat_map(|(setting, _)| &setting.actions));

        let mut fault_value = match (find(name), named.as_slice()) {
            (_, [node]) if actions.iter().any(|action| action.name == name) => {
                json!({ "action": { "name": name, "node": node } })
            }
            (Some(entry), nodes) if entry.is_link_fault() => link_fault_json(entry, nodes, &to.unwrap_or(servers))?,
            (Some(_), _) if to.is_some() => {
                return Err(format!("`--to` applies only to network faults, not to {name}"));
            }
            (Some(_), []) if name == "power-failure" => json!({ name: { "nodes": servers } }),
            (Some(_), nodes) if name == "power-failure" => json!({ name: { "nodes": nodes } }),
            (Some(_), []) if ["kill-all", "rolling-restart"].contains(&name) => json!({ name: {} }),
            (Some(_), [node]) => json!({ name: { "node": node } }),
            (None, _) if actions.iter().all(|action| action.name != name) => {
                let known = FAULTS.iter().map(|fault| fault.name).chain(actions.iter().map(|action| &*action.name));
                return Err(format!("unknown fault {name}{} (see `temblor list faults`)", suggested(name, known)));
            }
            _ => return Err(format!("{name} takes exactly one node")),
        };

        // Add the fields in `with` to the fault's own.
        let fields =
            fault_value.as_object_mut().and_then(|fault_value| fault_value.values_mut().next()?.as_object_mut());
        fields.expect("a fault is an object below its name").extend(injection.with.clone());
        Ok(fault_value)
    }
}

/// A fault of the links between some nodes and the others of `to`, in both directions unless it is for a call.
fn link_fault_json(entry: &FaultEntry, nodes: &[&str], to: &[&str]) -> Result<Value, String> {
    let pairs =
        nodes.iter().flat_map(|node| to.iter().filter(|other| !nodes.contains(other)).map(move |other| (node, other)));
    let directed = pairs.flat_map(|(one, other)| {
        [(one, other), (other, one)].into_iter().take(if entry.name == Call::NAME { 1 } else { 2 })
    });
    let links = Vec::from_iter(directed.map(|(from, to)| ((*from).to_owned(), (*to).to_owned())));

    // Each parameter of the fault gets its usual value.
    let default_of = |number| if let Number::Between(_, _, usual) = number { usual } else { DEFAULT_US };
    match entry.name {
        name if links.is_empty() => Err(format!("{name} needs at least one node on each side")),
        "partition" => Ok(json!({ "partition": { "cut": links } })),
        "bites" => Err("bites has no shorthand; write it as JSON, as in a plan".to_owned()),
        name => Ok(json!(Kind::disturbance(name, links, default_of))),
    }
}
