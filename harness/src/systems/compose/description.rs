//! Writes the description, which is the last step of importing a Compose file.
//!
//! Each role gets its start order, preparations, processes and nodes. The set-up steps and the tests follow. The notes
//! of all steps become the comments at the top of the file.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::checks::{self, Checks, Workload};
use super::container::Container;
use super::host_files::HostFiles;
use super::notes::{Level, Notes};
use super::ports;
use super::project::Project;
use super::roles::{self, Node, Role, network_owner, slug, without_number};
use super::service::{BorrowedVolume, Condition, Service, ServiceKind, Source};
use super::tasks::{Task, TaskPlacement, ancestors};
use super::texts::{Replacements, literal_string, one_line, toml_array, toml_string};
use crate::systems::daemons::{ANTITHESIS_TESTS, node_name};

/// The default fault model, since a Compose file declares none.
const MODEL: &str = r#"
[model]
crashes = "recover"                       # "stop" if a node that crashed can't come back
settle = "20s"                            # time allowed for recovery after the last fault
patience = "1s"                           # how long the other nodes take to consider a silent node dead
"#;
/// When each test runs, relative to the faults, and the comment that explains a failure at that time.
const TEST_TIMES: [(&str, &str); 3] = [
    ("before", "a failure here is a setup error"),
    ("during", "the workload: a failure is a doubt, until `fail-on` or `may-fail` decides it"),
    ("after", "a failure here is a violation"),
];

/// The results of the earlier steps of the import.
#[derive(Clone, Copy)]
pub(super) struct Outline<'a> {
    pub name: &'a str,
    pub project: &'a Project,
    pub roles: &'a [Role<'a>],
    pub tasks: &'a [Task<'a>],
    pub workload: &'a Workload,
}

/// Appends the tables of the description to `text`.
struct Writer<'a> {
    outline: Outline<'a>,
    /// Replaces the fixed IP addresses of the Compose file with placeholders.
    addresses: Replacements,
    /// The host's files that will be copied next to the description.
    host_files: &'a mut HostFiles,
    notes: &'a mut Notes,
    /// The tables so far.
    text: String,
}

/// The description, with all notes as its first comments.
pub(super) fn write_description(
    outline: Outline,
    host_files: &mut HostFiles,
    notes: &mut Notes,
) -> Result<String, String> {
    let Outline { name, project, roles, .. } = outline;
    let addresses = roles::addresses(project, roles, notes);
    let checks = Vec::from_iter(roles.iter().map(|role| Checks::new(project, role, &addresses, host_files, notes)));

    let mut writer = Writer { outline, addresses, host_files, notes, text: String::new() };
    for (index, role_checks) in checks.iter().enumerate() {
        writer.write_role(index, role_checks)?;
    }
    writer.write_setup()?;
    writer.write_tests(&checks)?;
    let tables = writer.text;

    // The head of the file is written last, because it lists the notes of all other steps. Its `localhost` line
    // forwards the published ports.
    let localhost = ports::localhost(roles, notes);
    let text = "A Compose file declares no guarantees. Review [model] and each role's `faulty`, and set `survives` \
         to add disk and clock faults";
    notes.add(Level::Guessed, "", text);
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
         # survives = [\"power-failure\", \"clock\"]   # disk and clock faults that `--nemesis all` includes\n\
         {localhost}{tables}{MODEL}",
        notes.comments()
    ))
}

impl Outline<'_> {
    /// The entry of `volumes` that lets a task or a test read a node's volume.
    fn volume_entry(&self, BorrowedVolume { owner, from, path }: &BorrowedVolume) -> Option<String> {
        let role = self.roles.iter().find(|role| role.has(owner))?;
        let index = role.nodes.iter().position(|node| node.services().any(|service| service.name == *owner))?;
        let from = literal_string(from);
        let path = literal_string(path);
        Some(format!("{{ node = \"{}\", from = {from}, path = {path} }}", node_name(&role.name, index + 1)))
    }

    /// The roles with a service or a set-up step on which `service` depends, with a condition of at least `weakest`.
    fn roles_needed_by(&self, service: &Service, weakest: Condition) -> BTreeSet<usize> {
        let is_needed = |other: &Service| service.depends_on.get(&other.name) >= Some(&weakest);
        let mut needed = BTreeSet::new();
        for (index, role) in self.roles.iter().enumerate() {
            let mut steps = self.tasks.iter().filter(|task| task.placement == TaskPlacement::Setup(index));
            if role.services().any(is_needed) || steps.any(|task| is_needed(task.service)) {
                needed.insert(index);
            }
        }
        needed
    }
}

