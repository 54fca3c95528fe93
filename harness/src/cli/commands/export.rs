//! `temblor export`: converts a run to another tool's format, to an archive, or to a bug report in Markdown.

mod archive;

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::{answer, note};
use crate::cli::args::run_path::chosen_run;
use crate::cli::args::{ExportArgs, ExportFormat};
use crate::host::exit::{Exit, usage};
use crate::host::files::{Draft, open_regular};
use crate::host::terminal::data;
use crate::host::text::{counted, quoted};
use crate::report::{bug_report, violations};
use crate::runner::replay::PastRun;
use crate::store::export;
use crate::store::history::{History, unpacked};

/// How the reader of a bug report repeats the run.
const REPLAY: &str = "# requires the system's programs and the archive from `temblor export --format zip --out \
     run.zip`\n\
     temblor replay run.zip --trust";

/// Writes the run to a file or to stdout.
pub(crate) fn export(args: ExportArgs) -> Result<Exit> {
    match args.format {
        ExportFormat::Zip => archive::pack(&ExportArgs { run: chosen_run(&args.run), ..args }),
        ExportFormat::Markdown => markdown(&ExportArgs { run: chosen_run(&args.run), ..args }),
        _ => convert_history(&args),
    }
}

fn convert_history(args: &ExportArgs) -> Result<Exit> {
    let history = History::open(&args.run)?;
    let out = destination(args)?;
    let failed = || format!("failed to export {}", args.run.display());
    match &out {
        Some(path) => {
            write_atomically(path, |file| write(args, &history, &mut BufWriter::new(file)).with_context(failed))?
        }
        // `data()` is stdout.
        None => match write(args, &history, &mut BufWriter::new(data())) {
            Err(error) if is_broken_pipe(&error) => {}
            other => other.with_context(failed)?,
        },
    }
    Ok(Exit::Clean)
}

/// Writes the first violation of a run as a bug report.
fn markdown(args: &ExportArgs) -> Result<Exit> {
    let mut past = PastRun::open(&args.run)?;
    let history = History::open(&past.folder)?;
    // Check the history again, with the options that its header has recorded.
    let verdict = history.judge(&history.options()?)?;
    let Some(violation) = violations::violations(&verdict).first().copied() else {
        return Err(usage(format!("{} has no violation to report", args.run.display())));
    };

    // The plan alone can repeat a run that needs neither a script nor a description.
    let commands = match (&past.script, past.description()) {
        (None, None) => {
            let command = past.command(Path::new("plan.json"), past.executor);
            format!("{REPLAY}\n# or, if you only have plan.json\n{command}")
        }
        _ => REPLAY.to_owned(),
    };

    // The path of the description is relative to where the run began, so change to that folder while reading it.
    let original_dir = std::env::current_dir()?;
    let folder = past.folder.clone();
    // The argument is an output path that the call makes absolute. None is needed here, so it gets a dummy.
    let started = past.enter_working_directory(&mut original_dir.clone()).map(|()| started_commands(&past));
    std::env::set_current_dir(original_dir)?;

    let text = bug_report::markdown(&folder, (&history, &verdict), violation, &started?, &commands)?;
    match &args.out {
        Some(path) => write_atomically(path, |file| Ok(file.write_all(text.as_bytes())?))?,
        None => answer(&text)?,
    }
    Ok(Exit::Clean)
}

/// The commands of the daemons, the tests and the script, as far as the description is still there.
fn started_commands(past: &PastRun) -> Vec<String> {
    let mut lines = Vec::new();
    if let Ok(system) = past.system()
        && let Some(real) = system.real()
    {
        lines.extend(real.description.process.iter().filter_map(|daemon| command_line("daemon", &daemon.command)));
        if past.script.is_none() {
            lines.extend(real.description.test.iter().filter_map(|test| command_line("test", &test.command)));
        }
    }
    if let Some(script) = &past.script {
        lines.extend(command_line("script", &script.command));
    }

    lines.dedup();
    lines
}

