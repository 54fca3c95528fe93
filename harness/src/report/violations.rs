//! Gathers from a run's files everything that explains a violation: its diagram, its likely cause, and the nodes' logs.
//!
//! The verdict has only the witness. Its diagram also needs related ops and faults from the history, and the frames
//! from the trace. A diagnosis ranks the suspects, using the result of shrinking if there is one.
//!
//! Text from a run is untrusted, so it is escaped and cut to a maximum length.

use std::fs::File;
use std::io::{self, BufReader};
use std::path::Path;

use anyhow::{Context, Result};
use temblor_checkers::options::Options;
use temblor_checkers::verdict::{Verdict, Witness};

use crate::host::terminal::Paint;
use crate::host::text::{clipped, columns, folded, harmless, wrap};
use crate::report::diagram::diagnosis::{Control, Diagnosis, Observations};
use crate::report::diagram::evidence::{self, HistoryExcerpt};
use crate::report::diagram::frames::{self, Frames, Sought};
use crate::report::diagram::text::{Style, WIDTH};
use crate::report::diagram::traffic::Traffic;
use crate::report::diagram::{self, Diagram, DiagramInputs, calls, messages_of, served};
use crate::report::log_excerpt::{Focus, Logged};
use crate::report::mermaid::mermaid;
use crate::report::{explanation, log_excerpt};
use crate::store::crashes::crash_behind;
use crate::store::history::{FromStart, History, is_archive, is_packed, unpacked};
use crate::store::logs::{is_error, last_lines};
pub use crate::store::ranking::violations;
pub(crate) use crate::store::ranking::{Violation, is_broken};
use crate::store::record::events;
use crate::store::record::facts::RunFile;
use crate::store::replays::Replays;
use crate::store::roster::Roster;
use crate::store::shrunk::Shrunk;

/// The most lines to show from the log of a node that did not survive.
const LOG_LINES: usize = 10;
/// About how many rows a logged error may take.
const ERROR_ROWS: usize = 3;

/// The first violation in a history file, run folder or archive, in full; `None` if there is none.
///
/// # Errors
/// The history can't be read.
pub(crate) fn first(path: &Path, style: Style) -> Result<Option<String>> {
    let history = History::open(path)?;
    let verdict = history.judge(&Options::default())?;
    violations(&verdict).first().map(|violation| in_full(path, &history, &verdict, *violation, style)).transpose()
}

/// Everything about a violation, as text, with the logs in the folder `run`.
///
/// # Errors
/// The history or its trace can't be read.
pub(crate) fn in_full(
    run: &Path,
    history: &History,
    verdict: &Verdict,
    (property, witness): Violation<'_>,
    style: Style,
) -> Result<String> {
    let diagram = diagram(history, verdict, (property, witness))?;
    // An archive has been unpacked elsewhere.
    let run = match history.folder() {
        Some(unpacked) if is_archive(run) => unpacked,
        _ => run,
    };

    let logs = match property.property.as_str() {
        // The daemons of a real system have logs of their own, which show what led up to the crash.
        "survives" if is_real_system(run) => {
            log_tail(run, witness, style) + &format_logged(&selected_lines(run, history, witness, &diagram)?, style)
        }
        "survives" => command(run, style) + &log_tail(run, witness, style),
        _ => format_logged(&selected_lines(run, history, witness, &diagram)?, style),
    };
    let error = crash_error_sentence(run, (property, witness))
        .map_or(String::new(), |error| format!("\n{}", explanation::lines(&harmless(&error), "", style, Paint::Plain)));
    Ok(explanation::in_full(&property.property, witness, &diagram, style) + &error + &logs)
}

/// What else the nodes logged around a violation.
pub(crate) fn selected_lines(
    run: &Path,
    history: &History,
    witness: &Witness,
    diagram: &Diagram,
) -> Result<Vec<Logged>> {
    // The diagnosis has the interval of the likeliest fault.
    let fault_ns = diagram.diagnosis_text.as_ref().and_then(|diagnosis| diagnosis.fault_ns);
    let focus = Focus { begin_ns: diagram.begin_ns(), fault_ns };
    Ok(log_excerpt::around(run, &history.nodes()?, witness, focus))
}

