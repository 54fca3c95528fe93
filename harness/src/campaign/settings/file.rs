//! The campaign file, in TOML. `temblor schema campaign` describes it, and errors show the position.

use std::path::PathBuf;

use serde::{Deserialize, Deserializer};
use toml::Spanned;

use crate::config::diagnostic::Mistake;
use crate::config::durations::deserialize_some as duration;
use crate::config::node_command::NodeCommand;
use crate::config::options::{Executor, Keep};
use crate::config::search::{ExpectedFailure, ExploreTable, SearchTable};
use crate::host::size::parse_size;

/// The default `disk` limit, in bytes.
pub(crate) const DISK: u64 = 2_000_000_000;

/// The most simultaneous runs, as on the command line.
const JOBS_MAX: usize = 256;

/// The whole file. Missing keys have the values of [`Default`].
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct CampaignFile {
    /// The campaign's name in reports; by default the name of the file.
    pub name: Option<String>,
    /// The seed of all plans.
    pub seed: Option<u64>,
    /// The number of runs; without this and `time`, one run of each cell.
    pub runs: Option<u64>,
    /// How long, in us.
    #[serde(default, deserialize_with = "duration")]
    pub time: Option<u64>,
    /// The most simultaneous runs.
    pub jobs: Option<usize>,
    /// Whether the campaign must first find a planted bug.
    #[serde(default = "yes")]
    pub canary: bool,
    /// The folder that keeps failures for the next campaign.
    #[serde(default = "default_regressions")]
    pub regressions: PathBuf,
    /// The share of the time budget for regressions, in percent.
    #[serde(default = "default_share")]
    pub regressions_share: u8,
    /// How many smaller plans to try for a failure.
    #[serde(default = "default_tries")]
    pub shrink: u64,
    /// Which run folders to keep.
    #[serde(default)]
    pub keep: Keep,
    /// The most that the kept run folders may take, in bytes.
    #[serde(default = "default_disk", deserialize_with = "size")]
    pub disk: u64,
    /// What is run.
    pub scenario: Vec<Spanned<Scenario>>,
    /// Makes the campaign a search, in which earlier runs guide later ones.
    pub(crate) search: Option<Spanned<SearchTable>>,
    /// The failures that don't fail the campaign, beside those in descriptions.
    #[serde(default)]
    pub(crate) expected: Vec<Spanned<ExpectedFailure>>,
    /// Whether the campaign is inconclusive if none of its runs exercises one of the promises.
    #[serde(default)]
    pub fail_unexercised: bool,
}

/// Lists whose combinations are run: each algorithm with each set of faults, each size and each executor.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct Scenario {
    /// The scenario's name in reports.
    pub name: Option<String>,
    /// Real systems, or algorithms such as `fifo over eager`; `all` means each algorithm over each layer.
    #[serde(rename = "systems", alias = "algorithms")]
    pub algorithms: Vec<Spanned<String>>,
    /// A planted bug, to test temblor itself.
    pub bug: Option<Spanned<String>>,
    /// Whether to run the algorithms with planted bugs too, which temblor must find.
    pub planted_bugs: Option<Planted>,
    /// The user's own program for all nodes.
    pub node: Option<Spanned<NodeCommand>>,
    /// Several such programs; each one is tested.
    #[serde(default)]
    pub programs: Vec<Spanned<NodeCommand>>,
    /// The faults: names, classes and actions separated by commas, `none`, or `all` that the model allows.
    #[serde(default = "default_faults")]
    pub faults: Vec<Spanned<String>>,
    /// Cluster sizes; by default from 3 to 7, in turns.
    #[serde(default)]
    pub nodes: Vec<Spanned<u16>>,
    /// What the nodes run on.
    #[serde(default = "default_executors")]
    pub executors: Vec<Spanned<String>>,
    /// The workloads; by default all that fit the algorithm, in turns.
    #[serde(default)]
    pub workloads: Vec<Spanned<String>>,
    /// How long clients send requests in each run, in us.
    #[serde(default, deserialize_with = "duration")]
    pub time_limit: Option<u64>,
    /// Requests per second, over all nodes.
    pub rate: Option<u32>,
    /// The length of each chain of replies in the chat workload.
    pub chain_depth: Option<u32>,
    /// Broadcasts in each burst of the burst workload.
    pub burst_size: Option<u32>,
    /// The topology that plain nodes receive.
    pub topology: Option<Spanned<String>>,
    /// Inject one fault at a time, with this pause in between, in us; by default faults may overlap.
    #[serde(default, deserialize_with = "duration")]
    pub nemesis_interval: Option<u64>,
    /// The delay of every frame, in us.
    #[serde(default, deserialize_with = "duration")]
    pub latency: Option<u64>,
    /// The most open requests at a time: `"10"`, or `"4n"` for 4 per node.
    pub concurrency: Option<Spanned<String>>,
    /// How many nodes gossip forwards each message to.
    pub fanout: Option<u32>,
    /// Whether nodes use JSON over HTTP/1.1.
    #[serde(default)]
    pub http: bool,
    /// Whether faults outside the model are allowed.
    #[serde(default)]
    pub beyond_model: bool,
    /// How long a node may take to answer `init`, in us.
    #[serde(default, deserialize_with = "duration")]
    pub init_timeout: Option<u64>,
    /// Explores the states that a crash can leave on disk, instead of drawing random plans.
    pub(crate) explore: Option<Spanned<ExploreTable>>,
}

