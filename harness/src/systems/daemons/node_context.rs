//! Turns a command of a description ([`CommandSpec`]) into a [`Program`] that a node's machine can start.
//!
//! A command runs in one of three places: among the host's files, in a new container if it has an `image`, or in the
//! container of a running daemon if it has `in` (`harness/docs/images.md`). For a new container, this file also
//! prepares the volumes, files and other mounts.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use temblor_workloads::chance::of_bytes;

use super::RealSystem;
use super::containers::Placement;
use super::description::File;
use super::placeholders::Placeholders;
use crate::testbed::images::{
    Container, Exec, Image, Invocation, Mount, MountKind, OWN_PROGRAMS, WritableLayers, copy, resolve,
};
use crate::testbed::machines::control::{SDK_VARIABLE, STOP_FAULTS};
use crate::testbed::machines::{Program, seen_inside};

/// The variables of a command that only have a meaning among the host's files.
const HOST_ONLY_VARIABLES: [&str; 4] = ["PATH", "VIRTUAL_ENV", "TEMBLOR_HERE", SDK_VARIABLE];

/// The folders and placeholder values of the node for which programs are built. Its paths are those of the host.
#[derive(Clone, Copy)]
pub(super) struct NodeContext<'a> {
    pub real: &'a RealSystem,
    pub node: &'a str,
    /// The node's data directory.
    pub data: &'a Path,
    /// The run's folder for the logs of all nodes.
    pub logs: &'a Path,
    /// The values of the placeholders on this node.
    pub placeholders: &'a Placeholders,
    /// Whether the node is the first of its role.
    pub is_first: bool,
    /// Whether the node's data directory is new.
    pub is_new: bool,
}

/// A command as the description has it, with its placeholders not yet filled in.
pub(super) struct CommandSpec<'a> {
    /// The command's name in logs.
    pub name: &'a str,
    pub command: &'a [String],
    pub environment: &'a BTreeMap<String, String>,
    pub placement: Placement<'a>,
    pub retention: Retention<'a>,
}

/// Which of a container's files outlast one start of its command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retention<'a> {
    /// Nothing is kept.
    Discard,
    /// The command writes to the volumes of the daemon with this name, which are kept.
    Preparation(&'a str),
    /// The command's volumes and its writable layer are kept.
    Daemon,
    /// The writable layer is kept, and the container stays when the command ends.
    TestContainer,
}

impl<'a> CommandSpec<'a> {
    /// A command that has no environment variables of its own, and of which nothing is kept.
    pub(super) fn once(name: &'a str, command: &'a [String], placement: Placement<'a>) -> Self {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        Self { name, command, environment: &NONE, placement, retention: Retention::Discard }
    }
}

