//! `temblor check`: judges existing histories.

use anyhow::Result;
use temblor_checkers::table::COMMIT_ON_QUORUM;

use super::{answer, answer_json, complain};
use crate::cli::args::CheckArgs;
use crate::host::exit::{Exit, UsageError};
use crate::report::roster;
use crate::report::unexercised::Promises;
use crate::report::{messages, reading, summary};
use crate::store::history::present;
use crate::systems::trust::{Consent, admit_checker};

/// Judges each path, and returns the worst exit code. An invalid history does not keep the others from being judged.
pub(super) fn check(args: &CheckArgs) -> Result<Exit> {
    let options = args.foreign.options(&args.judge)?;
    let foreign = &args.foreign;
    let are_logs = !args.paths.is_empty() && foreign.logs.are_meant(&args.paths);
    // The files of each history.
    let inputs = if are_logs {
        vec![&args.paths[..]]
    } else {
        // A missing path is a mistake in the command line. Then nothing is judged, so it can't hide a violation.
        args.paths.iter().try_for_each(|path| present(path))?;
        args.paths.chunks(1).collect()
    };

    // Whether any flag tells temblor how to read or model the input.
    let has_input_flags = are_logs
        || foreign.model.is_some()
        || foreign.initial.is_some()
        || options.require.iter().flatten().any(|name| name == COMMIT_ON_QUORUM);

    let mut promises = Promises::default();
    let mut exit = Exit::Clean;
    for paths in &inputs {
        let opened = foreign.open(paths, &options).inspect(|history| admit_checker(history, Consent::of(args.trust)));
        let judged = opened.and_then(|history| Ok((history.judge(&options)?, history)));
        let (mut verdict, history) = match judged {
            Ok(judged) => judged,
            // With several paths, a flag that does not fit one must not hide a violation in another.
            Err(error) if inputs.len() == 1 && has_input_flags && error.is::<UsageError>() => return Err(error),
            Err(error) => {
                complain(&error);
                exit = exit.worst(Exit::Failed);
                continue;
            }
        };

        if args.fail_untested {
            summary::fail_if_untested(&mut verdict);
        }
        exit = exit.worst(Exit::from(&verdict));
        promises.add_run(&verdict);
        if args.judge.json {
            answer_json(&reading::json(&history, &verdict)?)?;
        } else {
            let system = if verdict.system.is_empty() { "" } else { &format!(": {}", verdict.system) };
            // A name with a newline could look like a verdict.
            let title = if are_logs {
                String::new()
            } else {
                format!("{}{system}", paths[0].display()).replace('\n', "\\n") + "\n"
            };
            let reading = reading::text(&history, &verdict);
            let nodes = roster::text(&history, &verdict)?;
            let quotes = reading::quoted_lines(&history, &verdict);
            let messages = messages::text(&verdict);
            let setup = format!("{reading}{nodes}{quotes}{messages}");
            let named_verdict = summary::with_named_faults(&verdict);
            answer(&(title + &summary::in_full(&named_verdict, &setup, None)))?;
        }
    }
    Ok(if args.fail_unexercised { promises.require(exit) } else { exit })
}
