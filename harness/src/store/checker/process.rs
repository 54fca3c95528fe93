//! Runs the process of a custom checker within its limits of time and output, and reads its answer.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::process::{Child, Command, ExitStatus};
use std::thread;
use std::time::{Duration, Instant};

use temblor_checkers::encoding::decode_lossy;
use temblor_checkers::own::Answer;

use crate::host::containment::{Family, end_with_parent, status_text};
use crate::host::stop_signals;
use crate::host::text::{abridged, harmless, seconds};

/// The most that a checker may print to stdout, in MB.
const STDOUT_MAX_MB: u64 = 4;
/// The most that a checker may print to stderr, in MB.
const STDERR_MAX_MB: u64 = 64;
/// So much of the end of stderr is searched for its last line, in bytes.
const STDERR_TAIL_BYTES: u64 = 4_096;
/// The most characters of that line that a reason quotes.
const QUOTED_MAX: usize = 200;
/// How often to look at the process.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How long a checker may take to judge a run that was interrupted.
const GRACE: Duration = Duration::from_secs(3);

/// The files that a checker prints to. With pipes, a child of the checker could keep temblor waiting.
struct Outputs {
    stdout: File,
    stderr: File,
}

/// Runs a checker on a history with so many ops. The error says what it did instead of answering.
pub(super) fn answer(mut command: Command, limit: Duration, ops: u64) -> Result<Answer, String> {
    // The checker and all its children form a family of processes, which is ended as a whole.
    let family = Family::found(&mut command);
    end_with_parent(&mut command);
    let (mut child, outputs) = start(command).map_err(|error| format!("failed to start: {error}"))?;

    let status = wait(&mut child, &outputs, limit);
    // The checker may have ended already.
    let _ = child.kill().and_then(|()| child.wait());
    family.end();

    let status = status?;
    let printed = tail(&outputs.stdout, STDOUT_MAX_MB << 20).map_err(|error| format!("left no output: {error}"))?;
    let printed = decode_lossy(&printed[..]).map_err(|error| format!("printed no verdict: {error}"))?;
    match Answer::parse(&printed, ops) {
        // Many programs report a violation by their exit code too.
        Ok(answer) if status.success() || answer.is_violation() => Ok(answer),
        Err(what) if status.success() => Err(what),
        Err(what) if !printed.is_empty() => Err(format!("{}; it {what}", outputs.failure(status))),
        _ => Err(outputs.failure(status)),
    }
}

fn start(mut command: Command) -> io::Result<(Child, Outputs)> {
    let outputs = Outputs { stdout: tempfile::tempfile()?, stderr: tempfile::tempfile()? };
    Ok((command.stdout(outputs.stdout.try_clone()?).stderr(outputs.stderr.try_clone()?).spawn()?, outputs))
}

/// Waits for the checker to exit. The error says which limit it exceeded, or that the user interrupted it.
fn wait(child: &mut Child, outputs: &Outputs, limit: Duration) -> Result<ExitStatus, String> {
    let begun = Instant::now();
    let earlier_signals = stop_signals::count();
    loop {
        let status = child.try_wait().map_err(|error| format!("was lost: {error}"))?;
        for (name, file, limit_mb) in
            [("stdout", &outputs.stdout, STDOUT_MAX_MB), ("stderr", &outputs.stderr, STDERR_MAX_MB)]
        {
            if file.metadata().is_ok_and(|metadata| metadata.len() > limit_mb << 20) {
                return Err(format!("printed more than {limit_mb} MB to {name}"));
            }
        }
        match status {
            Some(status) => return Ok(status),
            // A new signal stops the checker at once. After an earlier one, it gets a short time to finish.
            None if stop_signals::count() > earlier_signals || earlier_signals > 0 && begun.elapsed() > GRACE => {
                return Err("was interrupted; `temblor check` starts it again".to_owned());
            }
            None if begun.elapsed() > limit => {
                let limit = seconds(limit.as_micros() as u64);
                return Err(format!("did not end within {limit} (`check-limit` gives it more time)"));
            }
            None => thread::sleep(POLL_INTERVAL),
        }
    }
}

impl Outputs {
    /// How the checker ended, with the last line of its stderr.
    fn failure(&self, status: ExitStatus) -> String {
        let stderr = tail(&self.stderr, STDERR_TAIL_BYTES).unwrap_or_default();
        let stderr = String::from_utf8_lossy(&stderr);
        let last = stderr.lines().map(str::trim).rfind(|line| !line.is_empty());
        let last = last.map(|line| format!(" ({})", abridged(&harmless(line), QUOTED_MAX)));
        format!("ended with {}{}", status_text(status), last.unwrap_or_default())
    }
}

/// The last bytes of a file.
fn tail(file: &File, bytes_max: u64) -> io::Result<Vec<u8>> {
    let length = file.metadata()?.len();
    let mut bytes = vec![0; length.min(bytes_max) as usize];
    file.read_exact_at(&mut bytes, length.saturating_sub(bytes_max))?;
    Ok(bytes)
}
