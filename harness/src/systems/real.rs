//! Builds a [`System`] from the description of a real system, and checks that it can run on this host.
//!
//! The workload decides which promises are checked, so [`System::serving`] builds the system again for another one.
//! `--bin` can replace the description's programs or container images. [`crate::systems::daemons`] reads the
//! description itself.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf, absolute};
use std::sync::Arc;

use anyhow::Result;
use temblor_checkers::copies;
use temblor_checkers::header::{Condition, NodeRole};

use temblor_checkers::own::OwnChecker;
use temblor_node::model;
use temblor_workloads::plan::RequestTemplate;
use temblor_workloads::setting::Setting;
use temblor_workloads::workloads::{self, Transactions, Workload};

use super::program::{located, searched};
use super::{Nodes, System};
use crate::config::node_command::NodeCommand;
use crate::config::options::{Executor, SystemArgs};
use crate::host::exit::usage;
use crate::host::terminal::TRY;
use crate::host::text::{counted, suggested};
use crate::store::event_logs::texts::PatternKey;
use crate::systems::daemons::test_commands::{Script, TESTS_PASS, Test};
use crate::systems::daemons::{ASSERTIONS_HOLD, Model, RealSystem};
use crate::systems::launch::{Launch, Probes};

impl System {
    /// A real system, with the first workload of its adapter.
    pub(super) fn from_real(args: &SystemArgs, real: RealSystem, bug: Option<&str>) -> Result<Self> {
        if bug.is_some() || args.fanout.is_some() || args.http {
            return Err(usage(format!(
                "{} is a real system, and does not support --bug, --fanout or --http",
                args.algorithm
            )));
        }

        // Leaking is harmless: a process has few systems, and they live as long as it does.
        let name = args.algorithm.clone().leak();
        let workload = real.description.adapter.asks[0].get_ref().clone();
        let variant = real.description.selection.to_text();
        Self::from_description(name, variant, Arc::new(real), &workload)
    }

    /// Creates the system for one workload of a description.
    fn from_description(
        name: &'static str,
        variant: Option<String>,
        mut real: Arc<RealSystem>,
        workload: &str,
    ) -> Result<Self> {
        // If the description defines workloads of its own, the adapter has to be told which requests only read.
        if !real.description.workload.is_empty() {
            Arc::make_mut(&mut real).description.declare_reads(workload);
        }
        let workload_entry = supported_workload(name, &real, workload)?;
        let promises = promises_under(&real, workload);

        // The description says what a crash means, how many nodes may crash, and how long recovery takes (in us). Every
        // real system is assumed to tolerate lost and late messages.
        let Model { crashes, faulty, settle, .. } = real.description.model;
        let model = model::Model {
            links: model::Links::FairLoss,
            crashes,
            faulty,
            timing: model::Timing::PartiallySynchronous,
            bound_ms: settle / 1_000,
        };
        Ok(Self {
            name,
            over: variant,
            model,
            promises,
            nodes: Nodes::Daemons(real, workload_entry),
            transactions: Transactions::default(),
            expected: Vec::new(),
        })
    }

    /// Returns the system for this workload, which decides the promises of a real system. An empty name changes
    /// nothing.
    ///
    /// # Errors
    /// The system's adapter does not support the workload.
    pub(crate) fn serving(self, workload: &str) -> Result<Self> {
        match self.nodes {
            Nodes::Daemons(real, _) if !workload.is_empty() => {
                Ok(Self::from_description(self.name, self.over, real, workload)?.with_transactions(self.transactions))
            }
            _ => Ok(self),
        }
    }

    /// Returns the system with a user's script in place of its workload and its tests. It keeps the promises that can
    /// be checked on the ops that the script records.
    pub(crate) fn with_script(&self, script: Script, test: Test) -> Result<Self> {
        let Some(real) = self.real() else {
            return Err(usage(format!("{} is not a real system; see `temblor list systems`", self.name)));
        };
        Self::from_description(self.name, self.over.clone(), Arc::new(real.with_script(script, test)), workloads::TESTS)
    }

    /// The script that runs in place of the system's tests, if there is one.
    pub(crate) fn script(&self) -> Option<&Script> {
        self.real()?.description.script.as_ref()
    }

