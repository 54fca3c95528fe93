//! Tests whether containers work here by starting one without files or a command.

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

/// Tries it with a layer below this folder, because the file system matters. This program must be temblor.
pub(crate) fn examine(folder: &Path) -> Result<Support> {
    let scratch = tempfile::Builder::new().prefix(".temblor-").tempdir_in(folder).or_else(|_| tempfile::tempdir())?;
    let whole = scratch.path().canonicalize()?;
    let [root, mount_point, layer] = ["root", "mount", "layer"].map(|name| whole.join(name));
    [&root, &mount_point, &layer].into_iter().try_for_each(fs::create_dir)?;
    let (account, copy) = (Account { uid: 1, gid: 1, home: "/".to_owned() }, layer.join(COPY));
    let (name, mounts, environment, stop_signal, has_control, stays, has_init) = Default::default();
    let (layer, folder) = (Some(layer), "/".to_owned());
    let container = Container {
        name,
        root,
        mount_point,
        layer,
        mounts,
        account,
        environment,
        folder,
        stop_signal,
        has_control,
        stays,
        has_init,
    };
    let words = Invocation::New(Box::new(container)).command(&std::env::current_exe()?, &[]);
    let output = Command::new(&words[0]).args(&words[1..]).stdin(Stdio::null()).output()?;
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(output.status.success(), "{}", said.trim().trim_start_matches("error: "));
    Ok(if copy.exists() { Support::Copy } else { Support::Overlay })
}
