//! Turns a process into a machine: a user who is not root, a host name, and separate files where daemons would
//! otherwise collide.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::unistd::{getegid, geteuid, sethostname};

use super::control::{CONTROL_FOLDER, CONTROL_INSIDE};
use super::dns::{RESOLV_CONF, Zone};
use super::machine_spec::{MachineSpec, entry_of};
use super::refusal::Refusal;
use super::runtime_dir;

/// The user in a machine, because many daemons refuse to run as root.
const UNPRIVILEGED_ID: u32 = 1_000;
/// The user's name.
const USER_NAME: &str = "temblor";
/// The folder for named shared memory.
const SHARED_MEMORY: &str = "/dev/shm";
/// A second name for the folder of the nodes.
const LOGS_ALIAS: &str = "/tmp/temblor-nodes";
/// The longest path of the nodes' folder that programs get without the alias, in bytes.
const LOGS_PATH_MAX: usize = 70;

/// The variable with the host names that some machines have beside their names, as JSON.
pub(crate) const HOSTS_VARIABLE: &str = "TEMBLOR_HOSTS";
/// The variable with a machine's boot id.
pub(crate) const BOOT_VARIABLE: &str = "TEMBLOR_BOOT_ID";
/// Where programs read the boot id. Some stores trust their unsynced pages as long as it stays the same.
pub(crate) const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// The boot id for this random number, as the kernel writes one: a UUID of version 4.
pub(crate) fn boot_id(bits: u128) -> String {
    let digits = format!("{:032x}", bits & !(0xf << 76 | 0x3 << 62) | 0x4 << 76 | 0x2 << 62);
    [0..8, 8..12, 12..16, 16..20, 20..32].map(|range| &digits[range]).join("-")
}

/// The name that programs get for a path below `logs`. Each format of configuration has its own rules for spaces,
/// quotes and other letters, so a folder with any of them gets a plain second name. So does a long one: the path of a
/// socket has at most 107 bytes.
pub(crate) fn seen_inside(logs: &Path, path: &Path) -> PathBuf {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"/._-".contains(byte);
    let bytes = logs.as_os_str().as_encoded_bytes();
    // A search starts nodes on copies of a run's files, which may contain their own paths. So its runs all use the
    // alias.
    let is_in_campaign = logs.ancestors().nth(2).is_some_and(|folder| folder.ends_with("runs"));
    match path.strip_prefix(logs) {
        Ok(below) if is_in_campaign || bytes.len() > LOGS_PATH_MAX || !bytes.iter().all(is_plain) => {
            Path::new(LOGS_ALIAS).join(below)
        }
        _ => path.to_owned(),
    }
}

/// Moves this process into new namespaces: user, mounts, host name, shared memory and, for its children, processes. It
/// already has its network.
pub(crate) fn enter_namespaces() -> Result<(), Refusal> {
    let namespaces =
        CloneFlags::CLONE_NEWPID | CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWUTS | CloneFlags::CLONE_NEWIPC;
    become_user(user_inside(), namespaces)
}

/// Moves this process into these new namespaces, and into one that has only this user and group.
pub(crate) fn become_user(inside: (u32, u32), namespaces: CloneFlags) -> Result<(), Refusal> {
    let uid = geteuid().as_raw();
    let gid = getegid().as_raw();
    unshare(CloneFlags::CLONE_NEWUSER | namespaces).map_err(|error| Refusal::of("create a user namespace", error))?;
    let write = |file: &str, text: String| {
        let path = format!("/proc/self/{file}");
        fs::write(&path, text).map_err(|error| Refusal::of(&format!("write {path}"), error))
    };
    write("setgroups", "deny".to_owned())?;
    write("uid_map", format!("{} {uid} 1", inside.0))?;
    write("gid_map", format!("{} {gid} 1", inside.1))
}

/// Gives the machine its name and its own files. Its first process calls this.
pub(crate) fn provision(machine_spec: &MachineSpec) -> Result<(), Refusal> {
    let custom_name = custom_hosts().remove(&machine_spec.name).and_then(|hosts| hosts.into_iter().next());
    sethostname(custom_name.as_ref().unwrap_or(&machine_spec.name))
        .map_err(|error| Refusal::of("set the host name", error))?;
    mount_private_files(machine_spec).map_err(|(path, error)| Refusal::of_mount(&path, error))
}

/// The user and the group of a machine's programs.
pub(crate) fn user_inside() -> (u32, u32) {
    (unprivileged(geteuid().as_raw()), unprivileged(getegid().as_raw()))
}

fn unprivileged(id: u32) -> u32 {
    if id == 0 { UNPRIVILEGED_ID } else { id }
}