/// What faults did to the remote calls in the first witness of a run, without the last full stops.
pub(crate) fn hit_calls(run: &Path, verdict: &Verdict) -> Result<Vec<String>> {
    // Faults of calls count under this class, so without it there is no need to read the history.
    let effective_faults = &verdict.counts.hits;
    if !effective_faults.contains_key("connection") {
        return Ok(Vec::new());
    }
    let Some((_, witness)) = violations(verdict).first().copied() else { return Ok(Vec::new()) };

    let history = History::open(run)?;
    let excerpt = evidence::read(history.bytes()?, witness)?;
    // With an empty list of blamed faults, only those that are steps of the witness are described.
    Ok(calls::sentences(&calls::shown(witness, &excerpt, &[])))
}

/// A sentence with the error of a node that has crashed, if the witness lacks it.
pub(crate) fn crash_error_sentence(run: &Path, violation: Violation<'_>) -> Option<String> {
    let (_, witness) = violation;
    let crash = crash_behind(violation, run, || events::read(&History::open(run).ok()?).ok())?;
    let error = crash.error_beyond(&witness.sentence)?;
    Some(format!("{}'s own error: \"{error}\"", witness.node.as_ref()?))
}

/// The sentence that names a limit on threads and processes, if the run has reached one.
pub(crate) fn limit_of(run: &Path) -> Option<String> {
    RunFile::read(run).into_facts().task_limit.map(|limit| harmless(&limit.note).to_string())
}

/// The notes that a run printed when it ended. They have the errors of nodes that did not start.
pub(crate) fn notes_of(run: &Path) -> String {
    let notes = RunFile::read(run).notes.unwrap_or_default();
    // Leave out the paths of logs, because the run may have been moved since.
    let notes = notes.iter().filter(|note| !note.starts_with("log: ")).take(LOG_LINES);
    notes.map(|note| wrap(&clipped(&harmless(note), 3 * WIDTH), 2) + "\n").collect()
}

/// Whether the run tested a real system.
fn is_real_system(run: &Path) -> bool {
    !RunFile::read(run).system.0.is_null()
}

/// The command of the nodes, if the run folder exists.
fn command(run: &Path, style: Style) -> String {
    let Some(command) = RunFile::read(run).node_command else { return String::new() };
    format!("\nThe nodes ran:\n{}", explanation::lines(&command, "  ", style, Paint::Plain))
}

/// The end of the log of a node that did not survive.
fn log_tail(run: &Path, witness: &Witness, style: Style) -> String {
    let Some(node) = &witness.node else { return String::new() };
    let mut lines = last_lines(&run.join("nodes").join(format!("{node}.stderr")), LOG_LINES);
    lines.dedup();
    if lines.is_empty() {
        return String::new();
    }

    let mut text = format!("\nThe last lines of {node}'s log:\n");
    for line in &lines {
        text.push_str(&format!("  {}\n", style.charset.text(&clipped(&harmless(line), WIDTH - 2))));
    }
    text
}

/// What the nodes logged before a violation.
fn format_logged(lines: &[Logged], style: Style) -> String {
    if lines.is_empty() {
        return String::new();
    }

    let mut text = "\nSelected lines from the logs in nodes/ (times are approximate):\n".to_owned();
    for line in lines {
        let mut head = harmless(&format!("  {:>10} ms  {}  ", line.time_ms, line.node));
        let width = WIDTH.saturating_sub(columns(&head)).max(WIDTH / 2);
        // An error gets several rows, because its end often has the cause.
        let rows = if is_error(&line.text) { ERROR_ROWS } else { 1 };
        for row in folded(&clipped(&harmless(&line.text), rows * width), width) {
            text.push_str(&format!("{}\n", style.charset.text(&format!("{head}{row}"))));
            head = " ".repeat(columns(&head));
        }
    }
    text
}

