//! Writes the text of the description.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::checks::{self, Checks, Workload};
use super::container::Container;
use super::jobs::{Job, Place, ancestors};
use super::kinds::Kind;
use super::mounts::{Borrowed, Source};
use super::ports;
use super::project::{Condition, Project, Service};
use super::remarks::{Level, Remarks};
use super::roles::{self, Node, Role, owner, plain, stem};
use super::sources::Sources;
use super::texts::{Replacements, array, one_line, string};
use crate::systems::daemons::{ANTITHESIS_TESTS, node_name};

const MODEL: &str = r#"
[model]
crashes = "recover"                       # "stop" if a node that crashed can't come back
settle = "20s"                            # time allowed for recovery after the last fault
patience = "1s"                           # how long the other nodes take to consider a silent node dead
"#;
const TIMES: [(&str, &str); 3] = [
    ("before", "a failure here is a setup error"),
    ("during", "the workload: failures are reported, and count only if they match fail-on"),
    ("after", "a failure here is a violation"),
];

/// All that has been decided about a system.
#[derive(Clone, Copy)]
pub(super) struct Outline<'a> {
    pub name: &'a str,
    pub project: &'a Project,
    pub roles: &'a [Role<'a>],
    pub jobs: &'a [Job<'a>],
    pub workload: &'a Workload,
}

struct Writer<'a> {
    outline: Outline<'a>,
    addresses: Replacements,
    sources: &'a mut Sources,
    remarks: &'a mut Remarks,
    /// The tables so far.
    text: String,
}

/// The description, with all remarks as its first comments.
pub(super) fn written(outline: Outline, sources: &mut Sources, remarks: &mut Remarks) -> Result<String, String> {
    let Outline { name, project, roles, .. } = outline;
    let addresses = roles::addresses(project, roles, remarks);
    let checks = Vec::from_iter(roles.iter().map(|role| Checks::new(project, role, &addresses, sources, remarks)));
    let mut writer = Writer { outline, addresses, sources, remarks, text: String::new() };
    checks.iter().enumerate().try_for_each(|(at, checks)| writer.role(at, checks))?;
    writer.setup()?;
    writer.tests(&checks)?;
    let tables = writer.text;
    let localhost = ports::localhost(roles, remarks);
    let text = "A Compose file declares no guarantees. Review [model] and each role's `faulty`, and set `survives` \
         to add disk and clock faults";
    remarks.add(Level::Guessed, "", text);
    let partition = if roles.iter().map(|role| role.nodes.len()).sum::<usize>() > 1 { "\"partition\", " } else { "" };
    Ok(format!(
        "#:schema ./description.schema.json\n\n\
         # {name}, generated from a Compose file. See harness/docs/compose.md in temblor's repository.\n\
         #\n\
         #     temblor run {name}.toml --nemesis none\n\
         #     temblor run {name}.toml --for 10m\n\
         #\n\
         {}format = 1\n\
         about = \"{name}\"\n\
         nemesis = [{partition}\"kill\", \"pause\"]\n\
         memory-safe = true   # an I/O error excuses no segfault or nil dereference\n\
         # survives = [\"power-failure\", \"clock\"]   # disk and clock faults that `--nemesis all` includes\n\
         {localhost}{tables}{MODEL}",
        remarks.comments()
    ))
}

