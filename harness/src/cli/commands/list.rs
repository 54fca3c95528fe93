//! `temblor list`: the tables, for people or as JSON.

use anyhow::Result;
use serde_json::{Value, json};
use temblor_checkers::table::{CHECKERS, PropertyKind};
use temblor_node::algorithms::{self, ALGORITHMS};
use temblor_node::bugs::BUGS;
use temblor_workloads::faults::{BITES, FAULTS, FaultEntry};
use temblor_workloads::lectures::SCENES;
use temblor_workloads::shapes::{LEADER_SHAPES, SHAPES};
use temblor_workloads::workloads::WORKLOADS;

use super::{answer, answer_json};
use crate::cli::args::{ListArgs, ListWhat};
use crate::host::exit::Exit;
use crate::host::text::{and_listed, counted, wrap};
use crate::systems::daemons::{Description, RealSystem, Role, bundled};

/// Prints a table.
pub(super) fn list(args: &ListArgs) -> Result<Exit> {
    let rows = rows(args.what);
    if args.json {
        answer_json(&serde_json::to_string_pretty(&rows)?)?;
    } else {
        answer(&table(&rows))?;
    }
    Ok(Exit::Clean)
}

/// A table as objects, each with at least `name` and `what`.
fn rows(what: ListWhat) -> Vec<Value> {
    match what {
        ListWhat::Algorithms => ALGORITHMS.iter().map(algorithm_row).collect(),
        ListWhat::Systems => bundled().filter_map(|(name, _)| system_row(name)).collect(),
        ListWhat::Bugs => BUGS
            .iter()
            .map(|bug| {
                json!({ "name": bug.name, "algorithm": bug.algorithm, "property": bug.property,
                        "needs": bug.needs, "what": bug.what })
            })
            .collect(),
        ListWhat::Workloads => WORKLOADS
            .iter()
            .map(|workload| json!({ "name": workload.name, "options": workload.options, "what": workload.what }))
            .collect(),
        ListWhat::Faults => FAULTS.iter().map(fault_row).collect(),
        ListWhat::Checkers => CHECKERS.iter().map(checker_row).collect(),
        ListWhat::Plans => SCENES
            .iter()
            .map(|scene| {
                let command = format!("temblor run {} --plan {}", scene.system, scene.name);
                json!({ "name": scene.name, "what": scene.what, "command": command })
            })
            .collect(),
    }
}

fn algorithm_row(algorithm: &algorithms::Algorithm) -> Value {
    let mut row = json!(algorithm);
    row["promises"] =
        algorithm.promises.iter().map(|(name, condition)| ((*name).to_owned(), json!(condition))).collect();
    row
}

/// A real system, its workloads with their promises, and its variants.
fn system_row(name: &str) -> Option<Value> {
    let real = RealSystem::find(name, None).ok()??;
    let missing = real.missing().join(", ");
    let Description { about, adapter, install, breaks, .. } = &real.description;
    let promises = adapter.asks.iter().map(|workload| {
        let promised: Vec<&str> = real.description.promised(workload.get_ref()).collect();
        (workload.get_ref().clone(), json!(promised.join(", ")))
    });
    let about_variant =
        |variant: &toml::Table| json!(variant.get("about").and_then(toml::Value::as_str).unwrap_or_default());
    let variants = real.description.listed_variants().into_iter().map(|(name, variant)| (name, about_variant(variant)));

    let installed = if missing.is_empty() { "yes".to_owned() } else { format!("no; {install}") };
    let roles = real.description.roles.iter().filter(|_| real.description.has_roles());
    let roles = roles.map(|role| (role.name.clone(), json!(describe_role(&real.description, role))));

    Some(json!({ "name": name, "what": about, "roles": roles.collect::<serde_json::Map<_, _>>(),
                 "changes": changes(&real.description), "installed": installed, "breaks": breaks.join(", "),
                 "promises": promises.collect::<serde_json::Map<_, _>>(),
                 "variants": variants.collect::<serde_json::Map<_, _>>() }))
}

/// A role: `2 nodes with patroni and an adapter`.
fn describe_role(description: &Description, role: &Role) -> String {
    let programs = description.processes_of(role).map(|(_, process)| process.name.as_str());
    let programs = programs.chain(role.adapter.as_ref().map(|_| "an adapter"));
    format!("{} with {}", counted(role.nodes.unwrap_or(3), "node", "nodes"), and_listed(programs))
}

/// The faults that a system supports only because its description provides for them.
fn changes(description: &Description) -> String {
    let members = description.roles.iter().any(|role| role.membership.is_some()).then_some("membership");
    Vec::from_iter(members.into_iter().chain(description.can_downgrade().then_some("downgrade"))).join(", ")
}

fn fault_row(fault: &FaultEntry) -> Value {
    let mut row = json!({ "name": fault.name, "class": fault.class, "what": fault.what,
                          "parameters": fault.parameters, "evidence": fault.evidence });
    row["aims"] = json!(aims(fault));
    if fault.name == "partition" {
        let known = SHAPES.iter().map(|shape| (shape.name, shape.what));
        let shapes = known.chain(LEADER_SHAPES.iter().copied());
        row["shapes"] = shapes.map(|(name, what)| (name.to_owned(), json!(what))).collect();
    }
    row
}

/// How a fault can aim at a part of a real system.
fn aims(fault: &FaultEntry) -> String {
    if ["action", BITES].contains(&fault.name) {
        return String::new();
    }
    let aims =
        [Some("ROLE"), fault.can_hit_process().then_some("ROLE.PROCESS"), fault.is_link_fault().then_some("ROLE/ROLE")];
    Vec::from_iter(aims.into_iter().flatten().map(|aim| format!("{}:{aim}", fault.name))).join(", ")
}

fn checker_row(checker: &temblor_checkers::table::Checker) -> Value {
    let kind = match checker.kind {
        PropertyKind::Safety => "safety",
        PropertyKind::Liveness => "liveness",
        PropertyKind::Both => "both",
    };
    json!({ "name": checker.name, "kind": kind, "what": checker.definition,
            "source": checker.source, "exercised": checker.exercise })
}

/// Formats all rows for people.
fn table(rows: &[Value]) -> String {
    rows.iter().map(format_row).collect::<Vec<_>>().join("\n")
}

/// Formats a row: its name, then its description and its other fields, indented.
fn format_row(row: &Value) -> String {
    let text = |key: &str| row[key].as_str().unwrap_or_default().to_owned();
    let name = match row["over"].as_str() {
        Some(over) => format!("{} (over {over})", text("name")),
        None => text("name"),
    };
    let mut lines = format!("{name}\n    {}\n", wrap(&text("what"), 4));
    for key in [
        "algorithm",
        "property",
        "needs",
        "class",
        "kind",
        "model",
        "roles",
        "promises",
        "variants",
        "changes",
        "breaks",
        "installed",
        "command",
        "options",
        "aims",
        "parameters",
        "shapes",
        "evidence",
        "exercised",
        "source",
    ] {
        let shown = format_value(&row[key]);
        if !shown.is_empty() {
            lines.push_str(&format!("    {key:<11}{}\n", wrap(&shown, 15)));
        }
    }
    lines
}

/// A value in words: objects become `name: value` pairs.
fn format_value(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Object(fields) => {
            let pair = |(key, value): (&String, &Value)| match value {
                Value::String(text) if text == "always" => key.clone(),
                value => format!("{key}: {}", format_value(value)),
            };
            fields.iter().map(pair).collect::<Vec<_>>().join("; ")
        }
        other => other.to_string(),
    }
}
