//! Real systems: unmodified daemons with an adapter. Their description ([`crate::systems::daemons`]) has the model and the promises.

use std::cmp::Ordering;
use std::path::{PathBuf, absolute};
use std::sync::Arc;

use anyhow::Result;
use temblor_checkers::copies;
use temblor_checkers::header::{Condition, NodeRole};

use temblor_checkers::own::OwnChecker;
use temblor_node::model;
use temblor_workloads::plan::RequestTemplate;
use temblor_workloads::setting::Setting;
use temblor_workloads::workloads::{self, Transactions};

use super::program::{located, searched};
use super::{Nodes, System};
use crate::config::node_command::NodeCommand;
use crate::config::options::{Executor, SystemArgs};
use crate::host::exit::usage;
use crate::host::sort::SortCold;
use crate::host::terminal::TRY;
use crate::host::text::{counted, suggested};
use crate::store::event_logs::texts::Key;
use crate::systems::daemons::test_commands::{Script, TESTS_PASS, Test};
use crate::systems::daemons::{ASSERTIONS_HOLD, Model, Real};
use crate::systems::launch::{Launch, Probes};

impl System {
    /// A real system, with the first workload of its adapter.
    pub(super) fn of_real(args: &SystemArgs, real: Real, bug: Option<&str>) -> Result<Self> {
        if bug.is_some() || args.fanout.is_some() || args.http {
            return Err(usage(format!(
                "{} is a real system, and does not support --bug, --fanout or --http",
                args.algorithm
            )));
        }
        // A process has few systems, and they live as long as it does.
        let name = args.algorithm.clone().leak();
        let workload = real.description.adapter.asks[0].get_ref().clone();
        let variant = real.description.selection.to_text();
        Self::described(name, variant, Arc::new(real), &workload)
    }

    fn described(name: &'static str, variant: Option<String>, mut real: Arc<Real>, workload: &str) -> Result<Self> {
        if !real.description.workload.is_empty() {
            Arc::make_mut(&mut real).description.tell_reads(workload);
        }
        let description = &real.description;
        let known: Vec<&str> = description.adapter.asks.iter().map(|asked| asked.get_ref().as_str()).collect();
        let is_own = description.own_workload(workload).is_some() || description.is_of_tests(workload);
        let own = is_own.then(|| workloads::own(workload));
        let Some(served) = own.or_else(|| workloads::find(workload)).filter(|_| known.contains(&workload)) else {
            let (meant, known) = (suggested(workload, known.iter().copied()), known.join(", "));
            let others = if meant.is_empty() { format!(", only {known}") } else { format!("{meant} (known: {known})") };
            return Err(usage(format!("{name} does not support the workload {workload}{others}")));
        };
        let keeps_all = description.promised(workload).any(|name| matches!(name, "reads-complete" | "log-complete"));
        let implied = ["survives", "recovers"].into_iter().chain(keeps_all.then_some("acknowledged-survives"));
        let implied = implied.chain(description.has_tests().then_some(TESTS_PASS));
        let implied = implied.chain(description.antithesis.as_ref().map(|_| ASSERTIONS_HOLD));
        let implied = implied.chain(description.has_replicas().then_some(copies::PROPERTY));
        let promises = description
            .owed(workload)
            .chain(description.recordable(workload))
            .chain(implied)
            .map(|name| (name.to_owned(), Condition::Always));
        let (links, timing) = (model::Links::FairLoss, model::Timing::PartiallySynchronous);
        let Model { crashes, faulty, settle, .. } = description.model;
        let model = model::Model { links, crashes, faulty, timing, bound_ms: settle / 1_000 };
        Ok(Self {
            name,
            over: variant,
            model,
            promises: promises.collect(),
            nodes: Nodes::Daemons(real, served),
            transactions: Transactions::default(),
            search: None,
            fails_unexercised: false,
            explore: None,
            expected: Vec::new(),
        })
    }

    /// The same for this workload, which decides the promises of a real system.
    ///
    /// # Errors
    /// It has no adapter for that.
    pub fn serving(self, workload: &str) -> Result<Self> {
        match self.nodes {
            Nodes::Daemons(real, _) if !workload.is_empty() => {
                Ok(Self::described(self.name, self.over, real, workload)?.with_transactions(self.transactions))
            }
            _ => Ok(self),
        }
    }

