//! The key `antithesis` of a description: runs a system that is instrumented for the Antithesis testing service.
//!
//! Processes get the variables that make the Antithesis SDK write its assertions to files. Each folder of commands,
//! which Antithesis calls a test template, becomes ordinary [`Test`]s. The prefix of a command's name decides when it
//! runs, and the run's seed selects the template and the commands.
//!
//! The methods of `RealSystem` here are called when a machine is built, and when the tests of a run are listed.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Deserializer};
use temblor_workloads::chance::mix;
use toml::Spanned;

use super::RealSystem;
use super::containers::{Placement, Within};
use super::description::duration;
use super::node_context::{CommandSpec, NodeContext, Retention};
use super::test_commands::{Overlap, Test, When, usual_limit};
use crate::host::text::quoted_path;
use crate::testbed::images::Image;
use crate::testbed::machines::control::{CONTROL_INSIDE, SDK_VARIABLE, STOP_FAULTS};
use crate::testbed::machines::{Program, seen_inside};

/// The property that judges the assertions.
pub(crate) const ASSERTIONS_HOLD: &str = "assertions-hold";
/// The name prefixes of test commands, each with when such a command runs and how it takes turns with others.
const PREFIXES: [(&str, When, Overlap); 7] = [
    ("first_", When::Before, Overlap::Free),
    ("parallel_driver_", When::During, Overlap::Parallel),
    ("serial_driver_", When::During, Overlap::Serial),
    ("singleton_driver_", When::During, Overlap::Singleton),
    ("anytime_", When::During, Overlap::Free),
    ("eventually_", When::After, Overlap::Eventually),
    ("finally_", When::After, Overlap::Finally),
];
/// The folder in which an image keeps its test commands.
pub(crate) const IN_IMAGE: &str = "/opt/antithesis/test/v1";
/// The name of the container that runs the test commands of `antithesis.image`.
const TEST_CONTAINER: &str = "antithesis";
/// The most parallel drivers at a time.
const PARALLEL_DRIVERS_MAX: u64 = 4;

/// A shell script that fills a working directory with the files of the template `$0`, and runs a command there. It
/// links folders and programs, and copies the rest. It ignores errors, because a disk fault is not a failure of the
/// command.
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
    /// The entrypoint of that image's container. This key and the next three work as for a daemon.
    entrypoint: Option<Vec<String>>,
    command: Vec<String>,
    user: Option<String>,
    file: Vec<super::description::File>,
    /// The daemon in whose container the commands run.
    #[serde(rename = "in")]
    pub within: Within,
    /// The nodes on which the commands run, as for a test.
    pub on: Option<Spanned<String>>,
    /// How long one execution of a command may take, in us.
    #[serde(deserialize_with = "duration")]
    limit: u64,
    pub environment: BTreeMap<String, String>,
    /// Whether the commands wait until the SDK reports that the set-up is complete.
    setup_event: bool,
    /// The working directory of the commands.
    pub folder: Option<String>,
    /// Whether the commands use the system without sending packets.
    unseen: bool,
}

impl Default for Antithesis {
    fn default() -> Self {
        Self {
            tests: None,
            image: None,
            entrypoint: None,
            command: Vec::new(),
            user: None,
            file: Vec::new(),
            within: None,
            on: None,
            limit: usual_limit(),
            environment: BTreeMap::new(),
            setup_event: true,
            folder: None,
            unseen: false,
        }
    }
}

impl Antithesis {
    /// Where the test commands run.
    pub(super) fn placement(&self) -> Placement<'_> {
        Placement {
            image: self.image.as_ref(),
            entrypoint: self.entrypoint.as_deref(),
            user: self.user.as_deref(),
            files: &self.file,
            ..Placement::within(&self.within)
        }
    }

    /// Whether there are test commands that must wait for the SDK's set-up event.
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
            if key.tests.is_none() && (key.image.is_some() || key.within.is_some()) {
                key.tests = Some(IN_IMAGE.to_owned());
            }
            Ok(Some(key))
        }
    }
    deserializer.deserialize_any(Visitor)
}

/// The folder in which the processes of a node get the files for their SDK.
pub(crate) fn sdk_folder(logs: &Path, node: &str) -> PathBuf {
    logs.join(format!("{node}.sdk"))
}

impl RealSystem {
    /// The variables that make a process write its assertions. Its machine gives each start a folder of its own.
    pub(super) fn sdk_environment(&self, logs: &Path, node: &str, process: &str) -> Vec<(String, String)> {
        if self.description.antithesis.is_none() {
            return Vec::new();
        }
        let prefix = seen_inside(logs, &sdk_folder(logs, node).join(process));
        let mut variables = vec![(SDK_VARIABLE.to_owned(), prefix.to_string_lossy().into_owned())];
        if self.description.has_tests() {
            variables.push(("ANTITHESIS_STOP_FAULTS".to_owned(), format!("{CONTROL_INSIDE}/{STOP_FAULTS}")));
        }
        variables
    }

