//! Decides what a plan needs besides processes: machines, served disks and separate clocks. Also checks that the
//! executor and the host can provide those.

use anyhow::Result;
use temblor_workloads::draw::{Wishes, spelled_out};
use temblor_workloads::faults::{FAULTS, FaultEntry, name_of};
use temblor_workloads::plan::{Aim, Disk, Kind, Plan, Profile};
use temblor_workloads::setting::Setting;

use super::System;
use crate::config::options::Executor;
use crate::host::exit::usage;
use crate::host::info::is_temblor;
use crate::host::text::and_listed;
use crate::systems::daemons::test_commands::When;
use crate::testbed::clock;
use crate::testbed::disk::served;

impl System {
    /// The settings of the nodes' served disks, if the plan needs any.
    pub(crate) fn disk(&self, plan: &Plan, executor: Executor) -> Option<Disk> {
        let is_needed = |kind: &Kind| match self.real() {
            Some(_) => kind.is_of_disk(),
            // The user's nodes may not report their syncs.
            None if matches!(kind, Kind::PowerFailure { .. }) => self.is_foreign() && executor == Executor::Processes,
            None => kind.needs_disk(),
        };
        let has_disk_faults = || plan.faults.iter().any(|fault| is_needed(&fault.fault));
        // A suite's kills become power failures, but they are in no plan. `temblor up` decides by itself whether it has
        // disks.
        let converts_kills =
            self.real().is_some_and(|real| real.description.converts_kills() && real.description.script.is_none());

        let mut disk = match plan.surroundings.disk {
            Some(disk) => disk,
            None if has_disk_faults() => self.default_disk(plan),
            None if converts_kills => self.described_disk(Disk::default()),
            None => return None,
        };
        disk.limit_bytes = disk.limit_bytes.or(self.real().and_then(|real| real.description.disk.limit));
        Some(disk)
    }

    /// Whether each node needs a machine for a plan.
    pub(crate) fn needs_machines(&self, plan: &Plan, executor: Executor) -> bool {
        self.disk(plan, executor).is_some()
            || plan.has_clock_faults()
            || plan.faults.iter().any(|fault| fault.fault.needs_packets())
    }

    /// The disk for a plan that specifies none. Saved plans must keep their meaning, so ext4 gets the rules of the
    /// first releases here.
    fn default_disk(&self, plan: &Plan) -> Disk {
        let mut disk = self.described_disk(Disk::default());
        if disk.profile.is_ext4() {
            disk.profile = Profile::Ext4;
        }
        disk.profile = plan.surroundings.disk_profile.unwrap_or(disk.profile);
        disk
    }

    /// Gives a disk the profile in the system's description, or else the default profile.
    pub(crate) fn described_disk(&self, mut disk: Disk) -> Disk {
        disk.profile = self.real().map_or(Profile::USUAL, |real| real.description.disk.profile);
        disk
    }

    /// Checks that this executor, on this host, can give a plan what it needs.
    pub(crate) fn check_needs(&self, plan: &Plan, executor: Executor) -> Result<()> {
        if plan.surroundings.from_first_start
            && let Some(real) = self.real()
            && let Ok(tests) = real.tests(plan.seed)
            && tests.iter().any(|test| test.when == When::Before)
        {
            return Err(usage(
                "the plan injects faults during the first start, so no test can run before the faults".to_owned(),
            ));
        }

        let first_fault = |matches: fn(&Kind) -> bool| {
            plan.faults.iter().find(|fault| matches(&fault.fault)).map(|fault| name_of(&fault.fault))
        };
        let disk_fault = self
            .disk(plan, executor)
            .map(|_| first_fault(Kind::needs_disk).or(first_fault(Kind::is_of_disk)).unwrap_or("--disk"));
        let clock_fault = first_fault(Kind::is_of_clock);

        if executor != Executor::Processes
            && let Some(name) = disk_fault.or(clock_fault).or(first_fault(Kind::needs_packets))
        {
            return Err(usage(format!("{name} only works in real time, so it requires --executor processes")));
        }

        for (fault, class) in [(disk_fault, "disk"), (clock_fault, "clock")] {
            if let Some(name) = fault
                && let Some(why) = why_unavailable(class)
            {
                return Err(usage(format!("{name} is not available here: {why}")));
            }
        }
        Ok(())
    }
}