/// Builds the diagram of a violation.
///
/// # Errors
/// The history or its trace can't be read.
pub fn diagram(history: &History, verdict: &Verdict, (property, witness): Violation<'_>) -> Result<Diagram> {
    // Diagnose first, with what shrinking has found, so that the drawing shows the faults that the text blames.
    let mut data = ViolationData::read(history, verdict, (property, witness))?;
    let diagnosis = data.diagnose(history, data.shrunk(history))?;
    if let Some(traffic) = &mut data.traffic {
        traffic.blame(diagnosis.blamed_suspects().iter().map(|suspect| suspect.id).collect());
    }

    let mut diagram = diagram::compose(data.inputs(), &diagnosis);
    // Add what only the history knows: which node served each request, the steps' lines in the user's file, the
    // system's own ids for messages, and the definition of the property.
    served::add(&mut diagram, witness, BufReader::new(history.bytes()?)).with_context(|| history.failed())?;
    diagram.file_lines = history.lines(&witness.steps.iter().map(|step| step.index).collect::<Vec<_>>())?;
    diagram.use_ids(data.excerpt.ids);
    diagram.guarantee = verdict.definition(&property.property);
    if !history.has_times() {
        diagram.times = diagram::Times::OrderOnly;
        diagram.diagnosis_text = None;
    }
    // If the history was made from log files, quote the line behind each step.
    for (index, quote) in history.quotes(witness) {
        let step = witness.steps.iter().position(|step| step.index == index).unwrap_or(0) + 1;
        diagram.quotes.push((step, quote));
    }
    diagram.quotes.sort_by_key(|(step, _)| *step);
    Ok(diagram)
}

/// The suspects of a violation by its run alone, whatever shrinking has found since.
pub(crate) fn diagnosis(history: &History, verdict: &Verdict, violation: Violation<'_>) -> Result<Diagnosis> {
    ViolationData::read(history, verdict, violation)?.diagnose(history, None)
}

/// The diagnosis that the explanation of a violation opens with, as JSON.
pub(crate) fn diagnosis_json(
    history: &History,
    verdict: &Verdict,
    (property, witness): Violation<'_>,
) -> Result<serde_json::Value> {
    let data = ViolationData::read(history, verdict, (property, witness))?;
    Ok(data.diagnose(history, data.shrunk(history))?.to_json(&property.property, &data.excerpt))
}

/// What the files of a run say about one violation.
struct ViolationData<'a> {
    violation: Violation<'a>,
    /// The verdict's first violation, if it has the same witness. Only that one is shrunk, and gets a control.
    first: Option<Violation<'a>>,
    /// The roles of the nodes, and when they were members.
    roster: &'a Roster,
    /// The ops and faults around the witness.
    excerpt: HistoryExcerpt,
    /// The frames that carried the witness's messages.
    frames: Frames,
    /// The totals of each link, if no such frames are known.
    traffic: Option<Traffic>,
}

impl<'a> ViolationData<'a> {
    fn read(history: &'a History, verdict: &'a Verdict, violation: Violation<'a>) -> Result<Self> {
        let (property, witness) = violation;
        let first = violations(verdict).first().copied().filter(|(_, first)| *first == witness);
        let excerpt = evidence::read(history.bytes()?, witness).with_context(|| history.failed())?;

        // If no frame names a message of the witness, fall back on the totals of each link, except for a crash.
        let frames = frames(history, witness, &excerpt)?;
        let has_no_frames = frames.arrived.is_empty() && frames.lost.is_empty() && property.property != "survives";
        let roster = history.roster(verdict)?;
        let traffic = if has_no_frames { traffic(history, roster, witness, &excerpt)? } else { None };
        Ok(Self { violation, first, roster, excerpt, frames, traffic })
    }

    /// The result of shrinking the run's plan.
    fn shrunk(&self, history: &History) -> Option<Shrunk> {
        let (property, _) = self.first?;
        Shrunk::read(history.folder()?, &property.property)
    }

    /// What is known about the run's plan without its faults.
    fn control(&self, history: &History) -> Control {
        match history.folder() {
            Some(folder) if self.first.is_some() && folder.join("plan.json").is_file() => {
                Replays::control_in(folder).map_or(Control::Untried, Control::Measured)
            }
            _ => Control::Impossible,
        }
    }

