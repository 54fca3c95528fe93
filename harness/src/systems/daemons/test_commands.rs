//! A description's own tests, `[[test]]`: when and where they run, and what they get (`harness/docs/own-tests.md`).

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf, absolute};

use serde::Deserialize;
use temblor_workloads::workloads::TESTS;
use toml::Spanned;

use super::antithesis::ENTER_TEMPLATE;
use super::commands::is_relative;
use super::containers::Within;
use super::description::{File, duration};
use super::features::check_name;
use super::roles::Which;
use super::site::{Site, Written};
use super::volumes::SharedVolume;
use super::{Description, MemberView, Membership, Real};
use crate::config::diagnostic::Mistake;
use crate::host::programs;
use crate::systems::launch::Launch;
use crate::testbed::machines::control::{CONTROL_INSIDE, SOCKET, SOCKET_VARIABLE};
use crate::testbed::machines::{Program, address, seen_inside};

/// The property that judges them.
pub(crate) const TESTS_PASS: &str = "tests-pass";
/// The most copies of one test on one node, and the most tests.
const COPIES_MAX: usize = 64;
const TESTS_MAX: usize = 200;
/// The longest limit, in us.
pub(crate) const LIMIT_MAX_US: u64 = temblor_workloads::plan::TIME_MAX_US;

/// A program that makes load, or judges the system by its exit code.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct Test {
    /// Entries with one name are one test at different times.
    pub name: Spanned<String>,
    #[serde(default)]
    pub command: Vec<String>,
    /// The daemon in whose container it runs; or an image of its own, with the keys of a daemon.
    #[serde(rename = "in")]
    pub within: Within,
    pub image: Option<Spanned<String>>,
    pub entrypoint: Option<Vec<String>>,
    pub user: Option<String>,
    #[serde(default)]
    pub file: Vec<File>,
    #[serde(default)]
    pub volumes: Vec<SharedVolume>,
    #[serde(default)]
    pub when: When,
    /// Its role and which of the nodes, as for a set-up step; a client machine if absent.
    pub on: Option<Spanned<String>>,
    pub copies: Option<usize>,
    judges: Option<bool>,
    /// The cases or messages of load that judge under faults.
    #[serde(default)]
    fail_on: Vec<String>,
    /// Whether it passes by still running in the end.
    #[serde(default)]
    pub until_end: bool,
    /// Whether it uses the system in a way that sends no packets.
    #[serde(default)]
    pub unseen: bool,
    /// The folder of an Antithesis command, if that has other files that it may look for where it starts.
    #[serde(skip)]
    pub template: Option<String>,
    /// How long one execution may take, in us.
    #[serde(default = "usual_limit", deserialize_with = "duration")]
    pub limit: u64,
    /// Where it starts, if not in the folder of the description.
    pub folder: Option<String>,
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
    #[serde(skip)]
    pub manner: Manner,
}

/// When a test runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum When {
    /// Once, before the faults.
    Before,
    /// Again and again, while they come and go.
    During,
    /// Once, when the system has had its time to settle.
    #[default]
    After,
    /// After load has failed, until it succeeds.
    Cleanup,
    /// Until it succeeds, in place of the time to settle.
    Settled,
    /// Once, and the faults last as long as it does. Its words are not replaced.
    #[serde(skip_deserializing)]
    Script,
}

impl When {
    /// Whether such a command only prepares the executor for tests.
    pub fn is_helper(self) -> bool {
        matches!(self, Self::Cleanup | Self::Settled)
    }
}

/// How a test takes turns with others. Only the test commands of Antithesis do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Manner {
    #[default]
    Free,
    /// A driver beside other such drivers.
    Parallel,
    /// A driver without another one.
    Serial,
    /// The only driver, once.
    Singleton,
    /// It ends all others.
    Eventually,
    /// It runs only if all others have ended by themselves.
    Finally,
}