impl NodeContext<'_> {
    /// Builds the program for a command. `base` holds the environment variables that temblor itself sets.
    pub(super) fn program(&self, spec: &CommandSpec<'_>, mut base: BTreeMap<String, String>) -> io::Result<Program> {
        let CommandSpec { name, command, environment, placement, .. } = *spec;
        base.extend(self.volume_variables(&placement).map_err(to_io_error)?);
        if placement.is_on_host() {
            return Ok(self.real.program(name, command, base, environment, self.placeholders));
        }

        // The program is temblor itself, which creates or joins the container and then runs the command in it.
        let container_environment = self.container_environment(&base, environment);
        let mut command = self.expand(command);
        let invocation = if let Some(image) = placement.image {
            let image = self.real.image(image).map_err(to_io_error)?;
            let entrypoint = placement.entrypoint.map(|entrypoint| self.expand(entrypoint));
            command = with_entrypoint(&image, entrypoint, command);
            let container = self.build_container(&image, spec, container_environment, &command).map_err(to_io_error)?;
            Invocation::New(Box::new(container))
        } else {
            let daemon = placement.within.expect("it is not on the host").get_ref().clone();
            let folder = placement.folder.map(|folder| self.placeholders.fill(folder));
            Invocation::Exec(Exec { daemon, environment: container_environment, folder, is_known: true })
        };
        let command = invocation.command(&std::env::current_exe()?, &command);
        Ok(Program { name: name.to_owned(), command, environment: base })
    }

    /// Fills in the placeholders of a command, and spreads its lists over separate arguments.
    fn expand(&self, command: &[String]) -> Vec<String> {
        command
            .iter()
            .flat_map(|argument| self.placeholders.spread(argument, |placeholders| placeholders.fill(argument)))
            .collect()
    }

    /// The environment of a command in a container: `base` without the host's paths, and then its `overrides`
    /// variables.
    fn container_environment(
        &self,
        base: &BTreeMap<String, String>,
        overrides: &BTreeMap<String, String>,
    ) -> BTreeMap<String, String> {
        let mut environment = base.clone();
        environment.retain(|name, _| !HOST_ONLY_VARIABLES.contains(&name.as_str()));
        if let Some(path) = environment.get_mut("ANTITHESIS_STOP_FAULTS") {
            *path = format!("{OWN_PROGRAMS}/{STOP_FAULTS}");
        }
        environment.extend(overrides.iter().map(|(name, value)| (name.clone(), self.placeholders.fill(value))));
        environment
    }

    /// Describes the container for a command with an image, and creates the files and folders that it mounts.
    fn build_container(
        &self,
        image: &Image,
        spec: &CommandSpec<'_>,
        environment: BTreeMap<String, String>,
        command: &[String],
    ) -> Result<Container> {
        let CommandSpec { name, placement, retention, .. } = *spec;
        let description = &self.real.description;
        let data_paths = Vec::from_iter(placement.data.iter().map(|path| self.placeholders.fill(path)));
        let account = image.account(placement.user, image.config.volumes.iter().chain(&data_paths))?;
        let mut container = Container::of(image, account);
        container.environment.extend(environment);
        if let Some(folder) = placement.folder {
            container.folder = self.placeholders.fill(folder);
        }
        if let Some(signal) = placement.stop_signal {
            container.stop_signal = signal.to_owned();
        }
        container.has_init = placement.has_init;
        container.mounts.extend(self.prepare_mounts(image, spec, &data_paths)?);

        // A lasting container has a name, and keeps its writable layer between starts.
        if matches!(retention, Retention::Daemon | Retention::TestContainer) {
            let layer = WritableLayers::of(self.logs, self.node).layer(name, image, &container.mounts)?;
            container.name = Some(name.to_owned());
            container.layer = Some(self.machine_path(&layer));
            container.stays = retention == Retention::TestContainer;
        }

        // The Antithesis SDKs only log their assertions if they don't find their native library, libvoidstar.so.
        if description.antithesis.is_some() {
            container.move_voidstar(image);
        }

        // `has_control` mounts the control socket and `temblor` itself. Commands with `in` get no mounts of their own,
        // so the container that they join must have these.
        let may_be_joined =
            description.test.iter().any(|test| test.within.is_some()) || description.antithesis.is_some();
        container.has_control = may_be_joined || container.environment.contains_key("TEMBLOR_SOCKET");
        if container.has_control {
            container.environment.entry("PATH".to_owned()).and_modify(|path| *path += &format!(":{OWN_PROGRAMS}"));
        }
        self.mount_mentioned_folders(&mut container, command);
        Ok(container)
    }

    /// Prepares a command's mounts: tmpfs folders, volumes of other nodes, its own volumes, and the description's
    /// files.
    ///
    /// `data` lists the paths that are volumes in addition to those of the image.
    fn prepare_mounts(&self, image: &Image, spec: &CommandSpec<'_>, data: &[String]) -> Result<Vec<Mount>> {
        let CommandSpec { name, placement, .. } = *spec;
        let mut mounts = Vec::new();
        let tmpfs_paths =
            Vec::from_iter(placement.tmpfs.iter().map(|path| PathBuf::from(self.placeholders.fill(path))));
        for path in &tmpfs_paths {
            mounts.push(self.mount(Path::new(""), path, MountKind::Memory));
        }
        for volume in placement.volumes {
            mounts.push(self.volume_mount(volume)?);
        }

        let owner = self.volume_owner(spec);
        let volumes_folder = self.data.join(owner.unwrap_or(name));
        let mut volumes: BTreeSet<PathBuf> = BTreeSet::new();
        if owner.is_some() {
            let paths = image.config.volumes.iter().chain(data).map(PathBuf::from);
            volumes.extend(paths.filter(|path| !tmpfs_paths.contains(path)));
        }
        for path in &volumes {
            self.fill_volume(image, path, &volumes_folder)
                .with_context(|| format!("failed to populate {}", path.display()))?;
            mounts.push(self.mount(&volumes_folder, path, MountKind::Volume));
        }

        let layers = WritableLayers::of(self.logs, self.node);
        for file in placement.files {
            let path = PathBuf::from(self.placeholders.fill(&file.path));
            if !volumes.contains(&path) {
                let copy = layers.copy(of_bytes(format!("{name} {file:?}").as_bytes()))?;
                if !copy.exists() {
                    self.write(file, &copy)?;
                }
                mounts.push(self.mount(&copy, &path, MountKind::Writable));
            } else if self.is_new {
                // The path is itself a volume, so this entry provides the volume's initial content.
                self.write(file, &resolve(&volumes_folder, &path)?)?;
            }
        }
        Ok(mounts)
    }

    /// The name of the daemon whose volumes a command uses; `None` if it gets no volumes on the node's disk.
    fn volume_owner<'a>(&self, spec: &CommandSpec<'a>) -> Option<&'a str> {
        // Programs that were written for the host know nothing of the image's volumes.
        if !self.real.in_image.is_empty() {
            return None;
        }
        match spec.retention {
            Retention::Daemon => Some(spec.name),
            Retention::Preparation(daemon) => Some(daemon),
            Retention::Discard | Retention::TestContainer => None,
        }
    }

    /// Mounts the run's folder and the description's folder, each only if the container's commands may refer to it.
    fn mount_mentioned_folders(&self, container: &mut Container, command: &[String]) {
        let logs = self.machine_path(self.logs);
        let description_folder = PathBuf::from(self.placeholders.fill("{here}"));
        // The run's folder may lie below the description's. Mask it with NUL, so that it doesn't count as both.
        let texts = command.iter().chain(container.environment.values()).chain([&container.folder]);
        let texts = Vec::from_iter(texts.map(|text| text.replace(&*logs.to_string_lossy(), "\0")));
        let is_mentioned = |path: &str| texts.iter().any(|text| text.contains(path));
        let is_used_by_joining_commands = |placeholder: &str| self.real.description.is_used_in_containers(placeholder);
        if is_mentioned("\0") || container.has_control || is_used_by_joining_commands("{data}") {
            container.mounts.push(Mount { source: logs.clone(), target: logs.clone(), kind: MountKind::Writable });
        }
        if !description_folder.starts_with(&logs)
            && (is_mentioned(&format!("{}/", description_folder.display())) || is_used_by_joining_commands("{here}"))
        {
            container.mounts.push(Mount {
                source: description_folder.clone(),
                target: description_folder,
                kind: MountKind::ReadOnly,
            });
        }
    }

    /// Creates a new volume below `root`, with what the image has at `path`. The disk treats that content as durable.
    fn fill_volume(&self, image: &Image, path: &Path, root: &Path) -> io::Result<()> {
        let host_path = resolve(root, path)?;
        if !self.is_new || host_path.exists() {
            return Ok(());
        }
        fs::create_dir_all(&host_path)?;
        if let Some(folder) = image.find(path)
            && folder.is_dir()
        {
            copy(&folder, &host_path)?;
        }
        Ok(())
    }

    /// Writes a file of the description, or copies its source.
    pub(super) fn write(&self, file: &File, path: &Path) -> io::Result<()> {
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent)?;
        }
        match &file.source {
            Some(source) => {
                let source = self.placeholders.fill(&self.real.static_placeholders().fill(source));
                let failed = |error: io::Error| io::Error::other(format!("failed to copy {source}: {error}"));
                copy(Path::new(&source), path).map_err(failed)?;
            }
            None => {
                let text = format!("{}{}", file.text, if self.is_first { "" } else { &file.others });
                fs::write(path, self.real.fill_with_replacements(&text, self.placeholders))?;
            }
        }
        if let Some(mode) = file.mode {
            fs::set_permissions(path, Permissions::from_mode(mode))?;
        }
        Ok(())
    }

    /// A mount of the host's path `source` at the container's path `target`.
    fn mount(&self, source: &Path, target: &Path, kind: MountKind) -> Mount {
        Mount { source: self.machine_path(source), target: target.to_owned(), kind }
    }

    /// The name under which the machine's programs see a path of the host.
    fn machine_path(&self, path: &Path) -> PathBuf {
        seen_inside(self.logs, path)
    }
}