/// Which planted bugs a campaign must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Planted {
    /// One in each algorithm, preferably one that needs a fault.
    One,
    /// All of each algorithm.
    All,
}

fn yes() -> bool {
    true
}

fn default_regressions() -> PathBuf {
    PathBuf::from("regressions")
}

fn default_share() -> u8 {
    20
}

fn default_tries() -> u64 {
    400
}

fn default_disk() -> u64 {
    DISK
}

fn default_faults() -> Vec<Spanned<String>> {
    vec![Spanned::new(0..0, "all".to_owned())]
}

fn default_executors() -> Vec<Spanned<String>> {
    vec![Spanned::new(0..0, Executor::default().name().to_owned())]
}

/// Reads a size such as `"500MB"`, in bytes.
fn size<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let size = String::deserialize(deserializer).ok().as_deref().and_then(parse_size);
    size.ok_or_else(|| serde::de::Error::custom("write a size with its unit, such as \"500MB\" or \"1.5GB\""))
}

fn mistake(error: toml::de::Error) -> Mistake {
    Mistake { message: error.message().trim().to_owned(), span: error.span() }
}

/// Reads a campaign file.
///
/// # Errors
/// The text is not TOML, or something in it is unknown or of the wrong kind.
pub(crate) fn parse(text: &str) -> Result<CampaignFile, Mistake> {
    let file: CampaignFile = toml::from_str(text).map_err(mistake)?;

    if file.runs.is_some() && file.time.is_some() {
        return Err(Mistake { message: "set either runs or time, not both".to_owned(), span: None });
    }
    if file.runs == Some(0) || file.time == Some(0) || file.jobs == Some(0) {
        return Err(Mistake { message: "runs, time and jobs must be at least 1".to_owned(), span: None });
    }
    if let Some(scenario) = file.scenario.iter().find(|scenario| scenario.get_ref().time_limit == Some(0)) {
        return Err(Mistake::at(scenario, "time-limit must be longer than 0"));
    }
    if file.jobs.is_some_and(|jobs| jobs > JOBS_MAX) {
        return Err(Mistake { message: format!("jobs must be at most {JOBS_MAX}"), span: None });
    }
    if file.regressions_share > 100 {
        return Err(Mistake { message: "regressions-share is a percentage: at most 100".to_owned(), span: None });
    }
    ExpectedFailure::check(&file.expected)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::{Keep, parse};

    #[test]
    fn what_is_not_said_has_a_default() {
        let file = parse("[[scenario]]\nalgorithms = ['fifo']\n").unwrap();
        let scenario = file.scenario[0].get_ref();
        assert!(file.canary && file.keep == Keep::Failed && file.shrink == 400);
        assert_eq!(scenario.faults[0].get_ref(), "all");
        assert!(scenario.nodes.is_empty());
    }

    #[test]
    fn nobody_has_use_for_a_hundred_thousand_jobs() {
        let mistake = parse("jobs = 100000\n[[scenario]]\nalgorithms = ['fifo']\n").unwrap_err();
        assert_eq!(mistake.message, "jobs must be at most 256");
    }

    #[test]
    fn a_mistake_is_shown_where_it_stands() {
        for (text, line, words) in [
            ("runs = 3\nseeed = 4\n[[scenario]]\nalgorithms = ['fifo']\n", 2, "seeed"),
            ("runs = 3\ndisk = 500\n[[scenario]]\nalgorithms = ['fifo']\n", 2, "with its unit"),
            ("[[scenario]]\nalgorithms = 'fifo'\n", 2, "expected a sequence"),
            ("time = 'soon'\n[[scenario]]\nalgorithms = ['fifo']\n", 1, "write 30s"),
            ("[[scenario]]\nalgorithms = ['fifo'\n", 2, "unclosed array"),
        ] {
            let shown = parse(text).unwrap_err().show("night.toml", text);
            assert!(shown.starts_with(&format!("night.toml, line {line}:")), "{shown}");
            assert!(shown.contains(words), "{shown}");
        }
    }
}