/// A test in one run. Nodes are given by their positions in the plan.
#[derive(Clone, Debug)]
pub(crate) struct TestLayout {
    pub name: String,
    pub when: When,
    pub manner: Manner,
    pub role: usize,
    pub which: Which,
    pub copies: usize,
    pub judges: bool,
    pub limit_us: u64,
    /// Its command with all that affects it. Equal ones run the same cases.
    pub invocation: String,
    pub fail_on: Vec<String>,
    pub until_end: bool,
    pub is_unseen: bool,
}

/// What `temblor up` runs in place of the tests.
#[derive(Clone, Debug, serde::Serialize, Deserialize)]
pub(crate) struct Script {
    /// The user's command; a shell if it is empty.
    pub command: Vec<String>,
    /// Whether its machines go without served disks and clocks of their own.
    pub is_plain: bool,
}

/// One execution of a test.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Execution<'a> {
    pub id: u32,
    pub test: &'a Test,
    /// The node whose words it gets.
    pub server: usize,
    pub seed: u32,
}

pub(super) fn usual_limit() -> u64 {
    60_000_000
}

impl Test {
    /// One that judges, on a client machine.
    pub(crate) fn new(name: &str, command: Vec<String>, when: When) -> Self {
        let (name, (on, copies, folder, environment, manner)) =
            (Spanned::new(0..0, name.to_owned()), Default::default());
        let ((within, image, entrypoint, user, file), judges, limit) = (Default::default(), Some(true), LIMIT_MAX_US);
        Self {
            name,
            command,
            within,
            image,
            entrypoint,
            user,
            file,
            volumes: Vec::new(),
            when,
            on,
            copies,
            judges,
            fail_on: Vec::new(),
            until_end: false,
            unseen: false,
            template: None,
            limit,
            folder,
            environment,
            manner,
        }
    }

    pub(crate) fn judging(self, judges: bool) -> Self {
        Self { judges: Some(judges), ..self }
    }

    fn check(&self) -> Result<(), Mistake> {
        let name = check_name(&self.name)?;
        let why = match self.copies {
            _ if self.command.first().is_none_or(String::is_empty) && self.image.is_none() => {
                "has no command".to_owned()
            }
            _ if !(1..=LIMIT_MAX_US).contains(&self.limit) => {
                "needs a limit greater than 0 and no longer than a year".to_owned()
            }
            _ if self.judges.is_some() && self.when.is_helper() => {
                "is retried until it succeeds, so it can't set `judges`".to_owned()
            }
            _ if self.when != When::During && (self.until_end || !self.fail_on.is_empty()) => {
                "can have `fail-on` and `until-end` only with when = \"during\"".to_owned()
            }
            _ if self.judges == Some(true) && !self.fail_on.is_empty() => {
                "already counts every failure; remove `judges` or `fail-on`".to_owned()
            }
            _ if self.fail_on.iter().any(|text| text.trim().is_empty()) => {
                "has an empty string in `fail-on`".to_owned()
            }
            _ if self.judges == Some(false) && self.when != When::During => {
                "can set `judges = false` only with when = \"during\"".to_owned()
            }
            _ if self.folder.as_ref().is_some_and(|folder| !folder.starts_with(['/', '{'])) => {
                "has a relative `folder`; use {here}/... or an absolute path".to_owned()
            }
            _ if self.placement().is_on_host() && is_relative(&self.command[0]) && self.folder.is_none() => {
                format!("runs {}, which is a relative path; use {{here}}/... or set `folder`", self.command[0])
            }
            Some(_) if self.when != When::During => "can have copies only with when = \"during\"".to_owned(),
            Some(copies) if !(1..=COPIES_MAX).contains(&copies) => format!("can have 1 to {COPIES_MAX} copies"),
            _ => return Ok(()),
        };
        Err(Mistake::at(&self.name, format!("the test {name} {why}")))
    }
}

