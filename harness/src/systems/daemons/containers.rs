//! The keys of a description that put a command into an image, and the mistakes that they can have (`harness/docs/images.md`).

use regex_lite::escape;
use toml::Spanned;

use super::Description;
use super::description::{File, Prepare, Process};
use super::mistakes::near;
use super::roles::{Role, SetupStep};
use super::test_commands::Test;
use super::volumes::SharedVolume;
use crate::config::diagnostic::Mistake;
use crate::host::text::suggested;
use crate::testbed::images::{is_plain, is_reference, stop_signal};

/// The name of a daemon, in the key `in`.
pub(super) type Within = Option<Spanned<String>>;

/// Where a command runs, as it was written. With neither an image nor a daemon, that is among the host's files.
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
    pub fn within(daemon: &'a Within) -> Self {
        Self { within: daemon.as_ref(), ..Self::default() }
    }

    pub fn is_on_host(&self) -> bool {
        self.image.is_none() && self.within.is_none()
    }

    fn of(image: &'a Within, entrypoint: &'a Option<Vec<String>>, [user, folder]: [&'a Option<String>; 2]) -> Self {
        let (entrypoint, user, folder) = (entrypoint.as_deref(), user.as_deref(), folder.as_deref());
        Self { image: image.as_ref(), entrypoint, user, folder, ..Self::default() }
    }

    /// The first key that it has, and that needs an image of its own.
    fn key_of_image(&self) -> Option<&'static str> {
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
        keys.into_iter().find(|(_, is_there)| *is_there).map(|(key, _)| key)
    }
}

impl Process {
    pub(super) fn placement(&self) -> Placement<'_> {
        let basic = Placement::of(&self.image, &self.entrypoint, [&self.user, &self.folder]);
        Placement {
            tmpfs: &self.tmpfs,
            has_init: self.init,
            stop_signal: self.stop_signal.as_deref(),
            data: &self.data,
            files: &self.file,
            ..basic
        }
    }
}

impl Prepare {
    pub(super) fn placement(&self) -> Placement<'_> {
        let basic = Placement::of(&self.image, &self.entrypoint, [&self.user, &self.folder]);
        Placement { data: &self.data, files: &self.file, ..basic }
    }

    /// Its commands on one node. An image without any runs its own.
    pub(super) fn commands(&self, is_first: bool) -> impl Iterator<Item = &Vec<String>> {
        let is_bare = self.image.is_some() && [&self.all, &self.first, &self.others].iter().all(|of| of.is_empty());
        let own = if is_first { &self.first } else { &self.others };
        [(&self.all, is_bare), (own, false)]
            .into_iter()
            .filter(|(of, is_bare)| *is_bare || !of.is_empty())
            .map(|of| of.0)
    }
}

impl SetupStep {
    pub(super) fn placement(&self) -> Placement<'_> {
        let basic = Placement::of(&self.image, &self.entrypoint, [&self.user, &self.folder]);
        Placement { within: self.within.as_ref(), files: &self.file, volumes: &self.volumes, ..basic }
    }
}

impl Test {
    pub(super) fn placement(&self) -> Placement<'_> {
        let basic = Placement::of(&self.image, &self.entrypoint, [&self.user, &self.folder]);
        let placement = Placement { within: self.within.as_ref(), files: &self.file, volumes: &self.volumes, ..basic };
        // On the host it has a folder too.
        Placement { folder: placement.folder.filter(|_| !placement.is_on_host()), ..placement }
    }
}

impl Description {
    /// The images that it names, in any order and perhaps several times.
    pub(super) fn images(&self) -> impl Iterator<Item = &Spanned<String>> {
        let of_nodes = self.roles.iter().flat_map(|role| &role.listed).map(|node| &node.image);
        let others = self.prepare.iter().map(|of| &of.image).chain(self.setup.iter().map(|of| &of.image));
        let of_tests = self.test.iter().map(|of| &of.image).chain(self.antithesis.iter().map(|of| &of.image));
        self.process.iter().map(|of| &of.image).chain(of_nodes).chain(others).chain(of_tests).flatten()
    }

    pub(crate) fn has_images(&self) -> bool {
        self.images().next().is_some()
    }

