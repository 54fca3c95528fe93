//! The writable layers of a run's containers.

use serde_json::{Value, json};
use temblor_workloads::plan::Kind;

use super::ProcessExecutor;
use crate::host::size::shown;
use crate::testbed::disk::directory::Directory;
use crate::testbed::disk::faults::Disk as _;
use crate::testbed::images::WritableLayers;

impl ProcessExecutor<'_> {
    /// Erases those of a node that is down. Returns the evidence.
    pub(super) fn wipe_layers(&self, node: usize) -> Vec<Value> {
        let layers = self.layers_of(node);
        let fullest = layers.written().into_iter().take(1);
        let lost = fullest.map(|of| json!({ "file": format!("{}:{}", of.daemon, of.folder), "bytes": [of.bytes, 0] }));
        let lost = Vec::from_iter(lost);
        layers.erase().map_or_else(|error| vec![json!({ "error": error.to_string() })], |()| lost)
    }

    /// Removes all of them, once the data directories are on the host. Returns notes for the user.
    pub(super) fn remove_layers(&self) -> Vec<String> {
        let plan = self.setup.plan;
        if !self.setup.launch.versions().any(|of| of.real.as_ref().is_some_and(|real| real.description.has_images())) {
            return Vec::new();
        }
        let is_of_disk = |kind: &Kind| kind.is_of_disk() && !matches!(kind, Kind::Wipe { .. });
        let has_faults = plan.surroundings.disk.is_some() || plan.faults.iter().any(|fault| is_of_disk(&fault.fault));
        let elsewhere = (0..plan.nodes.len()).filter(|_| has_faults).find_map(|node| self.data_elsewhere(node));
        let failures = (0..plan.nodes.len()).filter_map(|node| {
            let error = self.layers_of(node).erase().err()?;
            Some(format!("failed to remove the writable layers of {}: {error}", plan.nodes[node]))
        });
        elsewhere.into_iter().chain(failures).collect()
    }

    /// Says where a node has written, if that is more than its disk has.
    fn data_elsewhere(&self, node: usize) -> Option<String> {
        let name = &self.setup.plan.nodes[node];
        let on_disk: u64 = Directory::new(&self.setup.folder.data(name)).lengths().ok()?.values().sum();
        let fullest = self.layers_of(node).written().into_iter().next().filter(|of| of.bytes > on_disk)?;
        let (daemon, folder, bytes) = (fullest.daemon, fullest.folder, shown(fullest.bytes));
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
