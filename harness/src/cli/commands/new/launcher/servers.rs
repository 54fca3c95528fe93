//! Finds the servers among the programs that listened during a trial run of a launcher, and the `started-as` patterns
//! that tell them apart.
//!
//! For example, three processes `redis-server --port 7001` to `7003` form one group, with the pattern
//! `redis-server --port 700<number>`. The `lineage` of a listener has the pid and command of the process itself, and
//! then those of its ancestors.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use crate::testbed::launcher::{Listener, Pattern, is_interpreter, tokens};

/// Programs that start a server and then read its files. They have to run on its node.
const CONTROL_PROGRAMS: [&str; 1] = ["pg_ctl"];
/// The endings of files that say what an interpreter or a virtual machine runs.
const SCRIPT_ENDINGS: [&str; 8] = [".py", ".js", ".mjs", ".ts", ".rb", ".pl", ".php", ".jar"];
/// Ports from here on may be the kernel's choice, and then differ from run to run.
const FIRST_EPHEMERAL_PORT: u16 = 32_768;

#[derive(Clone, Debug)]
pub(super) struct Server {
    pub command: Vec<String>,
    pub addresses: Vec<SocketAddr>,
}

/// The servers that run the same program, in the order of their nodes.
#[derive(Clone, Debug)]
pub(super) struct Group {
    pub name: String,
    pub servers: Vec<Server>,
    /// The values of `started-as`: one for all, or one for each.
    pub patterns: Vec<String>,
}

/// The groups of all programs that listen, the largest first.
pub(super) fn groups(listeners: &[Listener]) -> Vec<Group> {
    let mut by_pid: BTreeMap<i32, Server> = BTreeMap::new();
    for listener in listeners {
        let (pid, command) = server_of(listener, listeners);
        let server = by_pid.entry(*pid).or_insert(Server { command: command.clone(), addresses: Vec::new() });
        server.addresses.extend(&listener.addresses);
        server.addresses.sort_by_key(SocketAddr::port);
    }

    let mut by_name: BTreeMap<String, Vec<Server>> = BTreeMap::new();
    for server in by_pid.into_values() {
        by_name.entry(name_of(&server.command)).or_default().push(server);
    }
    let mut groups = Vec::from_iter(by_name.into_iter().map(|(name, servers)| Group::new(name, servers)));
    groups.sort_by_key(|group| std::cmp::Reverse(group.servers.len()));
    groups
}

/// The process that has to run on a listener's node: the listener itself, or an ancestor that manages only this one, as
/// Patroni manages postgres.
fn server_of<'a>(listener: &'a Listener, listeners: &[Listener]) -> &'a (i32, Vec<String>) {
    let name = name_of(&listener.lineage[0].1);
    let is_manager = |(pid, command): &&(i32, Vec<String>)| {
        let same_program = listeners.iter().filter(|other| name_of(&other.lineage[0].1) == name);
        let started_count =
            same_program.filter(|other| other.lineage[1..].iter().any(|(ancestor, _)| ancestor == pid)).count();
        let listens_itself = listeners.iter().any(|other| other.lineage[0].0 == *pid);
        CONTROL_PROGRAMS.contains(&file_name(&command[0])) || listens_itself && started_count == 1
    };
    // Leave out the launcher itself, which is the last ancestor.
    let ancestors = listener.lineage.get(1..listener.lineage.len() - 1).unwrap_or_default();
    ancestors.iter().rfind(is_manager).unwrap_or(&listener.lineage[0])
}

/// The name of the program, or of the script that it runs.
fn name_of(command: &[String]) -> String {
    let is_script = |word: &&String| {
        is_interpreter(&command[0]) && !word.starts_with('-') || word.ends_with(".jar") && !word.contains(':')
    };
    let program = file_name(command[1..].iter().find(is_script).unwrap_or(&command[0]));
    let stem = SCRIPT_ENDINGS.iter().find_map(|ending| program.strip_suffix(ending)).unwrap_or(program);
    stem.replace(|c: char| !c.is_ascii_alphanumeric(), "-")
}

