//! What a plan needs of its machines beyond processes and packets: disks that temblor serves, and clocks of their own.

use std::sync::Once;

use anyhow::Result;
use temblor_workloads::faults::{FAULTS, name_of};
use temblor_workloads::plan::Profile;
use temblor_workloads::plan::{Disk, Kind, Plan};
use temblor_workloads::setting::Setting;

use super::System;
use crate::config::options::Executor;
use crate::host::exit::usage;
use crate::host::info::is_temblor;
use crate::host::terminal::note;
use crate::host::text::{and_listed, wrap};
use crate::systems::daemons::test_commands::{Test, When};
use crate::testbed::clock;
use crate::testbed::disk::served;

impl System {
    /// The disks on which its nodes run a plan, if temblor has to serve them.
    pub(crate) fn disk(&self, plan: &Plan, executor: Executor) -> Option<Disk> {
        let is_needed = |kind: &Kind| match self.real() {
            Some(_) => kind.is_of_disk(),
            // The user's nodes may not report their syncs.
            None if matches!(kind, Kind::PowerFailure { .. }) => self.is_foreign() && executor == Executor::Processes,
            None => kind.needs_disk(),
        };
        let usual = || plan.faults.iter().any(|fault| is_needed(&fault.fault)).then(|| self.unnamed_disk(plan));
        // The kills of a suite are in no plan. `temblor up` decides by itself whether it has disks.
        let converts_kills =
            self.real().is_some_and(|real| real.description.converts_kills() && real.description.script.is_none());
        let usual = || usual().or_else(|| converts_kills.then(|| self.described_disk(Disk::default())));
        let mut disk = plan.surroundings.disk.or_else(usual)?;
        disk.limit_bytes = disk.limit_bytes.or(self.real().and_then(|real| real.description.disk.limit));
        Some(disk)
    }

    /// Whether each node needs a machine for a plan.
    pub(crate) fn needs_machines(&self, plan: &Plan, executor: Executor) -> bool {
        self.disk(plan, executor).is_some()
            || plan.has_clock_faults()
            || plan.faults.iter().any(|fault| fault.fault.needs_packets())
    }

    /// The disk of a plan that names none. Saved plans keep their meaning, so there ext4 has the rule of the first releases.
    fn unnamed_disk(&self, plan: &Plan) -> Disk {
        let mut disk = self.described_disk(Disk::default());
        if disk.profile.is_ext4() {
            disk.profile = Profile::Ext4;
        }
        disk.profile = plan.surroundings.disk_profile.unwrap_or(disk.profile);
        disk
    }

    /// A disk with the profile of its description, or else the usual one.
    pub(crate) fn described_disk(&self, mut disk: Disk) -> Disk {
        disk.profile = self.real().map_or(Profile::USUAL, |real| real.description.disk.profile);
        disk
    }

    /// Checks that this executor, on this host, can give a plan what it needs.
    pub(crate) fn check_needs(&self, plan: &Plan, executor: Executor) -> Result<()> {
        let has_tests_before = |tests: Vec<Test>| tests.iter().any(|test| test.when == When::Before);
        let tests = || self.real().and_then(|real| real.tests(plan.seed).ok());
        if plan.surroundings.from_first_start && tests().is_some_and(has_tests_before) {
            return Err(usage(
                "the plan injects faults during the first start, so no test can run before the faults".to_owned(),
            ));
        }
        let named = |is_meant: fn(&Kind) -> bool| {
            plan.faults.iter().find(|fault| is_meant(&fault.fault)).map(|fault| name_of(&fault.fault))
        };
        let of_disk =
            self.disk(plan, executor).map(|_| named(Kind::needs_disk).or(named(Kind::is_of_disk)).unwrap_or("--disk"));
        let of_clock = named(Kind::is_of_clock);
        if executor != Executor::Processes {
            let refusal = |name| usage(format!("{name} only works in real time, so it requires --executor processes"));
            return of_disk.or(of_clock).or(named(Kind::needs_packets)).map_or(Ok(()), |name| Err(refusal(name)));
        }
        let obstacle = of_disk.and_then(|name| Some((name, obstacle("disk")?)));
        match obstacle.or_else(|| Some((of_clock?, self::obstacle("clock")?))) {
            Some((name, why)) => Err(usage(format!("{name} is not available here: {why}"))),
            None => Ok(()),
        }
    }
}

/// Takes the faults out of `all` that this host can't inject, and says so once.
pub(crate) fn leave_out_impossible(setting: &mut Setting) {
    static SAID: Once = Once::new();
    let mut notes = Vec::new();
    for classes in [&["disk", "io"][..], &["clock"]] {
        let claimed = FAULTS.iter().filter(|fault| classes.contains(&fault.class) && setting.claims(fault.name));
        let claimed: Vec<&str> = claimed.map(|fault| fault.name).collect();
        if let Some(why) = (!claimed.is_empty()).then(|| obstacle(classes[0])).flatten() {
            setting.features.unavailable.extend(classes.iter().map(|class| (*class).to_owned()));
            notes.push(format!("`all` skips {}: {why}", and_listed(claimed.into_iter())));
        }
    }
    if !notes.is_empty() {
        SAID.call_once(|| notes.iter().for_each(|text| note(&wrap(text, 2))));
    }
}

/// Whether this host can serve disks.
pub(crate) fn can_serve_disks() -> bool {
    obstacle("disk").is_none()
}

/// Whether it can give machines clocks of their own.
pub(crate) fn can_give_clocks() -> bool {
    obstacle("clock").is_none()
}

/// Why this host can't inject the faults of a class, with the remedy. Only temblor itself can try that.
fn obstacle(class: &str) -> Option<String> {
    match class {
        _ if !is_temblor() => None,
        "clock" => clock::examine().err(),
        _ => served::examine().err().map(|why| match why.starts_with("/dev/fuse") {
            true => format!("{why}; on a host, run: {}", served::REMEDY),
            false => why,
        }),
    }
}
