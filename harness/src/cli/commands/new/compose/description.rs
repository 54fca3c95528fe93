//! Writes the text of the description.

use std::fmt::Write as _;

use super::checks::{self, Checks, Workload};
use super::container::Container;
use super::jobs::{Job, Place};
use super::kinds::Kind;
use super::mounts::Source;
use super::project::{Condition, Project, Service};
use super::remarks::{Level, Remarks};
use super::roles::{self, Role, owner, plain, stem};
use super::sources::Sources;
use super::texts::{Replacements, array, one_line, string};

const MODEL: &str = r#"
[model]
crashes = "recover"                       # "stop" if a node that crashed can't come back
settle = "20s"                            # how long after the last fault everything is back to normal
patience = "1s"                           # how long a node is silent before the others assume that it is dead
"#;
const TIMES: [(&str, &str); 3] = [
    ("before", "a failure here is a mistake in the set-up"),
    ("during", "load: failures under faults are counted, and only judge with judges = true"),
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
    let checks = Vec::from_iter(roles.iter().map(|role| Checks::new(project, role, &addresses, remarks)));
    let mut writer = Writer { outline, addresses, sources, remarks, text: String::new() };
    checks.iter().enumerate().try_for_each(|(at, checks)| writer.role(at, checks))?;
    writer.setup(&checks)?;
    writer.tests(&checks)?;
    let tables = writer.text;
    let text = "A compose file makes no promises. Check `faulty` of each role and [model]; `survives` claims no faults of disks or clocks";
    remarks.add(Level::Guessed, "", text);
    let partition = if roles.iter().map(|role| role.nodes.len()).sum::<usize>() > 1 { "\"partition\", " } else { "" };
    Ok(format!(
        "#:schema ./description.schema.json\n\n\
         # {name}, translated from a compose file. harness/docs/compose.md in temblor's repository explains how.\n#\n\
         #     temblor run {name}.toml --nemesis none\n\
         #     temblor run {name}.toml --for 10m\n#\n\
         {}format = 1\nabout = \"{name}\"\nnemesis = [{partition}\"kill\", \"pause\"]\n\
         # survives = [\"power-failure\", \"clock\"]   # faults of disks and clocks that `--nemesis all` includes\n\
         {tables}{MODEL}",
        remarks.comments()
    ))
}

impl Writer<'_> {
    fn role(&mut self, at: usize, checks: &Checks) -> Result<(), String> {
        let (role, name) = (checks.role, &checks.role.name);
        let _ = writeln!(self.text, "\n[role.{name}]\nfaulty = \"{}\"", role.faulty());
        if !role.after.is_empty() {
            let after = Vec::from_iter(role.after.iter().map(|earlier| string(&self.outline.roles[*earlier].name)));
            let _ = writeln!(self.text, "after = {}", array(&after));
        }
        self.text += if role.is_in_turn { "in-turn = true\n" } else { "" };
        self.text.extend(checks.common().map(|check| checks.ready(check)));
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
            let ready = if checks.common().is_none() { checks.ready(check) } else { String::new() };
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

    fn setup(&mut self, checks: &[Checks]) -> Result<(), String> {
        let mut waited = Vec::new();
        for Job { service, place } in self.outline.jobs {
            let Place::Setup(on) = *place else { continue };
            let (role, name) = (checks[on].role, one_line(&service.name));
            // A step begins before its role is ready, and a job may exit with 0 although it came too early.
            let waits = role.services().any(|daemon| service.needs.get(&daemon.name) == Some(&Condition::Healthy));
            if let Some(keys) = checks[on].health_keys().filter(|_| waits && !waited.contains(&on)) {
                let _ = write!(self.text, "\n# The service {name} waits for this health check.\n[[setup]]\n{keys}");
                waited.push(on);
            }
            self.check_network(service);
            let container = self.container(service)?.for_one_execution();
            let _ = write!(
                self.text,
                "\n# The service {name}.\n[[setup]]\non = \"{}.first\"\n{container}limit = \"5m\"\n",
                role.name
            );
        }
        Ok(())
    }

    fn tests(&mut self, checks: &[Checks]) -> Result<(), String> {
        let Outline { project, roles, workload, .. } = self.outline;
        let tests = match (workload, project.services.iter().find(|service| service.kind == Kind::Test)) {
            (Workload::Command(keys), _) => {
                let text = "The test runs on a machine of its own. It reaches nodes by their host names and \
                            container ports, not at localhost";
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
                vec![format!("name = \"{name}\"\n{on}{}limit = \"5m\"\n", self.container(service)?.for_one_execution())]
            }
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
            self.remarks.add(Level::Dropped, &service.name, "healthcheck (its exit code counts)");
        }
        if service.hostname.is_some() || !service.aliases.is_empty() || !service.addresses.is_empty() {
            self.remarks.add(Level::Dropped, &service.name, "its host names and addresses (it is no node)");
        }
    }

    fn container(&mut self, service: &Service) -> Result<Container, String> {
        Container::new(service, &self.addresses, self.sources, self.remarks)
    }
}
