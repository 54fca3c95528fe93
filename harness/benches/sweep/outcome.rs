//! A command's outcome: the program is run as a user runs it, and its exit code, its verdict and its errors are read.

use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;

use temblor::internal::{Executor, first_failure};
use temblor_checkers::verdict::{Outcome, Verdict};
use tokio::process::Command;

use crate::combination::Combination;

/// A run exceeds its main phase by at most this much, even on a machine that is busy with other runs.
const PATIENCE: Duration = Duration::from_secs(600);

/// How a run ended.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ending {
    /// Everything held.
    Clean,
    /// There is no verdict, for this reason; numbers are left out, so that the same reason is the same text.
    Undecided(String),
    /// The same, where more was asked of the machine than it carries: that is right.
    Overloaded(String),
    /// It should not have ended like this.
    Failed(String),
}

/// Runs commands.
#[derive(Debug)]
pub(crate) struct Runner {
    program: PathBuf,
    out: PathBuf,
    capacity: u64,
}

impl Runner {
    /// If `program` fails, its files stay in `out`; the machine carries this many frames a second.
    pub(crate) fn new(program: &Path, out: &Path, capacity: u64) -> Self {
        Self { program: program.to_owned(), out: out.to_owned(), capacity }
    }

    /// Runs a combination; its files stay if it fails.
    pub(crate) async fn run(&self, combination: &Combination) -> Ending {
        std::fs::create_dir_all(&self.out).expect("a folder can be made");
        let folder = tempfile::Builder::new().prefix(combination.algorithm()).tempdir_in(&self.out);
        let folder = folder.expect("a folder can be made");
        let mut command = Command::new(&self.program);
        command.args(combination.words()).arg("--json").arg("--out").arg(folder.path());
        command.stdin(Stdio::null()).kill_on_drop(true);
        let main = combination.size_of("--time-limit").filter(|_| combination.executor == Executor::Processes);
        let patience = PATIENCE + Duration::from_millis(main.unwrap_or(0));
        let ending = match tokio::time::timeout(patience, command.output()).await {
            Ok(output) => ending(&output.expect("the program can be started"), combination),
            Err(_) => Ending::Failed(format!("hangs: {}", combination.algorithm())),
        };
        let ending = match ending {
            Ending::Undecided(why) if combination.is_overload(self.capacity) => Ending::Overloaded(why),
            ending => ending,
        };
        if matches!(ending, Ending::Failed(_)) && combination.executor == Executor::Processes {
            let kept = folder.keep();
            eprintln!("files: {}", kept.display());
        }
        ending
    }
}

fn ending(output: &Output, combination: &Combination) -> Ending {
    let errors = String::from_utf8_lossy(&output.stderr);
    let verdict = serde_json::from_slice::<Verdict>(&output.stdout).ok();
    let error = || template(errors.lines().skip_while(|line| !line.starts_with("error")).take(3));
    if let Some(at) = errors.find("panicked at") {
        return Ending::Failed(format!("panics: {}", template(errors[at..].lines().take(2))));
    }
    match (output.status.code(), verdict) {
        (Some(0), Some(_)) => Ending::Clean,
        (Some(1), Some(verdict)) => {
            let broken = first_failure(&verdict).map(|failure| format!("{} ({})", failure.property, failure.shape));
            Ending::Failed(format!("{} violates {}", combination.algorithm(), broken.unwrap_or_default()))
        }
        (Some(3 | 4), Some(verdict)) => match verdict.outcome {
            Outcome::Inconclusive(reasons) => Ending::Undecided(template(reasons.iter().map(String::as_str))),
            Outcome::Nothing(reason) => Ending::Undecided(template([reason.as_str()])),
            Outcome::Clean | Outcome::Violation => Ending::Undecided(format!("aborted: {}", error())),
        },
        (Some(2), _) => Ending::Failed(format!("refused: {}", error())),
        (Some(code), _) => Ending::Failed(format!("exit code {code}: {}", error())),
        (None, _) => Ending::Failed(format!("{} is killed: {}", combination.algorithm(), output.status)),
    }
}

/// A text without its numbers and paths, on one line.
fn template<'a>(lines: impl IntoIterator<Item = &'a str>) -> String {
    let mut text = String::new();
    for letter in lines.into_iter().collect::<Vec<_>>().join(" ").chars() {
        match letter {
            '0'..='9' if text.ends_with('#') => {}
            '0'..='9' => text.push('#'),
            letter => text.push(letter),
        }
    }
    text.split_whitespace().filter(|word| !word.contains('/')).collect::<Vec<_>>().join(" ")
}
