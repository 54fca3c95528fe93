//! Erases the writable layers of a run's containers, which hold the files that a daemon writes on top of its image.
//!
//! These files lie outside the node's data directory, so no disk fault except a wipe affects them. The user is warned
//! if a system seems to keep its data there.

use serde_json::{Value, json};
use temblor_workloads::plan::Kind;

use super::Setup;
use crate::host::size::shown;
use crate::testbed::disk::directory::Directory;
use crate::testbed::disk::faults::Disk as _;
use crate::testbed::images::WritableLayers;

/// Erases the layers of a node that is down, for a wipe fault. Returns the evidence for the history: the largest
/// folder, with its size before and after.
pub(super) fn wipe(setup: &Setup<'_>, node: usize) -> Vec<Value> {
    let layers = layers_of(setup, node);
    let largest = layers.written().into_iter().next();
    if let Err(error) = layers.erase() {
        return vec![json!({ "error": error.to_string() })];
    }

    let Some(lost) = largest else { return Vec::new() };
    vec![json!({ "file": format!("{}:{}", lost.daemon, lost.folder), "bytes": [lost.bytes, 0] })]
}

/// Removes the layers of all nodes, once the data directories are saved on the host. Returns notes for the user.
pub(super) fn remove_all(setup: &Setup<'_>) -> Vec<String> {
    let plan = setup.plan;
    // An upgrade test has two versions of the system. Layers only exist if one of them runs container images.
    let mut versions = setup.launch.versions().filter_map(|launch| launch.real.as_ref());
    if !versions.any(|real| real.description.has_images()) {
        return Vec::new();
    }
    let mut notes = Vec::new();
    let mut kinds = plan.faults.iter().map(|fault| &fault.fault);
    // `surroundings.disk` is set if the run uses temblor's fault-injecting file system.
    let has_disk_faults =
        plan.surroundings.disk.is_some() || kinds.any(|kind| kind.is_of_disk() && !matches!(kind, Kind::Wipe { .. }));
    if has_disk_faults {
        notes.extend((0..plan.nodes.len()).find_map(|node| note_on_data_in_layers(setup, node)));
    }

    for (node, name) in plan.nodes.iter().enumerate() {
        if let Err(error) = layers_of(setup, node).erase() {
            notes.push(format!("failed to remove the writable layers of {name}: {error}"));
        }
    }
    notes
}

/// A warning if a node has written more to one folder of a layer than to its data directory.
fn note_on_data_in_layers(setup: &Setup<'_>, node: usize) -> Option<String> {
    let name = &setup.plan.nodes[node];
    let on_disk: u64 = Directory::new(&setup.folder.data(name)).lengths().ok()?.values().sum();
    let largest = layers_of(setup, node).written().into_iter().next()?;
    if largest.bytes <= on_disk {
        return None;
    }

    let daemon = largest.daemon;
    let folder = largest.folder;
    let bytes = shown(largest.bytes);
    Some(format!(
        "{daemon} on {name} wrote {bytes} to {folder}, which disk faults don't affect, and {} to its disk; if it \
             keeps its data there, add the directory to `data`",
        shown(on_disk)
    ))
}

fn layers_of(setup: &Setup<'_>, node: usize) -> WritableLayers {
    WritableLayers::of(&setup.folder.file("nodes"), &setup.plan.nodes[node])
}
