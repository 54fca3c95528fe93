//! `temblor new system --replicated-log`: a daemon that logs what it applies, or a library in an adapter.

use std::path::{Path, PathBuf};

use anyhow::Result;

use super::system::{argument, filled, list, placed, port};
use super::write_all;
use crate::cli::NewSystemArgs;
use crate::cli::commands::{answer, schema};
use crate::host::exit::Exit;
use crate::host::paths::seen_from;

const SHARED: &[(&str, &str, bool)] = &[
    ("campaign.toml", include_str!("../../templates/system/campaign.toml"), false),
    ("description.schema.json", schema::DESCRIPTION, false),
];
const DAEMON: &[(&str, &str, bool)] = &[("%NAME%.toml", include_str!("../../templates/log/daemon.toml"), false)];
const LIBRARY: &[(&str, &str, bool)] = &[
    ("%NAME%.toml", include_str!("../../templates/log/library.toml"), false),
    ("%NAME%-adapter.py", include_str!("../../templates/log/replica.py"), true),
    ("adapter.py", include_str!("../../../../systems/adapter.py"), false),
];

/// Creates the files, and prints what to do with them.
pub(super) fn system(NewSystemArgs { name, folder, command, .. }: &NewSystemArgs) -> Result<Exit> {
    let folder = folder.clone().unwrap_or_else(|| PathBuf::from(format!("{name}-test")));
    let (command, programs) = placed(command, &folder)?;
    let values = [
        ("%NAME%", name.clone()),
        ("%REGRESSIONS%", list(&[seen_from(&folder, Path::new("regressions"))?.display().to_string()])),
        ("%PROGRAMS%", list(&programs)),
        ("%COMMAND%", list(&command)),
        ("%PORT%", port(&command).unwrap_or(7000).to_string()),
    ];
    let fill = |text: &str| filled(text, &values);
    let files = if command.is_empty() { LIBRARY } else { DAEMON }.iter().chain(SHARED);
    write_all(&folder, files.map(|(file, text, is_program)| (fill(file), fill(text), *is_program)).collect())?;
    let [description, source, venv] =
        [LIBRARY[0].0, LIBRARY[1].0, ".venv"].map(|file| argument(&folder.join(fill(file))));
    let advice = if command.is_empty() {
        format!(
            "{source} is a working example for PySyncObj.\nReplace its calls with those of your library, or try it as it is:\n  python3 -m venv {venv} && {venv}/bin/pip install pysyncobj"
        )
    } else {
        format!("Edit the patterns in {description} to match your program's log lines.")
    };
    answer(&format!(
        "{advice}\n\n\
         Run it first without faults, then search for bugs:\n\
         \x20 temblor run {description} --nemesis none\n\
         \x20 temblor run {description} --for 10m\n"
    ))?;
    Ok(Exit::Clean)
}
