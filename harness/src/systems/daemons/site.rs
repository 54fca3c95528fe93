//! Turns a command of a description into a program of a machine: on the host's files, in a new container, or in that of a daemon.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use temblor_workloads::chance::of_bytes;

use super::Real;
use super::containers::Placement;
use super::description::File;
use super::placeholders::Words;
use crate::testbed::images::{
    Beside, Container, Image, Invocation, Mount, MountKind, OWN_PROGRAMS, WritableLayers, copy, resolve,
};
use crate::testbed::machines::control::{SDK_VARIABLE, STOP_FAULTS};
use crate::testbed::machines::{Program, seen_inside};

/// The variables of a command that only have a meaning among the host's files.
const OF_HOST: [&str; 4] = ["PATH", "VIRTUAL_ENV", "TEMBLOR_HERE", SDK_VARIABLE];

/// The node on which programs run. Its paths are those of the host.
#[derive(Clone, Copy)]
pub(super) struct Site<'a> {
    pub real: &'a Real,
    pub node: &'a str,
    pub data: &'a Path,
    pub logs: &'a Path,
    pub words: &'a Words,
    /// Whether it is the first of its role, and whether its data directory is new.
    pub is_first: bool,
    pub is_new: bool,
}

/// A command of a description.
pub(super) struct Written<'a> {
    /// Its name in logs.
    pub name: &'a str,
    pub command: &'a [String],
    pub environment: &'a BTreeMap<String, String>,
    pub placement: Placement<'a>,
    pub life: Life<'a>,
}

/// What outlasts one start of a command in an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Life<'a> {
    /// Nothing.
    Once,
    /// The volumes of the daemon with this name.
    Preparation(&'a str),
    /// Its volumes and its writable layer.
    Daemon,
    /// Its writable layer; and its container stays when it ends.
    Companion,
}

impl<'a> Written<'a> {
    /// One without variables of its own, which leaves nothing.
    pub fn once(name: &'a str, command: &'a [String], placement: Placement<'a>) -> Self {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        Self { name, command, environment: &NONE, placement, life: Life::Once }
    }
}

