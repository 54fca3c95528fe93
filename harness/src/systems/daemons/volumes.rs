//! The key `volumes`: a test or a set-up step reads files on the disk of a node (`harness/docs/images.md`).

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow, bail};
use serde::Deserialize;
use toml::Spanned;

use super::containers::Placement;
use super::site::Site;
use super::{Description, Real};
use crate::config::diagnostic::Mistake;
use crate::store::manifest::stays_within;
use crate::testbed::images::{Mount, MountKind, is_plain};
use crate::testbed::machines::seen_inside;

/// One entry.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SharedVolume {
    node: Spanned<String>,
    /// A path in the image of one of its daemons; or a relative one, in its data directory.
    #[serde(default)]
    from: String,
    /// Where a command with an image finds it, if not at `from`.
    path: Option<String>,
    /// The variable in which the command gets its path.
    variable: Option<String>,
}

impl SharedVolume {
    fn path(&self) -> &str {
        self.path.as_ref().unwrap_or(&self.from)
    }
}

impl Description {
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
        let of_steps = self.setup.iter().map(|step| (self.place_of(step), &step.volumes));
        let all = of_steps.chain(self.test.iter().map(|test| (self.place_of_test(test.on.as_ref()), &test.volumes)));
        let here = all.filter(|(place, _)| place.as_ref().is_ok_and(|(role, _)| Some(*role) == self.role_of(node)));
        here.flat_map(|(_, volumes)| volumes)
            .map(|of| of.node.get_ref().as_str())
            .filter(|other| *other != node)
            .collect()
    }
}

impl Real {
    /// The folder from which the `from` of a volume counts, below that of all nodes.
    pub(super) fn root_of_volume(&self, SharedVolume { node, from, .. }: &SharedVolume) -> Result<PathBuf> {
        let data = PathBuf::from(node.get_ref());
        if !from.starts_with('/') {
            return Ok(data);
        }
        for daemon in self.description.daemons_of_server(node).map_err(|mistake| anyhow!(mistake.message))? {
            let Some(image) = daemon.image.as_ref().map(|image| self.image(image)).transpose()? else { continue };
            // Only the node knows the values of words.
            let holds = |path: &String| {
                path.split_once('{').map_or(Path::new(from).starts_with(path), |(known, _)| from.starts_with(known))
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

impl Site<'_> {
    /// The variables with the paths of a command's volumes.
    pub(super) fn volume_variables(&self, placement: &Placement<'_>) -> Result<BTreeMap<String, String>> {
        let variable = |(name, volume): (&String, &SharedVolume)| {
            let on_host = self.volume_root(volume)?.join(volume.from.trim_start_matches('/'));
            let path =
                if placement.is_on_host() { on_host.display().to_string() } else { self.words.fill(volume.path()) };
            Ok((name.clone(), path))
        };
        placement.volumes.iter().filter_map(|of| Some((of.variable.as_ref()?, of))).map(variable).collect()
    }

    pub(super) fn volume_mount(&self, volume: &SharedVolume) -> Result<Mount> {
        let (target, kind) = (self.words.fill(volume.path()).into(), MountKind::Shared(volume.from.clone().into()));
        Ok(Mount { source: self.volume_root(volume)?, target, kind })
    }

    fn volume_root(&self, volume: &SharedVolume) -> Result<PathBuf> {
        Ok(seen_inside(self.logs, &self.logs.join(self.real.root_of_volume(volume)?)))
    }
}