impl Writer<'_> {
    /// Writes the role with this index: its start order, preparations, processes and nodes.
    fn write_role(&mut self, index: usize, checks: &Checks) -> Result<(), String> {
        let role = checks.role;
        let name = &role.name;
        // `faulty` says how many of the role's nodes may crash, such as "minority".
        let _ = writeln!(self.text, "\n[role.{name}]\nfaulty = \"{}\"", role.faulty());
        self.write_order(&role.after, &role.awaited);
        if role.starts_in_turn {
            self.text += "in-turn = true\n";
        }
        // A `ready = ...` line that all nodes share is written once, for the role.
        if let Some(ready) = checks.common() {
            self.text += ready;
        }

        for task in self.outline.tasks {
            if matches!(&task.placement, TaskPlacement::Prepare(roles) if roles.contains(&index)) {
                self.write_preparation(task, role)?;
            }
        }

        // The settings that all nodes share move to the main process, so each node lists only what differs.
        let mut containers =
            role.nodes.iter().map(|node| self.container(node.service)).collect::<Result<Vec<_>, _>>()?;
        self.write_process(name, name, &Container::take_common(&mut containers));
        self.write_sidecars(role)?;

        for ((node, container), ready_line) in role.nodes.iter().zip(&containers).zip(&checks.ready_lines) {
            let hosts = toml_array(&Vec::from_iter(node.hosts.iter().map(|host| toml_string(host))));
            let ready = if checks.common().is_none() { ready_line } else { "" };
            let _ = write!(self.text, "\n[[role.{name}.node]]\nhosts = {hosts}\n{container}{ready}");
        }
        Ok(())
    }

    /// Writes a uniquely named process for each sidecar. All nodes of a role have the same sidecars.
    fn write_sidecars(&mut self, role: &Role) -> Result<(), String> {
        let mut used_names = vec![role.name.clone()];
        for sidecar in &role.nodes[0].sidecars {
            // A process that runs on several nodes loses its number: `agent-1` becomes `agent`.
            let mut name = if role.nodes.len() > 1 { without_number(&sidecar.name) } else { slug(&sidecar.name) };
            if name.is_empty() || used_names.contains(&name) {
                name = format!("process-{}", used_names.len());
            }

            let container = self.container(sidecar)?;
            self.write_process(&role.name, &name, &container);
            used_names.push(name);
        }
        Ok(())
    }

    /// Writes a process of a role. `forbidden` makes a crash message in its log a violation.
    fn write_process(&mut self, role: &str, name: &str, container: &Container) {
        let _ = write!(self.text, "\n[[role.{role}.process]]\nname = \"{name}\"\n{container}");
    }

    /// Writes a task as a preparation of `role`. If the two mount a volume at different paths, the task's mounts and
    /// texts are changed to the role's path.
    fn write_preparation(&mut self, task: &Task, role: &Role) -> Result<(), String> {
        let moved_mounts = task.moves(role);
        let mut service = task.service.clone();
        let mut replacements = self.addresses.clone();
        for (task_path, role_path) in &moved_mounts.0 {
            self.notes.add(
                Level::Guessed,
                &service.name,
                format!("{task_path} is {role_path} here, as in {}", role.name),
            );
            // Without replacements, `apply` only escapes braces that would read as placeholders.
            replacements = replacements.with(task_path, &Replacements::default().apply(role_path));
            for mount in &mut service.mounts {
                if mount.target == *task_path && matches!(mount.source, Source::Volume(_)) {
                    mount.target.clone_from(role_path);
                }
            }
        }

        let container = Container::new(&service, &replacements, self.host_files, self.notes)?.for_preparation();
        let _ = write!(
            self.text,
            "\n# The service {}.\n[[role.{}.prepare]]\n{container}",
            one_line(&service.name),
            role.name
        );
        Ok(())
    }

    /// Writes the roles that start before the current one, and which of them have to be ready by then.
    fn write_order(&mut self, earlier: &BTreeSet<usize>, awaited: &BTreeSet<usize>) {
        for (key, roles) in [("after", awaited), ("after-start", &(earlier - awaited))] {
            self.write_list(key, &Vec::from_iter(roles.iter().map(|at| toml_string(&self.outline.roles[*at].name))));
        }
    }

    fn write_list(&mut self, key: &str, values: &[String]) {
        if !values.is_empty() {
            let _ = writeln!(self.text, "{key} = {}", toml_array(values));
        }
    }

    fn write_setup(&mut self) -> Result<(), String> {
        for Task { service, placement } in self.outline.tasks {
            let TaskPlacement::Setup(role_index) = *placement else { continue };
            let role = &self.outline.roles[role_index].name;
            let name = one_line(&service.name);
            self.report_lost_settings(service);
            let _ = write!(self.text, "\n# The service {name}.\n[[setup]]\non = \"{role}.first\"\n");
            self.write_awaits(service, role_index);
            let keys = self.execution_keys(service)?;
            self.text += &keys;
        }
        Ok(())
    }

    /// Writes which nodes must be ready before a set-up step runs on the role `step_role`. By default a step begins
    /// before its role is ready, and a task may exit with 0 although it came too early.
    fn write_awaits(&mut self, task: &Service, step_role: usize) {
        let roles = self.outline.roles;
        let mut awaited = Vec::new();
        let is_awaited = |node: &Node| {
            node.services().any(|service| task.depends_on.get(&service.name) == Some(&Condition::Healthy))
        };
        for (index, role) in roles.iter().enumerate() {
            let subset = match (is_awaited(&role.nodes[0]), role.nodes[1..].iter().any(is_awaited)) {
                (false, false) => continue,
                (true, false) => "first",
                (false, true) => "others",
                (true, true) => "all",
            };

            // Waiting for a role that itself starts after `step_role` could deadlock.
            if ancestors(roles, index).contains(&step_role) {
                self.notes.add(
                    Level::Dropped,
                    &task.name,
                    format!("depends_on {} (that role starts later)", role.name),
                );
            } else {
                awaited.push(format!("\"{}.{subset}\"", role.name));
            }
        }
        self.write_list("awaits", &awaited);
    }

    /// The keys of a set-up step or a test that runs a service. These have no disk, so `for_one_execution` turns the
    /// service's own volumes into folders of its container.
    fn execution_keys(&mut self, service: &Service) -> Result<String, String> {
        let volumes = Vec::from_iter(service.borrowed.iter().filter_map(|volume| self.outline.volume_entry(volume)));
        let volumes = if volumes.is_empty() { String::new() } else { format!("volumes = {}\n", toml_array(&volumes)) };
        Ok(format!("{}{volumes}limit = \"5m\"\n", self.container(service)?.for_one_execution()))
    }

    /// Writes `[antithesis]` if an image has test commands for the Antithesis platform, and returns whether one has. A
    /// service that exists only for its commands (`ServiceKind::AntithesisWorkload`) is preferred to a node.
    fn write_antithesis(&mut self) -> Result<bool, String> {
        let Outline { project, roles, .. } = self.outline;
        let dedicated = project.services.iter().find(|service| service.kind == ServiceKind::AntithesisWorkload);
        let source = match (dedicated, roles.iter().find(|role| role.nodes[0].service.has_antithesis_commands)) {
            (Some(service), _) => {
                self.write_workload(service)?;
                service
            }
            (None, Some(role @ Role { name, .. })) => {
                let _ = write!(self.text, "\n[antithesis]\non = \"{name}.first\"\nin = \"{name}\"\n");
                role.nodes[0].service
            }
            (None, None) => return Ok(false),
        };
        self.notes.add(
            Level::Guessed,
            &source.name,
            format!("the commands in its {ANTITHESIS_TESTS} are the workload"),
        );

        for other in
            project.services.iter().filter(|other| other.has_antithesis_commands && other.image != source.image)
        {
            self.notes.add(Level::Dropped, &other.name, "its Antithesis commands (only one image's commands are run)");
        }
        Ok(true)
    }

    /// Writes `[antithesis]` for a service that exists only for its test commands. The service gets a role with one
    /// node, which starts when the service would.
    fn write_workload(&mut self, service: &Service) -> Result<(), String> {
        let roles = self.outline.roles;
        let mut names = (0..).map(|count| format!("{}workload", "test-".repeat(count)));
        let name = names.find(|name| roles.iter().all(|role| role.name != *name)).expect("there are few roles");
        let _ = write!(self.text, "\n[role.{name}]\nnodes = 1\n");
        let earlier = self.outline.roles_needed_by(service, Condition::Started);
        let awaited = self.outline.roles_needed_by(service, Condition::Healthy);
        self.write_order(&earlier, &awaited);

        self.report_lost_settings(service);
        if service.folder.is_some() {
            self.notes.add(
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

    /// Writes the user's test: a command on the host (`Workload::Command`), or a service. With neither that nor
    /// Antithesis commands, the readiness checks serve as tests.
    fn write_tests(&mut self, checks: &[Checks]) -> Result<(), String> {
        let Outline { project, roles, workload, .. } = self.outline;
        let has_antithesis_commands = self.write_antithesis()?;
        let tests = match (workload, project.services.iter().find(|service| service.kind == ServiceKind::Test)) {
            (Workload::Command(keys), _) => {
                let text = "The test runs on its own machine. It reaches nodes by their host names and container \
                     ports, and their published ports at localhost";
                self.notes.add(Level::Guessed, "", text);
                vec![format!("{keys}\n")]
            }
            (_, Some(service)) => {
                self.report_lost_settings(service);
                let text = "it runs before, during and after the faults against the same data, so it has to pass more than once";
                self.notes.add(Level::Guessed, &service.name, text);

                // A test that shares a node's network runs on that node's role.
                let host = roles.iter().find(|role| role.has(&network_owner(project, service).name));
                let on = host.map(|role| format!("on = \"{}.first\"\n", role.name)).unwrap_or_default();
                let name = Some(slug(&service.name)).filter(|name| !name.is_empty()).unwrap_or("suite".to_owned());
                vec![format!("name = \"{name}\"\n{on}{}", self.execution_keys(service)?)]
            }
            _ if has_antithesis_commands => Vec::new(),
            _ => checks::fallback_tests(checks, roles, self.notes),
        };

        for (when, meaning) in TEST_TIMES {
            for keys in &tests {
                let _ = write!(self.text, "\n{:<42}# {meaning}\nwhen = \"{when}\"\n{keys}", "[[test]]");
            }
        }
        Ok(())
    }

    /// Reports the settings that a task or the test loses, since it has no node of its own.
    fn report_lost_settings(&mut self, service: &Service) {
        let Outline { project, roles, .. } = self.outline;
        let owner = &network_owner(project, service).name;
        if let Some(role) = roles.iter().find(|role| role.has(owner) && role.nodes[0].service.name != *owner) {
            let text = format!(
                "it runs on the first node of {}, not on {owner}. Check what it expects at localhost",
                role.name
            );
            self.notes.add(Level::ToDo, &service.name, text);
        }

        if service.health.is_some() {
            self.notes.add(Level::Dropped, &service.name, "healthcheck (its exit code is used instead)");
        }
        if !service.published.is_empty() {
            self.notes.add(Level::Dropped, &service.name, "ports (it is not a node)");
        }
        if service.hostname.is_some() || !service.aliases.is_empty() || !service.addresses.is_empty() {
            self.notes.add(Level::Dropped, &service.name, "its host names and addresses (it is not a node)");
        }
    }

    fn container(&mut self, service: &Service) -> Result<Container, String> {
        Container::new(service, &self.addresses, self.host_files, self.notes)
    }
}
