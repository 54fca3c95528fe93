//! Runs the short commands by which temblor inspects a system on the host, such as the one that prints its version.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Read;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

/// How long a program may run before it is killed.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(15);
/// The most that is read of any output, in bytes.
const OUTPUT_MAX: u64 = 16 << 10;

/// How the environment of a system's programs differs from the user's.
pub(super) struct EnvironmentChanges {
    /// The user's variables that must not reach the programs.
    pub unset: Vec<OsString>,
    /// The variables that temblor sets.
    pub set: BTreeMap<String, String>,
}

impl EnvironmentChanges {
    /// Returns the command with these changes. A variable that the command itself sets is not unset.
    pub(super) fn apply(&self, mut command: Command) -> Command {
        let overridden = Vec::from_iter(command.get_envs().map(|(name, _)| name.to_owned()));
        for name in self.unset.iter().filter(|name| !overridden.contains(name)) {
            command.env_remove(name);
        }
        command.envs(&self.set);
        command
    }
}

/// Runs a program, and returns its stdout and stderr; `None` if it does not start.
pub(super) fn output_of(mut command: Command) -> Option<(String, String)> {
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().ok()?;
    wait_or_kill(&mut child);
    let text = |output: &mut dyn Read| {
        let mut bytes = Vec::new();
        let _ = output.take(OUTPUT_MAX).read_to_end(&mut bytes);
        String::from_utf8_lossy(&bytes).into_owned()
    };
    Some((text(&mut child.stdout.take()?), text(&mut child.stderr.take()?)))
}

/// Waits until a process has ended, and kills it if that takes too long.
fn wait_or_kill(child: &mut Child) {
    let begun = Instant::now();
    while let Ok(None) = child.try_wait() {
        if begun.elapsed() > OUTPUT_TIMEOUT {
            // Errors are ignored, because the process may just have ended by itself.
            let _ = child.kill().and_then(|()| child.wait());
            return;
        }
        thread::sleep(Duration::from_millis(5));
    }
}
