//! Searches: chooses the plan of each run by what earlier runs have shown. The worker pool asks the [`Searcher`] for
//! plans, and reports their results to it.
//!
//! What a search learns is saved beside the campaign's folder, so the next search with the same name continues from
//! there.

mod chains;
mod draws;
mod failed_recoveries;
mod items;
mod learned;
pub(crate) mod merge;
mod occurrences;
mod omissions;
mod ownership;
mod plans;
pub(crate) mod report;
pub(crate) mod simulation;
mod source;
pub(super) mod status;
mod unfinished;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::Result;
use temblor_workloads::faults::{class_of, name_of as fault_name};
use temblor_workloads::plan::{Crash, Fault, Kind, Plan};

use crate::campaign::records::details::RunItem;
use crate::campaign::records::entries::Entries;
use crate::campaign::records::folder::{self, CampaignFolder};
use crate::campaign::records::record::RunLine;
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::definition::Definition;
use crate::config::options::Executor;
use crate::runner::sources::feedback::GeneratedPlan;
use crate::runner::sources::screening::Screener;

use crate::campaign::settings::shard::Shard;
use crate::run::coverage::behaviours::Observed;
use crate::runner::sources::generator;
pub(super) use chains::harm_ns;
pub(super) use draws::InvalidDraw;
use items::{Schedule, Worklist};
pub(crate) use learned::read;
use ownership::ShardShare;
use source::{Knowledge, Source};
pub(super) use source::{PlanRequest, PlannedRun};
use unfinished::Unfinished;

/// The interval between two saves is this many times as long as a save takes, within these bounds.
const SAVING_FACTOR: u32 = 100;
const SAVING_MIN: Duration = Duration::from_secs(2);
const SAVING_MAX: Duration = Duration::from_secs(60);

/// The state of a search.
pub(crate) struct Searcher {
    /// The file in which the search saves what it has learned.
    path: PathBuf,
    shard: Shard,
    state: Mutex<State>,
    /// When the next save is due. The thread that saves holds this lock.
    next_save: Mutex<Instant>,
}