impl Site<'_> {
    /// The program for a command. `base` has temblor's own variables for it.
    pub fn program(&self, written: &Written<'_>, mut base: BTreeMap<String, String>) -> io::Result<Program> {
        let Written { name, command, environment, placement, .. } = *written;
        base.extend(self.volume_variables(&placement).map_err(|error| io::Error::other(format!("{error:#}")))?);
        if placement.is_on_host() {
            return Ok(self.real.program(name, command, base, environment, self.words));
        }
        let mut inside = base.clone();
        inside.retain(|name, _| !OF_HOST.contains(&name.as_str()));
        inside
            .entry("ANTITHESIS_STOP_FAULTS".to_owned())
            .and_modify(|path| *path = format!("{OWN_PROGRAMS}/{STOP_FAULTS}"));
        inside.extend(environment.iter().map(|(name, value)| (name.clone(), self.words.fill(value))));
        let spread = |words: &[String]| {
            Vec::from_iter(words.iter().flat_map(|word| self.words.spread(word, |words| words.fill(word))))
        };
        let (invocation, command) = match (placement.image, placement.within) {
            (Some(image), _) => {
                let built = self.real.image(image).and_then(|image| {
                    let command = whole_command(&image, placement.entrypoint.map(spread), spread(command));
                    Ok((Invocation::New(Box::new(self.container(&image, written, inside, &command)?)), command))
                });
                built.map_err(|error| io::Error::other(format!("{error:#}")))?
            }
            (None, daemon) => {
                let daemon = daemon.expect("it is not on the host").get_ref().clone();
                let folder = placement.folder.map(|folder| self.words.fill(folder));
                (Invocation::Beside(Beside { daemon, environment: inside, folder, is_known: true }), spread(command))
            }
        };
        let command = invocation.command(&std::env::current_exe()?, &command);
        Ok(Program { name: name.to_owned(), command, environment: base })
    }

    fn container(
        &self,
        image: &Image,
        Written { name, placement, life, .. }: &Written<'_>,
        environment: BTreeMap<String, String>,
        command: &[String],
    ) -> Result<Container> {
        let (description, layers) = (&self.real.description, WritableLayers::of(self.logs, self.node));
        let data = Vec::from_iter(placement.data.iter().map(|path| self.words.fill(path)));
        let mut container =
            Container::of(image, image.account(placement.user, image.config.volumes.iter().chain(&data))?);
        container.environment.extend(environment);
        container.folder = placement.folder.map_or(container.folder, |folder| self.words.fill(folder));
        container.stop_signal = placement.stop_signal.map_or(container.stop_signal, str::to_owned);
        container.has_init = placement.has_init;
        let in_memory = Vec::from_iter(placement.tmpfs.iter().map(|path| PathBuf::from(self.words.fill(path))));
        container.mounts.extend(in_memory.iter().map(|path| self.mount(Path::new(""), path, MountKind::Memory)));
        for volume in placement.volumes {
            container.mounts.push(self.volume_mount(volume)?);
        }
        let owner = match life {
            // Programs that were written for the host know nothing of the image's volumes.
            _ if !self.real.in_image.is_empty() => None,
            Life::Daemon => Some(name),
            Life::Preparation(daemon) => Some(daemon),
            Life::Once | Life::Companion => None,
        };
        let paths =
            image.config.volumes.iter().chain(&data).map(PathBuf::from).filter(|path| !in_memory.contains(path));
        let (volumes, all) =
            (BTreeSet::from_iter(paths.filter(|_| owner.is_some())), self.data.join(owner.unwrap_or(name)));
        for path in &volumes {
            self.fill_volume(image, path, &all).with_context(|| format!("failed to populate {}", path.display()))?;
            container.mounts.push(self.mount(&all, path, MountKind::Volume));
        }
        for file in placement.files {
            let path = PathBuf::from(self.words.fill(&file.path));
            if !volumes.contains(&path) {
                let copy = layers.copy(of_bytes(format!("{name} {file:?}").as_bytes()))?;
                copy.exists().then_some(()).map_or_else(|| self.write(file, &copy), Ok)?;
                container.mounts.push(self.mount(&copy, &path, MountKind::Writable));
            } else if self.is_new {
                self.write(file, &resolve(&all, &path)?)?;
            }
        }
        if matches!(life, Life::Daemon | Life::Companion) {
            container.name = Some((*name).to_owned());
            container.layer = Some(self.inside(&layers.layer(name, image, &container.mounts)?));
            container.stays = *life == Life::Companion;
        }
        if description.antithesis.is_some() {
            container.move_voidstar(image);
        }
        // Commands with `in` get no mounts of their own.
        let is_joined = description.test.iter().any(|test| test.within.is_some()) || description.antithesis.is_some();
        container.has_control = is_joined || container.environment.contains_key("TEMBLOR_SOCKET");
        if container.has_control {
            container.environment.entry("PATH".to_owned()).and_modify(|path| *path += &format!(":{OWN_PROGRAMS}"));
        }
        self.show_named(&mut container, command);
        Ok(container)
    }

    /// Shows the run's folder and the description's in a container that speaks of them.
    fn show_named(&self, container: &mut Container, command: &[String]) {
        let (logs, here) = (self.inside(self.logs), PathBuf::from(self.words.fill("{here}")));
        let texts = command.iter().chain(container.environment.values()).chain([&container.folder]);
        let texts = Vec::from_iter(texts.map(|text| text.replace(&*logs.to_string_lossy(), "\0")));
        let is_named = |path: &str| texts.iter().any(|text| text.contains(path));
        let may_name = |word: &str| self.real.description.has_commands_within(word);
        if is_named("\0") || container.has_control || may_name("{data}") {
            container.mounts.push(Mount { source: logs.clone(), target: logs.clone(), kind: MountKind::Writable });
        }
        if !here.starts_with(&logs) && (is_named(&format!("{}/", here.display())) || may_name("{here}")) {
            container.mounts.push(Mount { source: here.clone(), target: here, kind: MountKind::ReadOnly });
        }
    }

    /// A new volume gets what the image has at its path. The disk then takes that as durable.
    fn fill_volume(&self, image: &Image, path: &Path, all: &Path) -> io::Result<()> {
        let place = resolve(all, path)?;
        if !self.is_new || place.exists() {
            return Ok(());
        }
        fs::create_dir_all(&place)?;
        image.find(path).filter(|folder| folder.is_dir()).map_or(Ok(()), |folder| copy(&folder, &place))
    }

    /// Writes a file of the description, or copies its source.
    pub fn write(&self, file: &File, path: &Path) -> io::Result<()> {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        match &file.source {
            Some(source) => {
                let source = self.words.fill(&self.real.own_words().fill(source));
                let failed = |error: io::Error| io::Error::other(format!("failed to copy {source}: {error}"));
                copy(Path::new(&source), path).map_err(failed)?;
            }
            None => {
                let text = format!("{}{}", file.text, if self.is_first { "" } else { &file.others });
                fs::write(path, self.real.with_chosen(&text, self.words))?;
            }
        }
        file.mode.map_or(Ok(()), |mode| fs::set_permissions(path, Permissions::from_mode(mode)))
    }

    fn mount(&self, source: &Path, target: &Path, kind: MountKind) -> Mount {
        Mount { source: self.inside(source), target: target.to_owned(), kind }
    }

    fn inside(&self, path: &Path) -> PathBuf {
        seen_inside(self.logs, path)
    }
}

impl Real {
    /// Checks that a command can start in this image, as far as that is known beforehand.
    pub(super) fn check_start(&self, image: &Image, placement: &Placement<'_>, command: &[String]) -> Result<()> {
        image.account(placement.user, [].iter())?;
        let command = whole_command(image, placement.entrypoint.map(<[String]>::to_vec), command.to_vec());
        let Some(program) = command.first() else {
            bail!("the image {} has no default command; set `command`", image.name)
        };
        // A file of the description may be the program, or a preparation may put it into a volume.
        let mut mounted =
            image.config.volumes.iter().chain(placement.data).chain(placement.files.iter().map(|of| &of.path));
        let is_known = program.starts_with('/')
            && !program.contains('{')
            && !mounted.any(|path| Path::new(program).starts_with(path));
        ensure!(!is_known || image.find(program).is_some(), "the image {} has no {program}", image.name);
        Ok(())
    }

    /// The command that runs this one in the image of its main daemon, outside of any machine.
    pub(super) fn in_main_image(&self, command: &[String]) -> Option<Vec<String>> {
        let image = self.main_image()?;
        let container = Container::of(&image, image.account(None, image.config.volumes.iter()).ok()?);
        Some(Invocation::New(Box::new(container)).command(&std::env::current_exe().ok()?, command))
    }
}

/// As in Docker, another entrypoint does away with the image's command.
fn whole_command(image: &Image, entrypoint: Option<Vec<String>>, command: Vec<String>) -> Vec<String> {
    let usual = Some(&image.config.command).filter(|_| entrypoint.is_none() && command.is_empty());
    let entrypoint = entrypoint.unwrap_or_else(|| image.config.entrypoint.clone());
    let entrypoint = entrypoint.into_iter().skip_while(String::is_empty);
    entrypoint.chain(usual.cloned().unwrap_or(command)).collect()
}