impl RealSystem {
    /// Checks that a command can start in this image, as far as that is known beforehand.
    pub(super) fn check_start(&self, image: &Image, placement: &Placement<'_>, command: &[String]) -> Result<()> {
        image.account(placement.user, [].iter())?;
        let command = with_entrypoint(image, placement.entrypoint.map(<[String]>::to_vec), command.to_vec());
        let Some(program) = command.first() else {
            bail!("the image {} has no default command; set `command`", image.name)
        };
        // A file of the description may be the program, or a preparation may put it into a volume.
        let file_paths = placement.files.iter().map(|file| &file.path);
        let mut mounted = image.config.volumes.iter().chain(placement.data).chain(file_paths);
        let must_be_in_image = program.starts_with('/')
            && !program.contains('{')
            && !mounted.any(|path| Path::new(program).starts_with(path));
        ensure!(!must_be_in_image || image.find(program).is_some(), "the image {} has no {program}", image.name);
        Ok(())
    }

    /// Wraps a command so that it runs in the image of the main daemon, outside of any machine.
    pub(super) fn in_main_image(&self, command: &[String]) -> Option<Vec<String>> {
        let image = self.main_image()?;
        let container = Container::of(&image, image.account(None, image.config.volumes.iter()).ok()?);
        Some(Invocation::New(Box::new(container)).command(&std::env::current_exe().ok()?, command))
    }
}

/// Joins the entrypoint and the command, with the image's defaults for both.
///
/// As in Docker, overriding the entrypoint also discards the image's default command.
fn with_entrypoint(image: &Image, entrypoint: Option<Vec<String>>, command: Vec<String>) -> Vec<String> {
    let command = if entrypoint.is_none() && command.is_empty() { image.config.command.clone() } else { command };
    let entrypoint = entrypoint.unwrap_or_else(|| image.config.entrypoint.clone());
    entrypoint.into_iter().skip_while(String::is_empty).chain(command).collect()
}

/// Converts an error, and keeps all its causes in the message.
fn to_io_error(error: anyhow::Error) -> io::Error {
    io::Error::other(format!("{error:#}"))
}
