//! Systems under test whose nodes are stacks of protocol layers, such as FIFO over reliable broadcast.
//!
//! Each is based on an entry in temblor's table of algorithms, which gives its fault model and its promises. The table
//! has an entry for each pair of an algorithm and the layer below it. The nodes run the bundled code, perhaps with a
//! planted bug, or the user's own layers or program.
//!
//! The nodes run either as processes ([`Stack::launch`]), or within this process ([`System::layers`]).

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, Result};
use temblor_node::algorithms::{self, Algorithm, Settings};
use temblor_node::bugs::{self, PlantedBugs};
use temblor_node::layer::Layer;

use super::{Layers, Nodes, System};
use crate::config::options::SystemArgs;
use crate::host::exit::usage;
use crate::host::text::suggested;
use crate::systems::launch::Launch;

/// An algorithm over a layer, with or without a planted bug.
#[derive(Clone, Debug)]
pub(super) struct Stack {
    pub algorithm: &'static Algorithm,
    /// The number of peers to which gossip forwards a message; `None` for the default.
    pub fanout: Option<u32>,
    http: bool,
    bug: Option<String>,
    /// The user's layers that replace the bundled ones.
    user_layers: Option<Layers>,
    /// Whether the user's program replaces the bundled nodes.
    pub foreign: bool,
}

impl Stack {
    /// Whether the nodes are temblor's own.
    pub(super) fn is_bundled(&self) -> bool {
        self.user_layers.is_none() && !self.foreign
    }

    /// The command that starts a node: this program, as `temblor node`.
    pub(super) fn launch(&self) -> Result<Launch> {
        let program = current_executable().context("failed to locate the temblor executable")?;

        let mut arguments = vec!["node".to_owned(), self.algorithm.name.to_owned()];
        let fanout = self.fanout.map(|fanout| fanout.to_string());
        let options =
            [("--over", self.algorithm.over), ("--fanout", fanout.as_deref()), ("--bug", self.bug.as_deref())];
        for (flag, value) in options {
            if let Some(value) = value {
                arguments.extend([flag.to_owned(), value.to_owned()]);
            }
        }
        Ok(Launch { program, arguments, ..Launch::default() })
    }
}

impl System {
    /// Creates the system for an algorithm of the table, and checks that the options apply to it.
    pub(super) fn from_algorithm(args: &SystemArgs, algorithm: &'static Algorithm, bug: Option<&str>) -> Result<Self> {
        if let Some(bug) = bug {
            check_bugs(algorithm, bug)?;
        }
        if args.fanout.is_some() && algorithm.name != "gossip" {
            return Err(usage(format!("--fanout is only for gossip, not for {}", algorithm.name)));
        }
        if args.http && algorithm.name != "rpc" {
            let why = "HTTP needs request-reply calls, which only rpc makes";
            return Err(usage(format!("--http is only for rpc, not for {}: {why}", algorithm.name)));
        }

        // Plans record `over` and `fanout`. Omit their defaults, so that spelling one out gives the same plan. A lookup
        // with `None` finds the entry with the default lower layer.
        let is_default = algorithms::system(&args.algorithm, None).is_ok_and(|first| first.over == algorithm.over);
        let over = if is_default { None } else { algorithm.over.map(str::to_owned) };
        let fanout = args.fanout.filter(|fanout| *fanout != Settings::default().fanout);

        // The table names the condition under which each promise holds as a string. serde turns it into the enum.
        let mut promises = BTreeMap::new();
        for &(property, condition) in algorithm.promises {
            let condition = serde_json::from_value(condition.into())
                .context("the algorithm table contains an unknown condition")?;
            promises.insert(property.to_owned(), condition);
        }

        let bug = bug.map(str::to_owned);
        let nodes = Nodes::Stack(Stack { algorithm, fanout, http: args.http, bug, user_layers: None, foreign: false });
        Ok(Self {
            name: algorithm.name,
            over,
            model: algorithm.model,
            promises,
            nodes,
            transactions: Default::default(),
            expected: Vec::new(),
        })
    }

