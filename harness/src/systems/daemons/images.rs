//! The images of a real system: which ones it has, and which take their places for another version.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf, absolute};
use std::sync::{Arc, OnceLock};

use anyhow::{Context as _, Result};
use serde_json::Value;
use toml::Spanned;

use super::Real;
use super::containers::{Within, is_path};
use super::programs::file_name;
use crate::config::node_command::has_tag;
use crate::host::exit::usage;
use crate::testbed::images::{Image, is_image_file, is_reference, without_tag};

impl Real {
    /// The image that its description names so.
    pub(super) fn image(&self, written: &Spanned<String>) -> Result<Arc<Image>> {
        let name = self.own_words().fill(written.get_ref());
        if is_path(written.get_ref()) && !without_tag(Path::new(&name)).0.exists() {
            anyhow::bail!("the image {name} does not exist; build it first");
        }
        if self.folder.as_ref().is_some_and(|here| {
            !is_path(written.get_ref()) && here.join(&name).exists() && is_image_file(&here.join(&name))
        }) {
            anyhow::bail!(
                "the image {name} would be pulled from a registry; to use the local file, write {{here}}/{name}"
            );
        }
        Image::open(&name)
    }

    /// Fetches and unpacks its images, and checks what the description asks of them.
    pub(crate) fn check_images(&self) -> Result<()> {
        let description = &self.description;
        let check = || {
            description.images().try_for_each(|written| self.image(written).map(drop))?;
            let daemons = Vec::from_iter(description.all_daemons());
            let all = (daemons.iter().map(|of| (of.placement(), &of.command[..])))
                .chain(description.prepare.iter().flat_map(|of| of.commands(true).map(|it| (of.placement(), &it[..]))))
                .chain(description.setup.iter().map(|of| (of.placement(), &of.command[..])))
                .chain(description.test.iter().map(|of| (of.placement(), &of.command[..])));
            let mut files = Vec::from_iter(&description.file);
            for (placement, command) in all {
                files.extend(placement.files);
                placement.volumes.iter().try_for_each(|volume| self.root_of_volume(volume).map(drop))?;
                placement
                    .image
                    .map(|written| self.check_start(&*self.image(written)?, &placement, command))
                    .transpose()?;
            }
            let sources = files.into_iter().filter_map(|file| Some(self.own_words().fill(file.source.as_ref()?)));
            let mut sources = sources.filter(|source| !source.contains('{'));
            sources.try_for_each(|source| {
                std::fs::metadata(&source).map(drop).with_context(|| format!("the source {source}"))
            })
        };
        check().map_err(|error| usage(format!("{error:#}")))
    }

    /// What each of its images is, by the name that it has in the description. One that can't be opened is left out.
    pub(crate) fn image_identities(&self) -> BTreeMap<String, Value> {
        let identity =
            |written: &Spanned<String>| Some((written.get_ref().clone(), self.image(written).ok()?.identity()));
        self.description.images().filter_map(identity).collect()
    }

    /// The image of its main daemon, if that has one.
    pub(crate) fn main_image(&self) -> Option<Arc<Image>> {
        self.image(&self.description.all_daemons().find_map(|daemon| daemon.image)?).ok()
    }

    /// Whether this value of `--bin` or `--upgrade-to` is an image.
    pub(crate) fn takes_as_image(&self, value: &Path) -> bool {
        let is_program = self.description.programs.iter().any(|of| value.file_name() == Path::new(of).file_name());
        match is_image_file(value) {
            true => value.is_dir() || !is_program,
            false => !value.exists() && has_tag(value) && value.to_str().is_some_and(is_reference),
        }
    }

