//! The key `volumes`: a test or a set-up step reads files on the disk of a node (`harness/docs/images.md`).

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow, bail};
use serde::Deserialize;
use toml::Spanned;

use super::containers::Placement;
use super::node_context::NodeContext;
use super::roles::NodeSubset;
use super::{Description, RealSystem};
use crate::config::diagnostic::Mistake;
use crate::store::manifest::stays_within;
use crate::testbed::images::{Mount, MountKind, is_plain};
use crate::testbed::machines::seen_inside;

/// One entry of `volumes`: a folder on the disk of a node, and where the command finds it.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SharedVolume {
    /// The node whose disk is read.
    node: Spanned<String>,
    /// An absolute path in the image of one of the node's daemons, or a path relative to the node's data directory.
    #[serde(default)]
    from: String,
    /// Where a command with an image finds the volume, if not at `from`.
    path: Option<String>,
    /// The environment variable in which the command gets the volume's path.
    variable: Option<String>,
}

impl SharedVolume {
    /// Where the volume is mounted in the command's image.
    fn path(&self) -> &str {
        self.path.as_ref().unwrap_or(&self.from)
    }
}

impl Description {
    /// Validates one entry of `volumes`, for a command that runs at `placement`.
    pub(super) fn check_volume(&self, volume: &SharedVolume, placement: &Placement<'_>) -> Result<(), Mistake> {
        self.daemons_of_server(&volume.node)?;
        let is_name = |name: &String| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        let why = if placement.within.is_some() {
            "a command with `in` can use only its daemon's volumes; give it its own `image` instead"
        } else if !is_plain(&volume.from) && !stays_within(Path::new(&volume.from)) || volume.from.contains('{') {
            "`from` must be a path in the node's image, such as /data, or relative to its data directory, without .. \
             or placeholders"
        } else if placement.is_on_host() && (volume.path.is_some() || volume.variable.is_none()) {
            "a command without an image gets the volume's path in an environment variable; set `variable = \"DATA\"` \
             and omit `path`"
        } else if !placement.is_on_host() && !is_plain(volume.path()) {
            "this volume needs an absolute `path` in the command's image, such as /data"
        } else if !placement.is_on_host()
            && placement.files.iter().any(|file| Path::new(&file.path).starts_with(volume.path()))
        {
            "this volume is read-only, so you can't put a `file` in it"
        } else if !volume.variable.iter().all(is_name) {
            "a variable name can contain only letters, digits and _"
        } else {
            return Ok(());
        };
        Err(Mistake::at(&volume.node, why))
    }

    /// The other nodes whose disks the commands on this node may read.
    pub(crate) fn nodes_read_by(&self, node: &str) -> BTreeSet<&str> {
        let runs_on_node = |target: Result<(usize, NodeSubset), Mistake>| {
            target.is_ok_and(|(role, _)| Some(role) == self.role_of(node))
        };
        let mut volumes: Vec<&SharedVolume> = Vec::new();
        for step in &self.setup {
            if runs_on_node(self.target_of_step(step)) {
                volumes.extend(&step.volumes);
            }
        }
        for test in &self.test {
            if runs_on_node(self.target_of_test(test.on.as_ref())) {
                volumes.extend(&test.volumes);
            }
        }
        volumes.into_iter().map(|volume| volume.node.get_ref().as_str()).filter(|other| *other != node).collect()
    }
}

impl RealSystem {
    /// The folder that a volume's `from` starts in, relative to the folder of all nodes.
    ///
    /// That is the node's data directory, or for an absolute `from`, the subfolder of the daemon that has such a
    /// volume.
    pub(super) fn root_of_volume(&self, SharedVolume { node, from, .. }: &SharedVolume) -> Result<PathBuf> {
        let data = PathBuf::from(node.get_ref());
        if !from.starts_with('/') {
            return Ok(data);
        }
        for daemon in self.description.daemons_of_server(node).map_err(|mistake| anyhow!(mistake.message))? {
            let Some(image) = daemon.image.as_ref().map(|image| self.image(image)).transpose()? else { continue };
            let holds = |path: &String| match path.split_once('{') {
                // Placeholders have values only on the node, so compare just the text before the first one.
                Some((prefix, _)) => from.starts_with(prefix),
                None => Path::new(from).starts_with(path),
            };
            if image.config.volumes.iter().chain(&daemon.data).any(holds) && !daemon.tmpfs.iter().any(holds) {
                return Ok(data.join(&daemon.name));
            }
        }
        bail!(
            "{from} is not in any volume of {node}; add it to the process's `data`, or use a path relative to the \
             data directory"
        )
    }
}

impl NodeContext<'_> {
    /// The environment variables that give a command the paths of its volumes.
    pub(super) fn volume_variables(&self, placement: &Placement<'_>) -> Result<BTreeMap<String, String>> {
        let mut variables = BTreeMap::new();
        for volume in placement.volumes {
            let Some(name) = &volume.variable else { continue };
            let on_host = self.volume_root(volume)?.join(volume.from.trim_start_matches('/'));
            let path = if placement.is_on_host() {
                on_host.display().to_string()
            } else {
                self.placeholders.fill(volume.path())
            };
            variables.insert(name.clone(), path);
        }
        Ok(variables)
    }

    /// The mount that shows a volume in a command's container.
    pub(super) fn volume_mount(&self, volume: &SharedVolume) -> Result<Mount> {
        Ok(Mount {
            source: self.volume_root(volume)?,
            target: self.placeholders.fill(volume.path()).into(),
            kind: MountKind::Shared(volume.from.clone().into()),
        })
    }

    /// The folder that a volume's `from` starts in, as the machine's programs see it.
    fn volume_root(&self, volume: &SharedVolume) -> Result<PathBuf> {
        Ok(seen_inside(self.logs, &self.logs.join(self.real.root_of_volume(volume)?)))
    }
}
