//! Collects the facts for the HTML report: what ran, where, and how to repeat it, from `run.json`, `plan.json` and
//! `shrunk.json`.

use std::fmt;
use std::path::Path;

use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::host::files::open_regular;
use crate::host::info;
use crate::host::paths::is_description;
use crate::host::text::{counted, quoted};
use crate::store::record::facts::RunFile;

const EXPLAIN_PURPOSE: &str = "shows this report in the terminal";

/// The facts of one run.
#[derive(Debug, Default)]
pub(crate) struct Facts {
    /// Titles and values, in their order in the page.
    pub rows: Vec<(&'static str, String)>,
    /// The commands to repeat the run, each with its purpose.
    pub commands: Vec<(String, &'static str)>,
    /// The result of shrinking, in a sentence; `None` if nobody shrank the run.
    pub shrunk: Option<String>,
}

/// How the commands on a page name its run.
#[derive(Debug)]
pub(crate) struct Invocation {
    /// `None` for stdin.
    pub path: Option<String>,
    /// The flags that decide the verdict.
    pub flags: Vec<String>,
    /// Whether the run is in an archive, whose programs are a stranger's.
    pub is_packed: bool,
}

impl Invocation {
    pub(crate) fn of(path: &Path) -> Self {
        let text = path.display().to_string();
        let text = if text.is_empty() || text.starts_with('-') { format!("./{text}") } else { text };
        Self { path: (path != Path::new("-")).then_some(text), flags: Vec::new(), is_packed: false }
    }

    /// The invocation for the page in an archive, whose reader has unpacked it.
    pub(crate) fn in_archive() -> Self {
        Self { is_packed: true, ..Self::of(Path::new(".")) }
    }

    fn command(&self, verb: &str, flags: &[String]) -> Option<String> {
        let words = [self.path.as_ref()?].into_iter().chain(flags).map(|word| quoted(word));
        Some(format!("temblor {verb} {}", Vec::from_iter(words).join(" ")))
    }
}

impl Facts {
    /// Reads the facts from the files in a run folder, as far as they exist. A run without a violation needs no
    /// shrinking.
    pub(crate) fn of(folder: &Path, violated: bool) -> Self {
        Self::with(folder, violated, &Invocation::of(folder))
    }

    /// Like [`Facts::of`], for a run that the user has named in another way.
    pub(crate) fn with(folder: &Path, violated: bool, invocation: &Invocation) -> Self {
        let run = RunFile::read_if_valid(folder);
        let has_run_file = run.is_some();
        let run = run.unwrap_or_default();
        let plan = read::<PlanSize>(folder, "plan.json");
        let shrunk = read::<PlanSize>(folder, "shrunk.json");

        let mut facts = Self::default();
        let machine = info::in_words(&run.machine);
        let rows = [
            ("System", plan.as_ref().map(|plan| plan.algorithm.clone())),
            ("Planted bug", run.bug),
            ("Executor", run.executor),
            ("Seed", run.seed.map(|seed| seed.to_string())),
            ("Plan", plan.as_ref().map(|plan| format!("{} nodes, {plan}", plan.nodes.len()))),
            ("Command", run.command.as_deref().map(command)),
            ("Nodes run", run.node_command),
            ("Program", run.node.hash().map(|hash| format!("{hash} ({} bytes)", run.node.bytes()))),
            ("temblor", run.temblor),
            ("Machine", (!machine.is_empty()).then_some(machine)),
        ];
        facts.rows = rows.into_iter().filter_map(|(title, value)| Some((title, value?))).collect();

        // Programs from an archive only run with `--trust`.
        let has_description = plan.as_ref().is_some_and(|plan| is_description(&plan.algorithm));
        let has_programs = has_description || run.bin.is_some() || run.script.is_some() || run.upgrade.is_some();
        let trust_flag = Vec::from_iter((invocation.is_packed && has_programs).then(|| "--trust".to_owned()));
        let is_in_folder = invocation.is_packed && invocation.path.as_deref() == Some(".");
        let replay_purpose =
            if is_in_folder { "repeats the run, from the directory of this report" } else { "repeats the run" };

        let can_replay = plan.is_some() && has_run_file;
        // The faults that a script requested are not in the plan, so such a run can't be shrunk.
        let can_shrink = can_replay && violated && shrunk.is_none() && run.script.is_none();
        let commands = [
            (invocation.command("replay", &trust_flag).filter(|_| can_replay), replay_purpose),
            (invocation.command("explain", &[&invocation.flags[..], &trust_flag].concat()), EXPLAIN_PURPOSE),
            (invocation.command("shrink", &trust_flag).filter(|_| can_shrink), "finds the smallest plan that fails"),
        ];
        facts.commands = commands.into_iter().filter_map(|(command, what)| Some((command?, what))).collect();

        facts.shrunk = shrunk.zip(plan).map(|(shrunk, plan)| match shrunk.to_string() == plan.to_string() {
            true => format!("This run has the smallest failing plan that was found: {plan}."),
            false => format!("The smallest failing plan has {shrunk} of {plan}. It is in the run's shrunk.json."),
        });
        facts
    }

    /// The command that explains the run, if there is one.
    pub(super) fn explanation(&self) -> Option<&str> {
        self.commands.iter().find(|(_, what)| *what == EXPLAIN_PURPOSE).map(|(command, _)| command.as_str())
    }
}

/// The parts of a plan that matter here; a plan may have a million operations.
#[derive(Deserialize)]
struct PlanSize {
    #[serde(default)]
    algorithm: String,
    #[serde(default)]
    nodes: Vec<IgnoredAny>,
    #[serde(default)]
    operations: Vec<IgnoredAny>,
    #[serde(default)]
    rules: Vec<IgnoredAny>,
    #[serde(default)]
    faults: Vec<IgnoredAny>,
}

impl fmt::Display for PlanSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operations = counted(self.operations.len() + self.rules.len(), "operation", "operations");
        write!(f, "{operations} and {}", counted(self.faults.len(), "fault", "faults"))
    }
}

fn read<T: DeserializeOwned>(folder: &Path, name: &str) -> Option<T> {
    let file = open_regular(&folder.join(name)).ok()?;
    serde_json::from_reader(std::io::BufReader::new(file)).ok()
}

/// A command for a shell, with only the name of the program.
fn command(words: &[String]) -> String {
    let mut words = words.iter().map(String::as_str);
    let program = words.next().map(|path| path.rsplit('/').next().unwrap_or(path));
    program.into_iter().chain(words).map(quoted).collect::<Vec<_>>().join(" ")
}
