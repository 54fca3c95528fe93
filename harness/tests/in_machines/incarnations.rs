//! The life of one machine: what its programs find, who is reached by a pause and a kill, and how it ends.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use temblor::internal::{Family, Halt, MachineSpec, Program, address};

use super::Case;
use super::stage::Stage;

pub(super) const CASES: [Case; 4] = [
    ("each life has a /run of its own, with the folders of the host", has_own_run),
    ("programs find a machine of their own, and are not root", is_a_machine),
    ("a pause and a kill reach whoever has left group, session and limits", reaches_everybody),
    ("a daemon that ends by itself ends its machine, with its last words", last_words),
];

/// Starts a machine with one daemon and an adapter, each a line for a shell.
fn start(stage: &Stage, folder: &Path, daemon: &str, adapter: &str) -> (Child, Family) {
    let program = |name: &str, line: &str| Program {
        name: name.to_owned(),
        command: ["sh", "-c", line].map(str::to_owned).to_vec(),
        environment: [].into(),
    };
    let machine_spec = MachineSpec {
        name: "n1".to_owned(),
        hosts: [("n1".to_owned(), address(0)), ("n2".to_owned(), address(1))].into(),
        data: folder.to_owned(),
        logs: folder.to_owned(),
        preparations: vec![program("first", "echo prepared > file")],
        daemons: vec![program("daemon", daemon)],
        adapter: program("adapter", adapter),
    };
    let file = folder.join("machine.json");
    fs::write(&file, serde_json::to_vec(&machine_spec).unwrap()).unwrap();
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.arg("machine").arg(file).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    stage.network.begin_incarnation(0).unwrap().enclose(command.process_group(0));
    let family = Family::found(&mut command);
    (command.spawn().unwrap(), family)
}

fn is_a_machine() {
    let (stage, folder) = (Stage::set(2), tempfile::tempdir().unwrap());
    let adapter = "cat file; hostname; grep n2 /etc/hosts; ls /dev/shm | wc -l; id -u | grep -c '^0$'; id -un; echo $$";
    let (child, _) =
        start(&stage, folder.path(), "exec sleep 1000", &format!("cd {}; {adapter}", folder.path().display()));
    let output = child.wait_with_output().unwrap();
    let said = String::from_utf8(output.stdout).unwrap();
    let lines: Vec<&str> = said.lines().collect();
    let expected = ["prepared", "n1", "10.77.0.2 n2", "0", "0", "temblor"];
    assert_eq!(lines[..6], expected, "{}", String::from_utf8_lossy(&output.stderr));
    assert!(lines[6].parse::<u32>().unwrap() < 100, "{lines:?}");
    assert_eq!(output.status.code(), Some(0));
}

fn has_own_run() {
    // A stand-in for the host's, which only this test sees.
    let none: Option<&str> = None;
    unshare(CloneFlags::CLONE_NEWNS).unwrap();
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_SLAVE, none).unwrap();
    mount(Some("tmpfs"), "/run", Some("tmpfs"), MsFlags::empty(), none).unwrap();
    for file in ["/run/db/db.pid", "/run/other/file", "/run/tools/a/named"].map(Path::new) {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, "host\n").unwrap();
    }
    let (stage, folder) = (Stage::set(1), tempfile::tempdir().unwrap());
    let adapter =
        "set -e; cat /run/tools/a/named; cd /run; find /run/db other -type f; echo >/var/run/db/db.pid; mkdir new";
    for _ in 0..2 {
        let output = start(&stage, folder.path(), "exec sleep 1000", adapter).0.wait_with_output().unwrap();
        assert!(output.status.success() && output.stdout == b"host\n", "{output:?}");
    }
    assert_eq!(fs::read_to_string("/run/db/db.pid").unwrap(), "host\n");
    assert!(!Path::new("/run/new").exists());
}

fn reaches_everybody() {
    let (stage, folder) = (Stage::set(2), tempfile::tempdir().unwrap());
    // The last one has taken off all by which it could be known but for its namespace.
    let stray =
        "setsid sh -c 'prlimit --pid $$ --rttime=1000000:; (while true; do date +%N > beat; sleep 0.01; done) & ' &";
    let (mut child, family) =
        start(&stage, folder.path(), &format!("{stray} exec sleep 1000"), "echo up; exec sleep 1000");
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
    let beat = || fs::read_to_string(folder.path().join("beat")).unwrap_or_default();
    while beat().is_empty() {
        sleep(Duration::from_millis(5));
    }
    let first = Pid::from_raw(child.id().cast_signed());
    kill(first, Signal::SIGSTOP).unwrap();
    family.signal(first, Signal::SIGSTOP);
    let mut halt = Halt::new(family, first);
    while !halt.is_complete() {
        sleep(Duration::from_millis(1));
    }
    let last = beat();
    sleep(Duration::from_millis(100));
    assert_eq!(beat(), last, "nobody writes");
    kill(first, Signal::SIGCONT).unwrap();
    while !family.goes_on() || beat() == last {
        sleep(Duration::from_millis(1));
    }
    kill(first, Signal::SIGKILL).unwrap();
    child.wait().unwrap();
    while family.end() {
        sleep(Duration::from_millis(1));
    }
    let last = beat();
    sleep(Duration::from_millis(100));
    assert_eq!(beat(), last, "nobody is left");
}

fn last_words() {
    let (stage, folder) = (Stage::set(2), tempfile::tempdir().unwrap());
    let (child, _) = start(&stage, folder.path(), "echo out of luck; exit 7", "exec sleep 1000");
    let output = child.wait_with_output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert_eq!(said, "daemon exited by itself with exit code 7; its last lines:\nout of luck\n");
    assert_eq!(output.status.code(), Some(7));
}