impl Group {
    fn new(name: String, mut servers: Vec<Server>) -> Self {
        servers.sort_by_key(|server| server.addresses.first().copied().map(|address| (address.port(), address.ip())));
        let words = Vec::from_iter(servers.iter().map(|server| tokens(server.command.iter().map(String::as_str))));
        let patterns = [numbered_pattern(&words), pattern_per_server(&words)]
            .into_iter()
            .flatten()
            .find_map(|patterns| Some((node_order(&patterns, &servers)?, patterns)));
        match patterns {
            Some((order, patterns)) => {
                Self { name, servers: order.into_iter().map(|at| servers[at].clone()).collect(), patterns }
            }
            // No pattern tells these servers apart, so a run assigns them in the order in which they start.
            None => Self { name, patterns: vec![pattern(&words, 0, None)], servers },
        }
    }

    /// The first port of each server, unless they may change from run to run or are not tied to nodes.
    pub(super) fn ports(&self) -> Option<Vec<u16>> {
        let ports =
            self.servers.iter().map(|server| Some(server.addresses.first()?.port())).collect::<Option<Vec<_>>>()?;
        let lowest = *ports.iter().min()?;
        let highest = *ports.iter().max()?;
        // Even high ports were chosen deliberately if they lie close together.
        (highest < FIRST_EPHEMERAL_PORT || ports.len() > 1 && usize::from(highest - lowest) <= 100 * ports.len())
            .then_some(ports)
    }
}

/// For each node, the position of the only server that the patterns give it.
fn node_order(patterns: &[String], servers: &[Server]) -> Option<Vec<usize>> {
    let patterns = patterns.iter().map(|text| Pattern::parse(text).ok()).collect::<Option<Vec<_>>>()?;
    let mut order = BTreeMap::new();
    for (at, Server { command, .. }) in servers.iter().enumerate() {
        let mut numbers = patterns
            .iter()
            .zip(1..)
            .filter_map(|(pattern, nth)| pattern.find(&command[0], &command[1..]).map(|number| number.unwrap_or(nth)));
        order.insert(numbers.next()?, at);
    }
    order.keys().copied().eq(1..=servers.len()).then(|| order.into_values().collect())
}

/// One pattern, if some argument counts the servers from 1.
fn numbered_pattern(commands: &[Vec<&str>]) -> Option<Vec<String>> {
    if commands.len() < 2 {
        return None;
    }
    for (at, word) in commands[0].iter().enumerate().skip(1).filter(|(_, word)| is_plain(word)) {
        let word = stable_part(word);
        // The number may be the end of a longer one, as in the ports 7001 to 7003.
        for (begin, _) in word.match_indices(|c: char| c.is_ascii_digit()) {
            let before = &word[..begin];
            let after = word[begin..].trim_start_matches(|c: char| c.is_ascii_digit());

            let numbers = BTreeSet::from_iter(commands.iter().filter_map(|words| number_in(words, before, after)));
            if numbers.into_iter().eq(1..=commands.len()) {
                return Some(vec![pattern(commands, 0, Some((at, format!("{before}<number>{after}"))))]);
            }
        }
    }
    None
}

/// The number between these two texts, in the first argument that has one.
fn number_in(words: &[&str], before: &str, after: &str) -> Option<usize> {
    let middles = words.iter().filter_map(|word| stable_part(word).strip_prefix(before)?.strip_suffix(after));
    middles.filter(|digits| !digits.starts_with('0')).find_map(|digits| digits.parse().ok())
}

/// One pattern for each server, if each has an argument of its own.
fn pattern_per_server(commands: &[Vec<&str>]) -> Option<Vec<String>> {
    if commands.len() < 2 {
        return None;
    }
    (0..commands.len())
        .map(|server| Some(pattern(commands, server, Some(unique_argument(commands, server)?))))
        .collect()
}

/// An argument that only this server has, with its position. A port that may be random is the last choice.
fn unique_argument(commands: &[Vec<&str>], server: usize) -> Option<(usize, String)> {
    let others = commands.iter().enumerate().filter(|(other, _)| *other != server);
    let words_of_others = BTreeSet::from_iter(others.flat_map(|(_, words)| words).map(|word| stable_part(word)));

    let words = commands[server].iter().map(|word| stable_part(word)).enumerate().skip(1);
    let unique = words.filter(|(_, word)| is_plain(word) && !word.starts_with('-') && !words_of_others.contains(word));
    let (at, word) = unique.min_by_key(|(_, word)| ends_with_ephemeral_port(word))?;
    Some((at, word.to_owned()))
}

fn ends_with_ephemeral_port(word: &str) -> bool {
    word.rsplit(':').next().and_then(|port| port.parse().ok()) >= Some(FIRST_EPHEMERAL_PORT)
}

