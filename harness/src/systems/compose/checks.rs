//! Chooses the readiness check for each node that is imported from a Compose file: its Docker health check, or else a
//! connection to its port. If the user gave no `--test`, the same checks also serve as the tests.
//!
//! The results are lines of the description, such as `ready = { port = 5432, limit = "90s" }`.

use super::host_files::HostFiles;
use super::notes::{Level, Notes};
use super::ports;
use super::project::Project;
use super::roles::{Node, Role};
use super::service::{Health, Service};
use super::texts::{Replacements, is_in_list, toml_string};
use crate::host::text::seconds;

/// The time allowed for a node to get ready, as a TOML key.
const READY_LIMIT: &str = "limit = \"90s\"";

/// The user's `--test`, which generates the load and checks the results. The importer builds the tests from it.
#[derive(Debug)]
pub(crate) enum Workload {
    /// The service with this name.
    Service(String),
    /// A command on the host, as the keys of a test.
    Command(String),
    /// No `--test` was given, so the readiness checks serve as tests.
    Checks,
}

/// The checks of one role.
#[derive(Debug)]
pub(super) struct Checks<'a> {
    pub role: &'a Role<'a>,
    /// The `ready = ...` line of each node. The line is empty if the node can't be checked.
    pub ready_lines: Vec<String>,
    /// The command of each node's health check, in TOML.
    commands: Vec<Option<String>>,
    /// The port on which each node most likely serves.
    ports: Vec<Option<u16>>,
}

impl Workload {
    pub(crate) fn service(&self) -> Option<&str> {
        if let Workload::Service(name) = self { Some(name) } else { None }
    }
}

impl<'a> Checks<'a> {
    /// Chooses a check for each node of `role`. `addresses` replaces fixed IP addresses in commands with placeholders.
    pub(super) fn new(
        project: &Project,
        role: &'a Role<'a>,
        addresses: &Replacements,
        host_files: &HostFiles,
        notes: &mut Notes,
    ) -> Self {
        let ports = Vec::from_iter(role.nodes.iter().map(|node| ports::likeliest_port(project, node)));
        let mut health_commands = Vec::new();
        for (node, port) in role.nodes.iter().zip(&ports) {
            let uses_health_check = health_keys(project, node.service, addresses, *port).is_some();
            health_commands.push(if uses_health_check { health_command(node.service, host_files) } else { None });
        }

        // Checks that differ only in the node's host name (`hosts[0]`) become one check, by one more replacement that
        // puts `{host}` in place of the name.
        let with_host_placeholder =
            Vec::from_iter(role.nodes.iter().map(|node| addresses.with(&node.hosts[0], "{host}")));
        let literal = vec![addresses.clone(); role.nodes.len()];
        let differ_only_in_host = !are_equal(&commands_as_toml(&health_commands, &literal))
            && are_equal(&commands_as_toml(&health_commands, &with_host_placeholder));
        let replacements = if differ_only_in_host { with_host_placeholder } else { literal };

        let mut ready_lines = Vec::new();
        for ((node, replacements), port) in role.nodes.iter().zip(&replacements).zip(&ports) {
            let keys = health_keys(project, node.service, replacements, *port);
            note_guesses(node, keys.as_deref(), *port, notes);
            ready_lines.push(match (keys, port) {
                (Some(keys), _) => {
                    // `in` names the container to run in. `healthcheck = true` takes omitted keys from its image.
                    format!("ready = {{ in = {}, healthcheck = true{keys}, {READY_LIMIT} }}\n", toml_string(&role.name))
                }
                (None, Some(port)) => format!("ready = {{ port = {port}, {READY_LIMIT} }}\n"),
                (None, None) => String::new(),
            });
        }
        Self { role, ready_lines, commands: commands_as_toml(&health_commands, &replacements), ports }
    }

    /// The `ready` line, if all nodes of the role have the same one.
    pub(crate) fn common(&self) -> Option<&str> {
        are_equal(&self.ready_lines).then(|| &*self.ready_lines[0])
    }

