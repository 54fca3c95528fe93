//! `temblor check`: judges existing histories.

use std::collections::BTreeMap;

use anyhow::Result;
use temblor_checkers::table::COMMIT_ON_QUORUM;

use super::{answer, answer_json, complain, note};
use crate::cli::args::CheckArgs;
use crate::host::exit::{Exit, UsageError};
use crate::host::text::wrap;
use crate::report::roster;
use crate::report::{messages, reading, summary};
use crate::runner::engine::evidence::Evidence;
use crate::runner::engine::outcome::RunOutcome;
use crate::runner::engine::scope::Scope;
use crate::runner::engine::tally::Tally;
use crate::store::history::present;
use crate::systems::trust::{Consent, admit_checker};

/// Judges each path, and adds up the histories of each system. An invalid history does not keep the others from being judged.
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

    let scope = Scope::default().with_all(args.fail_unexercised);
    let mut by_system: BTreeMap<String, Tally> = BTreeMap::new();
    let mut exit = Exit::Clean;
    let mut worst_shown = Exit::Clean;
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

        // A history that names no system is evidence only for itself.
        let system = if verdict.system.is_empty() { paths[0].display().to_string() } else { verdict.system.clone() };
        let tally = by_system.entry(system).or_insert_with(|| Tally::new(args.fail_untested));
        let outcome = RunOutcome::of(&verdict);
        tally.add(&outcome, &Evidence::of(&verdict, &outcome, &scope));
        if inputs.len() == 1 {
            tally.restate(&mut verdict);
        }
        worst_shown = worst_shown.worst(Exit::from(&verdict));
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

    // Together, the histories may show more than each by itself, or fall short of what the flags demand.
    let worst = by_system
        .values()
        .reduce(|worst, tally| if worst.exit().worst(tally.exit()) == worst.exit() { worst } else { tally });
    if let Some(tally) = worst.filter(|tally| tally.exit() != worst_shown) {
        let text = wrap(&tally.closing("all histories together"), 0);
        if args.judge.json { note(&text) } else { answer(&format!("\n{text}\n"))? }
    }
    Ok(worst.map_or(exit, |tally| exit.worst(tally.exit())))
}