/// The pattern for one server: its program, what all of them do, and its own argument with that one's option.
fn pattern(commands: &[Vec<&str>], server: usize, unique: Option<(usize, String)>) -> String {
    let words = &commands[server];
    let mut parts = BTreeMap::from([(0, file_name(words[0]).to_owned())]);

    let shared_positions = (1..words.len()).filter(|at| commands.iter().all(|other| other.contains(&words[*at])));
    let telling_positions = shared_positions.filter(|at| says_what_runs(words[*at], words[at - 1]));
    parts.extend(telling_positions.take(2).map(|at| (at, file_name(words[at]).to_owned())));

    if let Some((at, word)) = unique {
        if words[at - 1].starts_with('-') && is_plain(words[at - 1]) {
            parts.insert(at - 1, words[at - 1].to_owned());
        }
        parts.insert(at, word);
    }
    Vec::from_iter(parts.into_values()).join(" ")
}

/// Whether an argument that follows `previous_word` says what a program does: a script, a module or a subcommand.
fn says_what_runs(word: &str, previous_word: &str) -> bool {
    if !is_plain(word) || word.starts_with('-') || word.contains(':') {
        return false;
    }
    let is_script = SCRIPT_ENDINGS.iter().any(|ending| word.ends_with(ending));
    let is_subcommand = word == "start" || !previous_word.starts_with('-') && !word.contains('/');
    is_script || is_subcommand || previous_word == "-m"
}

/// An argument without the part that may differ from run to run, such as a temporary directory.
fn stable_part(word: &str) -> &str {
    let Some(relative) = word.strip_prefix('/') else { return word };
    let in_project =
        std::env::current_dir().ok().and_then(|folder| word.strip_prefix(folder.to_str()?)?.strip_prefix('/'));
    // Outside the project, drop the first two components, as in `/tmp/tmp.a1b2/`.
    in_project.unwrap_or_else(|| relative.splitn(3, '/').last().unwrap_or(relative))
}

/// Whether a word can stand in a pattern as it is.
fn is_plain(word: &str) -> bool {
    !word.is_empty() && !word.contains(|c: char| c.is_whitespace() || c.is_control() || "<>{}".contains(c))
}

pub(super) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::{Listener, groups};

    /// The patterns for listeners, each of which is a line: its port, and its lineage from itself up, as
    /// `pid command < pid command`.
    fn patterns(lines: &str) -> String {
        let process = |text: &str| {
            let mut words = text.split_whitespace();
            (words.next().unwrap().parse().unwrap(), words.map(str::to_owned).collect())
        };
        let listener = |line: &str| {
            let (port, lineage) = line.trim().split_once(' ').unwrap();
            let lineage = lineage.split('<').chain(["2 launcher"]).map(process).collect();
            Listener { lineage, addresses: vec![([127, 0, 0, 1], port.parse().unwrap()).into()] }
        };
        let groups = groups(&Vec::from_iter(lines.lines().map(listener)));
        Vec::from_iter(groups.iter().map(|group| format!("{}: {}", group.name, group.patterns.join(", ")))).join("; ")
    }

    #[test]
    fn servers_are_told_apart_by_an_argument_that_stays_the_same() {
        for (lines, expected) in [
            (
                "2379 5 bin/etcd --name infra1 < 4 goreman\n22379 6 bin/etcd --name=infra2 < 4 goreman\n8555 4 goreman",
                "etcd: etcd --name infra<number>; goreman: goreman",
            ),
            (
                "30001 5 redis-server --port 30001\n30002 6 redis-server --port 30002",
                "redis-server: redis-server --port 3000<number>",
            ),
            (
                "7000 5 python3 -u ./kv.py serve 0\n7001 6 python3 -u ./kv.py serve 1",
                "kv: python3 kv.py serve 0, python3 kv.py serve 1",
            ),
            ("80 5 db -d /tmp/tmp.x1/n2/data\n81 6 db -d /tmp/tmp.x1/n1/data", "db: db -d n<number>/data"),
            (
                "5433 7 postgres -D a < 5 pg_ctl -D a -w start\n5434 8 postgres -D b < 6 pg_ctl -D b -w start",
                "pg-ctl: pg_ctl -D a start, pg_ctl -D b start",
            ),
            (
                "8008 5 patroni 1.yml\n5432 7 postgres < 5 patroni 1.yml\n8009 6 patroni 2.yml",
                "patroni: patroni <number>.yml",
            ),
            ("80 5 db\n81 6 db", "db: db"),
        ] {
            assert_eq!(patterns(lines), expected);
        }
    }
}
