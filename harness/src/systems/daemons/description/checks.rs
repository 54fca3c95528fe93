//! Validates a description, and reports the first mistake.
//!
//! This file fixes the order of all checks, most of which live beside the keys that they check. It checks the basic
//! keys itself, and the names in `adapter.asks` (the supported workloads) and `[promises]`. `text` is always the TOML
//! source, in which a [`Mistake`] is located.

use temblor_checkers::judge::Judge;
use temblor_checkers::options::Options;
use temblor_workloads::draw::nearest;
use temblor_workloads::workloads;

use super::Description;
use crate::config::diagnostic::Mistake;
use crate::config::search::ExpectedFailure;
use crate::store::history::unknown_property;
use crate::systems::daemons::mistakes::mistake_near;
use crate::systems::daemons::promises::LOGS;

impl Description {
    /// Runs all checks. Their order decides which mistake the user sees first.
    pub(super) fn check(&self, text: &str) -> Result<(), Mistake> {
        self.check_basic_keys(text)?;
        self.check_tests()?;
        self.check_replicas()?;
        self.check_patterns(text)?;
        self.check_nodes(text)?;
        self.check_restarts(text)?;
        self.check_launcher(text)?;
        self.check_commands(text)?;
        self.check_containers(text)?;
        self.check_localhost()?;
        self.check_workloads()?;
        self.check_workload_names()?;
        self.check_promised_properties()?;
        self.check_guarantees()?;
        ExpectedFailure::check(&self.expected)?;
        self.check_expected_variants()?;
        self.check_features(text)
    }

    /// Checks `adapter.asks`, the bounds of nodes and versions, and `python-modules`.
    fn check_basic_keys(&self, text: &str) -> Result<(), Mistake> {
        // `pattern` is a regular expression. The error points at its first match in `text`.
        let refused = |pattern: &str, message: &str| Err(mistake_near(text, pattern, message.to_owned()));
        if self.adapter.asks.is_empty() {
            return refused(r"asks\s*=", "adapter.asks must list at least one workload");
        }
        if self.min_nodes.zip(self.max_nodes).is_some_and(|(min, max)| min > max) {
            return refused("min-nodes", "min-nodes is larger than max-nodes");
        }
        if self.version.is_empty() && (self.min_version.is_some() || self.max_version.is_some()) {
            return refused("m(in|ax)-version", "this needs `version`, the command that prints the version");
        }

        if self.fixed_in.is_some() && (self.version.is_empty() || self.breaks.is_empty()) {
            return refused("fixed-in", "this needs `breaks`, and `version`, the command that prints the version");
        }

        if let Some(module) = self.python_modules.iter().find(|module| !is_top_level_module(module.get_ref())) {
            return Err(Mistake::at(module, "use the top-level module name, without dots"));
        }
        Ok(())
    }

    /// Checks that each bundled workload in `adapter.asks` or `[promises]` exists and has an entry in `[promises]`.
    fn check_workload_names(&self) -> Result<(), Mistake> {
        // `promises.logs` lists the properties to check in the programs' logs, and is not a workload.
        let promised = self.promises.keys().filter(|name| name.get_ref() != LOGS);
        for asked in self.adapter.asks.iter().chain(promised) {
            let name = asked.get_ref();
            // A workload that the description defines, or in which only its own tests run, is not a bundled one.
            if self.own_workload(name).is_some() || self.is_test_workload(name) {
                continue;
            }

            if workloads::find(name).is_none() {
                return Err(Mistake::at(asked, self.unknown_workload_message(name)));
            }
            if !self.promises.keys().any(|workload| workload.get_ref() == name) {
                return Err(Mistake::at(asked, format!("[promises] has no entry for {name}")));
            }
        }
        Ok(())
    }

    fn unknown_workload_message(&self, asked: &str) -> String {
        let user_defined = self.workload.keys().map(|name| name.get_ref().as_str());
        let known: Vec<&str> = user_defined.chain(workloads::WORKLOADS.iter().map(|workload| workload.name)).collect();
        match nearest(asked, known.iter().copied()) {
            Some(meant) => format!("unknown workload {asked}; did you mean {meant}?"),
            None => format!(
                "unknown workload {asked}; the workloads are {}; add [workload.{asked}] to define your own",
                known.join(", ")
            ),
        }
    }

    /// Checks that the checker knows each promised property, except for those of the description's own workloads.
    fn check_promised_properties(&self) -> Result<(), Mistake> {
        for (workload, properties) in &self.promises {
            if self.own_workload(workload.get_ref()).is_some() {
                continue;
            }
            for property in properties {
                // The judge is built without a header, only to see if it accepts the name.
                let options = Options { require: Some(vec![property.get_ref().clone()]), ..Options::default() };
                if let Err(error) = Judge::new(None, &options) {
                    return Err(Mistake::at(property, unknown_property(&error)));
                }
            }
        }
        Ok(())
    }
}

fn is_top_level_module(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}
