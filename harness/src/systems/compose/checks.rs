//! How temblor learns that a node serves: by its health check, or else by a connection to its port. Without `--test`, these are the tests.

use super::life::Health;
use super::ports;
use super::project::{Project, Service};
use super::remarks::{Level, Remarks};
use super::roles::{Node, Role};
use super::sources::Sources;
use super::texts::{Replacements, is_in, string};
use crate::host::text::seconds;

/// The least time to get ready.
const LIMIT: &str = "limit = \"90s\"";

/// What makes the load and judges.
#[derive(Debug)]
pub(crate) enum Workload {
    /// The service with this name.
    Service(String),
    /// A command on the host, as the keys of a test.
    Command(String),
    /// Nothing but the checks of readiness.
    Checks,
}

/// The checks of one role.
#[derive(Debug)]
pub(super) struct Checks<'a> {
    pub role: &'a Role<'a>,
    /// The line `ready = ...` of each node, which may be empty.
    pub each: Vec<String>,
    /// The command of each node's health check, in TOML.
    commands: Vec<Option<String>>,
    ports: Vec<Option<u16>>,
}

impl Workload {
    pub fn service(&self) -> Option<&str> {
        if let Workload::Service(name) = self { Some(name) } else { None }
    }
}

impl<'a> Checks<'a> {
    pub fn new(
        project: &Project,
        role: &'a Role<'a>,
        texts: &Replacements,
        sources: &Sources,
        remarks: &mut Remarks,
    ) -> Self {
        let ports = Vec::from_iter(role.nodes.iter().map(|node| ports::likeliest(project, node)));
        let counted = |(node, port): (&Node, &Option<u16>)| {
            health_keys(project, node.service, texts, *port).and_then(|_| whole_command(node.service, sources))
        };
        let words = Vec::from_iter(role.nodes.iter().zip(&ports).map(counted));
        let commands = |texts: &[Replacements]| {
            Vec::from_iter(texts.iter().zip(&words).map(|(texts, words)| Some(texts.list(words.as_ref()?))))
        };
        // Checks that differ only in the node's own name are one check.
        let general = Vec::from_iter(role.nodes.iter().map(|node| texts.with(&node.hosts[0], "{host}")));
        let literal = vec![texts.clone(); role.nodes.len()];
        let texts = if !are_equal(&commands(&literal)) && are_equal(&commands(&general)) { general } else { literal };
        let mut each = Vec::new();
        for ((node, texts), port) in role.nodes.iter().zip(&texts).zip(&ports) {
            let keys = health_keys(project, node.service, texts, *port);
            remark(node, keys.as_deref(), *port, remarks);
            each.push(match (keys, port) {
                (Some(keys), _) => {
                    format!("ready = {{ in = {}, healthcheck = true{keys}, {LIMIT} }}\n", string(&role.name))
                }
                (None, Some(port)) => format!("ready = {{ port = {port}, {LIMIT} }}\n"),
                (None, None) => String::new(),
            });
        }
        Self { role, each, commands: commands(&texts), ports }
    }

    /// The line that all its nodes have.
    pub fn common(&self) -> Option<&str> {
        are_equal(&self.each).then(|| &*self.each[0])
    }

    /// The keys of a test that runs the health check: on all nodes if they have the same, else on the first.
    fn test_keys(&self) -> Option<String> {
        let command = self.commands[0].as_ref()?;
        let (role, which) = (&self.role.name, if are_equal(&self.commands) { "all" } else { "first" });
        Some(format!("on = \"{role}.{which}\"\nin = \"{role}\"\ncommand = {command}\n{LIMIT}\n"))
    }
}

/// The further keys of `ready`, if a health check counts. That of the image alone counts if it is awaited, or if nothing else is known.
fn health_keys(project: &Project, service: &Service, texts: &Replacements, port: Option<u16>) -> Option<String> {
    let (is_awaited, of_image) = (project.awaits_health(service), Health::default());
    let check = match &service.health {
        // One that always passes is a way to wait for its interval.
        Some(check) if is_awaited || check.command.is_empty() => check,
        Some(_) => health(service)?,
        None => Some(&of_image).filter(|_| !service.is_unchecked && (is_awaited || port.is_none()))?,
    };
    let mut keys = match check.command.last() {
        Some(script) if check.is_script => format!(", shell = {}", texts.text(script)),
        Some(_) => format!(", command = {}", texts.list(&check.command)),
        None => port.map(|port| format!(", port = {port}")).unwrap_or_default(),
    };
    keys.extend(check.times.iter().map(|(key, us)| format!(", {key} = \"{}s\"", seconds(*us))));
    // Compose gives up on an unhealthy service only if another one waits for it.
    keys.extend(if is_awaited { check.retries } else { Some(0) }.map(|count| format!(", retries = {count}")));
    Some(keys)
}

