//! `temblor new system --test --server`: runs the user's suite once, and writes a description for the servers that it
//! starts.

use std::fmt::Write as _;

use anyhow::Result;

use super::launcher::{run_once, vacant_path};
use super::system::{
    SYSTEM_CAMPAIGN, common_files, fill_files, regressions_path, shell_word, split_command, target_folder, test_keys,
    toml_strings,
};
use super::write_all;
use crate::cli::args::NewSystemArgs;
use crate::cli::commands::{answer, note};
use crate::executor::processes::{SuiteServers, survey_suite};
use crate::host::exit::{Exit, usage};
use crate::host::text::{clipped, counted, harmless};
use crate::runner::execution::block_on;
use crate::testbed::launcher::{DataFolder, Pattern};

const DESCRIPTION: &str = include_str!("../../templates/launcher/suite.toml");
/// A suite's time limit is this multiple of the time that its trial run took.
const LIMIT_FACTOR: u64 = 5;
/// The shortest time limit of a suite, in minutes.
const LIMIT_MIN_MINUTES: u64 = 5;

pub(super) fn system(args: &NewSystemArgs) -> Result<Exit> {
    let patterns = &args.servers[..];
    let test = args
        .test
        .as_deref()
        .ok_or_else(|| usage("--server needs --launch or --test, the command that starts the servers"))?;
    for pattern in patterns {
        Pattern::parse(pattern).map_err(|why| usage(format!("--server {}: {why}", harmless(pattern))))?;
    }
    let folder = target_folder(args);
    let path = vacant_path(&folder, &args.name)?;

    note(&format!("running `{}` once, in a private copy of the project", harmless(test)));
    let survey = run_once(&folder, |logs, path| block_on(survey_suite(split_command(test), patterns, logs, path)))?;

    let mut keys = String::new();
    let mut listing = String::new();
    let mut names = Vec::new();
    for (pattern, servers) in patterns.iter().zip(&survey.servers) {
        let mut name = name_of(pattern);
        // Two patterns with the same program get a letter as a suffix.
        if names.contains(&name) {
            name += &format!("-{}", char::from(b'a' + (names.len() % 26) as u8));
        }
        keys += &role_keys(&name, names.is_empty(), pattern, servers);
        let starts = counted(servers.starts, "time", "times");
        let example = harmless(&servers.example.join(" "));
        writeln!(
            listing,
            "The suite started {name} {starts}, at most {} at once:\n  {}",
            servers.most,
            clipped(&example, 110)
        )?;
        names.push(name);
    }

    let limit = format!("limit = \"{}m\"", (LIMIT_FACTOR * survey.time.as_secs()).div_ceil(60).max(LIMIT_MIN_MINUTES));
    let values = [
        ("%SERVERS%", keys),
        (
            "%TEST%",
            test_keys(&folder, test)?.replace(&format!("\nlimit = \"{LIMIT_MIN_MINUTES}m\""), &format!("\n{limit}")),
        ),
        ("%NAME%", args.name.clone()),
        ("%REGRESSIONS%", regressions_path(&folder)?),
    ];
    write_all(&folder, fill_files(&common_files(DESCRIPTION, SYSTEM_CAMPAIGN), &values))?;

    let description = shell_word(&path);
    answer(&format!(
        "{listing}\nWrote {description}, which finds crashes and failed restarts.\n\
         To find more, see its comments on `survives`, `leader` and `fail-on`.\n\n\
         Run it first without faults, then search for bugs:\n\
         \x20 temblor run {description} --nemesis none\n\
         \x20 temblor run {description} --for 30m\n"
    ))?;
    Ok(Exit::Clean)
}

/// A name for the process, from the name of its program.
fn name_of(pattern: &str) -> String {
    let program = pattern.split_whitespace().next().and_then(|word| word.rsplit('/').next()).unwrap_or_default();
    let name = String::from_iter(program.to_lowercase().chars().take_while(|c| c.is_ascii_alphabetic() || *c == '-'));
    if name.starts_with(char::is_alphabetic) { name.trim_end_matches('-').to_owned() } else { "server".to_owned() }
}

/// The keys of the servers with one pattern. The first pattern is the top level, and each other one a role.
fn role_keys(name: &str, is_first: bool, pattern: &str, servers: &SuiteServers) -> String {
    let (table, prefix) =
        if is_first { Default::default() } else { (format!("\n[role.{name}]\n"), format!("role.{name}.")) };
    let data_folder = match servers.data_folder {
        Some(position) => format!("data-folder = \"{}\"", DataFolder::USUAL[position]),
        None => "# data-folder = \"--data-dir <path>\"".to_owned(),
    };
    let leader = if name == "etcd" {
        "leader = [\"became leader at term <term>\"]"
    } else {
        "# leader = [\"became leader in term <term>\"]"
    };
    format!(
        "{table}{:<45} # the most servers at once\n\n[[{prefix}process]]\nname = \"{name}\"\nstarted-as = {}\n\
         {data_folder:<45} # for disk faults\n{leader:<45} # what a new leader logs\n",
        format!("nodes = {}", servers.most),
        toml_strings(&[pattern.to_owned()]),
    )
}
