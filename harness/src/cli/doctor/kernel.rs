//! The kernel's features: containment, namespaces, process descriptors, control groups.

use std::fs;
use std::path::{Path, PathBuf};

use nix::sys::utsname::uname;

use super::{Diagnosis, read};
use crate::host::containment::{Probe, remedy};

/// The first version with both clone3 and pidfd_open.
const VERSION_MIN: (u32, u32) = (5, 3);

/// Whether the kernel itself ends all processes of a run.
pub(super) fn namespaces(probe: &Probe) -> Diagnosis {
    let name = "containment";
    match (&probe.namespace, &probe.guardian) {
        (Ok(()), _) => Diagnosis::ok(name, "a PID namespace: the kernel cleans up all of a run's processes"),
        (Err(reason), Ok(())) => {
            with_remedy(Diagnosis::limited(name, format!("a guardian process; no namespace: {reason}")))
        }
        (Err(reason), Err(_)) => {
            with_remedy(Diagnosis::missing(name, format!("some processes may outlive a run: {reason}")))
        }
    }
}

/// Whether a guardian can adopt and end leftover processes.
pub(crate) fn guardian(probe: &Probe) -> Diagnosis {
    match &probe.guardian {
        Ok(()) => Diagnosis::ok("subreaper", "a guardian process can kill leftover processes"),
        Err(reason) => Diagnosis::missing("subreaper", reason.clone()).enabled_by("sudo mount -t proc proc /proc"),
    }
}

/// Whether nodes can have their own networks.
pub(crate) fn network_namespaces(probe: &Probe) -> Diagnosis {
    match &probe.network {
        Ok(()) => Diagnosis::ok("network ns", "unprivileged user and network namespaces work"),
        Err(reason) => {
            with_remedy(Diagnosis::limited("network ns", format!("{reason}; real systems and --machines need them")))
        }
    }
}

/// Whether a node can harm the harness and other nodes.
pub(crate) fn fence(probe: &Probe) -> Diagnosis {
    match &probe.fence {
        Ok(()) => Diagnosis::ok("signals", "nodes can't stop or kill the harness or each other"),
        Err(reason) => Diagnosis::limited("signals", format!("nodes can stop or kill each other: {reason}")),
    }
}

/// Whether process descriptors work.
pub(crate) fn pidfd(probe: &Probe) -> Diagnosis {
    match &probe.pidfd {
        Ok(()) => Diagnosis::ok("pidfd", "process descriptors work"),
        Err(reason) => Diagnosis::limited("pidfd", format!("{reason}; temblor uses PIDs instead")),
    }
}

/// The kernel's version.
pub(super) fn version() -> Diagnosis {
    let release = uname().map(|names| names.release().to_string_lossy().into_owned()).unwrap_or_default();
    match parse_release(&release) {
        Some(version) if version >= VERSION_MIN => Diagnosis::ok("kernel", format!("Linux {release}")),
        Some(_) => Diagnosis::limited("kernel", format!("Linux {release}; PID namespaces need 5.3 or later")),
        None => Diagnosis::limited("kernel", format!("unknown version of Linux: {release:?}")),
    }
}

/// `6.18.44-generic` as 6 and 18.
fn parse_release(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

/// Whether this process can create control groups.
pub(crate) fn cgroups() -> Diagnosis {
    let Some(folder) = own_group(&read("/proc/self/mountinfo"), &read("/proc/self/cgroup")) else {
        return Diagnosis::missing("cgroup v2", "not mounted; runs work without it")
            .enabled_by("sudo mount -t cgroup2 none /sys/fs/cgroup");
    };
    let group = folder.join(format!("temblor-doctor-{}", std::process::id()));
    match fs::create_dir(&group).and_then(|()| fs::remove_dir(&group)) {
        Ok(()) => Diagnosis::ok("cgroup v2", format!("delegated: temblor can create groups in {}", folder.display())),
        Err(_) => Diagnosis::limited("cgroup v2", "not delegated to this user; runs work without it")
            .enabled_by("systemd-run --user --scope -p Delegate=yes temblor run fifo"),
    }
}

/// The folder of this process's control group: the mount point of version 2, and the path inside. A mount may only show
/// a part of the hierarchy.
fn own_group(mounts: &str, groups: &str) -> Option<PathBuf> {
    let group = groups.lines().find_map(|line| line.strip_prefix("0::"))?;
    let mount = mounts.lines().find(|line| line.contains(" - cgroup2 "))?;
    let mut fields = mount.split(' ').skip(3);
    let (root, mount_point) = (fields.next()?, fields.next()?);
    let within = Path::new(group).strip_prefix(root).unwrap_or(Path::new(group));
    Some(Path::new(mount_point).join(within.strip_prefix("/").unwrap_or(within)))
}

/// A check for namespaces, with the command that allows them.
fn with_remedy(check: Diagnosis) -> Diagnosis {
    check.enabled_by(remedy().unwrap_or("sudo temblor doctor"))
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::{own_group, parse_release};

    #[test]
    fn versions_are_compared_by_number() {
        assert_eq!(parse_release("6.18.44-generic"), Some((6, 18)));
        assert!(parse_release("5.10.0").unwrap() > parse_release("5.3").unwrap());
        assert_eq!(parse_release("plan9"), None);
    }

    #[test]
    fn a_group_is_found_through_the_mount() {
        let mounts =
            "25 1 0:6 / /proc rw - proc proc rw\n30 24 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw";
        let found = |groups| own_group(mounts, groups);
        let scope = "0::/user.slice/user-1000.slice/session-1.scope";
        assert_eq!(found(scope), Some(PathBuf::from("/sys/fs/cgroup/user.slice/user-1000.slice/session-1.scope")));
        assert_eq!(found("4:memory:/a\n0::/"), Some(PathBuf::from("/sys/fs/cgroup")));
        assert_eq!(found("4:memory:/a"), None);
        assert_eq!(own_group("25 1 0:6 / /proc rw - proc proc rw", "0::/"), None);
    }

    #[test]
    fn a_mount_may_show_a_part_of_the_hierarchy() {
        let mounts = "30 24 0:26 /docker/abc /sys/fs/cgroup ro - cgroup2 cgroup rw";
        assert_eq!(own_group(mounts, "0::/docker/abc/x"), Some(PathBuf::from("/sys/fs/cgroup/x")));
    }
}
