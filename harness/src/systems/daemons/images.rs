//! The container images of a real system: opens and checks the images that its description names, and swaps in another
//! image when `--bin` or `--upgrade-to` names one.
//!
//! If the description has images, the new image replaces some of them. If it has none, the commands that start one of
//! its `programs` are rewritten to run in the new image.
//!
//! All this happens before the first run. `with_image` returns a copy of the system with an edited description.

use std::collections::BTreeMap;
use std::path::{Path, absolute};
use std::sync::{Arc, OnceLock};

use anyhow::{Context as _, Result};
use serde_json::Value;
use toml::Spanned;

use super::containers::{Placement, Within, is_path};
use super::description::Process;
use super::programs::file_name;
use super::{Description, RealSystem};
use crate::config::node_command::has_tag;
use crate::host::exit::usage;
use crate::testbed::images::{Image, is_image_file, is_reference, without_tag};

impl RealSystem {
    /// Opens an image, given as the description writes it.
    pub(super) fn image(&self, reference: &Spanned<String>) -> Result<Arc<Image>> {
        let name = self.static_placeholders().fill(reference.get_ref());
        if is_path(reference.get_ref()) {
            if !without_tag(Path::new(&name)).0.exists() {
                anyhow::bail!("the image {name} does not exist; build it first");
            }
        } else if let Some(folder) = &self.folder
            && folder.join(&name).exists()
            && is_image_file(&folder.join(&name))
        {
            anyhow::bail!(
                "the image {name} would be pulled from a registry; to use the local file, write {{here}}/{name}"
            );
        }
        Image::open(&name)
    }

    /// Fetches and unpacks all images, and checks what the description asks of them. Any failure is a usage error.
    pub(crate) fn check_images(&self) -> Result<()> {
        self.check_images_and_sources().map_err(|error| usage(format!("{error:#}")))
    }

    fn check_images_and_sources(&self) -> Result<()> {
        let description = &self.description;
        for reference in description.images() {
            self.image(reference)?;
        }

        let daemons = Vec::from_iter(description.all_daemons());
        let mut files = Vec::from_iter(&description.file);
        for (placement, command) in commands_that_may_have_images(description, &daemons) {
            files.extend(placement.files);
            for volume in placement.volumes {
                self.root_of_volume(volume)?;
            }
            if let Some(reference) = placement.image {
                let image = self.image(reference)?;
                self.check_start(&image, &placement, command)?;
            }
        }

        for source in files.into_iter().filter_map(|file| file.source.as_ref()) {
            let source = self.static_placeholders().fill(source);
            // Placeholders other than `{here}` get their values only in a run.
            if !source.contains('{') {
                std::fs::metadata(&source).with_context(|| format!("the source {source}"))?;
            }
        }
        Ok(())
    }

    /// The identity of each image, by its name in the description. An image that can't be opened is left out.
    pub(crate) fn image_identities(&self) -> BTreeMap<String, Value> {
        let identity =
            |reference: &Spanned<String>| Some((reference.get_ref().clone(), self.image(reference).ok()?.identity()));
        self.description.images().filter_map(identity).collect()
    }

    /// The image of the first daemon that has one, if it can be opened.
    pub(crate) fn main_image(&self) -> Option<Arc<Image>> {
        self.image(&self.description.all_daemons().find_map(|daemon| daemon.image)?).ok()
    }

    /// Whether this value of `--bin` or `--upgrade-to` is an image.
    pub(crate) fn takes_as_image(&self, value: &Path) -> bool {
        if is_image_file(value) {
            let programs = &self.description.programs;
            let is_program = programs.iter().any(|program| value.file_name() == Path::new(program).file_name());
            return value.is_dir() || !is_program;
        }
        !value.exists() && has_tag(value) && value.to_str().is_some_and(is_reference)
    }

