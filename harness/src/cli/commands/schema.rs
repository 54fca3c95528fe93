//! `temblor schema`: the JSON schemas of the file formats.

use anyhow::Result;
use clap::builder::PossibleValue;
use serde_json::Value;

use super::answer;
use crate::cli::{SchemaArgs, SchemaWhat};
use crate::host::exit::Exit;

/// The JSON Schema (2020-12) of a system's description. It uses only keywords that the older validators of editors know
/// too.
pub(super) const DESCRIPTION: &str = include_str!("../../../description.schema.json");
const SHARED: &str = include_str!("../../../schemas/shared.schema.json");

/// The format of a file that temblor writes, which [`SchemaWhat`] lacks.
#[derive(Debug)]
pub(in crate::cli) struct Output {
    name: &'static str,
    help: &'static str,
    schema: &'static str,
}

macro_rules! output {
    ($name:literal, $help:literal) => {
        Output { name: $name, help: $help, schema: include_str!(concat!("../../../schemas/", $name, ".schema.json")) }
    };
}

const OUTPUTS: &[Output] = &[
    output!("verdict", "verdict.json, and the verdicts that --json prints"),
    output!("run", "run.json"),
    output!("messages", "One line of messages.jsonl"),
    output!("shrink-result", "shrink-result.json"),
    output!("replays", "replays.json"),
    output!("manifest", "manifest.json in an archive"),
    output!("summary", "campaign.json"),
    output!("journal", "One line of runs.jsonl"),
    output!("invocation", "invocation.json"),
    output!("regression", "A file in regressions/"),
    output!("search", "search.json"),
    output!("learned", "NAME.learned.json"),
];

/// Prints a schema.
pub fn schema(args: &SchemaArgs) -> Result<Exit> {
    answer(match args.what {
        SchemaWhat::History => temblor_checkers::schema::SCHEMA,
        SchemaWhat::Campaign => crate::campaign::SCHEMA,
        SchemaWhat::Description => DESCRIPTION,
        SchemaWhat::Plan => temblor_workloads::schema::SCHEMA,
    })?;
    Ok(Exit::Clean)
}

impl Output {
    pub fn names() -> impl Iterator<Item = PossibleValue> {
        OUTPUTS.iter().map(|output| PossibleValue::new(output.name).help(output.help))
    }

    pub fn find(name: &str) -> Option<&'static Self> {
        OUTPUTS.iter().find(|output| output.name == name)
    }

    /// Prints the format's schema with the shared definitions that it uses, so that a validator needs no second file.
    pub(super) fn print(&self) -> Result<Exit> {
        let mut schema: Value = serde_json::from_str(&self.schema.replace("shared.schema.json#", "#"))?;
        let shared: Value = serde_json::from_str(SHARED)?;
        let definitions = shared["$defs"].as_object().expect("the shared schema has definitions");
        while let Some((name, definition)) = definitions.iter().find(|(name, _)| lacks(&schema, name)) {
            schema["$defs"][name] = definition.clone();
        }
        answer(&format!("{schema:#}\n"))?;
        Ok(Exit::Clean)
    }
}

/// Whether a schema refers to a definition that it does not have.
fn lacks(schema: &Value, name: &str) -> bool {
    schema["$defs"][name].is_null() && schema.to_string().contains(&format!("\"#/$defs/{name}\""))
}
