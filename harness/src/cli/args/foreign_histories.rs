//! The arguments that say how to read a history of another tool.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser};
use serde_json::Value;
use temblor_checkers::foreign::{self, Settings};
use temblor_checkers::isolation::{levels, property_of};
use temblor_checkers::options::Options;

use super::log_files::LogArgs;
use crate::config::options::JudgeArgs;
use crate::host::exit::usage;
use crate::host::text::suggested;
use crate::store::history::{History, options};

/// What a history of Jepsen or Maelstrom does not say.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Jepsen and Maelstrom histories")]
pub(crate) struct ForeignArgs {
    /// The data model to check against [default: inferred from the operations]
    #[arg(long, value_name = "NAME", value_parser = models())]
    pub model: Option<String>,
    /// The initial register or counter value, or the bank total, as EDN or JSON [default: inferred
    /// from the history]
    #[arg(long, value_name = "VALUE", value_parser = foreign::value, allow_negative_numbers = true)]
    pub initial: Option<Value>,
    /// Isolation levels to check, using Elle's names [default: from the test's log, or
    /// strict-serializable]
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = level)]
    pub consistency_models: Vec<String>,
    #[command(flatten)]
    pub(crate) logs: LogArgs,
}

impl ForeignArgs {
    /// The judge's options. The consistency models are required too.
    pub(crate) fn options(&self, judge: &JudgeArgs) -> Result<Options> {
        let mut options = options(judge)?;
        if !self.consistency_models.is_empty() {
            options.require.get_or_insert_default().extend_from_slice(&self.consistency_models);
        }
        Ok(options)
    }

    /// Opens one history, or the log files of one run, to be judged with these options.
    pub(crate) fn open(&self, paths: &[PathBuf], options: &Options) -> Result<History> {
        match self.logs.are_meant(paths) {
            true if self.model.is_some() || self.initial.is_some() => {
                return Err(usage("--model and --initial apply only to histories, not to log files".to_owned()));
            }
            true => return self.logs.open(paths, options),
            false if paths.len() > 1 => {
                return Err(usage(
                    "expected one history; to read several log files, add --text, --texts-from or --logs".to_owned(),
                ));
            }
            false => {}
        }
        let mut settings = Settings::default();
        settings.model.clone_from(&self.model);
        settings.initial.clone_from(&self.initial);
        settings.has_required = options.require.is_some();
        History::open_with(&paths[0], settings)
    }
}

fn models() -> PossibleValuesParser {
    PossibleValuesParser::new(foreign::models().map(|(name, aliases)| PossibleValue::new(name).aliases(aliases)))
}

fn level(model: &str) -> Result<String, String> {
    let unknown = || format!("temblor can't check this model{}", suggested(model, levels()));
    property_of(model).map(str::to_owned).ok_or_else(unknown)
}