    /// The keys of a test that runs the health check `in` the role's container: `on` all nodes if they have the same
    /// check, else on the first.
    fn test_keys(&self) -> Option<String> {
        let command = self.commands[0].as_ref()?;
        let role = &self.role.name;
        let subset = if are_equal(&self.commands) { "all" } else { "first" };
        Some(format!("on = \"{role}.{subset}\"\nin = \"{role}\"\ncommand = {command}\n{READY_LIMIT}\n"))
    }
}

/// Writes each node's command as a TOML array, after applying that node's replacements.
fn commands_as_toml(commands: &[Option<Vec<String>>], replacements: &[Replacements]) -> Vec<Option<String>> {
    replacements.iter().zip(commands).map(|(replacements, words)| Some(replacements.list(words.as_ref()?))).collect()
}

/// The keys of `ready` that configure a service's health check, each after a comma, as in
/// `, shell = "pg_isready", retries = 0`. Returns `None` if no health check is used.
fn health_keys(project: &Project, service: &Service, replacements: &Replacements, port: Option<u16>) -> Option<String> {
    let is_awaited = project.awaits_health(service);
    let image_defaults = Health::default();
    let check = match &service.health {
        // A check that another service awaits is kept even if it always passes, since that is a way to wait for its
        // interval. A check without a command uses the image's command.
        Some(check) if is_awaited || check.command.is_empty() => check,
        Some(_) => fallible_health_check(service)?,
        // The image's own check is used only if it is awaited, or if there is no port to probe.
        None if !service.disables_health_check && (is_awaited || port.is_none()) => &image_defaults,
        None => return None,
    };

    // `text` and `list` apply the replacements and quote for TOML. The port is for an image without a check.
    let mut keys = match check.command.last() {
        Some(script) if check.is_script => format!(", shell = {}", replacements.text(script)),
        Some(_) => format!(", command = {}", replacements.list(&check.command)),
        None => port.map(|port| format!(", port = {port}")).unwrap_or_default(),
    };
    // `times` has the check's durations, such as `interval`.
    keys.extend(check.times.iter().map(|(key, us)| format!(", {key} = \"{}s\"", seconds(*us))));

    // Compose gives up on an unhealthy service only if another one waits for it. With 0, failures are tolerated.
    let retries = if is_awaited { check.retries } else { Some(0) };
    if let Some(count) = retries {
        keys += &format!(", retries = {count}");
    }
    Some(keys)
}

/// Reports what was guessed or dropped about a node's check. `keys` is the result of [`health_keys`].
fn note_guesses(node: &Node, keys: Option<&str>, port: Option<u16>, notes: &mut Notes) {
    let name = &node.service.name;
    let health_check = node.service.health.as_ref().filter(|check| !check.command.is_empty());
    if health_check.is_some() && keys.is_none() {
        notes.add(Level::Dropped, name, "healthcheck (it can't fail)");
    }
    for sidecar in node.sidecars.iter().filter(|sidecar| sidecar.health.is_some()) {
        notes.add(Level::Dropped, &sidecar.name, "healthcheck (a node uses only its first process's check)");
    }

    // For a node without a usable check of its own, `keys` means that the image's check is tried first.
    let why = if keys.is_some() { "unless its image has a HEALTHCHECK" } else { "because it has no health check" };
    match (health_check, port) {
        (Some(Health { times, .. }), _) if keys.is_some() => {
            if !times.contains_key("start-period") && times.get("interval").is_none_or(|us| *us >= 30_000_000) {
                let text = "as in Docker, its first health check waits for the interval (30 s by default). A shorter \
                            `ready.interval` makes each run faster";
                notes.add(Level::Guessed, name, text);
            }
        }
        (_, Some(port)) => {
            notes.add(Level::Guessed, name, format!("ready when port {port} accepts a connection, {why}"))
        }
        (_, None) => notes.add(
            Level::ToDo,
            name,
            format!("no port is known, so it counts as ready immediately, {why}. Add a `ready` check"),
        ),
    }
}