    fn inputs(&self) -> DiagramInputs<'_> {
        let Self { violation: (property, witness), roster, excerpt, frames, traffic, .. } = self;
        DiagramInputs {
            property: &property.property,
            witness,
            history: excerpt,
            frames,
            traffic: traffic.as_ref(),
            roster,
        }
    }

    fn diagnose(&self, history: &History, shrunk: Option<Shrunk>) -> Result<Diagnosis> {
        // A diagnosis compares the faults with the time at which things went wrong, so it needs times.
        if !history.has_times() {
            return Ok(Diagnosis::default());
        }

        let (_, witness) = self.violation;
        let observations = Observations::read(history.bytes()?, witness).with_context(|| history.failed())?;
        Ok(Diagnosis::new(self.inputs(), &observations, shrunk).with_control(self.control(history)))
    }
}

/// The traffic between the steps of a witness, if there is a trace.
fn traffic(history: &History, roster: &Roster, witness: &Witness, excerpt: &HistoryExcerpt) -> Result<Option<Traffic>> {
    let (Some(path), Some(traffic)) = (history.trace(), Traffic::of(witness, excerpt)) else { return Ok(None) };
    // Include the traffic of backends: the nodes that get no client requests.
    let traffic = traffic.with_backends(roster, excerpt);
    read_traffic(path, traffic, witness, excerpt).with_context(|| format!("failed to read {}", path.display()))
}

fn read_traffic(
    trace: &Path,
    traffic: Traffic,
    witness: &Witness,
    excerpt: &HistoryExcerpt,
) -> io::Result<Option<Traffic>> {
    let file = File::open(trace)?;
    // A compressed trace can only be read from its beginning.
    if is_packed(&file)? {
        return traffic.read(unpacked(&file)?, witness, excerpt);
    }

    // Find the byte offset of the first relevant frame, by a binary search on time.
    let at = frames::begin(&file, traffic.begin_ns())?;
    traffic.read(FromStart { file: &file, at }, witness, excerpt)
}

/// The frames of a witness; none where there is no trace.
///
/// # Errors
/// The trace can't be read.
pub(crate) fn frames(history: &History, witness: &Witness, excerpt: &HistoryExcerpt) -> Result<Frames> {
    let Some(path) = history.trace() else { return Ok(Frames::default()) };
    let sought = Sought {
        messages: messages_of(witness),
        // A step without a visible cause, such as an exit, may be due to the last frame that reached its node.
        last_before: excerpt.unexplained(witness),
        // A lost acknowledgement can explain a duplicate, since the sender can't know that its message arrived.
        acknowledgements: witness.shape == "duplicate",
        until: witness.steps.iter().map(|step| step.time).max().unwrap_or(0),
    };
    read_frames(path, &sought, excerpt).with_context(|| format!("failed to read {}", path.display()))
}

fn read_frames(trace: &Path, sought: &Sought, excerpt: &HistoryExcerpt) -> io::Result<Frames> {
    let file = File::open(trace)?;

    // Skip ahead to the first broadcast of the messages, since no earlier frame carried them.
    if !is_packed(&file)?
        && let Some(first_broadcast_ns) = excerpt.first(&sought.messages)
    {
        let at = frames::begin(&file, first_broadcast_ns)?;
        let from_offset = frames::read(FromStart { file: &file, at }, &excerpt.nodes, sought)?;
        // If the last arrival before an unexplained step is missing, it may be in the skipped part.
        if at == 0 || from_offset.last_before.iter().all(Option::is_some) {
            return Ok(from_offset);
        }
    }
    frames::read(unpacked(&file)?, &excerpt.nodes, sought)
}

/// The first violation as a sequence diagram; `None` if there is none.
///
/// # Errors
/// The history can't be read.
pub(crate) fn first_as_mermaid(history: &History) -> Result<Option<String>> {
    let verdict = history.judge(&Options::default())?;
    let Some(violation) = violations(&verdict).first().copied() else { return Ok(None) };
    Ok(Some(mermaid(&violation.1.sentence, &diagram(history, &verdict, violation)?)))
}
