//! Real systems: unmodified daemons with an adapter. Their description ([`crate::daemons`]) has the model and the promises.

use std::path::{PathBuf, absolute};
use std::sync::Arc;

use anyhow::Result;
use temblor_node::algorithms::{ALGORITHMS, Algorithm};
use temblor_node::model;
use temblor_workloads::workloads;

use super::System;
use super::program::located;
use crate::cli::{Executor, SystemArgs};
use crate::daemons::{Description, Model, Real};
use crate::exit::usage;
use crate::foreign::NodeCommand;
use crate::grounds::machine::Launch;

impl System {
    /// A real system, with the first workload of its adapter.
    pub(super) fn of_real(args: &SystemArgs, real: Real, bug: Option<&str>) -> Result<Self> {
        if bug.is_some() || args.fanout.is_some() || args.http {
            return Err(usage(format!(
                "{} is a real system, and does not support --bug, --fanout or --http",
                args.algorithm
            )));
        }
        let workload = real.description.adapter.asks[0].get_ref().clone();
        let (over, real) = (args.over.clone(), Some(Arc::new(real)));
        let none = &ALGORITHMS[0];
        let system =
            Self { algorithm: none, over, fanout: None, http: false, bug: None, own: None, foreign: false, real };
        system.named(&args.algorithm).serving(&workload)
    }

    /// The same with this name; a real system has the name of its file.
    fn named(self, name: &str) -> Self {
        // A process has few systems, and they live as long as it does.
        let name: &'static str = Box::leak(name.to_owned().into_boxed_str());
        Self { algorithm: Box::leak(Box::new(Algorithm { name, ..*self.algorithm })), ..self }
    }

    /// The same for this workload, which decides the promises of a real system.
    ///
    /// # Errors
    /// It has no adapter for that.
    pub fn serving(self, workload: &str) -> Result<Self> {
        let Some(real) = &self.real else { return Ok(self) };
        let (Description { about, adapter, model, process, .. }, name) = (&real.description, self.algorithm.name);
        if !adapter.asks.iter().any(|asked| asked.get_ref() == workload) {
            let known: Vec<&str> = adapter.asks.iter().map(|asked| asked.get_ref().as_str()).collect();
            return Err(usage(format!("{name} does not support the workload {workload}, only {}", known.join(", "))));
        }
        let leak = |text: &str| -> &'static str { Box::leak(text.to_owned().into_boxed_str()) };
        let promised = real.description.promised(workload).map(|property| (leak(property), "always"));
        let promises: Vec<(&str, &str)> = promised.chain([("survives", "always")]).collect();
        let (links, timing) = (model::Links::FairLoss, model::Timing::PartiallySynchronous);
        let Model { crashes, faulty, settle, .. } = *model;
        let algorithm = Algorithm {
            name,
            over: self.over.as_deref().map(leak),
            what: leak(about),
            source: workloads::find(workload).map_or("", |workload| workload.name),
            model: model::Model { links, crashes, faulty, timing, bound_ms: settle / 1_000 },
            promises: Box::leak(promises.into_boxed_slice()),
            leader: process.iter().any(|process| !process.leader.is_empty()),
            build: |_| Vec::new(),
        };
        Ok(Self { algorithm: Box::leak(Box::new(algorithm)), ..self })
    }

    /// The real system, if it is one.
    pub fn real(&self) -> Option<&Real> {
        self.real.as_deref()
    }

    /// The workload that a real system serves here, if it has others as well.
    pub fn served(&self) -> Option<&'static str> {
        let several = self.real()?.description.adapter.asks.len() > 1;
        several.then_some(self.algorithm.source)
    }

    /// How long its nodes may take until they are ready, in us, if known.
    pub fn ready_us(&self) -> u64 {
        self.real().map_or(0, |real| real.description.adapter.ready)
    }

    /// Whether this executor can run it: daemons know nothing of a virtual clock.
    ///
    /// # Errors
    /// It can't.
    pub fn runs_on(&self, executor: Executor) -> Result<()> {
        match (&self.real, executor) {
            (None, _) | (_, Executor::Processes) => Ok(()),
            (Some(_), _) => {
                let what = format!("{} is a real system, which needs real time", self.name());
                Err(usage(format!("{what}: it runs with --executor processes only")))
            }
        }
    }
}

/// The command for a real system: each node is a machine, built from the description. The record names its first program.
pub fn launch(name: &str, real: &Arc<Real>, foreign: Option<&NodeCommand>) -> Result<Launch> {
    let real = match foreign {
        Some(NodeCommand { args, env, .. }) if !args.is_empty() || !env.is_empty() => {
            let why = "its description has the arguments and the environment";
            return Err(usage(format!("{name} is a real system: {why}, so --bin only chooses the program")));
        }
        Some(NodeCommand { bin, .. }) => {
            located(bin)?;
            &Arc::new(real.of_version(&absolute(bin)?)?)
        }
        None => real,
    };
    let missing = real.missing();
    if !missing.is_empty() {
        let install = &real.description.install;
        let why = match missing.iter().any(|program| program.contains('/')) {
            _ if !install.is_empty() => format!("is not installed; try: {install}"),
            true => "does not exist; build it first".to_owned(),
            false => "is not installed".to_owned(),
        };
        return Err(usage(format!("{name} needs {}, which {why}", missing.join(", "))));
    }
    let program = real.first_program().unwrap_or_else(|| PathBuf::from(name));
    Ok(Launch { program, in_machines: true, real: Some(Arc::clone(real)), ..Launch::default() })
}
