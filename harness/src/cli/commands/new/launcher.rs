//! `temblor new system --launch`: runs the user's launcher once, and writes a description for the servers that it
//! starts.

mod servers;

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf, absolute};
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::system::{
    SYSTEM_CAMPAIGN, adapter, common_files, fill_files, regressions_path, relocate_path, shell_word, split_command,
    target_folder, test_keys, toml_strings,
};
use super::write_all;
use crate::cli::args::{AdapterLanguage, NewSystemArgs};
use crate::cli::commands::{answer, note};
use crate::executor::processes::{Survey, survey};
use crate::host::exit::{Exit, usage};
use crate::host::text::{abridged, and_listed, clipped, counted, harmless};
use crate::runner::execution::block_on;
use crate::systems::daemons::{SYSTEM_PATH, files_of, node_name};
use servers::{Group, groups};

const DESCRIPTION: &str = include_str!("../../templates/launcher/description.toml");
const ETCD: &str = include_str!("../../templates/launcher/etcd.toml");
const PORT_CHECK: &str = include_str!("../../templates/launcher/port-check.toml");
/// A launcher that takes longer than this gets an explicit `limit`.
const SLOW_LAUNCH: Duration = Duration::from_secs(15);

/// The client that checks the servers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Client<'a> {
    Test(&'a str),
    /// The bundled adapter of etcd.
    Etcd,
    /// Only a check of their ports, until the user completes the adapter.
    Missing,
}

pub(super) fn system(args: &NewSystemArgs, launch: &str) -> Result<Exit> {
    let folder = target_folder(args);
    let path = vacant_path(&folder, &args.name)?;
    let command = split_command(launch);
    note(&format!("running `{}` once, in a private copy of the project", harmless(launch)));
    let survey =
        run_once(&folder, |logs, path| block_on(survey(command.clone(), &std::env::current_dir()?, logs, path)))?;
    // `survey.listeners` has each program that listened during that trial run.
    let (servers, others) = split_servers_from_helpers(groups(&survey.listeners), &args.servers)?;

    let client = match args.test.as_deref() {
        Some(test) => Client::Test(test),
        None if servers[0].name == "etcd" && servers[0].ports().is_some() => Client::Etcd,
        None => Client::Missing,
    };
    let values = [
        ("%LAUNCHER%", launcher_keys(&command, &folder, &survey)?),
        ("%SERVERS%", servers.iter().enumerate().map(|(at, group)| role_keys(at, group, client)).collect()),
        ("%CLIENT%", client_keys(client, &folder, &servers[0], &args.name)?),
        ("%NAME%", args.name.clone()),
        ("%REGRESSIONS%", regressions_path(&folder)?),
        ("sys.argv[1], %PORT%  # this machine's address, not localhost", "sys.argv[1], int(sys.argv[2])".to_owned()),
    ];

    let mut files = common_files(DESCRIPTION, SYSTEM_CAMPAIGN).to_vec();
    match client {
        Client::Test(_) => {}
        Client::Etcd => {
            let adapter_files =
                files_of("etcd").filter(|(file, _)| !file.contains("admin") && !file.contains("replicas"));
            files.extend(adapter_files.map(|(file, text)| (file, text, text.starts_with("#!"))));
        }
        Client::Missing => files.extend(adapter(AdapterLanguage::Python).files),
    }
    write_all(&folder, fill_files(&files, &values))?;

    answer(&format!("{}\n{}", listing(&servers, &others), next_steps(&path, client, &args.name)))?;
    Ok(Exit::Clean)
}

/// The path of the new description. It is checked before the user has to wait for a command.
pub(super) fn vacant_path(folder: &Path, name: &str) -> Result<PathBuf> {
    let path = folder.join(format!("{name}.toml"));
    if path.exists() {
        return Err(usage(format!(
            "{} already exists and will not be overwritten; choose another directory",
            path.display()
        )));
    }
    Ok(path)
}

/// Calls `survey` with a temporary folder for its machine's files, inside `folder`, and with the `PATH` for its
/// command.
pub(super) fn run_once<T>(folder: &Path, survey: impl FnOnce(&Path, String) -> Result<T>) -> Result<T> {
    let is_new = !folder.exists();
    fs::create_dir_all(folder).with_context(|| format!("failed to create {}", folder.display()))?;
    let logs = tempfile::Builder::new().prefix(".launch-").tempdir_in(absolute(folder)?)?;
    let path = format!("{}:{SYSTEM_PATH}", std::env::var("PATH").unwrap_or_default());
    let survey = survey(logs.path(), path);
    drop(logs);
    if is_new {
        fs::remove_dir(folder)?;
    }
    survey
}

/// Splits the groups into servers and others. Without the user's choice, a single program beside a cluster is a helper.
fn split_servers_from_helpers(groups: Vec<Group>, chosen: &[String]) -> Result<(Vec<Group>, Vec<Group>)> {
    let is_named = |group: &Group, name: &String| {
        let words = || group.patterns[0].split(' ').take(2);
        group.name == *name || words().any(|word| Some(word) == name.rsplit('/').next())
    };
    if let Some(name) = chosen.iter().find(|name| !groups.iter().any(|group| is_named(group, name))) {
        let known = and_listed(groups.iter().map(|group| &*group.name));
        return Err(usage(format!("--server {name}: no such program listened, only {known}")));
    }
    let has_cluster = groups[0].servers.len() > 1;
    Ok(groups.into_iter().partition(|group| match chosen {
        [] => group.servers.len() > 1 || !has_cluster,
        _ => chosen.iter().any(|name| is_named(group, name)),
    }))
}

