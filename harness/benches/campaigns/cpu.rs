//! Where the processor time of a search of etcd goes.

use std::collections::BTreeMap;
use std::fs;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use crate::census::Census;
use crate::figures::{TICKS, busy_s};

const LOOK: Duration = Duration::from_millis(200);

pub(crate) fn measure() {
    println!("\nprocessor time in a search of etcd for 3 minutes");
    let folder = tempfile::tempdir().expect("a temporary directory");
    let mut command = Command::new(env!("CARGO_BIN_EXE_temblor"));
    command.args(["run", "etcd", "--for", "3m", "--seed", "1"]).current_dir(folder.path());
    let before = busy_s() - cpu_s(std::process::id());
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("temblor starts");
    let mut latest: BTreeMap<u32, (String, f64)> = BTreeMap::new();
    while child.try_wait().expect("a child can be waited for").is_none() {
        for pid in Census::below(child.id()).pids() {
            let (name, seconds) = (name(pid), cpu_s(pid));
            if !name.is_empty() && seconds > 0.0 {
                latest.insert(pid, (name, seconds));
            }
        }
        sleep(LOOK);
    }
    let all = busy_s() - cpu_s(std::process::id()) - before;
    let mut by_name: BTreeMap<String, f64> = BTreeMap::new();
    for (name, seconds) in latest.into_values() {
        *by_name.entry(name).or_default() += seconds;
    }
    let rest = all - by_name.values().sum::<f64>();
    by_name.insert("the kernel's threads, and what ended between two looks".to_owned(), rest);
    let runs = crate::finished(&folder.path().join("results/latest")).len();
    println!("{all:.0} s in all, for {runs} runs");
    for (name, seconds) in by_name.iter().filter(|(_, seconds)| **seconds > all / 200.0) {
        println!("{:>4.0} %  {name}", 100.0 * seconds / all);
    }
}

/// The processor time of a process with all its threads; 0 if it has gone.
fn cpu_s(pid: u32) -> f64 {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let fields = text.rsplit_once(") ").map_or("", |(_, fields)| fields).split(' ');
    // After the name, the twelfth and thirteenth fields are the time in user mode and in the kernel.
    fields.skip(11).take(2).filter_map(|ticks| ticks.parse::<f64>().ok()).sum::<f64>() / TICKS
}

/// The file name of a process's script, or else of its program.
fn name(pid: u32) -> String {
    let words = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let script = words.split('\0').take(3).find(|word| word.rsplit('.').next() == Some("py"));
    let program = script.or(words.split('\0').next()).unwrap_or_default();
    program.rsplit('/').next().unwrap_or_default().to_owned()
}
