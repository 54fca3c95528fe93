//! Suggests the command that allows namespaces, if the system refuses them.

use std::fs;

use nix::unistd::geteuid;

use super::emulator::is_emulated;

/// Namespaces and mounts need `SYS_ADMIN`, and a machine's network needs `NET_ADMIN`. Docker's AppArmor profile forbids
/// mounts. Docker grants the other two by default, but Podman and CRI-O don't: `NET_RAW` for the router, `SETFCAP` to
/// map root to a user.
const FOR_ROOT: &str = "docker run --cap-add SYS_ADMIN --cap-add NET_ADMIN --cap-add NET_RAW --cap-add SETFCAP \
                        --security-opt seccomp=unconfined --security-opt apparmor=unconfined";
/// An ordinary user gets these rights in a user namespace. A masked /proc can't be mounted there.
const FOR_USERS: &str = "docker run --security-opt seccomp=unconfined --security-opt apparmor=unconfined \
                         --security-opt systempaths=unconfined";
/// The capabilities that root needs, each with its bit in `CapEff`.
const CAPABILITIES: [(&str, u32); 4] = [("SYS_ADMIN", 21), ("NET_ADMIN", 12), ("NET_RAW", 13), ("SETFCAP", 31)];

/// The command that allows namespaces, if the system shows what forbids them.
pub(crate) fn remedy() -> Option<&'static str> {
    let is = |path: &str, value: &str| fs::read_to_string(path).is_ok_and(|text| text.trim() == value);
    // A container sees its host's limits for ordinary users, but they are not what stops root.
    let is_root = geteuid().is_root();
    if is_emulated() {
        None
    } else if !is_root && has_seccomp_filter() {
        Some(FOR_USERS)
    } else if !is_root && is("/proc/sys/kernel/apparmor_restrict_unprivileged_userns", "1") {
        Some("sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0")
    } else if !is_root && is("/proc/sys/kernel/unprivileged_userns_clone", "0") {
        Some("sudo sysctl -w kernel.unprivileged_userns_clone=1")
    } else if is("/proc/sys/user/max_user_namespaces", "0") {
        Some("sudo sysctl -w user.max_user_namespaces=10000")
    } else if is_root {
        Some(FOR_ROOT)
    } else {
        None
    }
}

/// Describes how a container or an emulator restricts this process, as a clause.
pub(crate) fn restriction() -> Option<String> {
    if is_emulated() {
        return Some("temblor is running in a CPU emulator".to_owned());
    }
    let effective =
        status("CapEff").and_then(|bits| u64::from_str_radix(&bits, 16).ok()).filter(|_| geteuid().is_root());
    let lacking = CAPABILITIES.iter().filter(|(_, bit)| effective.is_some_and(|effective| effective >> bit & 1 == 0));
    let lacking = Vec::from_iter(lacking.map(|(name, _)| *name));
    match (&lacking[..], has_seccomp_filter()) {
        ([], false) => None,
        ([], true) => Some("the container's seccomp profile may forbid it".to_owned()),
        _ => Some(format!("root is missing {} here", lacking.join(", "))),
    }
}

fn has_seccomp_filter() -> bool {
    status("Seccomp").is_some_and(|mode| mode == "2")
}

fn status(key: &str) -> Option<String> {
    let text = fs::read_to_string("/proc/self/status").ok()?;
    text.lines().find_map(|line| Some(line.strip_prefix(key)?.strip_prefix(':')?.trim().to_owned()))
}
