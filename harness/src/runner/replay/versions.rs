//! Replaces the programs of a past run by those of `--bin` and `--upgrade-to`, so that a replay can test another
//! version.
//!
//! In a [`PastRun`], the programs are in `foreign`. "Typed" programs are those that the user has named on the command
//! line, as opposed to those that the run names.

use std::path::{Path, PathBuf, absolute};

use anyhow::Result;

use super::PastRun;
use crate::config::node_command::NodeCommand;
use crate::host::exit::usage;
use crate::systems::daemons::RealSystem;
use crate::systems::launch::Launch;
use crate::systems::trust::{Consent, admit};
use crate::systems::upgrade::upgrades;

impl PastRun {
    /// The programs that the user typed, with paths that stay valid in another folder; `None` if there are none.
    pub(crate) fn typed(&self, bin: Option<PathBuf>, upgrade_to: Option<PathBuf>) -> Result<Option<NodeCommand>> {
        if upgrade_to.is_some() && !upgrades(&self.plan) {
            let why = "so the --upgrade-to program would not run; use --bin to run its plan on another version";
            return Err(usage(format!("{} has no upgrade, {why}", self.origin.display())));
        }
        let absolute_if_present =
            |file: &Path| absolute(file).ok().filter(|file| file.exists()).unwrap_or_else(|| file.to_owned());
        Ok(NodeCommand::of(bin, upgrade_to).map(|typed| typed.with_paths(absolute_if_present)))
    }

    /// Lets these programs take the place of the run's own. They need no consent, but whatever still comes from the run
    /// does: their arguments, the description, or the other version.
    pub(crate) fn replace_programs(&mut self, typed: NodeCommand, consent: Consent) -> Result<()> {
        // A typed program needs no consent if nothing else from the run goes into its command.
        let system = self.system()?;
        let original = self.foreign.clone().unwrap_or_default();
        let was_trusted = self.launch(&system, consent).is_ok();
        let is_bare_program =
            original.args.is_empty() && original.env.is_empty() && !system.real().is_some_and(RealSystem::is_own);
        // For the old and the new version: whether the run's own program is no longer used.
        let are_typed = [typed.named_bin().is_some() || original.named_bin().is_none(), typed.upgrade_to.is_some()];

        let bin = typed.named_bin().unwrap_or(original.bin);
        let upgrade_to = typed.upgrade_to.or(original.upgrade_to);
        self.foreign = Some(NodeCommand { bin, upgrade_to, ..original });
        self.bug = None;

        // Ask for consent to each version that still has a part from the run.
        let launch = self.system()?.untrusted_launch(self.foreign.as_ref())?;
        let needing_consent =
            launch.versions().zip(are_typed).filter(|(_, is_typed)| !(was_trusted || is_bare_program && *is_typed));
        let needing_consent: Vec<Launch> =
            needing_consent.map(|(version, _)| Launch { upgrade: None, ..version.clone() }).collect();
        admit(&needing_consent, &self.origin, consent)?;
        self.is_admitted = true;
        Ok(())
    }
}