impl Writer<'_> {
    fn role(&mut self, at: usize, checks: &Checks) -> Result<(), String> {
        let (role, name) = (checks.role, &checks.role.name);
        let _ = writeln!(self.text, "\n[role.{name}]\nfaulty = \"{}\"", role.faulty());
        self.order(&role.after, &role.awaited);
        self.text += if role.is_in_turn { "in-turn = true\n" } else { "" };
        self.text.extend(checks.common());
        for job in
            self.outline.jobs.iter().filter(|job| matches!(&job.place, Place::Prepare(roles) if roles.contains(&at)))
        {
            self.preparation(job, role)?;
        }
        let mut own = role.nodes.iter().map(|node| self.container(node.service)).collect::<Result<Vec<_>, _>>()?;
        self.process(name, name, &Container::take_common(&mut own));
        let mut taken = vec![name.clone()];
        for sidecar in &role.nodes[0].sidecars {
            let own = if role.nodes.len() > 1 { stem(&sidecar.name) } else { plain(&sidecar.name) };
            let free = Some(own).filter(|name| !name.is_empty() && !taken.contains(name));
            taken.push(free.unwrap_or_else(|| format!("process-{}", taken.len())));
            let container = self.container(sidecar)?;
            self.process(name, &taken[taken.len() - 1], &container);
        }
        for ((node, container), check) in role.nodes.iter().zip(&own).zip(&checks.each) {
            let hosts = array(&Vec::from_iter(node.hosts.iter().map(|host| string(host))));
            let ready = if checks.common().is_none() { check } else { "" };
            let _ = write!(self.text, "\n[[role.{name}.node]]\nhosts = {hosts}\n{container}{ready}");
        }
        Ok(())
    }

    fn process(&mut self, role: &str, name: &str, container: &Container) {
        let _ =
            write!(self.text, "\n[[role.{role}.process]]\nname = \"{name}\"\n{container}forbidden = [\"<crashes>\"]\n");
    }

    fn preparation(&mut self, job: &Job, role: &Role) -> Result<(), String> {
        let (moves, mut service) = (job.moves(role), job.service.clone());
        let mut texts = self.addresses.clone();
        for (old, new) in &moves.0 {
            self.remarks.add(Level::Guessed, &service.name, format!("{old} is {new} here, as in {}", role.name));
            texts = texts.with(old, &Replacements::default().applied(new));
            let is_moved = |target: &String, source: &Source| target == old && matches!(source, Source::Volume(_));
            service
                .mounts
                .iter_mut()
                .filter(|of| is_moved(&of.target, &of.source))
                .for_each(|of| of.target.clone_from(new));
        }
        let container = Container::new(&service, &texts, self.sources, self.remarks)?.for_preparation();
        let _ = write!(
            self.text,
            "\n# The service {}.\n[[role.{}.prepare]]\n{container}",
            one_line(&service.name),
            role.name
        );
        Ok(())
    }

    /// Writes which roles start before one, and which of them have to be ready by then.
    fn order(&mut self, earlier: &BTreeSet<usize>, awaited: &BTreeSet<usize>) {
        for (key, roles) in [("after", awaited), ("after-start", &(earlier - awaited))] {
            self.list(key, &Vec::from_iter(roles.iter().map(|at| string(&self.outline.roles[*at].name))));
        }
    }

    fn list(&mut self, key: &str, values: &[String]) {
        self.text.extend((!values.is_empty()).then(|| format!("{key} = {}\n", array(values))));
    }

    fn setup(&mut self) -> Result<(), String> {
        for Job { service, place } in self.outline.jobs {
            let Place::Setup(on) = *place else { continue };
            let (role, name) = (&self.outline.roles[on].name, one_line(&service.name));
            self.check_network(service);
            let _ = write!(self.text, "\n# The service {name}.\n[[setup]]\non = \"{role}.first\"\n");
            self.awaits(service, on);
            let keys = self.execution(service)?;
            self.text += &keys;
        }
        Ok(())
    }

    /// A step begins before its role is ready, and a job may exit with 0 although it came too early.
    fn awaits(&mut self, job: &Service, on: usize) {
        let (roles, mut places) = (self.outline.roles, Vec::new());
        let is_awaited = |node: &Node| node.services().any(|of| job.needs.get(&of.name) == Some(&Condition::Healthy));
        for (at, role) in roles.iter().enumerate() {
            let which = match (is_awaited(&role.nodes[0]), role.nodes[1..].iter().any(is_awaited)) {
                (false, false) => continue,
                (true, false) => "first",
                (false, true) => "others",
                (true, true) => "all",
            };
            if ancestors(roles, at).contains(&on) {
                self.remarks.add(
                    Level::Dropped,
                    &job.name,
                    format!("depends_on {} (that role starts later)", role.name),
                );
            } else {
                places.push(format!("\"{}.{which}\"", role.name));
            }
        }
        self.list("awaits", &places);
    }

    /// The keys of a set-up step or a test that runs a service.
    fn execution(&mut self, service: &Service) -> Result<String, String> {
        let entry = |Borrowed { owner, from, path }: &Borrowed| {
            let role = self.outline.roles.iter().find(|role| role.has(owner))?;
            let at = role.nodes.iter().position(|node| node.services().any(|of| of.name == *owner))?;
            let [from, path] = [from, path].map(|path| Replacements::default().text(path));
            Some(format!("{{ node = \"{}\", from = {from}, path = {path} }}", node_name(&role.name, at + 1)))
        };
        let volumes = Vec::from_iter(service.borrowed.iter().filter_map(entry));
        let volumes = if volumes.is_empty() { String::new() } else { format!("volumes = {}\n", array(&volumes)) };
        Ok(format!("{}{volumes}limit = \"5m\"\n", self.container(service)?.for_one_execution()))
    }

    /// Writes `[antithesis]`, if an image has such commands. Returns whether one has.
    fn antithesis(&mut self) -> Result<bool, String> {
        let Outline { project, roles, .. } = self.outline;
        let own = project.services.iter().find(|service| service.kind == Kind::Workload);
        let chosen = match (own, roles.iter().find(|role| role.nodes[0].service.has_commands)) {
            (Some(service), _) => self.workload(service).map(|()| service)?,
            (None, Some(role @ Role { name, .. })) => {
                let _ = write!(self.text, "\n[antithesis]\non = \"{name}.first\"\nin = \"{name}\"\n");
                role.nodes[0].service
            }
            (None, None) => return Ok(false),
        };
        self.remarks.add(
            Level::Guessed,
            &chosen.name,
            format!("the commands in its {ANTITHESIS_TESTS} are the workload"),
        );
        for other in project.services.iter().filter(|other| other.has_commands && other.image != chosen.image) {
            self.remarks.add(
                Level::Dropped,
                &other.name,
                "its Antithesis commands (only one image's commands are run)",
            );
        }
        Ok(true)
    }

    /// The same for a service that is there only for its commands. Its machine starts when the service would.
    fn workload(&mut self, service: &Service) -> Result<(), String> {
        let Outline { roles, jobs, .. } = self.outline;
        let needed = |least: Condition| {
            let is_needed = |other: &Service| service.needs.get(&other.name) >= Some(&least);
            let has_job = |at: usize| jobs.iter().any(|job| job.place == Place::Setup(at) && is_needed(job.service));
            BTreeSet::from_iter((0..roles.len()).filter(|at| roles[*at].services().any(is_needed) || has_job(*at)))
        };
        let mut names = (0..).map(|count| format!("{}workload", "test-".repeat(count)));
        let name = names.find(|name| roles.iter().all(|role| role.name != *name)).expect("there are few roles");
        let _ = write!(self.text, "\n[role.{name}]\nnodes = 1\n");
        self.order(&needed(Condition::Started), &needed(Condition::Healthy));
        self.check_network(service);
        if service.folder.is_some() {
            self.remarks.add(
                Level::Dropped,
                &service.name,
                "working_dir (the entrypoint starts in the image's working directory)",
            );
        }
        let mut service = service.clone();
        service.folder = None;
        let container = self.container(&service)?.for_one_execution();
        let _ = write!(self.text, "\n[antithesis]\non = \"{name}.first\"\n{container}");
        Ok(())
    }

    fn tests(&mut self, checks: &[Checks]) -> Result<(), String> {
        let Outline { project, roles, workload, .. } = self.outline;
        let has_commands = self.antithesis()?;
        let tests = match (workload, project.services.iter().find(|service| service.kind == Kind::Test)) {
            (Workload::Command(keys), _) => {
                let text = "The test runs on its own machine. It reaches nodes by their host names and container \
                     ports, and their published ports at localhost";
                self.remarks.add(Level::Guessed, "", text);
                vec![format!("{keys}\n")]
            }
            (_, Some(service)) => {
                self.check_network(service);
                let text = "it runs before, during and after the faults against the same data, so it has to pass more than once";
                self.remarks.add(Level::Guessed, &service.name, text);
                let host = roles.iter().find(|role| role.has(&owner(project, service).name));
                let on = host.map(|role| format!("on = \"{}.first\"\n", role.name)).unwrap_or_default();
                let name = Some(plain(&service.name)).filter(|name| !name.is_empty()).unwrap_or("suite".to_owned());
                vec![format!("name = \"{name}\"\n{on}{}", self.execution(service)?)]
            }
            _ if has_commands => Vec::new(),
            _ => checks::stand_ins(checks, roles, self.remarks),
        };
        for (when, meaning) in TIMES {
            for keys in &tests {
                let _ = write!(self.text, "\n{:<42}# {meaning}\nwhen = \"{when}\"\n{keys}", "[[test]]");
            }
        }
        Ok(())
    }

    /// Says what a job or the test loses, since it has no node of its own.
    fn check_network(&mut self, service: &Service) {
        let Outline { project, roles, .. } = self.outline;
        let owner = &owner(project, service).name;
        if let Some(role) = roles.iter().find(|role| role.has(owner) && role.nodes[0].service.name != *owner) {
            let text = format!(
                "it runs on the first node of {}, not on {owner}. Check what it expects at localhost",
                role.name
            );
            self.remarks.add(Level::Open, &service.name, text);
        }
        if service.health.is_some() {
            self.remarks.add(Level::Dropped, &service.name, "healthcheck (its exit code is used instead)");
        }
        if !service.published.is_empty() {
            self.remarks.add(Level::Dropped, &service.name, "ports (it is not a node)");
        }
        if service.hostname.is_some() || !service.aliases.is_empty() || !service.addresses.is_empty() {
            self.remarks.add(Level::Dropped, &service.name, "its host names and addresses (it is not a node)");
        }
    }

    fn container(&mut self, service: &Service) -> Result<Container, String> {
        Container::new(service, &self.addresses, self.sources, self.remarks)
    }
}