    /// The container in which the test commands run, if this node has it. As at Antithesis, its entrypoint runs first.
    pub(super) fn test_container(
        &self,
        context: &NodeContext<'_>,
        names: &[String],
    ) -> std::io::Result<Option<Program>> {
        let Some(table) = self.description.antithesis.as_ref().filter(|table| table.image.is_some()) else {
            return Ok(None);
        };
        let (role, subset) = self.description.target_of_test(table.on.as_ref()).expect("the description was checked");
        let mut nodes = self.description.nodes_of(role, names).into_iter().enumerate();
        if !nodes.any(|(nth, node)| subset.has(nth) && names[node] == context.node) {
            return Ok(None);
        }

        let spec = CommandSpec {
            name: TEST_CONTAINER,
            command: &table.command,
            environment: &table.environment,
            placement: table.placement(),
            retention: Retention::TestContainer,
        };
        let environment = self.sdk_environment(context.logs, context.node, TEST_CONTAINER).into_iter().collect();
        context.program(&spec, environment).map(Some)
    }

    /// The image that holds the test commands: `antithesis.image`, or else the image of the daemon that `in` names.
    fn image_of_tests(&self, table: &Antithesis) -> Result<Option<Arc<Image>>, String> {
        let (role, _) = self.description.target_of_test(table.on.as_ref()).expect("the description was checked");
        let mut daemons = self.description.daemons_in_all_forms(&self.description.roles[role]).into_iter();
        let daemon = table.within.as_ref().and_then(|name| daemons.find(|daemon| daemon.name == *name.get_ref()));
        let daemon_image = daemon.and_then(|daemon| daemon.image);
        let Some(image) = table.image.as_ref().or(daemon_image.as_ref()) else { return Ok(None) };
        self.image(image).map(Some).map_err(|error| format!("{error:#}"))
    }

    /// The test commands of the run with this seed. They all come from one template.
    pub(super) fn test_commands(&self, seed: u64) -> Result<Vec<Test>, String> {
        let Some(table) = &self.description.antithesis else { return Ok(Vec::new()) };
        let Some(folder) = &table.tests else { return Ok(Vec::new()) };
        let image = self.image_of_tests(table)?;
        let mut templates = read_templates(Path::new(&self.static_placeholders().fill(folder)), image.as_deref())?;
        let mut tests = templates.swap_remove(draw(seed, Choice::Template, templates.len()));
        select_commands(&mut tests, seed);

        if table.folder.as_ref().is_some_and(|folder| !folder.starts_with(['/', '{'])) {
            return Err("has a relative path in antithesis.folder; use {here}/... or an absolute path".to_owned());
        }
        for test in &mut tests {
            apply_settings(table, test, seed);
        }
        Ok(tests)
    }
}

/// A random choice of a run. Its number is mixed with the seed, so changing a number changes what each seed selects.
#[derive(Clone, Copy)]
enum Choice {
    Template = 0,
    FirstCommand = 1,
    Driver = 2,
    LastCommand = 3,
    ParallelCopies = 4,
}

/// Draws a number below `count`, or 0 if `count` is 0.
fn draw(seed: u64, choice: Choice, count: usize) -> usize {
    (mix(seed, &[choice as u64]) % count.max(1) as u64) as usize
}

/// Draws one of the tests that are candidates, if there are any.
fn draw_test(seed: u64, choice: Choice, tests: &[Test], is_candidate: fn(&Test) -> bool) -> Option<Test> {
    let candidates: Vec<&Test> = tests.iter().filter(|test| is_candidate(test)).collect();
    candidates.get(draw(seed, choice, candidates.len())).copied().cloned()
}

fn is_driver(test: &Test) -> bool {
    test.when == When::During && test.overlap != Overlap::Free
}

/// Keeps the commands of a template that this seed runs: at most one `first_`, either one singleton driver or all other
/// drivers, every `anytime_` and `eventually_`, and either all or none of the `finally_` commands.
fn select_commands(tests: &mut Vec<Test>, seed: u64) {
    let first = draw_test(seed, Choice::FirstCommand, tests, |test| test.when == When::Before);
    let driver = draw_test(seed, Choice::Driver, tests, is_driver);
    let singleton = driver.filter(|driver| driver.overlap == Overlap::Singleton);
    let last = draw_test(seed, Choice::LastCommand, tests, |test| test.when == When::After);

    tests.retain(|test| match (test.when, &singleton) {
        (When::Before, _) => first.as_ref().is_some_and(|first| first.name == test.name),
        (When::During, Some(singleton)) if is_driver(test) => singleton.name == test.name,
        (When::During, _) => test.overlap != Overlap::Singleton,
        // `eventually_` commands always stay: they step in if some command has not ended by itself.
        _ => test.overlap == Overlap::Eventually || last.as_ref().is_some_and(|last| last.overlap == test.overlap),
    });
}