/// The full command of a service's health check. If the image is a local file, it supplies the shell for a script, and
/// the command for a service that has none.
fn health_command(service: &Service, host_files: &HostFiles) -> Option<Vec<String>> {
    let image = host_files.open_image(&service.image);
    let inherits =
        !service.disables_health_check && service.health.as_ref().is_none_or(|check| check.command.is_empty());
    match (fallible_health_check(service), image.as_ref().map(|image| &image.config.health)) {
        // The first two words of a script's command are the default shell and `-c`.
        (Some(check), Some(image_check)) if check.is_script => Some([&image_check.shell, &check.command[2..]].concat()),
        (Some(check), _) => Some(check.command.clone()),
        (None, Some(image_check)) if inherits && !image_check.command.is_empty() => Some(image_check.command.clone()),
        (None, _) => None,
    }
}

/// The TOML keys of each test that replaces a missing `--test`.
pub(super) fn fallback_tests(role_checks: &[Checks], roles: &[Role], notes: &mut Notes) -> Vec<String> {
    // Run the health checks, and probe the ports of the nodes that those don't cover.
    let mut tests = Vec::new();
    let mut endpoints = String::new();
    for checks in role_checks {
        let mut nodes_covered = 0;
        if let Some(keys) = checks.test_keys() {
            nodes_covered = if are_equal(&checks.commands) { checks.ready_lines.len() } else { 1 };
            tests.push(format!("name = \"{}-is-healthy\"\n{keys}", checks.role.name));
        }
        for (node, port) in checks.role.nodes.iter().zip(&checks.ports).skip(nodes_covered) {
            if let Some(port) = port {
                // Bash connects by opening `/dev/tcp/HOST/PORT`.
                endpoints += &format!(" {}/{port}", node.unique_host(roles));
            }
        }
    }
    if !endpoints.is_empty() {
        let script = toml_string(&format!("for place in{endpoints}; do (exec 3<>/dev/tcp/$place) || exit 1; done"));
        tests.push(format!("name = \"ports-are-open\"\ncommand = [\"bash\", \"-c\", {script}]\n"));
    }

    // With nothing to check, the test must fail rather than pass without evidence.
    if tests.is_empty() {
        let advice =
            "Replace the command of each [[test]] with one that exercises the system and exits with 0 if it works";
        notes.add(
            Level::ToDo,
            "",
            format!("There is no --test, no health check and no known port, so the test fails. {advice}"),
        );
        return vec![format!("name = \"missing\"\ncommand = [\"sh\", \"-c\", \"echo '{advice}' >&2; exit 1\"]\n")];
    }

    let text = "There is no --test, so the tests check only that the nodes come back, not that their data is \
         correct. Write a real [[test]], or pass --test SERVICE or --test COMMAND";
    notes.add(Level::ToDo, "", text);
    tests
}

fn are_equal<T: PartialEq>(all: &[T]) -> bool {
    all.iter().all(|one| *one == all[0])
}

/// The health check of a service, unless it always passes, like `true` or `curl ... || exit 0`.
fn fallible_health_check(service: &Service) -> Option<&Health> {
    let health = service.health.as_ref()?;
    // Unlike `health.is_script`, this also covers a command that spells out `sh -c`.
    let is_script = health.command.len() == 3 && health.command[1] == "-c";
    let script = if is_script { health.command[2].clone() } else { health.command.join(" ") };
    let script = script.trim().trim_end_matches(';');

    // An `exit 1` can fail the script before it reaches its last `||`.
    let ignores_failure = is_script
        && !script.contains("exit 1")
        && script.rsplit_once("||").is_some_and(|(_, last)| always_succeeds(last));
    if always_succeeds(script) || ignores_failure { None } else { Some(health) }
}

/// Whether a script is empty, or a single statement that can't fail: `exit 0`, `true`, `:` or `echo`.
fn always_succeeds(script: &str) -> bool {
    let program = script.split_whitespace().next().and_then(|word| word.rsplit('/').next()).unwrap_or("true");
    script.trim() == "exit 0" || (is_in_list(program, "true : echo") && !script.contains(['|', '&', ';', '>', '\n']))
}
