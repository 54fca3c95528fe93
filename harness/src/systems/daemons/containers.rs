//! The keys of a description that run a command in a container (`harness/docs/images.md`).
//!
//! A command runs on the host, in a new container (`image`), or in the container of a daemon (`in`). Daemons,
//! preparations, set-up steps and tests each have some of these keys. [`Placement`] gives them one form, which this
//! file checks when the description is parsed.

use regex_lite::escape;
use toml::Spanned;

use super::Description;
use super::description::{File, Prepare, Process};
use super::mistakes::mistake_near;
use super::roles::{Role, SetupStep};
use super::test_commands::Test;
use super::volumes::SharedVolume;
use crate::config::diagnostic::Mistake;
use crate::host::text::suggested;
use crate::testbed::images::{is_plain, is_reference, stop_signal};

/// The name of a daemon, in the key `in`.
pub(super) type Within = Option<Spanned<String>>;

/// Where a command runs, as the description states it. Without `image` and `within`, it runs among the host's files.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Placement<'a> {
    pub image: Option<&'a Spanned<String>>,
    pub within: Option<&'a Spanned<String>>,
    pub entrypoint: Option<&'a [String]>,
    pub user: Option<&'a str>,
    pub folder: Option<&'a str>,
    pub stop_signal: Option<&'a str>,
    pub data: &'a [String],
    pub files: &'a [File],
    pub tmpfs: &'a [String],
    pub has_init: bool,
    pub volumes: &'a [SharedVolume],
}

impl<'a> Placement<'a> {
    /// The placement of a command that has only the key `in`.
    pub(super) fn within(daemon: &'a Within) -> Self {
        Self { within: daemon.as_ref(), ..Self::default() }
    }

    pub(crate) fn is_on_host(&self) -> bool {
        self.image.is_none() && self.within.is_none()
    }

    /// A placement with only the keys that every table with an `image` has.
    fn with_common_keys(
        image: &'a Option<Spanned<String>>,
        entrypoint: &'a Option<Vec<String>>,
        user: &'a Option<String>,
        folder: &'a Option<String>,
    ) -> Self {
        Self {
            image: image.as_ref(),
            entrypoint: entrypoint.as_deref(),
            user: user.as_deref(),
            folder: folder.as_deref(),
            ..Self::default()
        }
    }

    /// The first key that is set and that requires `image` in the same table.
    fn key_requiring_image(&self) -> Option<&'static str> {
        let keys = [
            ("entrypoint", self.entrypoint.is_some()),
            ("user", self.user.is_some()),
            ("folder", self.folder.is_some() && self.within.is_none()),
            ("stop-signal", self.stop_signal.is_some()),
            ("data", !self.data.is_empty()),
            ("tmpfs", !self.tmpfs.is_empty()),
            ("init", self.has_init),
            ("file", !self.files.is_empty()),
        ];
        keys.into_iter().find(|(_, is_set)| *is_set).map(|(key, _)| key)
    }
}

impl Process {
    pub(super) fn placement(&self) -> Placement<'_> {
        let common = Placement::with_common_keys(&self.image, &self.entrypoint, &self.user, &self.folder);
        Placement {
            tmpfs: &self.tmpfs,
            has_init: self.init,
            stop_signal: self.stop_signal.as_deref(),
            data: &self.data,
            files: &self.file,
            ..common
        }
    }
}

impl Prepare {
    pub(super) fn placement(&self) -> Placement<'_> {
        let common = Placement::with_common_keys(&self.image, &self.entrypoint, &self.user, &self.folder);
        Placement { data: &self.data, files: &self.file, ..common }
    }

    /// The commands that this preparation runs on one node. If it has an image but no command, the result is one empty
    /// command, which runs the image's own.
    pub(super) fn commands(&self, is_first: bool) -> impl Iterator<Item = &Vec<String>> {
        let has_no_command = self.all.is_empty() && self.first.is_empty() && self.others.is_empty();
        let mut commands = Vec::new();
        if !self.all.is_empty() || (self.image.is_some() && has_no_command) {
            commands.push(&self.all);
        }
        let first_or_others = if is_first { &self.first } else { &self.others };
        if !first_or_others.is_empty() {
            commands.push(first_or_others);
        }
        commands.into_iter()
    }
}