/// Faults that a system claims to survive, and that this host can't inject.
struct Impossible {
    classes: &'static [&'static str],
    /// Those of the faults that the user has chosen.
    chosen: Vec<&'static str>,
    why: String,
}

/// The chosen faults that this host can't inject. It has none if nothing else was chosen, because that is an error.
fn impossible_faults(setting: &Setting, options: &Wishes) -> Vec<Impossible> {
    let names = Vec::from_iter(options.nemesis.iter().map(|name| Aim::split(name.trim()).0));
    let mut all = Vec::new();
    for classes in [&["disk", "io"][..], &["clock"]] {
        let claimed = FAULTS.iter().filter(|fault| classes.contains(&fault.class) && setting.claims(fault.name));
        let is_chosen = |fault: &&FaultEntry| ["all", fault.class, fault.name].iter().any(|name| names.contains(name));
        let chosen = Vec::from_iter(claimed.filter(is_chosen).map(|fault| fault.name));
        if !chosen.is_empty()
            && let Some(why) = why_unavailable(classes[0])
        {
            all.push(Impossible { classes, chosen, why });
        }
    }
    if possible_names(&all, options).is_empty() { Vec::new() } else { all }
}

/// The entries of `--nemesis` that name none of these faults.
fn possible_names(impossible: &[Impossible], options: &Wishes) -> Vec<String> {
    let is_impossible =
        |name: &str| impossible.iter().any(|set| set.classes.contains(&name) || set.chosen.contains(&name));
    options.nemesis.iter().filter(|name| !is_impossible(Aim::split(name.trim()).0)).cloned().collect()
}

/// Takes the chosen faults that this host can't inject out of a setting, and returns the options without them.
pub(crate) fn leave_out_impossible(setting: &mut Setting, options: &Wishes) -> Wishes {
    let impossible = impossible_faults(setting, options);
    setting.unavailable.extend(impossible.iter().flat_map(|set| set.classes).map(|class| (*class).to_owned()));
    Wishes { nemesis: possible_names(&impossible, options), ..options.clone() }
}

/// A sentence for each kind of chosen faults that this host can't inject, with the two remedies.
pub(crate) fn skipped_faults(setting: &Setting, options: &Wishes) -> Vec<String> {
    let mut possible = setting.clone();
    let possible_options = leave_out_impossible(&mut possible, options);
    let nemesis = spelled_out(&possible, &possible_options).join(",");
    let sentence = |Impossible { chosen, why, .. }| {
        let (verb, pronoun) = if chosen.len() == 1 { ("is", "it") } else { ("are", "them") };
        let names = and_listed(chosen.into_iter());
        format!("{names} {verb} untested: {why}; to leave {pronoun} out, use --nemesis {nemesis}")
    };
    impossible_faults(setting, options).into_iter().map(sentence).collect()
}

/// Whether this host can serve disks.
pub(crate) fn can_serve_disks() -> bool {
    why_unavailable("disk").is_none()
}

/// Whether this host can give machines clocks of their own.
pub(crate) fn can_give_clocks() -> bool {
    why_unavailable("clock").is_none()
}

/// Why this host can't inject the faults of a class, with the remedy. Only the temblor binary can test that.
fn why_unavailable(class: &str) -> Option<String> {
    match class {
        _ if !is_temblor() => None,
        "clock" => clock::examine().err(),
        _ => served::examine().err().map(|why| match why.starts_with("/dev/fuse") {
            true => format!("{why}; on a host, run: {}", served::REMEDY),
            false => why,
        }),
    }
}