    /// The real system, if it is one.
    pub fn real(&self) -> Option<&RealSystem> {
        match &self.nodes {
            Nodes::Daemons(real, _) => Some(real),
            Nodes::Stack(_) => None,
        }
    }

    /// The workload that a real system serves here, if it has others as well.
    pub fn served(&self) -> Option<&'static str> {
        let Nodes::Daemons(real, workload) = &self.nodes else { return None };
        (real.description.adapter.asks.len() > 1).then_some(workload.name)
    }

    /// The requests a second that a real system's description asks for.
    pub(crate) fn rate(&self) -> Option<u32> {
        let Nodes::Daemons(real, workload) = &self.nodes else { return None };
        real.description.rate_of(workload.name)
    }

    /// The templates of the requests, if the description defines the workload.
    pub(super) fn request_templates(&self) -> Vec<RequestTemplate> {
        let Nodes::Daemons(real, workload) = &self.nodes else { return Vec::new() };
        if real.description.is_test_workload(workload.name) {
            return Vec::new();
        }
        real.description
            .own_workload(workload.name)
            .map(|workload_table| workload_table.templates())
            .unwrap_or_default()
    }

    /// The program that judges these requests, if the description defines the workload.
    pub(super) fn own_checker(&self, requests: &[RequestTemplate]) -> Result<Option<OwnChecker>> {
        let Nodes::Daemons(real, workload) = &self.nodes else { return Ok(None) };
        real.checker(workload.name, requests).map_err(|why| usage(format!("{}: {why}", self.name)))
    }

    /// The number of nodes that the system can have and that is nearest to this one.
    pub(crate) fn nearest_size(&self, nodes: u16) -> u16 {
        let Some(RealSystem { description, .. }) = self.real() else { return nodes };
        let main = &description.roles[0];
        nodes.max(main.min_nodes.unwrap_or(1)).min(main.max_nodes.unwrap_or(u16::MAX))
    }

    /// The roles for a history's header, in the order of their nodes; none if the description has none.
    pub(crate) fn roles(&self, setting: &Setting) -> Vec<NodeRole> {
        let Some(real) = self.real().filter(|real| real.description.has_roles()) else { return Vec::new() };

        let mut roles = Vec::new();
        for role in &setting.roles {
            // A role counts as a replica if it gets requests (`serves`), or has a log pattern for broadcasts or
            // deliveries.
            let is_replica = role.serves
                || role.nodes.iter().any(|node| {
                    real.has_pattern_on(node, PatternKey::Broadcast) || real.has_pattern_on(node, PatternKey::Deliver)
                });
            roles.push(NodeRole::new(&role.name, role.nodes.clone(), is_replica, role.faulty_max));
        }
        roles.sort_by_key(|role| setting.nodes.iter().position(|node| role.nodes.contains(node)));
        roles
    }

    /// Checks that the system can have these nodes.
    pub(crate) fn check_nodes(&self, names: &[String]) -> Result<()> {
        // A selected variant may fix the number of nodes.
        self.check_pinned_size(names)?;
        let Some(RealSystem { description, .. }) = self.real().filter(|real| real.description.has_roles()) else {
            return self.check_size(names.len());
        };

        for (role, setting) in description.roles.iter().zip(description.role_settings(names)) {
            let nodes = setting.nodes.len();
            let min_nodes = role.min_nodes.unwrap_or(1);
            let max_nodes = role.max_nodes.unwrap_or(u16::MAX);
            if !(min_nodes.into()..=max_nodes.into()).contains(&nodes) {
                let (bound, size) =
                    if nodes < min_nodes.into() { ("at least", min_nodes) } else { ("at most", max_nodes) };
                let size = counted(size, "node", "nodes");
                return Err(usage(format!(
                    "{} needs {bound} {size} with the role {}, not {nodes}",
                    self.name(),
                    role.name
                )));
            }
        }
        Ok(())
    }

    /// Checks that the system, or its main role, can have so many nodes.
    pub(crate) fn check_size(&self, nodes: usize) -> Result<()> {
        let nearest = usize::from(self.nearest_size(u16::try_from(nodes).unwrap_or(u16::MAX)));
        let bound = match nearest.cmp(&nodes) {
            Ordering::Equal => return Ok(()),
            Ordering::Less => "at most",
            Ordering::Greater => "at least",
        };
        Err(usage(format!("{} runs on {bound} {}, not on {nodes}", self.name(), counted(nearest, "node", "nodes"))))
    }

    /// The longest time that any node may take to become ready, in us; 0 unless the system is real.
    pub fn ready_us(&self) -> u64 {
        let Some(real) = self.real() else { return 0 };
        let adapter_limits = real.description.adapters().map(|adapter| adapter.ready);
        adapter_limits.chain(real.longest_check_us()).fold(real.description.adapter.ready, u64::max)
    }

    /// Whether this executor can run the system: daemons know nothing of a virtual clock.
    ///
    /// # Errors
    /// The system is real, and the executor uses virtual time.
    pub(crate) fn runs_on(&self, executor: Executor) -> Result<()> {
        match (self.real(), executor) {
            (None, _) | (_, Executor::Processes) => Ok(()),
            (Some(_), _) => {
                let problem = format!("{} is a real system, which needs real time", self.name());
                Err(usage(format!("{problem}: use --executor processes")))
            }
        }
    }
}