impl SetupStep {
    pub(super) fn placement(&self) -> Placement<'_> {
        let common = Placement::with_common_keys(&self.image, &self.entrypoint, &self.user, &self.folder);
        Placement { within: self.within.as_ref(), files: &self.file, volumes: &self.volumes, ..common }
    }
}

impl Test {
    pub(super) fn placement(&self) -> Placement<'_> {
        let common = Placement::with_common_keys(&self.image, &self.entrypoint, &self.user, &self.folder);
        let mut placement =
            Placement { within: self.within.as_ref(), files: &self.file, volumes: &self.volumes, ..common };
        // A test may set `folder` on the host too. There it is not a container key, and must not require an image.
        if placement.is_on_host() {
            placement.folder = None;
        }
        placement
    }
}

impl Description {
    /// Every image that the description names. An image may occur several times.
    pub(super) fn images(&self) -> impl Iterator<Item = &Spanned<String>> {
        let daemons = self.process.iter().map(|process| &process.image);
        let nodes = self.roles.iter().flat_map(|role| &role.listed).map(|node| &node.image);
        let preparations = self.prepare.iter().map(|prepare| &prepare.image);
        let steps = self.setup.iter().map(|step| &step.image);
        let tests = self.test.iter().map(|test| &test.image);
        let antithesis = self.antithesis.iter().map(|key| &key.image);
        daemons.chain(nodes).chain(preparations).chain(steps).chain(tests).chain(antithesis).flatten()
    }

    pub(crate) fn has_images(&self) -> bool {
        self.images().next().is_some()
    }

