//! The interactive viewer of the whole trace in the HTML report: its markup, its script, and the page's content
//! security policy.
//!
//! **Why is the viewer's script plain JavaScript, in a few files, without a build?** The files in the repository are
//! the ones that run. There is no bundler, no lock file and no second language to learn, and reviewers can read them
//! directly. `cargo install` needs no Node.js. `concat!` joins the files, and the page's policy has the hash of the
//! result.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use maud::{Html, html};
use sha2::{Digest, Sha256};

use super::trace::Packed;

/// The parts of the script, in their order in the page.
pub(super) const SCRIPT: &str = concat!(
    include_str!("explorer/trace.js"),
    include_str!("explorer/axis.js"),
    include_str!("explorer/cone.js"),
    include_str!("explorer/picture.js"),
    include_str!("explorer/details.js"),
    include_str!("explorer/controls.js"),
);

/// The page's permissions: its own style and this one script. It never loads anything.
pub(crate) fn policy() -> String {
    let hash = STANDARD.encode(Sha256::digest(SCRIPT));
    format!(
        "default-src 'none'; style-src 'unsafe-inline'; script-src 'sha256-{hash}'; base-uri 'none'; form-action 'self'"
    )
}

/// The policy of a page without a script.
pub(crate) fn no_script() -> &'static str {
    "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'self'"
}

const KEYS: &[(&str, &str)] = &[
    ("+ −", "zoom in, zoom out; or use the wheel"),
    ("← →", "move in time; or drag"),
    ("j k", "next event, previous event"),
    ("n p", "next violation, previous violation"),
    ("f F", "next fault, previous fault"),
    ("m", "follow the selected event's message, or stop following"),
    ("c", "show the selected event's causes and effects"),
    ("/", "filter by text"),
    ("0", "the whole run"),
    ("Esc", "clear the selection and all filters"),
    ("?", "this list"),
];

/// The viewer's place in the page; its script shows it.
pub(super) fn explorer(packed: &Packed) -> Html {
    let (ops, frames) = packed.about.lines;
    let every = packed.about.every;
    html! {
        section id="explorer" hidden {
            h2 { "The whole trace" }
            p class="faint" {
                (ops) " lines of history.jsonl and " (frames) " of messages.jsonl."
                @if every > 1 {
                    strong { " This report includes one line in " (every) }
                    ", plus all lines around the first violation, all faults, and all node starts and exits."
                }
            }
            div class="toolbar" {
                button type="button" data-do="in" { "Zoom in" }
                button type="button" data-do="out" { "Zoom out" }
                button type="button" data-do="whole" { "Whole run" }
                button type="button" data-do="violation" { "Next violation" }
                button type="button" data-do="fault" { "Next fault" }
                button type="button" data-do="help" { "Keys" }
                label { "Time " select id="axis" { option value="real" { "real" } option value="compressed" { "compressed" } option value="logical" { "logical" } } }
                label { "Message " input id="message" type="number" min="0" size="6"; }
                label { "Text " input id="text" type="search" size="14"; }
            }
            div class="toolbar" { fieldset id="kinds" { legend { "Show" } } fieldset id="nodes" { legend { "Nodes" } } }
            canvas id="overview" height="44" role="img" aria-label="Density of events over the run" {}
            canvas id="lanes" tabindex="0" role="img" aria-label="The trace: time runs to the right, with a lane for each node. Keys: j and k move between events; the question mark lists the others." {}
            div id="details" aria-live="polite" { p class="faint" { "Select an event: click it, or press j." } }
            details id="listed" { summary { "The events in view as a table" } div class="scroll" tabindex="0" role="region" aria-label="Events in view" { table id="list" {} } }
            dialog id="help" aria-label="Keys" {
                table tabindex="0" { tbody { @for (key, what) in KEYS { tr { th scope="row" { kbd { (key) } } td { (what) } } } } }
                button type="button" data-do="close" { "Close" }
            }
        }
        noscript { p class="faint" { "The trace viewer needs JavaScript. Everything above works without it." } }
        script id="trace" type="application/gzip" { (Html::from_already_escaped(packed.text.clone())) }
        script { (Html::from_already_escaped_const(SCRIPT)) }
    }
}