    pub(super) fn check_containers(&self, text: &str) -> Result<(), Mistake> {
        if let Some(image) = self.images().find(|image| !is_path(image.get_ref()) && !is_reference(image.get_ref())) {
            let forms = "write a reference such as store:1.2, or the path of an archive: {here}/store.tar";
            return Err(Mistake::at(image, format!("{:?} is not a valid image; {forms}", image.get_ref())));
        }
        for (at, role) in self.roles.iter().enumerate() {
            let daemons = self.daemons_in_all_forms(role);
            let mut all = Vec::from_iter(daemons.iter().map(Process::placement));
            all.extend(self.prepare.iter().filter(|of| of.role == role.name).map(Prepare::placement));
            let steps = self.setup.iter().filter(|step| self.place_of(step).is_ok_and(|(its, _)| its == at));
            let is_here = |on| self.place_of_test(on).is_ok_and(|(its, _)| its == at);
            all.extend(steps.map(SetupStep::placement));
            all.extend(self.test.iter().filter(|test| is_here(test.on.as_ref())).map(Test::placement));
            let of_folder = self.antithesis.iter().filter(|key| is_here(key.on.as_ref()));
            all.extend(of_folder.map(|key| key.placement()));
            let within = (self.action.iter().filter(|of| of.role == role.name).map(|of| &of.within))
                .chain(role.all_ready().map(|ready| &ready.within))
                .chain(role.membership.iter().map(|of| &of.within))
                .chain((at == 0).then_some(&self.upgrade.within));
            all.extend(within.map(Placement::within));
            all.iter().try_for_each(|placement| self.check_placement(placement, role, text))?;
            // Its name becomes that of a folder.
            if let Some(daemon) = daemons.iter().find(|of| of.image.is_some() && !is_plain_name(&of.name)) {
                let why = "the name of a daemon with an image can contain only letters, digits, - and _".to_owned();
                return Err(near(text, &format!(r#"name\s*=\s*["']{}["']"#, escape(&daemon.name)), why));
            }
        }
        self.file.iter().try_for_each(|file| file.check(text))
    }

    fn check_placement(&self, placement: &Placement<'_>, role: &Role, text: &str) -> Result<(), Mistake> {
        if let Some(daemon) = placement.within {
            let daemons = self.daemons_in_all_forms(role);
            let is_meant = |of: &&Process| of.name == *daemon.get_ref();
            let why = match daemons.iter().find(is_meant) {
                _ if placement.image.is_some() => "a command can set `in` or `image`, but not both".to_owned(),
                None if daemons.is_empty() => {
                    format!("{daemon} does not run on {}; set `on = \"ROLE.first\"`", role.name)
                }
                None => {
                    let meant = suggested(daemon.get_ref(), daemons.iter().map(|of| &*of.name));
                    format!("the role {} has no process {daemon}{meant}", role.name)
                }
                Some(_) if daemons.iter().filter(is_meant).any(|of| of.image.is_none()) => {
                    format!("{daemon} has no image; remove `in`")
                }
                Some(_) => String::new(),
            };
            why.is_empty().then_some(()).ok_or_else(|| Mistake::at(daemon, why))?;
        }
        let refused = |word: &str, why: String| Err(near(text, &escape(word), why));
        if let Some(key) = placement.key_of_image().filter(|_| placement.image.is_none()) {
            return Err(near(
                text,
                &format!(r"\b{key}\s*(=|\]\])"),
                format!("`{key}` requires `image` in the same table"),
            ));
        }
        placement.volumes.iter().try_for_each(|volume| self.check_volume(volume, placement))?;
        if let Some(path) = placement.tmpfs.iter().find(|path| placement.data.contains(path) || path.contains(':')) {
            return refused(
                path,
                format!("{path:?} can't be a tmpfs; use a path that has no mount options and is not listed in `data`"),
            );
        }
        let mut paths =
            placement.data.iter().chain(placement.tmpfs).chain(placement.files.iter().map(|file| &file.path));
        if let Some(path) = paths.find(|path| !is_plain(path)) {
            return refused(
                path,
                format!("{path:?} is not a valid path in an image; use an absolute path, such as /var/lib/store"),
            );
        }
        if let Some(folder) = placement.folder.filter(|folder| !folder.starts_with(['/', '{'])) {
            return refused(folder, format!("{folder:?} is a relative directory; use an absolute path"));
        }
        if let Some(signal) = placement.stop_signal.filter(|signal| stop_signal(signal).is_none()) {
            return refused(signal, format!("{signal:?} is not a signal; use a name such as \"SIGINT\""));
        }
        placement.files.iter().try_for_each(|file| file.check(text))
    }
}

impl File {
    pub(super) fn check(&self, text: &str) -> Result<(), Mistake> {
        let Some(source) = &self.source else { return Ok(()) };
        let why = match is_path(source) {
            _ if !self.text.is_empty() || !self.others.is_empty() => {
                "a file can have a `source` or inline text, but not both".to_owned()
            }
            false => format!("{source} is a relative path; use {{here}}/... or an absolute path"),
            true => return Ok(()),
        };
        Err(near(text, &escape(source), why))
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