    /// The same system with another image: for the daemons or the role with this name, or else in place of the main one.
    pub(crate) fn with_image(&self, option: &str, name: Option<&str>, value: &Path) -> Result<Self> {
        let path = if is_image_file(value) { absolute(value)? } else { value.to_owned() };
        let new = Spanned::new(0..0, path.to_string_lossy().into_owned());
        let mut real = Self { identity: OnceLock::new(), ..self.clone() };
        let daemons = Vec::from_iter(self.description.all_daemons().filter(|daemon| daemon.image.is_some()));
        let Some(main) = daemons.first() else { return real.run_programs_from(&new).map(|()| real) };
        let is_meant = |daemon: &str, role: &str, image: &Within| match name {
            Some(name) => name == daemon || name == role,
            None => *image == main.image || daemon == main.name && role == main.role,
        };
        let meant = daemons.iter().filter(|of| is_meant(&of.name, &of.role, &of.image));
        let old = Vec::from_iter(meant.map(|daemon| &daemon.image));
        if old.is_empty() {
            let name = name.unwrap_or_default();
            return Err(usage(format!(
                "{name} is not a process or role with an image; try {option} {}={new}",
                main.name
            )));
        }
        let description = &mut real.description;
        for role in &mut description.roles {
            let first = description.process.iter().find(|of| of.role == role.name).map_or("", |of| &of.name);
            let images = role.listed.iter_mut().map(|node| &mut node.image);
            images.filter(|of| of.is_some() && is_meant(first, &role.name, of)).for_each(|of| *of = Some(new.clone()));
        }
        let daemons =
            description.process.iter_mut().filter(|of| of.image.is_some() && is_meant(&of.name, &of.role, &of.image));
        daemons.for_each(|daemon| daemon.image = Some(new.clone()));
        let others = (description.prepare.iter_mut().map(|of| &mut of.image))
            .chain(description.setup.iter_mut().map(|of| &mut of.image))
            .chain(description.test.iter_mut().map(|of| &mut of.image));
        others.filter(|image| old.contains(&&**image)).for_each(|image| *image = Some(new.clone()));
        Ok(real)
    }

    /// Lets a description without images start its `programs` from one, each with its usual command and without the entrypoint.
    fn run_programs_from(&mut self, written: &Spanned<String>) -> Result<()> {
        let image = self.image(written).map_err(|error| usage(format!("{error:#}")))?;
        let description = &mut self.description;
        let found = description.programs.iter().filter_map(|of| Some((of.clone(), image.program(file_name(of))?)));
        let found: BTreeMap<String, String> = found.collect();
        let path = |program: &str| found.iter().find(|(its, _)| file_name(its) == file_name(program)).map(|of| of.1);
        let moved = |command: &mut Vec<String>| {
            command.first().and_then(|first| path(first)).map(|path| command[0].clone_from(path)).is_some()
        };
        let (bare, data) = (Some(Vec::new()), Some("{data}".to_owned()));
        for daemon in &mut description.process {
            let first = daemon.command.first().map_or("", |first| file_name(first)).to_owned();
            if moved(&mut daemon.command) {
                (daemon.image, daemon.entrypoint, daemon.folder) = (Some(written.clone()), bare.clone(), data.clone());
            } else if description.programs.iter().any(|program| file_name(program) == first && !program.contains('{')) {
                return Err(usage(format!("the image {written} has no {first} in its PATH or next to its entrypoint")));
            }
        }
        let daemon_of = |role: &str| {
            let daemon = description.process.iter().find(|of| of.role == role && of.image.is_some());
            daemon.map(|daemon| Spanned::new(0..0, daemon.name.clone()))
        };
        if description.roles.iter().all(|role| daemon_of(&role.name).is_none()) {
            let remedy = "give its [[process]] an `image`";
            return Err(usage(format!(
                "no daemon's command starts with one of the description's `programs`, so {written} would not run; \
                 {remedy}"
            )));
        }
        for of in &mut description.prepare {
            if [&mut of.all, &mut of.first, &mut of.others].map(moved).contains(&true) {
                (of.image, of.entrypoint, of.folder) = (Some(written.clone()), bare.clone(), data.clone());
            }
        }
        for of in &mut description.setup {
            if moved(&mut of.command) {
                (of.image, of.entrypoint, of.folder) = (Some(written.clone()), bare.clone(), data.clone());
            }
        }
        let actions = description.action.iter_mut().map(|of| (&of.role, &mut of.command, &mut of.within));
        let ready = description.roles.iter_mut().map(|of| (&of.name, &mut of.ready.command, &mut of.ready.within));
        for (role, command, within) in actions.chain(ready) {
            *within = daemon_of(role).filter(|_| moved(command));
        }
        moved(&mut description.version);
        let on_host = |(program, path): (String, String)| Some((program, image.find(path)?));
        self.in_image = found.into_iter().filter_map(on_host).collect::<BTreeMap<String, PathBuf>>();
        Ok(())
    }

    /// The roles with a daemon whose image is not that of the other version.
    pub(crate) fn roles_with_other_images(&self, other: &Self) -> Vec<&str> {
        let images = |real: &Self, role| {
            Vec::from_iter(real.description.daemons_in_all_forms(role).into_iter().map(|of| of.image))
        };
        let roles =
            self.description.roles.iter().zip(&other.description.roles).filter(|_| self.description.has_roles());
        roles.filter(|(ours, its)| images(self, ours) != images(other, its)).map(|(role, _)| &*role.name).collect()
    }
}
