//! The key `antithesis`: the output of that service's SDK is collected, and a folder of its test commands becomes tests.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Deserializer};
use temblor_workloads::chance::mix;
use toml::Spanned;

use super::Real;
use super::containers::{Placement, Within};
use super::description::duration;
use super::site::{Life, Site, Written};
use super::test_commands::{Manner, Test, When, usual_limit};
use crate::host::text::quoted_path;
use crate::testbed::images::Image;
use crate::testbed::machines::control::{CONTROL_INSIDE, SDK_VARIABLE, STOP_FAULTS};
use crate::testbed::machines::{Program, seen_inside};

/// The property that judges the assertions.
pub(crate) const ASSERTIONS_HOLD: &str = "assertions-hold";
/// What the name of a test command begins with, and what that means.
const PREFIXES: [(&str, When, Manner); 7] = [
    ("first_", When::Before, Manner::Free),
    ("parallel_driver_", When::During, Manner::Parallel),
    ("serial_driver_", When::During, Manner::Serial),
    ("singleton_driver_", When::During, Manner::Singleton),
    ("anytime_", When::During, Manner::Free),
    ("eventually_", When::After, Manner::Eventually),
    ("finally_", When::After, Manner::Finally),
];
/// Where an image has its test commands, and the name of its container.
pub(crate) const IN_IMAGE: &str = "/opt/antithesis/test/v1";
const COMPANION: &str = "antithesis";
/// The most parallel drivers at a time.
const WIDTH_MAX: u64 = 4;

/// Gives a command the other files of its template, `$0`, where it starts: links to folders and programs, and copies of the rest.
/// A fault of the disk may get in the way, which is no failure of the command.
pub(super) const ENTER_TEMPLATE: &str = r#"{ [ -d antithesis ] || mkdir antithesis; cd antithesis && for f in "$0"/* "$0"/.[!.]*; do
[ -s "./${f##*/}" ] || if [ -x "$f" ]; then ln -sfn "$f" .; elif [ -f "$f" ]; then cp "$f" .; fi; done; } 2>/dev/null; exec "$@""#;

/// The table `[antithesis]`.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct Antithesis {
    /// A folder of test commands, or of such folders.
    pub tests: Option<String>,
    /// The image that has this folder, or the daemon whose image has it.
    pub image: Option<Spanned<String>>,
    /// How the container of that image starts, as for a daemon.
    entrypoint: Option<Vec<String>>,
    command: Vec<String>,
    user: Option<String>,
    file: Vec<super::description::File>,
    #[serde(rename = "in")]
    pub within: Within,
    /// Where they run, as for a test.
    pub on: Option<Spanned<String>>,
    #[serde(deserialize_with = "duration")]
    limit: u64,
    pub environment: BTreeMap<String, String>,
    /// Whether they wait until the SDK says that the set-up is complete.
    setup_event: bool,
    /// Where they start, and whether they send no packets, as for a test.
    pub folder: Option<String>,
    unseen: bool,
}

impl Default for Antithesis {
    fn default() -> Self {
        let (tests, image, within, on, environment) = Default::default();
        let (entrypoint, command, user, file) = Default::default();
        Self {
            tests,
            image,
            entrypoint,
            command,
            user,
            file,
            within,
            on,
            limit: usual_limit(),
            environment,
            setup_event: true,
            folder: None,
            unseen: false,
        }
    }
}

impl Antithesis {
    pub(super) fn placement(&self) -> Placement<'_> {
        let (image, entrypoint, user) = (self.image.as_ref(), self.entrypoint.as_deref(), self.user.as_deref());
        Placement { image, entrypoint, user, files: &self.file, ..Placement::within(&self.within) }
    }

    pub(super) fn awaits_setup(&self) -> bool {
        self.setup_event && self.tests.is_some()
    }
}

/// Reads `antithesis = true`, or the table.
pub(super) fn key<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Antithesis>, D::Error> {
    struct Visitor;
    impl<'de> serde::de::Visitor<'de> for Visitor {
        type Value = Option<Antithesis>;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("true, or a table such as { tests = \"{here}/test/v1\" }")
        }

        fn visit_bool<E>(self, is_on: bool) -> Result<Self::Value, E> {
            Ok(is_on.then(Antithesis::default))
        }

        fn visit_map<M: serde::de::MapAccess<'de>>(self, map: M) -> Result<Self::Value, M::Error> {
            let mut key = Antithesis::deserialize(serde::de::value::MapAccessDeserializer::new(map))?;
            key.tests = key.tests.or_else(|| key.image.as_ref().or(key.within.as_ref()).map(|_| IN_IMAGE.to_owned()));
            Ok(Some(key))
        }
    }
    deserializer.deserialize_any(Visitor)
}