/// A labelled command, quoted for a shell; `None` if it is empty.
fn command_line(label: &str, words: &[String]) -> Option<String> {
    if words.is_empty() {
        return None;
    }
    Some(format!("{label}: {}", Vec::from_iter(words.iter().map(|word| quoted(word))).join(" ")))
}

/// Writes a file that the user named, by way of a temporary draft, so that it is either complete or unchanged.
fn write_atomically(path: &Path, write: impl FnOnce(&mut File) -> Result<()>) -> Result<()> {
    let failed = || format!("failed to write {}", path.display());
    let mut draft = Draft::of(path).map_err(|error| match error.kind() {
        io::ErrorKind::InvalidInput => {
            usage(format!("{}: {error}; without --out, temblor writes to stdout", path.display()))
        }
        _ => anyhow::Error::from(error).context(failed()),
    })?;

    write(draft.file())?;
    draft.keep().with_context(failed)?;
    note(&format!("wrote {}", path.display()));
    Ok(())
}

/// Whether the reader of stdout has gone away, which is not an error.
fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}

/// Writes a history in the requested format.
fn write(args: &ExportArgs, history: &History, out: &mut (impl Write + Send)) -> Result<()> {
    let trace = || history.trace().map(open_regular).transpose().context("failed to open the trace");
    match args.format {
        ExportFormat::Csv => export::csv(history.bytes()?, frames(trace()?.as_ref())?, out)?,
        ExportFormat::Shiviz => export::shiviz(history.bytes()?, frames(trace()?.as_ref())?, out)?,
        ExportFormat::Perfetto => export::perfetto(history.bytes()?, frames(trace()?.as_ref())?, out)?,
        #[cfg(feature = "parquet")]
        ExportFormat::Parquet => export::parquet(history.bytes()?, frames(trace()?.as_ref())?, &mut *out)?,
        #[cfg(not(feature = "parquet"))]
        ExportFormat::Parquet => {
            let remedy = "install it with --features parquet, or use csv";
            return Err(usage(format!("this temblor was built without parquet; {remedy}")));
        }
        ExportFormat::JepsenEdn => export::edn::edn(history.bytes()?, out)?,
        ExportFormat::Jepsen => {
            // This format omits the ops that nodes report themselves, such as deliveries.
            let omitted = export::jepsen(|| history.bytes().map_err(io::Error::other), out)?;
            if omitted > 0 {
                let reports = counted(omitted, "report", "reports");
                note(&format!("omitted {reports} recorded by nodes; jepsen-edn includes them"));
            }
        }
        ExportFormat::Mermaid => out.write_all(mermaid(args, history)?.as_bytes())?,
        ExportFormat::Zip | ExportFormat::Markdown => unreachable!("it is not a history"),
    }
    Ok(out.flush()?)
}

/// The decompressed content of a trace, if there is one.
fn frames(trace: Option<&File>) -> io::Result<Option<impl io::Read>> {
    trace.map(unpacked).transpose()
}

/// Exports the first violation; a run without one is too large for a diagram.
fn mermaid(args: &ExportArgs, history: &History) -> Result<String> {
    let drawn = violations::first_as_mermaid(history)?;
    drawn.ok_or_else(|| {
        usage(format!("{} has no violation to draw; `temblor report` shows whole runs", args.run.display()))
    })
}

/// The file to write: the requested one or, for a binary format, one named after the run. `None` means stdout.
fn destination(args: &ExportArgs) -> Result<Option<PathBuf>> {
    let ending = match (args.format, &args.out) {
        (ExportFormat::Zip, None) => "zip",
        // `-` is a history on stdin, which has no name.
        (ExportFormat::Parquet, None) if args.run != Path::new("-") => "parquet",
        _ => return Ok(args.out.clone()),
    };

    let run = args.run.canonicalize().with_context(|| format!("failed to find {}", args.run.display()))?;
    let name = if run.is_file() { run.file_stem() } else { run.file_name() };
    Ok(Some(PathBuf::from(format!("{}.{ending}", name.unwrap_or_default().to_string_lossy()))))
}