/// What the workers of a search share.
struct State {
    knowledge: Knowledge,
    /// The sources of plans by the position of their cell, in the order in which they are asked.
    sources: BTreeMap<usize, Vec<Box<dyn Source>>>,
    /// Whether the system has started in some run of this invocation.
    has_started: bool,
    /// The faults that have had an effect, each with its system.
    effective: BTreeSet<(String, &'static str)>,
    /// The faults that a finished run had in its plan, each with its system.
    planned: BTreeSet<(String, &'static str)>,
    /// The runs that were cut short, in words.
    cut_short_runs: Vec<String>,
}

impl Searcher {
    /// The search of a campaign, with all that earlier ones have learned; `None` if it is no search.
    ///
    /// # Errors
    /// The file is there, but can't be read.
    pub(crate) fn open(definition: &Definition, folder: &CampaignFolder, shard: Shard) -> Result<Option<Self>> {
        let searched = || definition.cells.iter().enumerate().filter(|(_, cell)| cell.search.is_some());
        if searched().next().is_none() {
            return Ok(None);
        }

        // A search is named after its folder, and each shard counts as a search of its own.
        let path = learned::path_for(folder.path(), &definition.name)?;
        let mut knowledge = Knowledge { learned: read(&path)?, ..Knowledge::default() };
        let mut name = folder::name(&folder.path().canonicalize()?);
        if shard.of > 1 {
            name = format!("{name} {shard}");
            knowledge.inherited = knowledge.learned.inherited(folder)?;
        }

        // Each cell is asked for unfinished plans first, then for items, and last for random plans.
        let mut sources = BTreeMap::new();
        for (cell_index, cell) in searched() {
            let memory = knowledge.memory(cell);
            if memory.search.0 != name {
                memory.search = (name.clone(), memory.runs);
            }
            let mut cell_sources: Vec<Box<dyn Source>> = Vec::new();
            // In virtual time a run never waits, so one that is cut is no likelier to fail than any other.
            if cell.executor == Executor::Processes {
                let share = ShardShare::new(definition, &definition.workload_siblings(cell_index), shard);
                cell_sources.push(Box::new(Unfinished::of(&definition.cells, cell_index, share)?));
            }
            if let Some(worklist) = Worklist::of(definition, cell_index, shard, &name, &mut knowledge)? {
                cell_sources.push(Box::new(Schedule::new(worklist, cell, definition.budget)?));
            }
            cell_sources.push(plans::source_for(cell, definition.budget));
            sources.insert(cell_index, cell_sources);
        }
        let state = State {
            knowledge,
            sources,
            has_started: false,
            effective: BTreeSet::new(),
            planned: BTreeSet::new(),
            cut_short_runs: Vec::new(),
        };
        Ok(Some(Self { path, shard, state: Mutex::new(state), next_save: Mutex::new(Instant::now() + SAVING_MIN) }))
    }

    /// Whether one more run of a cell probably ends within this time.
    pub(super) fn has_time(&self, cell_index: usize, cell: &Cell, left: Duration) -> bool {
        self.state().sources[&cell_index].iter().any(|source| source.shortest(cell) < left)
    }

    /// Whether the cell at this position has a recovery that failed in screening, and has had no full run.
    pub(super) fn owes_run(&self, cell_index: usize, cell: &Cell) -> bool {
        let State { knowledge, sources, .. } = &mut *self.state();
        sources.get_mut(&cell_index).into_iter().flatten().any(|source| source.owes_run(knowledge, cell))
    }

    /// Whether the cell at this position has nothing to run until a recording has ended.
    pub(super) fn awaits_recording(&self, cell_index: usize) -> bool {
        let state = self.state();
        state.sources.get(&cell_index).into_iter().flatten().any(|source| source.waits_for_recording(&state.knowledge))
    }

    /// Whether some worklist has yet to try each fault at each step.
    pub(super) fn has_untried_pairs(&self) -> bool {
        self.state().knowledge.lists.values().any(|list| list.has_untried_pairs)
    }

    /// The screener of the cell at this position, if it has one.
    pub(super) fn screener(&self, cell_index: usize) -> Option<Arc<Screener>> {
        self.state().sources[&cell_index].iter().find_map(|source| source.screener())
    }

    /// The next plan; `None` if none fits the time.
    pub(super) fn choose(&self, request: &PlanRequest<'_>) -> Result<Option<PlannedRun>> {
        let State { knowledge, sources, .. } = &mut *self.state();
        let sources = sources.get_mut(&request.cell_index).expect("the combination is searched");
        // A source that waits for its recording keeps the later ones from being asked.
        let sources_to_ask = sources
            .iter()
            .position(|source| source.waits_for_recording(knowledge))
            .map_or(sources.len(), |index| index + 1);
        for index in 0..sources_to_ask {
            if let Some(planned) = sources[index].next(knowledge, request)? {
                sources.iter_mut().for_each(|source| source.begin(knowledge, &planned));
                return Ok(Some(planned));
            }
        }
        Ok(None)
    }

    /// Makes a plan from elsewhere the search's next one.
    pub(super) fn adopt(&self, request: &PlanRequest<'_>, plan: Plan) -> PlannedRun {
        let State { knowledge, sources, .. } = &mut *self.state();
        let generated = GeneratedPlan::new(source::with_cell_settings(request.cell, plan), Vec::new());
        let planned = PlannedRun::new(generated, Duration::ZERO);
        let sources = sources.get_mut(&request.cell_index).expect("the combination is searched");
        sources.iter_mut().for_each(|source| source.begin(knowledge, &planned));
        planned
    }

    /// Records the end of a run, and adds to its line what was new in it and which named faults had an effect.
    pub(super) fn learn(
        &self,
        request: &PlanRequest<'_>,
        planned: &PlannedRun,
        observed: Option<Observed>,
        line: &mut RunLine,
    ) {
        let mut state = self.state();
        if let Some(item) = planned.item(observed.as_ref()) {
            let is_blocked = state.knowledge.is_blocked(request.cell, planned, item.episode.unwrap_or(0), line);
            line.details_mut().item = Some(RunItem { is_blocked, ..item });
        }
        state.knowledge.add_occurrence(request.cell, planned, line);
        state.end(request, planned, Some((&*line, observed.as_ref().unwrap_or(&Observed::default()))));

        // A run whose system has started also shows which faults had an effect, and which behaviours are new.
        let Some(observed) = observed else { return };
        let cell = request.cell;
        let plan = planned.plan();
        let effective = plan.faults.iter().filter(|fault| observed.effective.contains(&fault.id));
        state.effective.extend(effective.flat_map(fault_names).map(|name| (cell.system.name(), name)));
        state.planned.extend(plan.faults.iter().flat_map(fault_names).map(|name| (cell.system.name(), name)));
        state.has_started = true;
        let faults = effects(cell, plan, &observed, line);
        let reached = &mut line.details_mut().reached;
        reached.faults = faults;
        reached.new_behaviours = Some(state.knowledge.memory(cell).learn(&planned.generated, observed));
    }

    /// Records a run that the user has interrupted, or that was cut short while it waited for `awaited`.
    pub(super) fn give_up(&self, request: &PlanRequest<'_>, planned: &PlannedRun, awaited: Option<&str>) {
        let mut state = self.state();
        state.end(request, planned, None);
        let what = planned
            .item(None)
            .map_or(format!("seed {}", planned.plan().seed), |item| format!("{}, {}", item.situation, item.text));
        state.cut_short_runs.extend(
            awaited.map(|awaited| format!("{}: {what}, while waiting for {awaited}", request.cell.system_label())),
        );
    }

    /// Keeps later plans from drawing these choices, with which the system fails to start.
    pub(super) fn avoid(&self, draw: InvalidDraw) {
        let invalid = &mut self.state().knowledge.invalid_draws;
        if !invalid.iter().any(|other| (&other.system, &other.choices) == (&draw.system, &draw.choices)) {
            invalid.push(draw);
        }
    }

    /// Whether the system has started in some run.
    pub(super) fn has_started(&self) -> bool {
        self.state().has_started
    }

    /// Saves what the search has learned.
    ///
    /// # Errors
    /// The file can't be written.
    pub(crate) fn save(&self) -> Result<()> {
        // No run has to wait for the disk.
        let learned = self.state().knowledge.snapshot();
        learned.save(&self.path)
    }

    /// Saves the progress from time to time, since the search may be killed. A shard also writes what `merge` needs.
    pub(super) fn save_if_due(&self, definition: &Definition, folder: &CampaignFolder) -> Result<()> {
        let Ok(mut next_save) = self.next_save.try_lock() else { return Ok(()) };
        let begun = Instant::now();
        if begun < *next_save {
            return Ok(());
        }

        self.save()?;
        if self.shard.of > 1 {
            // `merge` counts the runs itself.
            self.report(definition, folder, &Entries::default())?;
        }
        *next_save = Instant::now() + (begun.elapsed() * SAVING_FACTOR).clamp(SAVING_MIN, SAVING_MAX);
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("a panic ends the process")
    }
}

impl State {
    /// Tells each source of the cell that a run has ended.
    fn end(&mut self, request: &PlanRequest<'_>, planned: &PlannedRun, result: Option<(&RunLine, &Observed)>) {
        for source in self.sources.get_mut(&request.cell_index).expect("the combination is searched") {
            source.end(&mut self.knowledge, request.cell, planned, result);
        }
    }
}

/// The name of a fault, and that of the crash which it brings about at a call.
fn fault_names(fault: &Fault) -> impl Iterator<Item = &'static str> + use<> {
    let crash = match fault.fault {
        Kind::CrashAtIo { crash, .. } | Kind::StallAtIo { crash: Some(crash), .. } => {
            Some(if crash == Crash::Kill { "kill" } else { "power-failure" })
        }
        _ => None,
    };
    [fault_name(&fault.fault)].into_iter().chain(crash)
}

/// How often each fault that the user has named had an effect.
fn effects(cell: &Cell, plan: &Plan, observed: &Observed, line: &RunLine) -> BTreeMap<String, u64> {
    let count = |name: &String| {
        // Compare only the fault's name, because the planner may have completed its aim.
        let fault_name_only = name.split(':').next().unwrap_or(name);
        let matching = plan.faults.iter().filter(|fault| {
            fault.is_meant_by(fault_name_only) || fault_names(fault).any(|own_name| own_name == fault_name_only)
        });
        let has_effect = |fault: &&Fault| match cell.system.real() {
            Some(_) => observed.effective.contains(&fault.id),
            None => line.hits.get(class_of(&fault.fault)).is_some_and(|hits| *hits > 0),
        };
        (name.clone(), matching.filter(has_effect).count() as u64)
    };

    // With Maelstrom's rules, only the faults that Maelstrom lacks need an effect.
    let named = cell.faults.iter().filter(|name| !name.starts_with("all") && *name != "none");
    named.filter(|name| !plan.maelstrom || generator::is_beyond_maelstrom(name)).map(count).collect()
}