/// The folder in which the processes of a node get the files for their SDK.
pub(crate) fn sdk_folder(logs: &Path, node: &str) -> PathBuf {
    logs.join(format!("{node}.sdk"))
}

impl Real {
    /// The variables that make a process write its assertions. Its machine gives each start a folder of its own.
    pub(super) fn sdk_environment(&self, logs: &Path, node: &str, process: &str) -> Vec<(String, String)> {
        let prefix = seen_inside(logs, &sdk_folder(logs, node).join(process)).to_string_lossy().into_owned();
        let pause =
            self.description.has_tests().then(|| ("ANTITHESIS_STOP_FAULTS", format!("{CONTROL_INSIDE}/{STOP_FAULTS}")));
        let all = [(SDK_VARIABLE, prefix)].into_iter().chain(pause).filter(|_| self.description.antithesis.is_some());
        all.map(|(name, value)| (name.to_owned(), value)).collect()
    }

    /// The container in which the test commands run, if this node has it. As at that service, its entrypoint runs first.
    pub(super) fn companion(&self, site: &Site<'_>, names: &[String]) -> std::io::Result<Option<Program>> {
        let Some(key) = self.description.antithesis.as_ref().filter(|key| key.image.is_some()) else { return Ok(None) };
        let (role, which) = self.description.place_of_test(key.on.as_ref()).expect("the description was checked");
        let mut nodes = self.description.nodes_of(role, names).into_iter().enumerate();
        if !nodes.any(|(nth, node)| which.has(nth) && names[node] == site.node) {
            return Ok(None);
        }
        let (placement, command) = (key.placement(), &key.command);
        let written =
            Written { name: COMPANION, command, environment: &key.environment, placement, life: Life::Companion };
        site.program(&written, self.sdk_environment(site.logs, site.node, COMPANION).into_iter().collect()).map(Some)
    }

    /// The image that has the test commands, if one does.
    fn image_of_tests(&self, key: &Antithesis) -> Result<Option<std::sync::Arc<Image>>, String> {
        let (role, _) = self.description.place_of_test(key.on.as_ref()).expect("the description was checked");
        let mut daemons = self.description.daemons_in_all_forms(&self.description.roles[role]).into_iter();
        let of_daemon = key.within.as_ref().and_then(|name| daemons.find(|of| of.name == *name.get_ref())?.image);
        key.image
            .as_ref()
            .or(of_daemon.as_ref())
            .map(|image| self.image(image).map_err(|error| format!("{error:#}")))
            .transpose()
    }

    /// The test commands of the run with this seed. They are of one template, with one `first_` and at most one singleton driver.
    pub(super) fn test_commands(&self, seed: u64) -> Result<Vec<Test>, String> {
        let Some((key, folder)) = self.description.antithesis.as_ref().and_then(|key| Some((key, key.tests.as_ref()?)))
        else {
            return Ok(Vec::new());
        };
        let drawn = |what: u64, count: usize| (mix(seed, &[what]) % count.max(1) as u64) as usize;
        let image = self.image_of_tests(key)?;
        let mut templates = templates(Path::new(&self.own_words().fill(folder)), image.as_deref())?;
        let mut tests = templates.swap_remove(drawn(0, templates.len()));
        let one_of = |what, tests: &[Test], is_meant: &dyn Fn(&Test) -> bool| {
            let meant = Vec::from_iter(tests.iter().filter(|test| is_meant(test)));
            meant.get(drawn(what, meant.len())).map(|test| (test.name.clone(), test.manner))
        };
        let is_driver = |test: &Test| test.when == When::During && test.manner != Manner::Free;
        let first = one_of(1, &tests, &|test| test.when == When::Before);
        let singleton = one_of(2, &tests, &is_driver).filter(|(_, manner)| *manner == Manner::Singleton);
        let last = one_of(3, &tests, &|test| test.when == When::After);
        tests.retain(|test| match (test.when, &singleton) {
            (When::Before, _) => first.as_ref().is_some_and(|(name, _)| *name == test.name),
            (When::During, Some((name, _))) if is_driver(test) => *name == test.name,
            (When::During, _) => test.manner != Manner::Singleton,
            // Those with `eventually_` step in if some command has not ended by itself.
            _ => test.manner == Manner::Eventually || last.as_ref().is_some_and(|(_, manner)| *manner == test.manner),
        });
        if key.folder.as_ref().is_some_and(|folder| !folder.starts_with(['/', '{'])) {
            return Err("has a relative path in antithesis.folder; use {here}/... or an absolute path".to_owned());
        }
        for test in &mut tests {
            test.unseen = key.unseen;
            if key.folder.is_some() {
                (test.folder, test.template) = (key.folder.clone(), None);
            }
            (test.on, test.limit, test.environment) = (key.on.clone(), key.limit, key.environment.clone());
            test.within = key.image.as_ref().map(|_| Spanned::new(0..0, COMPANION.to_owned())).or(key.within.clone());
            test.copies = (test.manner == Manner::Parallel).then(|| 1 + drawn(4, WIDTH_MAX as usize));
        }
        Ok(tests)
    }
}

