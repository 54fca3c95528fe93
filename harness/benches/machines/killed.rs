//! What is left of a run once its controller is killed.

use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{fs, thread};

/// This many controllers are killed, each a little later than the last: while machines start, and while clients ask.
pub(crate) const TIMES: u64 = 50;

/// What could be left. A namespace lives as long as a process or a mount holds it.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Left {
    /// Processes of these runs.
    pub processes: usize,
    /// Mounts that this process sees.
    pub mounts: usize,
    /// Network interfaces that it sees.
    pub interfaces: usize,
    /// Temporary files.
    pub files: usize,
}

/// Kills the controllers, and says what is left of their runs.
pub(crate) fn left_behind() -> io::Result<Left> {
    let folder = tempfile::tempdir()?;
    let temporary = folder.path().join("tmp");
    fs::create_dir(&temporary)?;
    let before = (count("/proc/self/mountinfo")?, entries(Path::new("/sys/class/net"))?);
    for nth in 0..TIMES {
        let mut command = Command::new(env!("CARGO_BIN_EXE_temblor"));
        command.args(["run", "toy", "--out"]).arg(folder.path().join("runs")).env("TMPDIR", &temporary);
        let mut run = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        thread::sleep(Duration::from_millis(500 + 100 * nth));
        // By turns the controller, and the process above it that a person has started.
        let below = fs::read_to_string(format!("/proc/{0}/task/{0}/children", run.id()))?;
        match below.split_whitespace().next().filter(|_| nth % 2 == 0) {
            Some(controller) => drop(Command::new("kill").args(["-KILL", controller]).status()?),
            None => run.kill()?,
        }
        run.wait()?;
    }
    thread::sleep(Duration::from_secs(1));
    let path = folder.path().to_string_lossy().into_owned();
    let is_left = |process: &fs::DirEntry| {
        fs::read(process.path().join("cmdline")).is_ok_and(|words| String::from_utf8_lossy(&words).contains(&path))
    };
    Ok(Left {
        processes: fs::read_dir("/proc")?.flatten().filter(is_left).count(),
        mounts: count("/proc/self/mountinfo")?.saturating_sub(before.0),
        interfaces: entries(Path::new("/sys/class/net"))?.saturating_sub(before.1),
        files: entries(&temporary)?,
    })
}

fn count(file: &str) -> io::Result<usize> {
    Ok(fs::read_to_string(file)?.lines().count())
}

fn entries(folder: &Path) -> io::Result<usize> {
    Ok(fs::read_dir(folder)?.count())
}
