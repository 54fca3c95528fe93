//! `temblor new system` for a replicated log, a broadcast, a broker, a work queue, an election or a singleton. Daemons
//! are checked from their log lines.

use std::path::{Path, PathBuf};

use anyhow::Result;

use super::system::{fill_template, port, relocate_command, shell_word, toml_strings};
use super::write_all;
use crate::cli::args::{NewSystemArgs, Protocol};
use crate::cli::commands::{answer, schema};
use crate::host::exit::Exit;
use crate::host::paths::seen_from;

/// Files to create: the name and the text of each, and whether it is executable.
type Templates = &'static [(&'static str, &'static str, bool)];

const SHARED: Templates = &[
    ("campaign.toml", include_str!("../../templates/system/campaign.toml"), false),
    ("description.schema.json", schema::DESCRIPTION, false),
];
const DAEMON: Templates = &[("%NAME%.toml", include_str!("../../templates/log/daemon.toml"), false)];
const ELECTION: Templates = &[("%NAME%.toml", include_str!("../../templates/log/election.toml"), false)];
const BROADCAST: Templates = &[("%NAME%.toml", include_str!("../../templates/log/broadcast.toml"), false)];
const BROKER: Templates = &[
    ("%NAME%.toml", include_str!("../../templates/log/broker.toml"), false),
    ("publish.sh", include_str!("../../templates/log/publish.sh"), true),
];
const WORK_QUEUE: Templates = &[
    ("%NAME%.toml", include_str!("../../templates/log/work_queue.toml"), false),
    ("produce.sh", include_str!("../../templates/log/produce.sh"), true),
];
const SINGLETON: Templates = &[("%NAME%.toml", include_str!("../../templates/log/singleton.toml"), false)];
const LIBRARY: Templates = &[
    ("%NAME%.toml", include_str!("../../templates/log/library.toml"), false),
    ("%NAME%-adapter.py", include_str!("../../templates/log/replica.py"), true),
    ("adapter.py", include_str!("../../../../systems/adapter.py"), false),
];

/// Creates the files, and prints what to do with them.
pub(super) fn system(NewSystemArgs { name, folder, command, .. }: &NewSystemArgs, protocol: Protocol) -> Result<Exit> {
    let folder = folder.clone().unwrap_or_else(|| PathBuf::from(format!("{name}-test")));
    let (command, programs) = relocate_command(command, &folder)?;
    let default_port = if protocol == Protocol::Broker { 1883 } else { 7000 };
    let values = [
        ("%NAME%", name.clone()),
        ("%REGRESSIONS%", toml_strings(&[seen_from(&folder, Path::new("regressions"))?.display().to_string()])),
        ("%PROGRAMS%", toml_strings(&programs)),
        ("%COMMAND%", toml_strings(&command)),
        ("%PORT%", port(&command).unwrap_or(default_port).to_string()),
    ];
    let fill = |text: &str| fill_template(text, &values);

    let protocol_files = match protocol {
        Protocol::ReplicatedLog if command.is_empty() => LIBRARY,
        Protocol::ReplicatedLog => DAEMON,
        Protocol::Broadcast => BROADCAST,
        Protocol::Broker => BROKER,
        Protocol::Election => ELECTION,
        Protocol::WorkQueue => WORK_QUEUE,
        Protocol::Singleton => SINGLETON,
    };
    let files = protocol_files.iter().chain(SHARED);
    write_all(&folder, files.map(|(file, text, is_program)| (fill(file), fill(text), *is_program)).collect())?;

    let [description, source, venv, publisher] =
        [LIBRARY[0].0, LIBRARY[1].0, ".venv", BROKER[1].0].map(|file| shell_word(&folder.join(fill(file))));
    let advice = if command.is_empty() {
        format!(
            "{source} is a working example for PySyncObj.\nReplace its calls with those of your library, or try it as it is:\n  python3 -m venv {venv} && {venv}/bin/pip install pysyncobj"
        )
    } else if protocol == Protocol::Broker {
        format!(
            "These two files are a working example for MQTT. Put in your broker's clients:\n\
             \x20 {description}   the port, the subscriber, and what the broker promises\n\
             \x20 {publisher}   how a message is published"
        )
    } else if protocol == Protocol::WorkQueue {
        let producer = shell_word(&folder.join(WORK_QUEUE[1].0));
        format!(
            "These two files are a working example for a list in Redis. Put in your queue:\n\
             \x20 {description}   the server, and the line that a worker logs for each job\n\
             \x20 {producer}   how a job is enqueued; use your library if it has its own format"
        )
    } else if protocol == Protocol::Singleton {
        format!(
            "{description} starts Redis as the server. Put in yours, and edit the patterns to match your log lines."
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