impl Script {
    /// Its command, for the question of trust.
    pub(crate) fn launch(&self) -> Option<Launch> {
        let (program, arguments) = self.command.split_first()?;
        Some(Launch { program: program.into(), arguments: arguments.to_vec(), ..Launch::default() })
    }
}

impl Description {
    /// Whether programs of its own make load or judge.
    pub(crate) fn has_tests(&self) -> bool {
        !self.test.is_empty() || self.antithesis.as_ref().is_some_and(|key| key.tests.is_some())
    }

    /// Whether no adapter gets requests in the workload with this name, so that tests or logs are judged.
    pub(crate) fn is_of_tests(&self, workload: &str) -> bool {
        workload == TESTS && (self.has_tests() || self.adapters().next().is_none())
    }

    /// The `on` of each.
    pub(super) fn places_of_tests(&self) -> impl Iterator<Item = Option<&Spanned<String>>> {
        let of_folder = self.antithesis.iter().filter(|key| key.tests.is_some()).map(|key| key.on.as_ref());
        self.test.iter().map(|test| test.on.as_ref()).chain(of_folder)
    }

    /// The position of a test's role, and its nodes.
    pub(super) fn place_of_test(&self, on: Option<&Spanned<String>>) -> Result<(usize, Which), Mistake> {
        let clients = || (0..self.roles.len()).filter(|at| self.processes_of(&self.roles[*at]).next().is_none());
        match on {
            Some(_) => self.place(on),
            None => Ok((clients().max_by_key(|at| self.roles[*at].is_added).unwrap_or(0), Which::First)),
        }
    }

    pub(super) fn check_tests(&self) -> Result<(), Mistake> {
        if let Some(test) = self.test.get(TESTS_MAX) {
            return Err(Mistake::at(&test.name, format!("a description can have at most {TESTS_MAX} tests")));
        }
        if let Some((name, _)) = self.workload.get_key_value(TESTS).filter(|_| self.has_tests()) {
            return Err(Mistake::at(
                name,
                format!("the name {TESTS} is reserved for the workload that runs only tests; rename this one"),
            ));
        }
        self.places_of_tests().try_for_each(|on| self.place_of_test(on).map(drop))?;
        self.test.iter().try_for_each(Test::check)
    }

    pub(super) fn test_layout(&self, test: &Test) -> TestLayout {
        let (role, which) = self.place_of_test(test.on.as_ref()).expect("the description was checked");
        TestLayout {
            name: test.name.get_ref().clone(),
            when: test.when,
            manner: test.manner,
            role,
            which,
            copies: test.copies.unwrap_or(1),
            judges: test.judges.unwrap_or(test.when != When::During && !test.when.is_helper()),
            invocation: serde_json::json!([
                test.command,
                test.environment,
                test.folder,
                test.image,
                test.within,
                test.entrypoint
            ])
            .to_string(),
            fail_on: test.fail_on.clone(),
            until_end: test.until_end,
            is_unseen: test.unseen,
            limit_us: test.limit,
        }
    }
}

impl Real {
    /// The same with a script in place of its tests, on one more machine.
    pub(crate) fn with_script(&self, script: Script, test: Test) -> Self {
        let mut real = self.clone();
        let description = &mut real.description;
        description.antithesis.iter_mut().for_each(|key| (key.tests, key.image) = (None, None));
        description.test = vec![test];
        description.add_clients();
        description.add_workload_of_tests();
        description.script = Some(script);
        real
    }

    /// Whether a script can start this program.
    pub(crate) fn can_find(&self, program: &str) -> bool {
        let path = self.adapter_environment().remove("PATH").filter(|_| !program.contains('/')).unwrap_or_default();
        program == "temblor" || programs::file_in(program.as_ref(), path.as_ref()).is_some()
    }

    /// The tests of the run with this seed.
    pub(crate) fn tests(&self, seed: u64) -> Result<Vec<Test>, String> {
        Ok([self.description.test.clone(), self.test_commands(seed)?].concat())
    }

