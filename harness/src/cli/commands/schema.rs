//! `temblor schema`: the JSON schemas of the file formats.

use anyhow::Result;
use serde_json::Value;

use super::answer;
use crate::cli::args::{SchemaArgs, SchemaWhat};
use crate::host::exit::Exit;

/// The JSON Schema (2020-12) of a system's description. It uses only keywords that the older validators of editors know
/// too.
pub(super) const DESCRIPTION: &str = include_str!("../../../description.schema.json");
const SHARED: &str = include_str!("../../../schemas/shared.schema.json");

/// The schema of a file that temblor writes.
macro_rules! output_schema {
    ($name:literal) => {
        &with_shared_definitions(include_str!(concat!("../../../schemas/", $name, ".schema.json")))?
    };
}

/// Prints a schema.
pub(super) fn schema(args: &SchemaArgs) -> Result<Exit> {
    let schema: &str = match args.what {
        SchemaWhat::History => temblor_checkers::schema::SCHEMA,
        SchemaWhat::Plan => temblor_workloads::schema::SCHEMA,
        SchemaWhat::Campaign => crate::campaign::SCHEMA,
        SchemaWhat::Description => DESCRIPTION,
        SchemaWhat::Verdict => output_schema!("verdict"),
        SchemaWhat::Run => output_schema!("run"),
        SchemaWhat::Messages => output_schema!("messages"),
        SchemaWhat::ShrinkResult => output_schema!("shrink-result"),
        SchemaWhat::Replays => output_schema!("replays"),
        SchemaWhat::Manifest => output_schema!("manifest"),
        SchemaWhat::Summary => output_schema!("summary"),
        SchemaWhat::Journal => output_schema!("journal"),
        SchemaWhat::Invocation => output_schema!("invocation"),
        SchemaWhat::Regression => output_schema!("regression"),
        SchemaWhat::Search => output_schema!("search"),
        SchemaWhat::Learned => output_schema!("learned"),
    };
    answer(schema)?;
    Ok(Exit::Clean)
}

/// A schema with the shared definitions that it uses, so that a validator needs no second file.
fn with_shared_definitions(schema: &str) -> Result<String> {
    let mut schema: Value = serde_json::from_str(&schema.replace("shared.schema.json#", "#"))?;
    let shared: Value = serde_json::from_str(SHARED)?;
    let definitions = shared["$defs"].as_object().expect("the shared schema has definitions");
    while let Some((name, definition)) = definitions.iter().find(|(name, _)| lacks(&schema, name)) {
        schema["$defs"][name] = definition.clone();
    }
    Ok(format!("{schema:#}\n"))
}

/// Whether a schema refers to a definition that it does not have.
fn lacks(schema: &Value, name: &str) -> bool {
    schema["$defs"][name].is_null() && schema.to_string().contains(&format!("\"#/$defs/{name}\""))
}