    /// Checks all container keys, without opening an image. `text` is the source in which a mistake is located.
    pub(super) fn check_containers(&self, text: &str) -> Result<(), Mistake> {
        if let Some(image) = self.images().find(|image| !is_path(image.get_ref()) && !is_reference(image.get_ref())) {
            let advice = "write a reference such as store:1.2, or the path of an archive: {here}/store.tar";
            return Err(Mistake::at(image, format!("{:?} is not a valid image; {advice}", image.get_ref())));
        }

        for (position, role) in self.roles.iter().enumerate() {
            let daemons = self.daemons_in_all_forms(role);
            // A daemon that a launcher starts has no container: its `data` lists folders of the project instead.
            for daemon in daemons.iter().filter(|daemon| !daemon.is_launched()) {
                self.check_placement(&daemon.placement(), role, text)?;
            }
            for placement in self.placements_besides_daemons(position) {
                self.check_placement(&placement, role, text)?;
            }
            // The name of a daemon with an image becomes the name of a folder.
            if let Some(daemon) = daemons.iter().find(|daemon| daemon.image.is_some() && !is_plain_name(&daemon.name)) {
                let why = "the name of a daemon with an image can contain only letters, digits, - and _".to_owned();
                return Err(mistake_near(text, &format!(r#"name\s*=\s*["']{}["']"#, escape(&daemon.name)), why));
            }
        }

        for file in &self.file {
            file.check(text)?;
        }
        Ok(())
    }

    /// The placements of all commands other than daemons that run on the role at this position.
    fn placements_besides_daemons(&self, position: usize) -> Vec<Placement<'_>> {
        let role = &self.roles[position];
        let step_runs_here = |step: &SetupStep| self.target_of_step(step).is_ok_and(|(at, _)| at == position);
        let test_runs_here = |on: Option<&Spanned<String>>| self.target_of_test(on).is_ok_and(|(at, _)| at == position);

        let mut placements = Vec::new();
        placements.extend(self.prepare.iter().filter(|prepare| prepare.role == role.name).map(Prepare::placement));
        placements.extend(self.setup.iter().filter(|step| step_runs_here(step)).map(SetupStep::placement));
        placements.extend(self.test.iter().filter(|test| test_runs_here(test.on.as_ref())).map(Test::placement));
        if let Some(antithesis) = &self.antithesis
            && test_runs_here(antithesis.on.as_ref())
        {
            placements.push(antithesis.placement());
        }
        let actions = self.action.iter().filter(|action| action.role == role.name);
        placements.extend(actions.map(|action| Placement::within(&action.within)));
        placements.extend(role.all_ready().map(|ready| Placement::within(&ready.within)));
        if let Some(membership) = &role.membership {
            placements.push(Placement::within(&membership.within));
        }
        placements.extend(self.replicas_of(&role.name).map(|table| Placement::within(&table.container)));
        if position == 0 {
            placements.push(Placement::within(&self.upgrade.within));
        }
        placements
    }

    fn check_placement(&self, placement: &Placement<'_>, role: &Role, text: &str) -> Result<(), Mistake> {
        if let Some(daemon) = placement.within {
            if placement.image.is_some() {
                return Err(Mistake::at(daemon, "a command can set `in` or `image`, but not both"));
            }
            self.check_daemon_has_container(daemon, role)?;
        }

        if placement.image.is_none()
            && let Some(key) = placement.key_requiring_image()
        {
            let message = format!("`{key}` requires `image` in the same table");
            return Err(mistake_near(text, &format!(r"\b{key}\s*(=|\]\])"), message));
        }

        for volume in placement.volumes {
            self.check_volume(volume, placement)?;
        }
        check_paths(placement, text)?;
        if let Some(signal) = placement.stop_signal.filter(|signal| stop_signal(signal).is_none()) {
            let message = format!("{signal:?} is not a signal; use a name such as \"SIGINT\"");
            return Err(mistake_near(text, &escape(signal), message));
        }
        for file in placement.files {
            file.check(text)?;
        }
        Ok(())
    }

    /// Checks that the value of `in` names a daemon of this role, and that the daemon has an image on every node.
    fn check_daemon_has_container(&self, name: &Spanned<String>, role: &Role) -> Result<(), Mistake> {
        let daemons = self.daemons_in_all_forms(role);
        if daemons.is_empty() {
            return Err(Mistake::at(name, format!("{name} does not run on {}; set `on = \"ROLE.first\"`", role.name)));
        }
        let per_node_versions: Vec<&Process> = daemons.iter().filter(|daemon| daemon.name == *name.get_ref()).collect();
        if per_node_versions.is_empty() {
            let suggestion = suggested(name.get_ref(), daemons.iter().map(|daemon| &*daemon.name));
            return Err(Mistake::at(name, format!("the role {} has no process {name}{suggestion}", role.name)));
        }
        if per_node_versions.iter().any(|daemon| daemon.image.is_none()) {
            return Err(Mistake::at(name, format!("{name} has no image; remove `in`")));
        }
        Ok(())
    }
}

/// Checks the paths inside a container: its tmpfs mounts, data folders, files and working directory.
fn check_paths(placement: &Placement<'_>, text: &str) -> Result<(), Mistake> {
    if let Some(path) = placement.tmpfs.iter().find(|path| placement.data.contains(path) || path.contains(':')) {
        let message =
            format!("{path:?} can't be a tmpfs; use a path that has no mount options and is not listed in `data`");
        return Err(mistake_near(text, &escape(path), message));
    }
    let mut paths = placement.data.iter().chain(placement.tmpfs).chain(placement.files.iter().map(|file| &file.path));
    if let Some(path) = paths.find(|path| !is_plain(path)) {
        let message = format!("{path:?} is not a valid path in an image; use an absolute path, such as /var/lib/store");
        return Err(mistake_near(text, &escape(path), message));
    }
    if let Some(folder) = placement.folder.filter(|folder| !folder.starts_with(['/', '{'])) {
        let message = format!("{folder:?} is a relative directory; use an absolute path");
        return Err(mistake_near(text, &escape(folder), message));
    }
    Ok(())
}

impl File {
    /// Checks the file's `source`, if it has one.
    pub(super) fn check(&self, text: &str) -> Result<(), Mistake> {
        let Some(source) = &self.source else { return Ok(()) };
        if !self.text.is_empty() || !self.others.is_empty() {
            let message = "a file can have a `source` or inline text, but not both".to_owned();
            return Err(mistake_near(text, &escape(source), message));
        }
        if !is_path(source) {
            let message = format!("{source} is a relative path; use {{here}}/... or an absolute path");
            return Err(mistake_near(text, &escape(source), message));
        }
        Ok(())
    }
}

/// Whether an image or a source is named by a path of the host.
pub(super) fn is_path(text: &str) -> bool {
    text.starts_with('/') || text.starts_with("{here}")
}

fn is_plain_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}
