//! Suggests the next command after a passing run of the user's node or system: faults if there were none, then more
//! runs, then more promises.

use temblor_checkers::verdict::{Outcome, Verdict};

use crate::cli::args::RunArgs;
use crate::host::paths::is_description;
use crate::host::text::quoted;
use crate::systems::upgrade::names_upgrade;

/// The number of runs to suggest.
const RUNS: &str = "20";

/// The command to run next; `None` if there is none, or if another line of the output already names it.
pub(super) fn next(args: &RunArgs, verdict: &Verdict) -> Option<String> {
    let typed: Vec<String> = std::env::args().skip(1).collect();
    let is_user_system = args.foreign().is_some() || is_description(&args.system.algorithm);
    let has_random_plan = is_user_system && args.plan.is_none();
    if !has_random_plan || verdict.outcome != Outcome::Clean {
        return None;
    }
    let was_fault_free = args.wishes.nemesis.iter().all(|name| name == "none" || names_upgrade(name));
    let was_fault_free = was_fault_free && !args.wishes.nemesis.is_empty();
    let is_alone = args.wishes.nodes == Some(1);
    Some(match typed.first()?.as_str() {
        // A single node can't be partitioned.
        _ if is_alone => return None,
        "run" if was_fault_free => command(&without(typed, "--nemesis"), &[]),
        "test" if was_fault_free => command(&without(typed, "--nemesis"), &["--nemesis", "partition"]),
        "run" if args.runs == 1 => command(&without(typed, "--runs"), &["--runs", RUNS]),
        "test" if args.runs == 1 => command(&typed, &["--test-count", RUNS]),
        "run" if args.system.algorithm == "broadcast" => {
            let replace_algorithm = |word: String| if word == "broadcast" { "eager".to_owned() } else { word };
            command(&typed.into_iter().map(replace_algorithm).collect::<Vec<_>>(), &[])
        }
        _ => return None,
    })
}

/// A command line without an option and its value.
fn without(typed: Vec<String>, option: &str) -> Vec<String> {
    let mut kept = Vec::new();
    let mut words = typed.into_iter();
    while let Some(word) = words.next() {
        if word == "--" {
            // The node's own arguments.
            kept.push(word);
            kept.extend(words);
            break;
        }
        if word == option {
            words.next();
        } else if !word.starts_with(&format!("{option}=")) {
            kept.push(word);
        }
    }
    kept
}

/// The typed command with more options, which precede the node's arguments.
fn command(typed: &[String], more: &[&str]) -> String {
    let separator = typed.iter().position(|word| word == "--").unwrap_or(typed.len());
    let (before, after) = typed.split_at(separator);
    let words = before.iter().map(String::as_str).chain(more.iter().copied()).chain(after.iter().map(String::as_str));
    let words: Vec<String> = std::iter::once("temblor").chain(words).map(quoted).collect();
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::{command, without};

    #[test]
    fn options_go_before_the_arguments_of_the_node() {
        let typed = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let quiet = typed("run eager --nemesis none --bin ./node -- --nemesis=none");
        let more = typed("run eager --bin ./node -- -v");
        assert_eq!(command(&more, &["--runs", "20"]), "temblor run eager --bin ./node --runs 20 -- -v");
        assert_eq!(command(&without(quiet, "--nemesis"), &[]), "temblor run eager --bin ./node -- --nemesis=none");
    }
}