    /// A copy of this system with the image `value`. It goes to the daemons or the role called `name`; without a name,
    /// it replaces the main image. `option` is the command-line option, for messages.
    pub(crate) fn with_image(&self, option: &str, name: Option<&str>, value: &Path) -> Result<Self> {
        let path = if is_image_file(value) { absolute(value)? } else { value.to_owned() };
        let new_image = Spanned::new(0..0, path.to_string_lossy().into_owned());
        let mut real = Self { identity: OnceLock::new(), ..self.clone() };
        real.replacement_images.push((name.map(str::to_owned), path));

        // If the description has no images, its programs move into this one.
        let daemons = Vec::from_iter(self.description.all_daemons().filter(|daemon| daemon.image.is_some()));
        let Some(main_daemon) = daemons.first() else {
            real.run_programs_from(&new_image)?;
            return Ok(real);
        };

        // Otherwise choose the daemons whose image is replaced.
        let is_selected = |daemon: &str, role: &str, image: &Option<Spanned<String>>| match name {
            Some(name) => name == daemon || name == role,
            None => *image == main_daemon.image || (daemon == main_daemon.name && role == main_daemon.role),
        };
        let selected = daemons.iter().filter(|daemon| is_selected(&daemon.name, &daemon.role, &daemon.image));
        let old_images = Vec::from_iter(selected.map(|daemon| &daemon.image));
        if old_images.is_empty() {
            let name = name.unwrap_or_default();
            return Err(usage(format!(
                "{name} is not a process or role with an image; try {option} {}={new_image}",
                main_daemon.name
            )));
        }

        let description = &mut real.description;
        for role in &mut description.roles {
            // The image of a listed node counts as that of its role's first daemon.
            let first_daemon = description.process.iter().find(|daemon| daemon.role == role.name);
            let first_name = first_daemon.map_or("", |daemon| &daemon.name);
            for node in &mut role.listed {
                if node.image.is_some() && is_selected(first_name, &role.name, &node.image) {
                    node.image = Some(new_image.clone());
                }
            }
        }
        for daemon in &mut description.process {
            if daemon.image.is_some() && is_selected(&daemon.name, &daemon.role, &daemon.image) {
                daemon.image = Some(new_image.clone());
            }
        }

        // Other commands follow the daemons whose image they share.
        let preparations = description.prepare.iter_mut().map(|prepare| &mut prepare.image);
        let steps = description.setup.iter_mut().map(|step| &mut step.image);
        let tests = description.test.iter_mut().map(|test| &mut test.image);
        for image in preparations.chain(steps).chain(tests) {
            if old_images.contains(&&*image) {
                *image = Some(new_image.clone());
            }
        }
        Ok(real)
    }

    /// Rewrites a description without images so that its `programs` start from this image, each with its usual command
    /// and without the image's entrypoint.
    fn run_programs_from(&mut self, reference: &Spanned<String>) -> Result<()> {
        let image = self.image(reference).map_err(|error| usage(format!("{error:#}")))?;
        let mut paths = BTreeMap::new();
        for program in &self.description.programs {
            if let Some(path) = image.program(file_name(program)) {
                paths.insert(program.clone(), path);
            }
        }
        let programs = ImagePrograms { image: reference, paths };
        programs.move_daemons(&mut self.description)?;
        programs.move_other_commands(&mut self.description);
        let paths = programs.paths.into_iter();
        self.in_image = paths.filter_map(|(program, path)| Some((program, image.find(path)?))).collect();
        Ok(())
    }

    /// The roles in which some daemon has a different image in the `other` version. Empty if the description has no
    /// roles.
    pub(crate) fn roles_with_other_images(&self, other: &Self) -> Vec<&str> {
        if !self.description.has_roles() {
            return Vec::new();
        }
        let images = |real: &Self, role| {
            Vec::from_iter(real.description.daemons_in_all_forms(role).into_iter().map(|daemon| daemon.image))
        };
        let pairs = self.description.roles.iter().zip(&other.description.roles);
        let changed = pairs.filter(|(role, other_role)| images(self, role) != images(other, other_role));
        changed.map(|(role, _)| &*role.name).collect()
    }
}

/// The `programs` of a description that an image has.
struct ImagePrograms<'a> {
    image: &'a Spanned<String>,
    /// The path in the image for each entry of `programs`.
    paths: BTreeMap<String, String>,
}