/// Looks up a workload, which may be the description's own, and checks that the adapter supports it.
fn supported_workload(name: &str, real: &RealSystem, workload: &str) -> Result<&'static Workload> {
    let description = &real.description;
    let supported: Vec<&str> = description.adapter.asks.iter().map(|asked| asked.get_ref().as_str()).collect();
    let is_described = description.own_workload(workload).is_some() || description.is_test_workload(workload);
    let entry = if is_described { Some(workloads::own(workload)) } else { workloads::find(workload) };
    if let Some(entry) = entry
        && supported.contains(&workload)
    {
        return Ok(entry);
    }

    let suggestion = suggested(workload, supported.iter().copied());
    let supported = supported.join(", ");
    let hint = if suggestion.is_empty() {
        format!(", only {supported}")
    } else {
        format!("{suggestion} (known: {supported})")
    };
    Err(usage(format!("{name} does not support the workload {workload}{hint}")))
}

/// The properties to check under a workload: those that the description states, and those that it implies.
fn promises_under(real: &RealSystem, workload: &str) -> BTreeMap<String, Condition> {
    let description = &real.description;
    // No node may crash by itself, and the system must serve again after the faults.
    let mut implied = vec!["survives", "recovers"];
    // A test suite that starts its own servers also stops them, so nothing is left that could recover.
    implied.retain(|name| *name != "recovers" || !description.has_suite());
    // A system that promises complete final reads or polls must not lose acknowledged data either.
    if description.promised(workload).any(|name| matches!(name, "reads-complete" | "log-complete")) {
        implied.push("acknowledged-survives");
    }
    if description.has_tests() {
        implied.push(TESTS_PASS);
    }
    if description.antithesis.is_some() {
        implied.push(ASSERTIONS_HOLD);
    }
    if description.has_replicas() {
        implied.push(copies::PROPERTY);
    }

    let stated = description.stated_promises(workload).chain(description.recordable_promises(workload));
    stated.chain(implied).map(|name| (name.to_owned(), Condition::Always)).collect()
}

/// Checks that a real system can run here, and returns how to start its nodes, each in a sandbox of its own.
/// `user_command` is the user's `--bin`, and `probes` says whether programs may be run to inspect them.
pub(super) fn launch(
    name: &str,
    real: &Arc<RealSystem>,
    user_command: Option<&NodeCommand>,
    probes: Probes,
) -> Result<Launch> {
    if real.description.has_suite() && !real.description.has_tests() {
        let why = "`started-as` needs a `launcher` or a [[test]] that starts the process, or a script of `temblor up`";
        return Err(usage(format!("{name}: {why}")));
    }
    let real = match user_command {
        Some(NodeCommand { args, env, .. }) if !args.is_empty() || !env.is_empty() => {
            let why = "its description sets the arguments and the environment";
            return Err(usage(format!("{name} is a real system: {why}, so --bin only chooses the program")));
        }
        Some(command) => {
            // Each value of `--bin` is an image or a program file. Apply the images first, then the files.
            let real = with_images("--bin", real, &command.files())?;
            &Arc::new(with_files(name, &real, &replacement_files("--bin", &real, command.files())?)?)
        }
        None => real,
    };

    let description = &real.description;
    let has_checks = description.has_tests() || description.has_replicas() || !description.texts().is_empty();
    if description.adapters().next().is_none() && !has_checks {
        return Err(usage(format!(
            "{name} has nothing to check: the description needs an [adapter], a [[test]], [replicas], or a log pattern such as \
             `leader` or `deliver`"
        )));
    }
    check_installed(name, real, probes)?;

    // The record of a run names only the first program.
    let program = real.first_program().unwrap_or_else(|| PathBuf::from(name));
    Ok(Launch { program, in_machines: true, real: Some(Arc::clone(real)), ..Launch::default() })
}