    /// The program of an execution on the node with this data directory, and the folder in which it starts.
    pub(crate) fn test_command(
        &self,
        Execution { id, test, server, seed }: Execution<'_>,
        (cluster, view): (Membership<'_>, &MemberView),
        data: &Path,
    ) -> io::Result<(Program, PathBuf)> {
        let (data, names, name) = (absolute(data)?, cluster.names, test.name.get_ref());
        let logs = data.parent().unwrap_or(Path::new("/"));
        let (here, junit) = (seen_inside(logs, &self.unpack(logs)?), seen_inside(logs, &junit(logs, id)));
        let words = self
            .words(Membership { node: server, ..cluster }, view, &seen_inside(logs, &data), &here)
            .with("seed", seed.to_string())
            .with("junit", junit.to_string_lossy());
        let (role, servers) =
            (self.role(&names[cluster.node]), self.members(self.role(&names[server]), names, view, server));
        let list = |entry: &dyn Fn(usize) -> String| Vec::from_iter(servers.iter().map(|at| entry(*at))).join(",");
        let mut base = self.client_environment(role, logs)?;
        base.entry("PATH".to_owned()).and_modify(|path| *path = format!("{CONTROL_INSIDE}/bin:{path}"));
        let variables = [
            ("TEMBLOR_NODES", list(&|at| names[at].clone())),
            ("TEMBLOR_ADDRESSES", list(&|at| address(at).to_string())),
            ("TEMBLOR_ADDRESS", address(server).to_string()),
            ("TEMBLOR_SEED", seed.to_string()),
            ("TEMBLOR_JUNIT", words.fill("{junit}")),
            (SOCKET_VARIABLE, format!("{CONTROL_INSIDE}/{SOCKET}")),
        ];
        base.extend(variables.map(|(name, value)| (name.to_owned(), value)));
        base.extend(self.sdk_environment(logs, &names[cluster.node], &format!("test-{name}@{id}")));
        // Whoever types a command on a server wants what its operator has.
        let own = role.adapter.as_ref().map(|adapter| &adapter.environment).filter(|_| test.when == When::Script);
        let (node, name) = (&names[cluster.node], &format!("test-{name}"));
        let site = Site { real: self, node, data: &data, logs, words: &words, is_first: true, is_new: false };
        let written = Written::once(name, &test.command, test.placement());
        let mut program = site.program(&Written { environment: own.unwrap_or(&test.environment), ..written }, base)?;
        if test.when == When::Script {
            program.command.clone_from(&test.command);
        }
        if let Some(template) = &test.template {
            program.command.splice(..0, ["/bin/sh", "-c", ENTER_TEMPLATE, template].map(str::to_owned));
        }
        let folder = match (&test.folder, test.when) {
            _ if !test.placement().is_on_host() => "/".into(),
            (Some(folder), When::Script) => folder.into(),
            (None, When::Script) => seen_inside(logs, &data),
            (folder, _) => folder.as_ref().map_or(here, |folder| words.fill(folder).into()),
        };
        Ok((program, folder))
    }

    /// The texts of its tests that may name paths, which a machine has to see.
    pub(super) fn paths_of_tests(&self) -> Option<String> {
        let description = &self.description;
        let of_tests =
            description.test.iter().flat_map(|of| of.command.iter().chain(&of.folder).chain(of.environment.values()));
        let of_folder = description
            .antithesis
            .iter()
            .flat_map(|key| key.tests.iter().chain(&key.folder).chain(key.environment.values()));
        let paths = of_tests.chain(of_folder).map(String::as_str).filter(|text| text.contains('/')).chain(["{here}"]);
        description.has_tests().then(|| Vec::from_iter(paths).join(" "))
    }
}

/// Where the execution with this id may write JUnit's XML.
pub(crate) fn junit(logs: &Path, id: u32) -> PathBuf {
    logs.join(format!("junit-{id}.xml"))
}