impl ImagePrograms<'_> {
    /// Moves the daemons that start one of the programs into the image. At least one daemon has to move.
    fn move_daemons(&self, description: &mut Description) -> Result<()> {
        let reference = self.image;
        for daemon in &mut description.process {
            let program_name = daemon.command.first().map_or("", |program_name| file_name(program_name)).to_owned();
            if self.redirect(&mut daemon.command) {
                self.set_container_keys(&mut daemon.image, &mut daemon.entrypoint, &mut daemon.folder);
            } else if description
                .programs
                .iter()
                .any(|program| file_name(program) == program_name && !program.contains('{'))
            {
                return Err(usage(format!(
                    "the image {reference} has no {program_name} in its PATH or next to its entrypoint"
                )));
            }
        }
        if description.roles.iter().all(|role| daemon_with_image(&description.process, &role.name).is_none()) {
            let remedy = "give its [[process]] an `image`";
            return Err(usage(format!(
                "no daemon's command starts with one of the description's `programs`, so {reference} would not run; \
                 {remedy}"
            )));
        }
        Ok(())
    }

    /// Moves the other commands that start one of the programs. Preparations and set-up steps get containers of their
    /// own; actions and readiness checks run in the container of their role's daemon.
    fn move_other_commands(&self, description: &mut Description) {
        for prepare in &mut description.prepare {
            let mut is_moved = false;
            for command in [&mut prepare.all, &mut prepare.first, &mut prepare.others] {
                is_moved |= self.redirect(command);
            }
            if is_moved {
                self.set_container_keys(&mut prepare.image, &mut prepare.entrypoint, &mut prepare.folder);
            }
        }
        for step in &mut description.setup {
            if self.redirect(&mut step.command) {
                self.set_container_keys(&mut step.image, &mut step.entrypoint, &mut step.folder);
            }
        }
        for action in &mut description.action {
            action.within = self.move_into_daemon(&description.process, &action.role, &mut action.command);
        }
        for role in &mut description.roles {
            role.ready.within = self.move_into_daemon(&description.process, &role.name, &mut role.ready.command);
        }
        for table in &mut description.replica_tables {
            table.container =
                self.move_into_daemon(&description.process, table.roles[0].get_ref(), table.command.get_mut());
        }
        self.redirect(&mut description.version);
    }

    /// Redirects a command if its role has a daemon with an image. Returns the command's new value of `in`.
    fn move_into_daemon(&self, daemons: &[Process], role: &str, command: &mut [String]) -> Within {
        let daemon = daemon_with_image(daemons, role)?;
        if !self.redirect(command) {
            return None;
        }
        Some(Spanned::new(0..0, daemon.name.clone()))
    }

    /// Replaces a command's program with its path in the image. Returns whether the image has that program.
    fn redirect(&self, command: &mut [String]) -> bool {
        let Some(program) = command.first_mut() else { return false };
        let entry = self.paths.iter().find(|(name, _)| file_name(name) == file_name(program));
        let Some((_, path)) = entry else { return false };
        program.clone_from(path);
        true
    }

    /// Makes a command run in the image, without the entrypoint, and in its node's data directory.
    fn set_container_keys(
        &self,
        image: &mut Option<Spanned<String>>,
        entrypoint: &mut Option<Vec<String>>,
        folder: &mut Option<String>,
    ) {
        *image = Some(self.image.clone());
        *entrypoint = Some(Vec::new());
        *folder = Some("{data}".to_owned());
    }
}

/// The first daemon of this role that has an image.
fn daemon_with_image<'a>(daemons: &'a [Process], role: &str) -> Option<&'a Process> {
    daemons.iter().find(|daemon| daemon.role == role && daemon.image.is_some())
}

/// The commands of the daemons, the first node's preparations, the set-up steps and the tests, each with where it runs.
fn commands_that_may_have_images<'a>(
    description: &'a Description,
    daemons: &'a [Process],
) -> Vec<(Placement<'a>, &'a [String])> {
    let mut commands = Vec::new();
    for daemon in daemons {
        commands.push((daemon.placement(), daemon.command.as_slice()));
    }
    for prepare in &description.prepare {
        for command in prepare.commands(true) {
            commands.push((prepare.placement(), command.as_slice()));
        }
    }
    for step in &description.setup {
        commands.push((step.placement(), step.command.as_slice()));
    }
    for test in &description.test {
        commands.push((test.placement(), test.command.as_slice()));
    }
    commands
}
