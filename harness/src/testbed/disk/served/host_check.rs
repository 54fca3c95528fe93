//! Tests whether disks can be served here by serving one, because no list of settings is complete.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

use temblor_workloads::plan::{Kind, Profile};

use super::{DiskSettings, LIMIT, ServedDisk};
use crate::testbed::disk::mount::DEVICE;
use crate::testbed::machines::MachineSpec;

/// The command that opens the device to all users, as most distributions do.
pub(crate) const REMEDY: &str = "sudo modprobe fuse && sudo chmod 666 /dev/fuse";

/// Lets a machine write to a disk, and cuts its power. This takes some ten milliseconds, once. This program must be
/// temblor.
///
/// # Errors
/// Why that is impossible, in words.
pub(crate) fn examine() -> Result<(), String> {
    static RESULT: OnceLock<Result<(), String>> = OnceLock::new();
    let result = RESULT.get_or_init(|| {
        if let Err(error) = File::options().read(true).write(true).open(DEVICE) {
            let why = if error.kind() == ErrorKind::NotFound {
                "does not exist".to_owned()
            } else {
                format!("can't be opened: {error}")
            };
            return Err(format!("{DEVICE} {why}; a container needs --device {DEVICE}"));
        }
        serve_trial_disk().map_err(|error| format!("failed to serve a FUSE disk: {error}"))
    });
    result.clone()
}

fn serve_trial_disk() -> io::Result<()> {
    let folder = tempfile::tempdir()?;
    let data = folder.path().canonicalize()?.join("data");
    let file = folder.path().join("machine.json");
    fs::create_dir(&data)?;
    let mut machine_spec = MachineSpec { data: data.clone(), ..MachineSpec::of_nothing() };
    let script = r#"cd "$0" && echo > kept && sync && echo > lost"#;
    machine_spec.adapter.command = ["/bin/sh", "-c", script, &data.to_string_lossy()].map(str::to_owned).into();
    fs::write(&file, serde_json::to_vec(&machine_spec)?)?;

    let settings =
        DiskSettings { profile: Profile::Ext4, sync: Duration::ZERO, limit: LIMIT, seed: 0, revalidates: false };
    let disk = ServedDisk::new(settings, || {})?;
    let mut command = Command::new(std::env::current_exe()?);
    let serving = disk.connect(command.arg("machine").arg(file).env("PATH", "/usr/bin:/bin").stdin(Stdio::null()))?;
    let output = command.output();
    drop(command);
    let _ = serving.join();
    let output = output?;
    if !output.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().trim_start_matches("error: ")));
    }

    let lost = disk.damage(0, &Kind::PowerFailure { nodes: Vec::new(), keep_ppm: 0, wait_us: 0 }, None);
    match lost.iter().any(|lost| lost["file"] == "kept") {
        true => Err(io::Error::other("a `sync` call did not reach it")),
        false => Ok(()),
    }
}
