//! Erases the *writable layers* of a run's containers: the files that a daemon writes on top of its image.
//!
//! These files lie outside the node's data directory (its "disk"), so no disk fault except a wipe affects them. The
//! user is warned if a system seems to keep its data there.

use serde_json::{Value, json};
use temblor_workloads::plan::Kind;

use super::ProcessExecutor;
use crate::host::size::shown;
use crate::testbed::disk::directory::Directory;
use crate::testbed::disk::faults::Disk as _;
use crate::testbed::images::WritableLayers;

impl ProcessExecutor<'_> {
    /// Erases the layers of a node that is down, for a wipe fault. Returns the evidence for the history: the fullest
    /// folder, which `written()` lists first, with its size before and after.
    pub(super) fn wipe_layers(&self, node: usize) -> Vec<Value> {
        let layers = self.layers_of(node);
        let fullest = layers.written().into_iter().next();
        if let Err(error) = layers.erase() {
            return vec![json!({ "error": error.to_string() })];
        }

        let Some(lost) = fullest else { return Vec::new() };
        vec![json!({ "file": format!("{}:{}", lost.daemon, lost.folder), "bytes": [lost.bytes, 0] })]
    }

    /// Removes the layers of all nodes, once the data directories are saved on the host. Returns notes for the user.
    pub(super) fn remove_layers(&self) -> Vec<String> {
        let plan = self.setup.plan;
        // An upgrade test has two versions of the system. Layers only exist if one of them runs container images.
        let mut versions = self.setup.launch.versions().filter_map(|launch| launch.real.as_ref());
        if !versions.any(|real| real.description.has_images()) {
            return Vec::new();
        }
        let mut notes = Vec::new();
        let mut kinds = plan.faults.iter().map(|fault| &fault.fault);
        // `surroundings.disk` is set if the run uses temblor's fault-injecting file system.
        let has_disk_faults = plan.surroundings.disk.is_some()
            || kinds.any(|kind| kind.is_of_disk() && !matches!(kind, Kind::Wipe { .. }));
        if has_disk_faults {
            notes.extend((0..plan.nodes.len()).find_map(|node| self.data_elsewhere(node)));
        }

        for (node, name) in plan.nodes.iter().enumerate() {
            if let Err(error) = self.layers_of(node).erase() {
                notes.push(format!("failed to remove the writable layers of {name}: {error}"));
            }
        }
        notes
    }

    /// A warning if a node has written more to one folder of a layer than to its data directory.
    fn data_elsewhere(&self, node: usize) -> Option<String> {
        let name = &self.setup.plan.nodes[node];
        let on_disk: u64 = Directory::new(&self.setup.folder.data(name)).lengths().ok()?.values().sum();
        let fullest = self.layers_of(node).written().into_iter().next()?;
        if fullest.bytes <= on_disk {
            return None;
        }

        let daemon = fullest.daemon;
        let folder = fullest.folder;
        let bytes = shown(fullest.bytes);
        Some(format!(
            "{daemon} on {name} wrote {bytes} to {folder}, which disk faults don't affect, and {} to its disk; if it \
             keeps its data there, add the directory to `data`",
            shown(on_disk)
        ))
    }

    fn layers_of(&self, node: usize) -> WritableLayers {
        WritableLayers::of(&self.setup.folder.file("nodes"), &self.setup.plan.nodes[node])
    }
}