    /// The same with a script in place of its workload and its tests. It still promises what judges the ops that a script records.
    pub(crate) fn with_script(&self, script: Script, test: Test) -> Result<Self> {
        let Some(real) = self.real() else {
            return Err(usage(format!("{} is not a real system; see `temblor list systems`", self.name)));
        };
        Self::described(self.name, self.over.clone(), Arc::new(real.with_script(script, test)), workloads::TESTS)
    }

    /// What runs in place of its tests, if anything does.
    pub(crate) fn script(&self) -> Option<&Script> {
        self.real()?.description.script.as_ref()
    }

    /// The real system, if it is one.
    pub fn real(&self) -> Option<&Real> {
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
    pub(super) fn own_requests(&self) -> Vec<RequestTemplate> {
        let Nodes::Daemons(real, workload) = &self.nodes else { return Vec::new() };
        let own = real.description.own_workload(workload.name).filter(|_| !real.description.is_of_tests(workload.name));
        own.map(|own| own.templates()).unwrap_or_default()
    }

    /// The program that judges these requests, if the description defines the workload.
    pub(super) fn own_checker(&self, requests: &[RequestTemplate]) -> Result<Option<OwnChecker>> {
        let Nodes::Daemons(real, workload) = &self.nodes else { return Ok(None) };
        real.checker(workload.name, requests).map_err(|why| usage(format!("{}: {why}", self.name)))
    }

    /// The number of nodes that it can have and that is nearest to this one.
    pub(crate) fn nearest_size(&self, nodes: u16) -> u16 {
        let Some(Real { description, .. }) = self.real() else { return nodes };
        let main = &description.roles[0];
        nodes.max(main.min_nodes.unwrap_or(1)).min(main.max_nodes.unwrap_or(u16::MAX))
    }

    /// The roles for a history's first line, in the order of their nodes; none if the description has none.
    pub(crate) fn roles(&self, setting: &Setting) -> Vec<NodeRole> {
        let roles =
            setting.features.roles.iter().filter(|_| self.real().is_some_and(|real| real.description.has_roles()));
        // A node that logs messages is a replica, though it gets no requests.
        let logs = |node: &String| {
            self.real()
                .is_some_and(|real| [Key::Broadcast, Key::Deliver].iter().any(|key| real.has_text_on(node, *key)))
        };
        let mut roles: Vec<NodeRole> = roles
            .map(|role| {
                NodeRole::new(
                    &role.name,
                    role.nodes.clone(),
                    role.serves || role.nodes.iter().any(logs),
                    role.faulty_max,
                )
            })
            .collect();
        roles.sort_cold_by_key(|role| setting.nodes.iter().position(|node| role.nodes.contains(node)));
        roles
    }

    /// Checks that it can have these nodes.
    pub(crate) fn check_nodes(&self, names: &[String]) -> Result<()> {
        self.check_pinned_size(names)?;
        let Some(Real { description, .. }) = self.real().filter(|real| real.description.has_roles()) else {
            return self.check_size(names.len());
        };
        for (role, setting) in description.roles.iter().zip(description.role_settings(names)) {
            let (nodes, least, most) =
                (setting.nodes.len(), role.min_nodes.unwrap_or(1), role.max_nodes.unwrap_or(u16::MAX));
            let (bound, size) = if nodes < least.into() { ("at least", least) } else { ("at most", most) };
            if !(least.into()..=most.into()).contains(&nodes) {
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

    /// Checks that it, or its main role, can have so many nodes.
    pub(crate) fn check_size(&self, nodes: usize) -> Result<()> {
        let nearest = usize::from(self.nearest_size(u16::try_from(nodes).unwrap_or(u16::MAX)));
        let bound = match nearest.cmp(&nodes) {
            Ordering::Equal => return Ok(()),
            Ordering::Less => "at most",
            Ordering::Greater => "at least",
        };
        Err(usage(format!("{} runs on {bound} {}, not on {nodes}", self.name(), counted(nearest, "node", "nodes"))))
    }

    /// How long its nodes may take until they are ready, in us, if known.
    pub fn ready_us(&self) -> u64 {
        let of = |real @ Real { description, .. }: &Real| {
            let limits = real.longest_check_us();
            description.adapters().map(|adapter| adapter.ready).chain(limits).fold(description.adapter.ready, u64::max)
        };
        self.real().map_or(0, of)
    }

    /// Whether this executor can run it: daemons know nothing of a virtual clock.
    ///
    /// # Errors
    /// It can't.
    pub fn runs_on(&self, executor: Executor) -> Result<()> {
        match (self.real(), executor) {
            (None, _) | (_, Executor::Processes) => Ok(()),
            (Some(_), _) => {
                let what = format!("{} is a real system, which needs real time", self.name());
                Err(usage(format!("{what}: use --executor processes")))
            }
        }
    }
}

/// The command for a real system: each node is a machine, built from the description. The record names its first program.
pub fn launch(name: &str, real: &Arc<Real>, foreign: Option<&NodeCommand>, probes: Probes) -> Result<Launch> {
    let real = match foreign {
        Some(NodeCommand { args, env, .. }) if !args.is_empty() || !env.is_empty() => {
            let why = "its description sets the arguments and the environment";
            return Err(usage(format!("{name} is a real system: {why}, so --bin only chooses the program")));
        }
        Some(command) => {
            let real = with_images("--bin", real, &command.files())?;
            &Arc::new(with_files(name, &real, &chosen_files("--bin", &real, command.files())?)?)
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
    real.check_images()?;
    let missing = if probes == Probes::Run { real.missing() } else { real.missing_files() };
    if !missing.is_empty() {
        let install = &real.description.install;
        let (is, does, it) = if missing.len() == 1 { ("is", "does", "it") } else { ("are", "do", "them") };
        let why = match missing.iter().any(|program| program.contains('/')) {
            _ if !install.is_empty() => format!("{is} not installed\n{TRY}{install}"),
            true => format!("{does} not exist; build {it} first"),
            false => format!("{is} not installed"),
        };
        return Err(usage(format!("{name} needs {}, which {why}", missing.join(", "))));
    }
    if let Some(obstacle) = real.obstacle().or_else(|| (probes == Probes::Run).then(|| real.wrong_version())?) {
        return Err(usage(format!("{name} {obstacle}")));
    }
    let program = real.first_program().unwrap_or_else(|| PathBuf::from(name));
    Ok(Launch { program, in_machines: true, real: Some(Arc::clone(real)), ..Launch::default() })
}

/// A real system with the images among the values of an option.
pub(super) fn with_images(option: &str, real: &Real, named: &[(Option<String>, PathBuf)]) -> Result<Real> {
    let mut images = named.iter().filter(|(_, value)| real.takes_as_image(value));
    images.try_fold(real.clone(), |real, (name, value)| real.with_image(option, name.as_deref(), value))
}

/// The files that an option names, each with the name of the program that it replaces.
pub(super) fn chosen_files(
    option: &str,
    real: &Real,
    named: Vec<(Option<String>, PathBuf)>,
) -> Result<Vec<(String, PathBuf)>> {
    let mut files = Vec::new();
    for (name, path) in named.into_iter().filter(|(_, value)| !real.takes_as_image(value)) {
        let file = absolute(searched(&path)).ok().filter(|file| file.is_file());
        let hint =
            if real.description.has_images() { "; for an image, include the tag, as in store:latest" } else { "" };
        let file = file
            .ok_or_else(|| usage(format!("the program {} does not exist, or is not a file{hint}", path.display())))?;
        let name = name.unwrap_or_else(|| file.file_name().unwrap_or_default().to_string_lossy().into_owned());
        if files.iter().any(|(earlier, _)| *earlier == name) {
            return Err(usage(format!("{option} specifies two files for {name}; a run can use only one")));
        }
        // A search in PATH would pass over it, and find the installed one.
        if real.description.programs.contains(&name) {
            located(&file)?;
        }
        real.program_named(option, &name, &file)?;
        files.push((name, file));
    }
    Ok(files)
}

/// A real system with these files, all of which it has to use.
pub(super) fn with_files(system: &str, real: &Real, files: &[(String, PathBuf)]) -> Result<Real> {
    let chosen = real.with_programs(files)?;
    match files.iter().find(|(name, _)| !real.uses(name)) {
        Some((name, file)) => {
            Err(usage(format!("no command or script of {system} starts {name}, so {} would not run", file.display())))
        }
        None => Ok(chosen),
    }
}
