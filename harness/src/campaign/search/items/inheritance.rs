//! Splits a worklist among the shards of a search. The shards never talk to each other, so the split may only depend on
//! what they all knew when they began.

use anyhow::Result;
use temblor_workloads::draw::items::{Item, Recordings};

use super::{key, planner};
use crate::campaign::search::learned::WorklistProgress;
use crate::campaign::search::ownership::{Inherited, Ownership, ShardShare};
use crate::campaign::search::source::progress_name;
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::definition::Definition;
use crate::campaign::settings::shard::Shard;
use crate::runner::sources::worklist::SearchContext;
use crate::systems::needs::can_serve_disks;

/// The share of a shard in the worklist of a cell. Several scenarios may have the same worklist.
pub(super) fn share(definition: &Definition, cell: &Cell, shard: Shard) -> ShardShare {
    let cells = &definition.cells;
    let name = progress_name(cells, cell, None);
    let has_same_list = |cell_index: &usize| {
        cells[*cell_index].search.is_some() && progress_name(cells, &cells[*cell_index], None) == name
    };
    ShardShare::new(definition, &Vec::from_iter((0..cells.len()).filter(has_same_list)), shard)
}

/// Splits the worklist of a cell, of which earlier searches have left this progress.
pub(super) fn ownership(
    cell: &Cell,
    share: ShardShare,
    progress: &WorklistProgress,
    context: &SearchContext,
) -> Result<Ownership> {
    if share.is_only_shard() {
        return Ok(Ownership::default());
    }

    // The order of the situations must not depend on what a shard has learned.
    let mut planner = planner(cell)?;
    planner.has_disks = can_serve_disks();
    planner.has_first_start = true;
    let mut unrecorded = planner.list(&Recordings::new());
    unrecorded.retain(|item| item.is_recording() && !item.is_of_calls());

    // Collect the recordings, items and kinds of recovery that all shards have inherited.
    let mut recordings = Recordings::new();
    for item in &unrecorded {
        if let Some(recording) = progress.recordings.get(&item.situation) {
            recordings.insert(item.situation.clone(), recording.steps.clone());
        }
    }

    planner.disks = progress.screening.disks.clone();
    let is_inherited = |item: &&Item| !item.is_recording() && recordings.contains_key(&item.situation);
    let items = planner.list(&recordings).iter().filter(is_inherited).map(key).collect();

    let mut recoveries = Vec::new();
    if progress.screening.build == context.build {
        for kind in &progress.screening.kinds.all {
            recoveries.extend(kind.examples.first().map(|example| (kind.id, example.situation.clone())));
        }
    }

    Ok(Ownership::new(
        share,
        &unrecorded,
        Inherited { situations: recordings.into_keys().collect(), items, recoveries },
    ))
}