/// The templates in a folder, which may itself be one.
fn templates(folder: &Path, image: Option<&Image>) -> Result<Vec<Vec<Test>>, String> {
    if !folder.is_absolute() {
        return Err(format!("has the relative path {} in antithesis.tests; write {{here}}/...", folder.display()));
    }
    let own = commands(folder, image)?;
    let below = entries(folder, image)?.into_iter().filter(|entry| on_host(entry, image).is_dir() && own.is_empty());
    let mut templates =
        below.map(|folder| Ok((commands(&folder, image)?, folder))).collect::<Result<Vec<_>, String>>()?;
    templates.push((own, folder.to_owned()));
    templates.retain(|(tests, _)| !tests.is_empty());
    match templates.iter().find(|(tests, _)| tests.iter().all(|test| test.when != When::During)) {
        Some((_, folder)) => Err(format!("needs a driver or an anytime_ command in {}", folder.display())),
        None if templates.is_empty() => {
            let prefixes = PREFIXES.map(|(prefix, ..)| prefix).join(", ");
            Err(format!("has no test command in {}; their names must start with {prefixes}", folder.display()))
        }
        None => Ok(templates.into_iter().map(|(tests, _)| tests).collect()),
    }
}

fn commands(folder: &Path, image: Option<&Image>) -> Result<Vec<Test>, String> {
    let mut tests = Vec::new();
    for file in entries(folder, image)?.into_iter().filter(|entry| on_host(entry, image).is_file()) {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let Some((_, when, manner)) = PREFIXES.into_iter().find(|(prefix, ..)| name.starts_with(prefix)) else {
            continue;
        };
        if on_host(&file, image).metadata().is_ok_and(|facts| facts.permissions().mode() & 0o111 == 0) {
            return Err(format!("needs {name}, which is not executable; try chmod +x {}", quoted_path(&file)));
        }
        let mut test = Test::new(&name, vec![file.to_string_lossy().into_owned()], when);
        (test.manner, test.folder) = (manner, Some(folder.to_string_lossy().into_owned()));
        tests.push(test);
    }
    // Runs go in parallel, so none may write to the source. A container has its own copy of that.
    let has_others = entries(folder, image)?.len() > tests.len();
    for test in tests.iter_mut().filter(|_| image.is_none()) {
        test.template = test.folder.replace("{data}".to_owned()).filter(|_| has_others);
    }
    Ok(tests)
}

/// Where a path lies that may be one of an image.
fn on_host(path: &Path, image: Option<&Image>) -> PathBuf {
    image.map_or_else(|| path.to_owned(), |image| image.find(path).unwrap_or_default())
}

fn entries(folder: &Path, image: Option<&Image>) -> Result<Vec<PathBuf>, String> {
    let entries = fs::read_dir(on_host(folder, image))
        .map_err(|error| format!("can't read its tests in {}: {error}", folder.display()))?;
    let mut entries = Vec::from_iter(entries.flatten().map(|entry| folder.join(entry.file_name())));
    entries.sort();
    Ok(entries)
}
