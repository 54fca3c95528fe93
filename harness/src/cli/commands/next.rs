//! The one command that makes sense after a run of somebody's own node or service: faults if there were none, then more runs, then more
//! promises.

use temblor_checkers::verdict::{Outcome, Verdict};

use crate::cli::RunArgs;
use crate::host::paths::is_description;
use crate::host::text::quoted;
use crate::systems::upgrade::names_upgrade;

/// This many runs show more than one.
const RUNS: &str = "20";

/// What to do next; `None` where nothing follows, or where another line says it already.
pub fn next(args: &RunArgs, verdict: &Verdict) -> Option<String> {
    let typed: Vec<String> = std::env::args().skip(1).collect();
    let is_own = args.foreign().is_some() || is_description(&args.system.algorithm);
    let is_plain = is_own && args.plan.is_none();
    if !is_plain || verdict.outcome != Outcome::Clean {
        return None;
    }
    let was_quiet = args.wishes.nemesis.iter().all(|name| name == "none" || names_upgrade(name));
    let was_quiet = was_quiet && !args.wishes.nemesis.is_empty();
    let is_alone = args.wishes.nodes == Some(1);
    Some(match typed.first()?.as_str() {
        // Nothing can part a node from itself.
        _ if is_alone => return None,
        "run" if was_quiet => command(&without(typed, "--nemesis"), &[]),
        "test" if was_quiet => command(&without(typed, "--nemesis"), &["--nemesis", "partition"]),
        "run" if args.runs == 1 => command(&without(typed, "--runs"), &["--runs", RUNS]),
        "test" if args.runs == 1 => command(&typed, &["--test-count", RUNS]),
        "run" if args.system.algorithm == "broadcast" => {
            let of_eager = |word: String| if word == "broadcast" { "eager".to_owned() } else { word };
            command(&typed.into_iter().map(of_eager).collect::<Vec<_>>(), &[])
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
    let own = typed.iter().position(|word| word == "--").unwrap_or(typed.len());
    let (before, behind) = typed.split_at(own);
    let words = before.iter().map(String::as_str).chain(more.iter().copied()).chain(behind.iter().map(String::as_str));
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
