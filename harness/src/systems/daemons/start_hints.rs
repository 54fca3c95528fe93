//! Hints at why a real system may fail to start on this host, although its description works elsewhere.

use std::collections::BTreeSet;

use super::RealSystem;
use super::programs::file_name;
use crate::host::apparmor::Profile;
use crate::host::text::quoted_path;

/// The hint for a connection to localhost that was refused.
pub(crate) const SHARED_LOCALHOST_HINT: &str = "each machine has its own localhost; if the servers listen there or reach \
    each other there, set `localhost = \"shared\"` in the description";

pub(crate) fn names_localhost(text: &str) -> bool {
    ["localhost", "127.0.0.", "::1"].iter().any(|host| text.contains(host))
}

impl RealSystem {
    /// Notes on the first program that an AppArmor profile confines, with the ways out.
    pub(crate) fn confinement_hints(&self) -> Vec<String> {
        let description = &self.description;
        let started = self.commands().filter_map(|command| command.first());
        let mut tried = BTreeSet::new();

        for name in description.programs.iter().chain(started).filter(|name| tried.insert(file_name(name))) {
            let Some(file) = self.located(name) else { continue };
            let Some(profile) = Profile::of(&file) else { continue };
            let path = quoted_path(&file);

            // The command is a note of its own, so that it is not wrapped.
            let cause =
                format!("the AppArmor profile {} confines {path}, and may deny it the node's files", profile.name);
            let mut hints = vec![format!("{cause}; to lift that:"), profile.unloading_command()];
            if description.programs.contains(name) {
                hints.push("without root, copy the program and pass the copy to --bin".to_owned());
            }
            return hints;
        }
        Vec::new()
    }

    /// A note on the version of a bundled system, whose description was written without knowing it.
    pub(crate) fn version_hint(&self) -> Option<String> {
        if !self.is_bundled() {
            return None;
        }
        let identity = self.identity();
        let version = identity["version"].as_str()?;
        Some(format!("the installed version is \"{version}\"; if that is the cause, choose another with --bin"))
    }
}