/// Checks that the images and programs of a system are present and usable.
fn check_installed(name: &str, real: &RealSystem, probes: Probes) -> Result<()> {
    real.check_images()?;

    // `missing` also starts Python to look for modules, while `missing_files` runs nothing.
    let missing = if probes == Probes::Run { real.missing() } else { real.missing_files() };
    if !missing.is_empty() {
        let install = &real.description.install;
        let (is, does, it) = if missing.len() == 1 { ("is", "does", "it") } else { ("are", "do", "them") };
        let why = if !install.is_empty() {
            format!("{is} not installed\n{TRY}{install}")
        } else if missing.iter().any(|program| program.contains('/')) {
            format!("{does} not exist; build {it} first")
        } else {
            format!("{is} not installed")
        };
        return Err(usage(format!("{name} needs {}, which {why}", missing.join(", "))));
    }

    let mut obstacle = real.obstacle();
    if obstacle.is_none() && probes == Probes::Run {
        obstacle = real.wrong_version();
    }
    match obstacle {
        Some(obstacle) => Err(usage(format!("{name} {obstacle}"))),
        None => Ok(()),
    }
}

/// Applies the values of `option` that are container images. `values` has all its values, each with the name of what it
/// replaces, if the user gave one.
pub(super) fn with_images(option: &str, real: &RealSystem, values: &[(Option<String>, PathBuf)]) -> Result<RealSystem> {
    let mut images = values.iter().filter(|(_, value)| real.takes_as_image(value));
    images.try_fold(real.clone(), |real, (name, value)| real.with_image(option, name.as_deref(), value))
}

/// The files that an option names, each with the name of the program that it replaces.
pub(super) fn replacement_files(
    option: &str,
    real: &RealSystem,
    values: Vec<(Option<String>, PathBuf)>,
) -> Result<Vec<(String, PathBuf)>> {
    let mut files = Vec::new();
    for (name, path) in values.into_iter().filter(|(_, value)| !real.takes_as_image(value)) {
        let file = absolute(searched(&path)).ok().filter(|file| file.is_file());
        let hint =
            if real.description.has_images() { "; for an image, include the tag, as in store:latest" } else { "" };
        let file = file
            .ok_or_else(|| usage(format!("the program {} does not exist, or is not a file{hint}", path.display())))?;

        let name = name.unwrap_or_else(|| file.file_name().unwrap_or_default().to_string_lossy().into_owned());
        if files.iter().any(|(earlier, _)| *earlier == name) {
            return Err(usage(format!("{option} specifies two files for {name}; a run can use only one")));
        }

        // `located` fails unless the file is executable. Otherwise a search in PATH would pass over it and find the
        // installed program.
        if real.description.programs.contains(&name) && !is_library(&name, &file) {
            located(&file)?;
        }
        // This fails if the description lists no such program.
        real.program_named(option, &name, &file)?;
        files.push((name, file));
    }
    Ok(files)
}

/// Whether a file such as `store.jar` or `automerge.wasm` is loaded by another program, and so need not be executable.
fn is_library(name: &str, file: &Path) -> bool {
    let mut start = [0; 4];
    let is_program = File::open(file).and_then(|mut file| file.read_exact(&mut start)).is_ok()
        && (start.starts_with(b"#!") || start == *b"\x7fELF" && !name.contains(".so"));
    name.contains('.') && !is_program
}

/// Replaces programs of a real system with these files. Fails if no command would run one of them.
pub(super) fn with_files(system: &str, real: &RealSystem, files: &[(String, PathBuf)]) -> Result<RealSystem> {
    let replaced = real.with_programs(files)?;
    match files.iter().find(|(name, _)| !real.uses(name)) {
        Some((name, file)) => {
            Err(usage(format!("no command or script of {system} starts {name}, so {} would not run", file.display())))
        }
        None => Ok(replaced),
    }
}
