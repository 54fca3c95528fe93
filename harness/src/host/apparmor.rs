//! Finds the AppArmor profile that confines a program.
//!
//! Distributions ship profiles that tie a server to its usual directories, so it can't read a node's files. The program
//! then only reports a denied permission.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use nix::sys::signal::Signal;
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::sys::{prctl, ptrace};
use nix::unistd::Pid;

use super::text::quoted_path;

const ENABLED: &str = "/sys/module/apparmor/parameters/enabled";
const POLICY_FOLDER: &str = "/etc/apparmor.d";

/// A profile that the kernel enforces on a program.
#[derive(Debug)]
pub(crate) struct Profile {
    pub name: String,
    program: PathBuf,
}

impl Profile {
    /// The profile of `program`; `None` if it has none of its own, or if that can't be observed.
    pub(crate) fn of(program: &Path) -> Option<Self> {
        if fs::read_to_string(ENABLED).ok()?.trim() != "Y" {
            return None;
        }
        let temblor_label = label_of("self")?;
        let name = enforced_profile(&label_after_exec(program, label_of)?, &temblor_label)?.to_owned();
        Some(Self { name, program: program.canonicalize().ok()? })
    }

    /// The command that unloads the profile until the next boot.
    pub(crate) fn unloading_command(&self) -> String {
        self.unloading_command_in(Path::new(POLICY_FOLDER))
    }

    fn unloading_command_in(&self, folder: &Path) -> String {
        // A profile's file has its name, or the path of its program with dots.
        let names = [self.name.clone(), self.program.to_string_lossy().into_owned()];
        let mut files = names.into_iter().map(|name| folder.join(name.trim_start_matches('/').replace('/', ".")));
        match files.find(|file| file.is_file()) {
            Some(file) => format!("sudo apparmor_parser -R {}", quoted_path(&file)),
            None => format!("sudo aa-complain {}", quoted_path(&self.program)),
        }
    }
}

/// Loads `program` into a new process, and reads that process's label with `read`. The process is killed before its
/// first instruction.
///
/// Only root may list the profiles, and they attach to paths by patterns, so the kernel has to decide.
#[allow(unsafe_code, reason = "a process can only ask to be traced between fork and exec")]
fn label_after_exec(program: &Path, read: fn(&str) -> Option<String>) -> Option<String> {
    let mut command = Command::new(program);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    // SAFETY: both calls are plain system calls, which take no lock and allocate nothing.
    unsafe { command.pre_exec(|| Ok(prctl::set_pdeathsig(Signal::SIGKILL).and_then(|()| ptrace::traceme())?)) };
    let mut child = command.spawn().ok()?;

    // A traced process stops at the end of its exec.
    let pid = Pid::from_raw(child.id().cast_signed());
    let stopped = waitid(Id::Pid(pid), WaitPidFlag::WSTOPPED | WaitPidFlag::WEXITED);
    if matches!(stopped, Ok(WaitStatus::Exited(..) | WaitStatus::Signaled(..))) {
        return None;
    }
    let label = stopped.ok().and_then(|_| read(&pid.to_string()));

    let _ = child.kill();
    let _ = child.wait();
    label
}

/// The AppArmor label of a process, such as `mosquitto (enforce)` or `unconfined`.
fn label_of(process: &str) -> Option<String> {
    // The first file exists since Linux 5.8.
    let files = ["apparmor/current", "current"].map(|name| format!("/proc/{process}/attr/{name}"));
    files.iter().find_map(|file| fs::read_to_string(file).ok())
}

/// The enforced profile in a program's label. Profiles in temblor's label don't count, because all programs in a
/// container inherit them.
fn enforced_profile<'a>(label: &'a str, temblor_label: &str) -> Option<&'a str> {
    let (names, mode) = label.trim_end().strip_suffix(')')?.rsplit_once(" (")?;
    let inherited_names = temblor_label.trim_end().split(" (").next().unwrap_or(temblor_label);
    if !["enforce", "kill", "mixed"].contains(&mode) {
        return None;
    }
    // Several profiles may be stacked.
    names
        .split("//&")
        .find(|name| *name != "unconfined" && !inherited_names.split("//&").any(|inherited| inherited == *name))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::{Profile, enforced_profile, label_after_exec};

    #[test]
    fn only_an_enforced_profile_of_the_program_itself_counts() {
        for (label, temblor_label, expected) in [
            ("mosquitto (enforce)\n", "unconfined\n", Some("mosquitto")),
            ("/usr/sbin/mysqld (enforce)\n", "unconfined\n", Some("/usr/sbin/mysqld")),
            ("lxc-a//&mosquitto (enforce)\n", "lxc-a (enforce)\n", Some("mosquitto")),
            ("mosquitto (complain)\n", "unconfined\n", None),
            ("chrome (unconfined)\n", "unconfined\n", None),
            ("docker-default (enforce)\n", "docker-default (enforce)\n", None),
            ("unconfined\n", "unconfined\n", None),
        ] {
            assert_eq!(enforced_profile(label, temblor_label), expected, "{label}");
        }
    }

    #[test]
    fn a_program_is_loaded_but_does_not_run() {
        let command_line = |pid: &str| fs::read_to_string(format!("/proc/{pid}/cmdline")).ok();

        // A program that had ended would have no command line. Some hosts forbid tracing, which gives no answer.
        let seen = label_after_exec(Path::new("/bin/true"), command_line);
        let is_forbidden =
            fs::read_to_string("/proc/sys/kernel/yama/ptrace_scope").is_ok_and(|scope| scope.trim() > "1");
        assert!(seen.as_deref() == Some("/bin/true\0") || seen.is_none() && is_forbidden, "{seen:?}");
    }

    #[test]
    fn the_remedy_names_the_file_of_the_profile() {
        let folder = tempfile::tempdir().unwrap();
        let profile = Profile { name: "mosquitto".to_owned(), program: "/usr/sbin/mosquitto".into() };
        assert_eq!(profile.unloading_command_in(folder.path()), "sudo aa-complain /usr/sbin/mosquitto");

        for name in ["usr.sbin.mosquitto", "mosquitto"] {
            fs::write(folder.path().join(name), "").unwrap();
            let expected = format!("sudo apparmor_parser -R {}/{name}", folder.path().display());
            assert_eq!(profile.unloading_command_in(folder.path()), expected);
        }
    }
}