    pub(super) fn stack(&self) -> Option<&Stack> {
        match &self.nodes {
            Nodes::Stack(stack) => Some(stack),
            Nodes::Daemons(..) => None,
        }
    }

    /// Returns the system with a changed stack; a real system stays as it is.
    pub(super) fn with_stack(mut self, change: impl FnOnce(&mut Stack)) -> Self {
        if let Nodes::Stack(stack) = &mut self.nodes {
            change(stack);
        }
        self
    }

    /// Replaces the bundled layers with custom ones, and keeps the promises and the model.
    #[must_use]
    pub fn of_layers(self, layers: Layers) -> Self {
        self.with_stack(|stack| stack.user_layers = Some(layers))
    }

    /// A function that builds the layers of one node; `None` for a real system.
    pub(crate) fn layers(&self) -> Option<impl Fn() -> Vec<Box<dyn Layer>> + use<>> {
        let Stack { algorithm, user_layers, .. } = self.stack()?.clone();
        let settings = self.settings();
        Some(move || user_layers.map_or_else(|| (algorithm.build)(settings), |build| build()))
    }

    /// The settings of the algorithm.
    pub fn settings(&self) -> Settings {
        let default = Settings::default();
        Settings { fanout: self.stack().and_then(|stack| stack.fanout).unwrap_or(default.fanout) }
    }

    /// Whether the nodes talk HTTP to each other when they run as processes.
    pub(crate) fn speaks_http(&self) -> bool {
        self.stack().is_some_and(|stack| stack.http)
    }

    /// The name of the planted bug, if there is one.
    pub fn bug(&self) -> Option<&str> {
        self.stack()?.bug.as_deref()
    }

    /// Returns the system without its planted bug; `None` unless its nodes run the bundled code.
    pub(crate) fn sound(&self) -> Option<Self> {
        self.stack()?.is_bundled().then(|| self.clone().with_stack(|stack| stack.bug = None))
    }
}

/// The path of the running program.
fn current_executable() -> Option<PathBuf> {
    if let Ok(file) = std::env::current_exe()
        && file.exists()
    {
        return Some(file);
    }

    // Fall back on the name in the command line: a root that has only this program has no /proc.
    let file = super::program::searched(std::env::args_os().next()?.as_ref());
    file.is_file().then_some(file)
}

/// Checks a comma-separated list of bugs to plant.
fn check_bugs(algorithm: &Algorithm, names: &str) -> Result<()> {
    names.split(',').try_for_each(|name| check_bug(algorithm, name))?;
    match PlantedBugs::named(names) {
        Some(_) => Ok(()),
        None => Err(usage(format!("{names}: you can plant at most {} bugs at once", PlantedBugs::MOST))),
    }
}

fn check_bug(algorithm: &Algorithm, bug: &str) -> Result<()> {
    match bugs::find(bug) {
        Some(entry) if entry.algorithm == algorithm.name => Ok(()),
        Some(entry) => Err(usage(format!(
            "{bug} is a bug in {}, not in {}; {} has {}",
            entry.algorithm,
            algorithm.name,
            algorithm.name,
            bug_names(algorithm)
        ))),
        None => {
            let suggestion = suggested(bug, bugs::BUGS.iter().map(|entry| entry.name));
            Err(usage(format!("unknown bug {bug}{suggestion} ({} has {})", algorithm.name, bug_names(algorithm))))
        }
    }
}

/// The bugs that can be planted in an algorithm, as a list for a message.
fn bug_names(algorithm: &Algorithm) -> String {
    let algorithm_bugs = bugs::BUGS.iter().filter(|entry| entry.algorithm == algorithm.name);
    Vec::from_iter(algorithm_bugs.map(|entry| entry.name)).join(", ")
}
