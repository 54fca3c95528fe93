//! Installs the versions that the searches need.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::bugs::Package;

/// The program of a package. One from conda-forge is installed below `scratch`, one from Debian by apt-get if it is missing.
pub fn installed(Package { program, version, debian }: Package, scratch: &Path) -> Result<PathBuf> {
    let prefix = scratch.join(format!("{program}-{version}"));
    let file = debian.map_or_else(|| prefix.join("bin").join(program), |_| in_debian(program));
    if !file.exists() {
        let mut command = Command::new(if debian.is_some() { "apt-get" } else { "micromamba" });
        match debian {
            Some(package) => command.args(["install", "-y", "--no-install-recommends", package]),
            None => {
                command.args(["create", "-y", "-c", "conda-forge", &format!("{program}={version}"), "-p"]).arg(&prefix)
            }
        };
        let output = command.output().with_context(|| format!("failed to start {command:?}"))?;
        ensure!(output.status.success(), "{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
    }
    let file = debian.map_or(file, |_| in_debian(program));
    let said = Command::new(&file).arg("--version").output()?.stdout;
    let said = String::from_utf8_lossy(&said);
    let is_version = said.split(|c: char| !c.is_ascii_digit() && c != '.').any(|word| word == version);
    ensure!(is_version, "{} is not version {version}: {said}", file.display());
    Ok(file)
}

fn in_debian(program: &str) -> PathBuf {
    let daemon = Path::new("/usr/sbin").join(program);
    if daemon.exists() { daemon } else { Path::new("/usr/bin").join(program) }
}