fn launcher_keys(command: &[String], folder: &Path, survey: &Survey) -> Result<String> {
    let mut keys = format!("launcher.command = [{}]\n", toml_strings(command));
    writeln!(keys, "launcher.folder = {}", toml_strings(&[relocate_path(folder, ".")?]))?;
    if survey.has_exited {
        keys += "launcher.wait = \"exit\"\n";
    }
    if survey.time > SLOW_LAUNCH {
        writeln!(keys, "launcher.limit = \"{}s\"", 4 * survey.time.as_secs())?;
    }
    Ok(keys)
}

/// The TOML keys of one group of servers. The first group is the top level, and each other one a role.
fn role_keys(position: usize, group: &Group, client: Client<'_>) -> String {
    let role = if position == 0 { String::new() } else { format!("role.{}.", group.name) };
    let mut keys = if position == 0 { String::new() } else { format!("\n[role.{}]\n", group.name) };
    keys += &format!("nodes = {}\n", group.servers.len());
    if position > 0 || client != Client::Etcd {
        keys += &port_check(group).map_or(String::new(), |check| format!("ready = {check}\n"));
    }

    let patterns = toml_strings(&group.patterns);
    let patterns = if group.patterns.len() == 1 { patterns } else { format!("[{patterns}]") };
    keys += &format!("\n[[{role}process]]\nname = \"{}\"\nstarted-as = {patterns}\n", group.name);
    if let Some(ports) = group.ports() {
        keys += &format!("{:<41} # {{port}} on each node\n", format!("ports = {ports:?}"));
    }
    keys + if client == Client::Etcd && position == 0 {
        "leader = [\"became leader at term <term>\"]\n"
    } else {
        "# leader = [\"became leader in term <term>\"]     # what a server logs when it becomes leader\n\
         # on-restart.remove = [\"--bootstrap\"]           # arguments that are only right for the first start\n"
    }
}

/// A command that succeeds on a node of this group while its server accepts connections.
fn port_check(group: &Group) -> Option<String> {
    let first_ip = |server: &servers::Server| server.addresses.first().map(|address| address.ip());
    let hosts = Vec::from_iter(group.servers.iter().filter_map(first_ip).map(|ip| match ip.is_unspecified() {
        true => "127.0.0.1".to_owned(),
        false => ip.to_string(),
    }));
    // Servers may share a port and differ in their addresses.
    let host = match hosts.iter().all(|host| *host == hosts[0]) {
        true => hosts[0].clone(),
        false => format!("$(set -- {}; echo ${{{{number}}}})", hosts.join(" ")),
    };
    group.ports().map(|_| format!("[\"bash\", \"-c\", \"exec 3<>/dev/tcp/{host}/{{port}}\"]"))
}

fn client_keys(client: Client<'_>, folder: &Path, main: &Group, name: &str) -> Result<String> {
    Ok(match client {
        Client::Test(test) => {
            let keys = test_keys(folder, test)?;
            ["before", "during", "after"].map(|when| format!("[[test]]\nwhen = \"{when}\"\n{keys}\n")).join("\n")
        }
        Client::Etcd => ETCD.to_owned(),
        Client::Missing => {
            let check = port_check(main)
                // Without a known port, any listening socket will do: `0A` is the state LISTEN.
                .unwrap_or_else(|| "[\"grep\", \"-q\", \" 0A \", \"/proc/net/tcp\", \"/proc/net/tcp6\"]".to_owned());
            PORT_CHECK.replace("%CHECK%", &check).replace("%NAME%", name)
        }
    })
}

/// Which programs listened where, and where they will run.
fn listing(servers: &[Group], others: &[Group]) -> String {
    let mut text = String::new();
    for (position, group) in servers.iter().chain(others).enumerate() {
        for (server, number) in group.servers.iter().zip(1..) {
            let node = match position {
                0 => node_name("node", number),
                _ if position < servers.len() => node_name(&group.name, number),
                _ => "-".to_owned(),
            };
            let addresses = Vec::from_iter(server.addresses.iter().map(ToString::to_string)).join(", ");
            let mut words = server.command.clone();
            words[0] = servers::file_name(&words[0]).to_owned();
            let command = clipped(&harmless(&words.join(" ")), 70);
            text += &format!("  {node:<4}  {command}\n        listens on {}\n", abridged(&addresses, 60));
        }
    }
    let count = counted(servers.iter().map(|group| group.servers.len()).sum::<usize>(), "server", "servers");
    let helpers = if others.is_empty() {
        ""
    } else {
        "\nPrograms marked - stay with the launcher; --server makes one a server.\n"
    };
    format!("The launcher started {count}:\n{text}{helpers}")
}

fn next_steps(path: &Path, client: Client<'_>, name: &str) -> String {
    let description = shell_word(path);
    let how_checked = match client {
        Client::Test(_) => "which runs your test on them.".to_owned(),
        Client::Etcd => "with temblor's adapter for etcd.".to_owned(),
        Client::Missing => format!(
            "which finds crashes and failed restarts.\nTo check your data too, complete {name}-adapter.py or add a [[test]]."
        ),
    };
    format!(
        "Wrote {description}, {how_checked}\n\n\
         Run it first without faults, then search for bugs:\n\
         \x20 temblor run {description} --nemesis none\n\
         \x20 temblor run {description} --for 10m\n"
    )
}
