//! Checks the faults, workloads and programs that a scenario names. A name that none of its systems knows is a mistake.
//! If only some know it, the others are left out.

use temblor_workloads::draw::nearest;
use temblor_workloads::faults::FAULTS;
use temblor_workloads::workloads::WORKLOADS;
use toml::Spanned;

use crate::config::diagnostic::Mistake;
use crate::config::node_command::NodeCommand;
use crate::config::options::Executor;
use crate::host::text::suggested;
use crate::systems::{System, upgrade};

/// The names that a scenario's systems add to temblor's own faults.
#[derive(Default)]
pub(super) struct KnownFaults {
    /// The actions of their descriptions.
    actions: Vec<String>,
    /// What may follow a colon: `db`, `db.patroni`, `patroni`, `db/dcs`.
    aims: Vec<String>,
}

impl KnownFaults {
    pub(super) fn of(systems: &[System]) -> Self {
        let mut known = Self::default();
        for setting in systems.iter().map(|system| system.setting(Vec::new())) {
            known.actions.extend(setting.actions.into_iter().map(|action| action.name));
            for role in &setting.roles {
                let processes = role.processes.iter().flat_map(|name| [format!("{}.{name}", role.name), name.clone()]);
                let links = setting.roles.iter().map(|peer| format!("{}/{}", role.name, peer.name));
                known.aims.extend([role.name.clone()].into_iter().chain(processes).chain(links));
            }
        }
        known
    }

    /// Checks one entry of `faults`.
    pub(super) fn check(&self, names: &Spanned<String>) -> Result<(), Mistake> {
        let list: Vec<&str> = names.get_ref().split(',').map(str::trim).collect();
        list.iter().try_for_each(|name| self.check_name(name)).map_err(|what| Mistake::at(names, what))?;
        if list.len() > 1 && list.contains(&"none") {
            return Err(Mistake::at(names, "none can't be combined with faults"));
        }
        Ok(())
    }

    /// Checks one name, such as `kill` or `kill:db`.
    fn check_name(&self, text: &str) -> Result<(), String> {
        let hint = |meant: Option<&str>| meant.map_or(String::new(), |meant| format!("; did you mean {meant}?"));
        let (name, aim) = text.split_once(':').map_or((text, None), |(name, aim)| (name, Some(aim)));
        let of_table = FAULTS.iter().flat_map(|fault| [fault.name, fault.class]).chain(["none", "all"]);
        let known = of_table.chain(self.actions.iter().map(String::as_str));
        if !known.clone().any(|known| known == name) {
            return Err(format!("unknown fault {name:?}{} (see temblor list faults)", hint(nearest(name, known))));
        }
        match aim.filter(|aim| self.aims.iter().all(|known| known != aim)) {
            Some(aim) => {
                let hint = hint(nearest(aim, self.aims.iter().map(String::as_str)));
                Err(format!("{text}: no system of this scenario has the role, process or links {aim:?}{hint}"))
            }
            None => Ok(()),
        }
    }

    /// Checks that the faults name an upgrade only if every program has a new version. An action may have the same
    /// name.
    pub(crate) fn check_new_versions(
        &self,
        programs: &[&Spanned<NodeCommand>],
        faults: &[Spanned<String>],
    ) -> Result<(), Mistake> {
        let is_upgrade =
            |name: &str| upgrade::names_upgrade(name) && self.actions.iter().all(|action| action != name.trim());
        let all_upgrade = !programs.is_empty() && programs.iter().all(|program| program.get_ref().upgrade_to.is_some());
        match faults.iter().find(|names| !all_upgrade && names.get_ref().split(',').any(is_upgrade)) {
            Some(names) => Err(Mistake::at(names, "an upgrade needs a new version: node = { upgrade-to = \"PATH\" }")),
            None => Ok(()),
        }
    }
}

/// Checks that each entry names a program, and that each executor can run its upgrade.
pub(super) fn check_programs(programs: &[&Spanned<NodeCommand>], executors: &[Executor]) -> Result<(), Mistake> {
    for program in programs {
        if program.get_ref().all_files().next().is_none() {
            return Err(Mistake::at(program, "missing field `bin`"));
        }
        let check = |executor: &Executor| upgrade::check_executor(Some(program.get_ref()), *executor);
        executors.iter().try_for_each(check).map_err(|error| Mistake::at(program, error.to_string()))?;
    }
    Ok(())
}

/// Checks that a workload exists.
pub(super) fn check_workload(name: &Spanned<String>) -> Result<(), Mistake> {
    let known: Vec<&str> = WORKLOADS.iter().map(|workload| workload.name).collect();
    if known.contains(&name.get_ref().as_str()) {
        return Ok(());
    }

    let meant = suggested(name.get_ref(), known.iter().copied());
    let message = format!("unknown workload {}{meant} (known: {})", name.get_ref(), known.join(", "));
    Err(Mistake::at(name, message))
}
