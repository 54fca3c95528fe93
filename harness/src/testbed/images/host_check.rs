//! Tests whether containers work here by starting one without files or a command.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};

use super::config::Account;
use super::container::{Container, Invocation};
use super::layers::COPY;

/// How a container gets its writable layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Support {
    Overlay,
    Copy,
}

/// Starts a container with a layer below this folder, because the file system matters. This program must be temblor.
pub(crate) fn examine(folder: &Path) -> Result<Support> {
    let scratch = tempfile::Builder::new().prefix(".temblor-").tempdir_in(folder).or_else(|_| tempfile::tempdir())?;
    let scratch_path = scratch.path().canonicalize()?;
    let [root, mount_point, layer] = ["root", "mount", "layer"].map(|name| scratch_path.join(name));
    [&root, &mount_point, &layer].into_iter().try_for_each(fs::create_dir)?;
    let account = Account { uid: 1, gid: 1, home: "/".to_owned() };
    let copy = layer.join(COPY);

    let container = Container {
        name: None,
        root,
        mount_point,
        layer: Some(layer),
        mounts: Vec::new(),
        account,
        environment: BTreeMap::new(),
        folder: "/".to_owned(),
        stop_signal: String::new(),
        has_control: false,
        stays: false,
        has_init: false,
    };
    let words = Invocation::New(Box::new(container)).command(&std::env::current_exe()?, &[]);
    let output = Command::new(&words[0]).args(&words[1..]).stdin(Stdio::null()).output()?;
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(output.status.success(), "{}", printed.trim().trim_start_matches("error: "));
    Ok(if copy.exists() { Support::Copy } else { Support::Overlay })
}