/// Gives a test command the settings of the table `[antithesis]`, and draws its number of copies.
fn apply_settings(table: &Antithesis, test: &mut Test, seed: u64) {
    test.unseen = table.unseen;
    if table.folder.is_some() {
        test.folder = table.folder.clone();
        test.template = None;
    }
    test.on = table.on.clone();
    test.limit = table.limit;
    test.environment = table.environment.clone();
    test.within =
        if table.image.is_some() { Some(Spanned::new(0..0, TEST_CONTAINER.to_owned())) } else { table.within.clone() };
    test.copies = if test.overlap == Overlap::Parallel {
        Some(1 + draw(seed, Choice::ParallelCopies, PARALLEL_DRIVERS_MAX as usize))
    } else {
        None
    };
}

/// The commands of each template in a folder. A folder that holds commands itself is the only template.
fn read_templates(folder: &Path, image: Option<&Image>) -> Result<Vec<Vec<Test>>, String> {
    if !folder.is_absolute() {
        return Err(format!("has the relative path {} in antithesis.tests; write {{here}}/...", folder.display()));
    }

    let top_level = read_commands(folder, image)?;
    let mut templates = Vec::new();
    for entry in sorted_entries(folder, image)? {
        if top_level.is_empty() && host_path(&entry, image).is_dir() {
            templates.push((read_commands(&entry, image)?, entry));
        }
    }
    templates.push((top_level, folder.to_owned()));
    templates.retain(|(tests, _)| !tests.is_empty());

    if templates.is_empty() {
        let prefixes = PREFIXES.map(|(prefix, ..)| prefix).join(", ");
        return Err(format!("has no test command in {}; their names must start with {prefixes}", folder.display()));
    }
    for (tests, folder) in &templates {
        if tests.iter().all(|test| test.when != When::During) {
            return Err(format!("needs a driver or an anytime_ command in {}", folder.display()));
        }
    }
    Ok(templates.into_iter().map(|(tests, _)| tests).collect())
}

/// The test commands that lie directly in a folder.
fn read_commands(folder: &Path, image: Option<&Image>) -> Result<Vec<Test>, String> {
    let mut tests = Vec::new();
    for file in sorted_entries(folder, image)?.into_iter().filter(|entry| host_path(entry, image).is_file()) {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let Some((_, when, overlap)) = PREFIXES.into_iter().find(|(prefix, ..)| name.starts_with(prefix)) else {
            continue;
        };
        if host_path(&file, image).metadata().is_ok_and(|metadata| metadata.permissions().mode() & 0o111 == 0) {
            return Err(format!("needs {name}, which is not executable; try chmod +x {}", quoted_path(&file)));
        }
        let mut test = Test::new(&name, vec![file.to_string_lossy().into_owned()], when);
        test.overlap = overlap;
        test.folder = Some(folder.to_string_lossy().into_owned());
        tests.push(test);
    }

    let has_other_files = sorted_entries(folder, image)?.len() > tests.len();
    // Runs go in parallel, so on the host no command may write to the template. It starts in the node's data directory
    // instead, which gets a copy of the template if that has more than commands. A container has its own copy.
    if image.is_none() {
        for test in &mut tests {
            let template_folder = test.folder.replace("{data}".to_owned());
            test.template = if has_other_files { template_folder } else { None };
        }
    }
    Ok(tests)
}

/// The host's path for a path in the image; empty if the image can't resolve it. Without an image, the path itself.
fn host_path(path: &Path, image: Option<&Image>) -> PathBuf {
    match image {
        Some(image) => image.find(path).unwrap_or_default(),
        None => path.to_owned(),
    }
}

/// The sorted entries of a folder of the image, or of the host if there is no image.
fn sorted_entries(folder: &Path, image: Option<&Image>) -> Result<Vec<PathBuf>, String> {
    let entries = fs::read_dir(host_path(folder, image))
        .map_err(|error| format!("can't read its tests in {}: {error}", folder.display()))?;
    let mut entries = Vec::from_iter(entries.flatten().map(|entry| folder.join(entry.file_name())));
    entries.sort();
    Ok(entries)
}
