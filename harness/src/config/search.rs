//! What a user says about a search: the tables `[search]` and `explore` of a campaign, and the failures that are
//! expected.

use serde::Deserialize;
use temblor_checkers::options::FifoGaps;
use temblor_workloads::draw::Latency;
use temblor_workloads::plan::{Profile, Selection};
use toml::Spanned;

use super::diagnostic::Mistake;
use super::durations::deserialize_some;
use super::options::{Concurrency, deserialize_profile};

/// The table `[search]`.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct SearchTable {
    /// Whether earlier runs steer the later ones.
    pub feedback: bool,
    /// Whether the first failure that is not expected ends it.
    pub fail_fast: bool,
    /// Whether some plans are storms. By default they are, unless a scenario has a `nemesis-interval`.
    pub storms: Option<bool>,
    /// Whether a short search begins with short plans. By default it does, unless a scenario has a `time-limit`.
    pub short_first: Option<bool>,
    /// The rest is as on the command line of `run`.
    #[serde(deserialize_with = "deserialize_some")]
    pub settle: Option<u64>,
    #[serde(deserialize_with = "deserialize_profile")]
    pub disk: Option<Profile>,
    pub machines: bool,
    pub require: Option<Vec<String>>,
    pub fifo_gaps: Option<FifoGaps>,
    pub key_count: Option<std::num::NonZeroU32>,
    pub min_txn_length: Option<std::num::NonZeroU8>,
    pub max_txn_length: Option<std::num::NonZeroU8>,
    pub max_writes_per_key: Option<std::num::NonZeroU32>,
    /// What `test` adds to those.
    pub node_names: Vec<String>,
    pub latency_dist: Latency,
    pub requests: Option<u32>,
    pub blind_writes: bool,
    pub maelstrom: bool,
}

/// The search of one combination: the table, and what its scenario leaves open.
#[derive(Clone, Debug)]
pub(crate) struct Search {
    pub table: SearchTable,
    /// It may depend on the size of each run.
    pub concurrency: Option<Concurrency>,
    pub varies_rate: bool,
    pub varies_length: bool,
    pub varies_latency: bool,
    /// Whether the user has chosen the number of nodes, so that no drawn variant may.
    pub is_sized: bool,
}

/// The table `explore` of a scenario.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case", expecting = "a table, such as explore = {}")]
pub(crate) struct ExploreTable {
    /// The keys are as on the command line of `explore`.
    #[serde(deserialize_with = "deserialize_profile")]
    pub disk: Option<Profile>,
    pub states: Option<std::num::NonZeroU32>,
    pub shortcuts: Option<bool>,
    pub fail_fast: bool,
}

/// A failure that the user knows. It has all that is named here.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ExpectedFailure {
    /// Its name in reports.
    pub name: Option<String>,
    pub property: Option<String>,
    pub shape: Option<String>,
    /// A text in the sentence of its witness.
    pub witness: Option<String>,
    /// A text in a line that some node logs before the witness is complete.
    pub log: Option<String>,
    /// A variant, or a choice, that its run has: `serializable`, `batch-limit=1`, `background=compact`.
    pub variant: Option<String>,
    /// A text in the reason of a run without a verdict. Such an entry matches no violation.
    pub undecided: Option<String>,
    /// `false` for a crash that leaves its node serving, so that it excuses no outage.
    #[serde(rename = "causes-outage")]
    pub causes_outage: Option<bool>,
}

impl Default for SearchTable {
    fn default() -> Self {
        Self {
            feedback: true,
            fail_fast: false,
            storms: None,
            short_first: None,
            settle: None,
            disk: None,
            machines: false,
            require: None,
            fifo_gaps: None,
            key_count: None,
            min_txn_length: None,
            max_txn_length: None,
            max_writes_per_key: None,
            node_names: Vec::new(),
            latency_dist: Latency::Constant,
            requests: None,
            blind_writes: false,
            maelstrom: false,
        }
    }
}

impl ExpectedFailure {
    /// Its name, or else what it is known by.
    pub(crate) fn label(&self) -> String {
        let texts = [&self.witness, &self.log, &self.undecided].into_iter().flatten().map(|text| format!("{text:?}"));
        let parts: Vec<String> =
            [&self.property, &self.shape, &self.variant].into_iter().flatten().cloned().chain(texts).collect();
        self.name.clone().unwrap_or_else(|| parts.join(" "))
    }

    /// Whether a plan with this selection can have it.
    pub(crate) fn fits(&self, selection: &Selection) -> bool {
        let Some(condition) = &self.variant else { return true };
        let has = |(name, wanted): (&str, &str)| {
            let Some(value) = selection.choices.get(name) else { return false };
            value == wanted || wanted.split(',').all(|kind| value.split(',').any(|sent| sent == kind))
        };
        selection.base.as_ref() == Some(condition)
            || condition.split_once('=').map_or(selection.choices.contains_key(condition), has)
    }

    /// Checks that each says enough, so that it can't hide every other failure.
    pub(crate) fn check(all: &[Spanned<Self>]) -> Result<(), Mistake> {
        for entry in all {
            let Self { name, property, shape, witness, log, variant, undecided, causes_outage } = entry.get_ref();
            let is_blank = |text: &String| text.trim_matches([' ', '*']).is_empty() || text.contains('\n');
            if [name, property, shape, witness, log, variant, undecided].into_iter().flatten().any(is_blank) {
                return Err(Mistake::at(entry, "each string in an expected failure must be a single, non-empty line"));
            }
            let has_other_keys =
                [property, shape, witness, log, variant].into_iter().any(Option::is_some) || causes_outage.is_some();
            if undecided.is_some() && has_other_keys {
                return Err(Mistake::at(
                    entry,
                    "`undecided` matches runs without a violation, so it only goes with `name`",
                ));
            }
            if shape.is_none() && witness.is_none() && log.is_none() && undecided.is_none() {
                let why =
                    "an expected failure needs `shape`, `witness` or `log`; a property alone would hide new bugs too";
                return Err(Mistake::at(entry, why));
            }
        }
        Ok(())
    }
}
