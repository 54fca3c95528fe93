//! Makes a daemon's stdout line-buffered, so that a kill does not lose the lines of its events.
//!
//! C's stdio and Python fill a buffer if stdout is a file. Most other runtimes don't. A description keeps its own
//! choice by setting `LD_PRELOAD` or `PYTHONUNBUFFERED`, even to nothing.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::{env, fs, io};

use super::node_context::NodeContext;
use super::process::Process;
use crate::host::files::open_regular;
use crate::testbed::machines::{Program, seen_inside};

const PRELOAD: &str = "LD_PRELOAD";
/// The folder beside the logs that has [`SITE_CUSTOMIZE`].
const PYTHON_FOLDER: &str = "python.d";
/// The start-up module for Python. `PYTHONUNBUFFERED` would write a line and its newline apart, so that the lines of
/// threads get mixed up.
const SITE_CUSTOMIZE: &str = include_str!("sitecustomize.py");
/// The first bytes of a program have the path of its dynamic loader.
const HEADER_BYTES: u64 = 4_096;

/// The library with which `stdbuf` changes the buffering of stdio, if this host has it.
static STDBUF_LIBRARY: LazyLock<Option<PathBuf>> = LazyLock::new(|| {
    let output = Command::new("stdbuf").args(["-oL", "printenv", PRELOAD]).env_remove(PRELOAD).output().ok()?;
    let library = PathBuf::from(String::from_utf8(output.stdout).ok()?.trim_end());
    // Some implementations unpack the library only for as long as their command runs.
    library.is_file().then_some(library)
});

/// Sets the variables that make stdout line-buffered, if the daemon is a user's program on the host and has patterns.
pub(super) fn enable(context: &NodeContext<'_>, daemon: &Process, program: &mut Program) -> io::Result<()> {
    if context.real.is_bundled() || daemon.image.is_some() || daemon.texts().is_empty() {
        return Ok(());
    }
    let environment = &mut program.environment;

    if !environment.contains_key("PYTHONUNBUFFERED") {
        let folder = context.logs.join(PYTHON_FOLDER);
        let module = folder.join("sitecustomize.py");
        if !module.exists() {
            fs::create_dir_all(&folder)?;
            fs::write(module, SITE_CUSTOMIZE)?;
        }
        prepend(environment, "PYTHONPATH", &seen_inside(context.logs, &folder).to_string_lossy());
    }

    if let Some(library) = &*STDBUF_LIBRARY
        && !environment.contains_key(PRELOAD)
        && program.command.first().is_some_and(|name| can_preload(name, environment))
    {
        prepend(environment, PRELOAD, &library.to_string_lossy());
        environment.insert("_STDBUF_O".to_owned(), "L".to_owned());
        // AddressSanitizer refuses to start after another library, though this one replaces none of its functions.
        prepend(environment, "ASAN_OPTIONS", "verify_asan_link_order=0");
    }
    Ok(())
}

/// Puts an entry first in a list that the program has, or would inherit.
fn prepend(environment: &mut BTreeMap<String, String>, name: &str, entry: &str) {
    let rest = environment.get(name).cloned().or_else(|| env::var(name).ok()).filter(|rest| !rest.is_empty());
    environment.insert(name.to_owned(), rest.map_or(entry.to_owned(), |rest| format!("{entry}:{rest}")));
}

/// Whether a program is a script, or is loaded as the host's own programs are. Another C library, such as musl, would
/// fail to load the host's library.
fn can_preload(name: &str, environment: &BTreeMap<String, String>) -> bool {
    let folders = env::split_paths(environment.get("PATH").map_or("", String::as_str));
    let Some(header) = folders.map(|folder| folder.join(name)).find_map(|path| header_of(&path)) else { return false };
    let host_loader = header_of(Path::new("/bin/sh")).and_then(|header| loader_in(&header));
    !header.starts_with(b"\x7fELF") || loader_in(&header).is_none_or(|loader| Some(loader) == host_loader)
}

fn header_of(program: &Path) -> Option<Vec<u8>> {
    let mut header = Vec::new();
    open_regular(program).ok()?.take(HEADER_BYTES).read_to_end(&mut header).ok()?;
    Some(header)
}

/// The path of a program's dynamic loader, such as `/lib/ld-musl-x86_64.so.1`. A static program has none.
fn loader_in(header: &[u8]) -> Option<Vec<u8>> {
    let is_loader = |text: &&[u8]| text.starts_with(b"/") && memchr::memmem::find(text, b"/ld-").is_some();
    header.split(|byte| *byte == 0).find(is_loader).map(<[u8]>::to_vec)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::can_preload;

    #[test]
    fn a_program_with_another_loader_gets_no_library() {
        let folder = tempfile::tempdir().unwrap();
        let environment = BTreeMap::from([("PATH".to_owned(), format!("{}:/bin", folder.path().display()))]);
        std::fs::write(folder.path().join("musl"), b"\x7fELF\0\0/lib/ld-musl-x86_64.so.1\0").unwrap();
        std::fs::write(folder.path().join("script"), b"#!/bin/sh\n").unwrap();

        let results = ["sh", "/bin/sh", "script", "musl", "missing"].map(|name| can_preload(name, &environment));
        assert_eq!(results, [true, true, true, false, false]);
    }
}
