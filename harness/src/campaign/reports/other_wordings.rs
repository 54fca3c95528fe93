//! Lists the witnesses of a failure that are worded differently from its example. Two bugs can share a property and a
//! shape, so each wording gets a witness.

use std::fmt::Write as _;
use std::path::Path;

use maud::{Html, html};

use super::report::{code, plain};
use super::summary::Summary;
use crate::campaign::records::details::Wording;
use crate::campaign::records::folder::CampaignFolder;
use crate::host::text::{counted, quoted_path};
use crate::report::diagram::text::{Charset, Colours, Style};
use crate::report::html::run::REPORT;
use crate::report::html::safe_text;
use crate::report::violations::in_full;
use crate::store::history::History;
use crate::store::ranking::violations;

/// The most wordings of one failure to explain step by step. The others get their sentences.
const EXPLAINED_MAX: usize = 5;

/// The other wordings of the failure at this position.
pub(super) fn of(summary: &Summary, failure: usize) -> impl Iterator<Item = &Wording> {
    let all = summary.matrix.iter().flat_map(|cell| &cell.details).flat_map(|details| &details.wordings);
    all.filter(move |wording| wording.failure == failure)
}

fn in_words(Wording { sentence, count, .. }: &Wording) -> String {
    format!("Worded differently in {}, so possibly another bug: {sentence}", counted(count, "run", "runs"))
}

/// The other wordings of a failure, for FAILURES.md. `folder` is that of the campaign.
pub(super) fn markdown(summary: &Summary, failure: usize, folder: &Path) -> String {
    let mut text = String::new();
    for (index, wording) in of(summary, failure).enumerate() {
        let run = folder.join(CampaignFolder::run(wording.run));
        let command = format!("temblor explain --all {}", quoted_path(&run));
        let place = if run.is_dir() { code(&command) } else { format!("run {}", wording.run) };
        let _ = writeln!(text, "{} ({place})\n", plain(&in_words(wording)));
        if index < EXPLAINED_MAX
            && let Some(witness) = explained(&run, &wording.sentence)
        {
            let _ = writeln!(text, "```text\n{}\n```\n", witness.trim_end().replace("```", "'''"));
        }
    }
    text
}

/// The witness with this sentence, if the run still has its files.
fn explained(run: &Path, sentence: &str) -> Option<String> {
    let history = History::open(run).ok()?;
    let verdict = history.judge(&history.options().ok()?).ok()?;
    let violation = violations(&verdict).into_iter().find(|(_, witness)| witness.sentence == sentence)?;
    in_full(run, &history, &verdict, violation, Style { charset: Charset::Unicode, colours: Colours::Without }).ok()
}

/// The other wordings of a failure, for the HTML page.
pub(super) fn markup(summary: &Summary, failure: usize, folder: &Path) -> Html {
    html! {
        @for wording in of(summary, failure) {
            @let page = format!("{}/{REPORT}", CampaignFolder::run(wording.run));
            p {
                (safe_text(&in_words(wording))) " ("
                @if folder.join(&page).exists() {
                    a href=(format!("./{page}")) { "run " (wording.run) }
                } @else {
                    "run " (wording.run)
                }
                ")"
            }
        }
    }
}