/// Says what was guessed or dropped about a node with these keys of a health check.
fn remark(node: &Node, keys: Option<&str>, port: Option<u16>, remarks: &mut Remarks) {
    let (name, own) = (&node.service.name, node.service.health.as_ref().filter(|check| !check.command.is_empty()));
    if own.is_some() && keys.is_none() {
        remarks.add(Level::Dropped, name, "healthcheck (it can't fail)");
    }
    for sidecar in node.sidecars.iter().filter(|sidecar| sidecar.health.is_some()) {
        remarks.add(Level::Dropped, &sidecar.name, "healthcheck (a node uses only its first process's check)");
    }
    let why = if keys.is_some() { "unless its image has a HEALTHCHECK" } else { "because it has no health check" };
    match (own.filter(|_| keys.is_some()), port) {
        (Some(Health { times, .. }), _) => {
            if !times.contains_key("start-period") && times.get("interval").is_none_or(|us| *us >= 30_000_000) {
                let text = "as in Docker, its first health check waits for the interval (30 s by default). A shorter \
                            `ready.interval` makes each run faster";
                remarks.add(Level::Guessed, name, text);
            }
        }
        (None, Some(port)) => {
            remarks.add(Level::Guessed, name, format!("ready when port {port} accepts a connection, {why}"))
        }
        (None, None) => remarks.add(
            Level::Open,
            name,
            format!("no port is known, so it counts as ready immediately, {why}. Add a `ready` check"),
        ),
    }
}

/// The command of its health check, with what its image adds if that is a file.
fn whole_command(service: &Service, sources: &Sources) -> Option<Vec<String>> {
    let image = sources.open_image(&service.image);
    let inherits = !service.is_unchecked && service.health.as_ref().is_none_or(|check| check.command.is_empty());
    match (health(service), image.as_ref().map(|image| &image.config.health)) {
        (Some(check), Some(of_image)) if check.is_script => Some([&of_image.shell, &check.command[2..]].concat()),
        (Some(check), _) => Some(check.command.clone()),
        (None, of_image) => Some(of_image?.command.clone()).filter(|words| inherits && !words.is_empty()),
    }
}

/// The keys of each test that stands in for a real one.
pub(super) fn stand_ins(all: &[Checks], roles: &[Role], remarks: &mut Remarks) -> Vec<String> {
    let (mut tests, mut places) = (Vec::new(), String::new());
    for checks in all {
        let keys = checks.test_keys();
        let covered = keys.as_ref().map_or(0, |_| if are_equal(&checks.commands) { checks.each.len() } else { 1 });
        tests.extend(keys.map(|keys| format!("name = \"{}-is-healthy\"\n{keys}", checks.role.name)));
        for (node, port) in checks.role.nodes.iter().zip(&checks.ports).skip(covered) {
            places.extend(port.map(|port| format!(" {}/{port}", node.own_host(roles))));
        }
    }
    if !places.is_empty() {
        let script = string(&format!("for place in{places}; do (exec 3<>/dev/tcp/$place) || exit 1; done"));
        tests.push(format!("name = \"ports-are-open\"\ncommand = [\"bash\", \"-c\", {script}]\n"));
    }
    if tests.is_empty() {
        let advice =
            "Replace the command of each [[test]] with one that exercises the system and exits with 0 if it works";
        remarks.add(
            Level::Open,
            "",
            format!("There is no --test, no health check and no known port, so the test fails. {advice}"),
        );
        return vec![format!("name = \"missing\"\ncommand = [\"sh\", \"-c\", \"echo '{advice}' >&2; exit 1\"]\n")];
    }
    let text = "There is no --test, so the tests check only that the nodes come back, not that their data is \
         correct. Write a real [[test]], or pass --test SERVICE or --test COMMAND";
    remarks.add(Level::Open, "", text);
    tests
}

fn are_equal<T: PartialEq>(all: &[T]) -> bool {
    all.iter().all(|one| *one == all[0])
}

/// Its health check, unless that always passes.
fn health(service: &Service) -> Option<&Health> {
    service.health.as_ref().filter(|health| {
        let is_script = health.command.len() == 3 && health.command[1] == "-c";
        let script = if is_script { health.command[2].clone() } else { health.command.join(" ") };
        let script = script.trim().trim_end_matches(';');
        let passes = |text: &str| {
            let program = text.split_whitespace().next().and_then(|word| word.rsplit('/').next()).unwrap_or("true");
            text.trim() == "exit 0" || (is_in(program, "true : echo") && !text.contains(['|', '&', ';', '>', '\n']))
        };
        let is_excused =
            is_script && !script.contains("exit 1") && script.rsplit_once("||").is_some_and(|(_, last)| passes(last));
        !passes(script) && !is_excused
    })
}
