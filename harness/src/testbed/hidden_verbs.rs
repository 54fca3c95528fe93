//! The verbs with which temblor starts itself again as a helper process: `temblor VERB JSON [COMMAND...]`.
//!
//! clap doesn't know them, because it would offer even hidden ones in completions and suggestions.

use std::ffi::OsString;

use anyhow::Result;
use serde_json::from_str;

use super::images::{calls, container};
use super::launcher::{server, stand_in, suite, tracer};
use super::machines::{PROVISIONING_FAILED, probe};
use crate::host::terminal::note;

/// The main function of a verb. It gets its settings as JSON, and the remaining arguments. It ends or replaces the
/// process, and returns only if it fails.
type Main = fn(&str, Vec<String>) -> Result<()>;

const VERBS: [(&str, Main); 8] = [
    (calls::VERB, |_, _| calls::main()),
    (container::VERB, |json, command| container::main(from_str(json)?, &command)),
    (probe::VERB, |json, command| probe::main(from_str(json)?, &command)),
    (tracer::VERB, |json, _| tracer::main(&from_str(json)?)),
    (stand_in::VERB, |json, command| stand_in::main(from_str(json)?, command)),
    (server::VERB, |json, _| server::main(&from_str(json)?)),
    (suite::tracer::VERB, |json, command| suite::tracer::main(&from_str(json)?, &command)),
    (suite::stand_in::VERB, |json, _| suite::stand_in::main(&from_str(json)?)),
];

/// A hidden verb with its arguments.
#[derive(Debug)]
pub(crate) struct HiddenVerb {
    main: Main,
    json: String,
    command: Vec<String>,
}

impl HiddenVerb {
    /// The verb in a command line, if it has one with its settings. A user who types such a name gets clap's error.
    pub(crate) fn parse(words: &[OsString]) -> Option<Self> {
        let [_, verb, json, command @ ..] = words else { return None };
        let (_, main) = VERBS.into_iter().find(|(name, _)| verb == name)?;
        if !json.as_encoded_bytes().starts_with(b"{") {
            return None;
        }

        let text = |word: &OsString| word.to_string_lossy().into_owned();
        Some(Self { main, json: text(json), command: command.iter().map(text).collect() })
    }

    /// Runs the verb, and returns the exit code if it fails. Call this before there is any other thread.
    pub(crate) fn run(self) -> u8 {
        if let Err(error) = (self.main)(&self.json, self.command) {
            note(&format!("error: {error:#}"));
        }
        PROVISIONING_FAILED
    }
}
