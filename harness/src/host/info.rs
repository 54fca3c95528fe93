//! Describes the host and the program of a run, for `run.json` and for benchmarks. No verdict depends on them.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result};
use memchr::memmem::find;
use serde_json::{Value, json};
use temblor_workloads::chance::{mix, of_bytes};

use crate::host::cgroup::{Cgroups, field, read};
use crate::host::limits::memory_of_host;
use crate::host::text::counted;

/// The length of the start of a program that contains its build ID, which the linker computes as a hash of all the
/// rest.
const HEADER_BYTES: u64 = 4096;
/// The type and the owner of the ELF note that holds a build ID.
const BUILD_ID: &[u8] = b"\x03\0\0\0GNU\0";

static IS_TEMBLOR: AtomicBool = AtomicBool::new(false);

/// A program's file: its path and a hash, so that a later replay can detect changes.
pub(crate) fn program(path: &Path) -> Result<Value> {
    let read = || -> io::Result<Value> {
        let file = File::open(path)?;
        let length = file.metadata()?.len();
        let hash = hash_of(file.take(if has_our_build_id(path) { HEADER_BYTES } else { length }))?;
        Ok(json!({ "path": path.display().to_string(), "bytes": length, "hash": format!("{hash:016x}") }))
    };
    read().with_context(|| format!("failed to read {}", path.display()))
}

/// The hash of a program or a script; `None` for any other file, which a run may write.
pub(crate) fn hash_of_code(path: &Path) -> Option<String> {
    const EXTENSIONS: &str =
        "bash cjs class clj dll escript ex exs go jar java js lua mjs php pl py pyz rb sh tcl ts war wasm";

    // Opening a pipe would block.
    if !path.is_file() {
        return None;
    }
    let mut head = Vec::new();
    File::open(path).ok()?.take(4).read_to_end(&mut head).ok()?;

    let has_extension = path.extension().is_some_and(|extension| EXTENSIONS.split(' ').any(|known| extension == known));
    if !has_extension && !head.starts_with(b"#!") && head != b"\x7fELF" {
        return None;
    }
    Some(program(path).ok()?["hash"].as_str()?.to_owned())
}

/// Whether a file is this build of temblor. Reading all of temblor takes longer than a short run, and its build ID
/// identifies it. That is not true of other programs: some are an unchanged interpreter with a script behind it.
fn has_our_build_id(path: &Path) -> bool {
    let head = |path: &Path| {
        let mut head = [0; HEADER_BYTES as usize];
        File::open(path).and_then(|mut file| file.read_exact(&mut head)).ok().map(|()| head)
    };
    head(Path::new("/proc/self/exe")).is_some_and(|ours| find(&ours, BUILD_ID).is_some() && head(path) == Some(ours))
}

fn hash_of(mut bytes: impl Read) -> io::Result<u64> {
    let (mut hash, mut buffer) = (0, vec![0; 1 << 20]);
    loop {
        match bytes.read(&mut buffer)? {
            0 => return Ok(hash),
            count => hash = mix(hash, &[of_bytes(&buffer[..count])]),
        }
    }
}

/// The hash of a short text.
pub(crate) fn hash(bytes: &[u8]) -> String {
    format!("{:016x}", of_bytes(bytes))
}

/// The result of [`describe`] in one line, without missing values.
pub(crate) fn in_words(machine: &Value) -> String {
    let text = |key: &str| machine[key].as_str().map(str::to_owned);
    let cores = machine["cores"].as_u64().map(|cores| counted(cores, "core", "cores"));
    let kernel = text("kernel").map(|kernel| format!("Linux {kernel}"));
    // Linux counts in kB.
    let kilobytes = text("memory").and_then(|memory| memory.split(' ').next()?.parse::<u64>().ok());
    let memory = kilobytes.map(|kilobytes| format!("{} GB of memory", (kilobytes + (1 << 19)) >> 20));
    let words: Vec<String> = [text("processor"), cores, memory, kernel].into_iter().flatten().collect();
    words.join(", ")
}

/// Records that this program is the `temblor` command, so that it can execute itself to start a machine.
pub(crate) fn mark_as_temblor() {
    IS_TEMBLOR.store(true, Ordering::Relaxed);
}

/// Whether this program is the `temblor` command, and not one that only uses the library.
pub(crate) fn is_temblor() -> bool {
    IS_TEMBLOR.load(Ordering::Relaxed)
}

/// The memory that this process can still get, in bytes, within the limits of the host and of its control groups.
pub(crate) fn available_memory() -> Option<u64> {
    memory_of_host().into_iter().chain(Cgroups::own().available_memory()).min()
}

/// How many processes the kernel has killed for lack of memory: in this control group, or else on the whole host.
pub(crate) fn oom_kills() -> u64 {
    Cgroups::own().oom_kills().or_else(|| field(&read(Path::new("/proc/vmstat")), "oom_kill")).unwrap_or(0)
}

/// Kernel, processor and memory, if known.
pub fn describe() -> Value {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let field = |text: &str, name: &str| {
        let line = text.lines().find(|line| line.starts_with(name));
        line.and_then(|line| line.split_once(':')).map(|(_, value)| value.trim().to_owned())
    };
    json!({
        "kernel": read("/proc/sys/kernel/osrelease").trim(),
        "processor": field(&read("/proc/cpuinfo"), "model name"),
        "cores": std::thread::available_parallelism().map_or(0, usize::from),
        "memory": field(&read("/proc/meminfo"), "MemTotal"),
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::program;

    #[test]
    fn a_script_behind_an_interpreter_changes_its_hash() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let hash_with = |script: &[u8]| {
            fs::write(&file, [&fs::read("/bin/sh").unwrap(), script].concat()).unwrap();
            program(file.path()).unwrap()["hash"].clone()
        };
        assert_eq!(hash_with(b"one"), hash_with(b"one"));
        assert_ne!(hash_with(b"one"), hash_with(b"two"));
    }
}