/// Mounts the machine's own /run, /tmp, /dev/shm, /proc with a boot id, /etc/hosts, and an /etc/passwd with the user.
/// An error has the path that failed.
fn mount_private_files(machine_spec: &MachineSpec) -> Result<(), (PathBuf, io::Error)> {
    let failed_at = |path: &str| {
        let path = PathBuf::from(path);
        move |error: nix::Error| (path, error.into())
    };
    let none: Option<&str> = None;
    // Makes mounts private, so that they don't reach the outside.
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_SLAVE, none).map_err(failed_at("/"))?;

    let tmp = Path::new("/tmp");
    // The new /tmp and /dev/shm will cover whatever the machine needs there, perhaps the run's folder. Open those paths
    // now, to mount them again afterwards.
    let mut visible = machine_spec.named_in(tmp);
    visible.extend(std::env::current_dir().ok().and_then(|folder| entry_of(tmp, &folder)));
    visible.extend(std::env::current_exe().ok().and_then(|program| entry_of(tmp, &program)));
    visible.extend(machine_spec.named_in(Path::new(SHARED_MEMORY)));
    visible.sort_unstable();
    visible.dedup();
    let visible: Vec<(PathBuf, File)> =
        visible.into_iter().filter_map(|path| Some((path.clone(), File::open(path).ok()?))).collect();

    runtime_dir::mount_own(machine_spec).map_err(|error| (runtime_dir::RUN.into(), error))?;
    // The kernel lets a program with its own sandbox mount /proc only while some /proc is visible in which no file is
    // replaced. So mount an intact one here, which the next step covers.
    if mount(Some("tmpfs"), SHARED_MEMORY, Some("tmpfs"), MsFlags::empty(), none).is_ok() {
        let intact_proc = Path::new(SHARED_MEMORY).join("proc");
        fs::create_dir(&intact_proc).map(|()| mount_proc(&intact_proc)).map_err(|error| (intact_proc, error))?;
    }

    for folder in ["/tmp", SHARED_MEMORY] {
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        mount(Some("tmpfs"), folder, Some("tmpfs"), flags, Some("mode=1777")).map_err(failed_at(folder))?;
    }
    for (path, file) in visible {
        bind_again(&path, &file).map_err(|error| (path, error))?;
    }

    let logs_alias = seen_inside(&machine_spec.logs, &machine_spec.logs);
    if logs_alias != machine_spec.logs {
        File::open(&machine_spec.logs)
            .and_then(|logs| bind_again(&logs_alias, &logs))
            .map_err(|error| (logs_alias, error))?;
    }
    if let Ok(control) = File::open(machine_spec.logs.join(CONTROL_FOLDER)) {
        bind_again(Path::new(CONTROL_INSIDE), &control).map_err(|error| (CONTROL_INSIDE.into(), error))?;
    }

    replace(Path::new("/etc/hosts"), &hosts(machine_spec)).map_err(|error| ("/etc/hosts".into(), error))?;
    // A minimal host may not have these, and its programs then do without them.
    for (path, text) in
        [("/etc/passwd", &*passwd(machine_spec)), ("/etc/group", &group()), ("/etc/resolv.conf", RESOLV_CONF)]
    {
        if Path::new(path).is_file() {
            replace(Path::new(path), text).map_err(|error| (path.into(), error))?;
        }
    }

    mount_proc(Path::new("/proc"));
    match std::env::var(BOOT_VARIABLE) {
        Ok(id) if Path::new(BOOT_ID).exists() => {
            replace(Path::new(BOOT_ID), &format!("{id}\n")).map_err(|error| (BOOT_ID.into(), error))
        }
        _ => Ok(()),
    }
}

/// Mounts a /proc for this PID namespace. Systems with a masked /proc, such as most containers, refuse this; then
/// programs see the processes of others.
fn mount_proc(folder: &Path) {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    let _ = mount(Some("proc"), folder, Some("proc"), flags, None::<&str>);
}

/// Restores `path` after another mount has covered it.
pub(super) fn bind_again(path: &Path, opened_earlier: &File) -> io::Result<()> {
    if opened_earlier.metadata()?.is_dir() {
        fs::create_dir_all(path)?;
    } else {
        File::create(path)?;
    }
    let source = format!("/proc/self/fd/{}", opened_earlier.as_raw_fd());
    let none: Option<&str> = None;
    Ok(mount(Some(source.as_str()), path, none, MsFlags::MS_BIND | MsFlags::MS_REC, none)?)
}

/// Replaces the content of a system file for this machine.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    let temporary = &Path::new(SHARED_MEMORY).join(".temblor-file");
    File::create(temporary)?.write_all(text.as_bytes())?;
    let none: Option<&str> = None;
    mount(Some(temporary), path, none, MsFlags::MS_BIND, none)?;
    fs::remove_file(temporary)
}

fn hosts(machine_spec: &MachineSpec) -> String {
    Zone::new(machine_spec.hosts.iter().map(|(name, address)| (name, *address)), &custom_hosts()).hosts_file()
}

fn custom_hosts() -> BTreeMap<String, Vec<String>> {
    std::env::var(HOSTS_VARIABLE).ok().and_then(|json| serde_json::from_str(&json).ok()).unwrap_or_default()
}

/// The system's users, with the same name for this user in every machine, because databases name their first user after
/// it.
fn passwd(machine_spec: &MachineSpec) -> String {
    let data = seen_inside(&machine_spec.logs, &machine_spec.data);
    let uid = geteuid();
    let gid = getegid();
    let home = data.display();
    with_entry("/etc/passwd", uid.as_raw(), &format!("{USER_NAME}:x:{uid}:{gid}::{home}:/bin/sh\n"))
}

fn group() -> String {
    let gid = getegid();
    with_entry("/etc/group", gid.as_raw(), &format!("{USER_NAME}:x:{gid}:\n"))
}

/// A file of names, with this entry in place of the one with the same number.
fn with_entry(file: &str, id: u32, entry: &str) -> String {
    let text = fs::read_to_string(file).unwrap_or_default();
    let id = id.to_string();
    let others = text.lines().filter(|line| line.split(':').nth(2) != Some(id.as_str()));
    others.map(|line| format!("{line}\n")).chain([entry.to_owned()]).collect()
}
