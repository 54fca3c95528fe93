//! The `[[test]]` entries of a description: the user's own commands that make load or check the system
//! (`harness/docs/own-tests.md`).
//!
//! This file validates the entries, says when and where each runs ([`TestLayout`]), and builds the program and
//! environment for one execution. The script of `temblor up` and the test commands of Antithesis run as tests too.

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
use super::node_context::{CommandSpec, NodeContext};
use super::placeholders::Placeholders;
use super::roles::NodeSubset;
use super::volumes::SharedVolume;
use super::{Description, MemberView, Membership, RealSystem};
use crate::config::diagnostic::Mistake;
use crate::host::programs;
use crate::testbed::machines::control::{CONTROL_INSIDE, FAIL_ON_VARIABLE, SOCKET, SOCKET_VARIABLE};
use crate::testbed::machines::{Program, address, seen_inside};

/// The property that a failed test violates.
pub(crate) const TESTS_PASS: &str = "tests-pass";
/// The most copies of one test on one node.
const COPIES_MAX: usize = 64;
/// The most tests in one description.
const TESTS_MAX: usize = 200;
/// The longest time limit of a test, in us.
pub(crate) const LIMIT_MAX_US: u64 = temblor_workloads::plan::TIME_MAX_US;

/// A program that makes load, or judges the system by its exit code.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct Test {
    /// Entries with one name are one test at different times.
    pub name: Spanned<String>,
    #[serde(default)]
    pub command: Vec<String>,
    /// The daemon in whose container the test runs.
    #[serde(rename = "in")]
    pub within: Within,
    /// An image in which the test runs instead. The next three keys mean the same as for a daemon.
    pub image: Option<Spanned<String>>,
    pub entrypoint: Option<Vec<String>>,
    pub user: Option<String>,
    #[serde(default)]
    pub file: Vec<File>,
    #[serde(default)]
    pub volumes: Vec<SharedVolume>,
    #[serde(default)]
    pub when: When,
    /// The role and the nodes on which the test runs, as for a set-up step; a client machine if absent.
    pub on: Option<Spanned<String>>,
    /// How many copies run at once on each node.
    pub copies: Option<usize>,
    /// Whether every failure is a violation. By default, that holds only before and after the faults.
    pub(super) judges: Option<bool>,
    /// The test cases or messages whose failure is a violation even during the faults.
    #[serde(default)]
    pub(super) fail_on: Vec<String>,
    /// The test cases or messages whose failure during the faults is harmless.
    #[serde(default)]
    pub(super) may_fail: Vec<String>,
    /// The kinds of background requests that the test can send.
    pub(super) kinds: Option<Vec<Spanned<String>>>,
    /// Whether it sends them only in a search, or when `--variant` names it.
    #[serde(default)]
    pub(super) opt_in: bool,
    /// Whether the test passes by still running at the end of the run.
    #[serde(default)]
    pub until_end: bool,
    /// Whether the test uses the system in a way that sends no packets.
    #[serde(default)]
    pub unseen: bool,
    /// The folder of an Antithesis command, if it holds other files that the command may expect in its working
    /// directory.
    #[serde(skip)]
    pub template: Option<String>,
    /// How long one execution may take, in us.
    #[serde(default = "usual_limit", deserialize_with = "duration")]
    pub limit: u64,
    /// The working directory, if it is not the folder of the description.
    pub folder: Option<String>,
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
    #[serde(skip)]
    pub overlap: Overlap,
}

/// When a test runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum When {
    /// Once, before the faults.
    Before,
    /// Again and again, while faults come and go. Such a test is called load.
    During,
    /// Once, when the system has had its time to settle.
    #[default]
    After,
    /// After load has failed, until it succeeds.
    Cleanup,
    /// Until it succeeds, in place of the time to settle.
    Settled,
    /// Once, and the faults last as long as the script does. Its placeholders are not replaced.
    #[serde(skip_deserializing)]
    Script,
}

impl When {
    /// Whether such a command only prepares for other tests, and is retried until it succeeds.
    pub(crate) fn is_helper(self) -> bool {
        matches!(self, Self::Cleanup | Self::Settled)
    }
}

/// Which other tests a test may overlap with. Only the test commands of Antithesis have such rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Overlap {
    /// The test runs regardless of others.
    #[default]
    Free,
    /// A driver that may run alongside other parallel drivers.
    Parallel,
    /// A driver that runs while no other driver does.
    Serial,
    /// A driver that runs once, as the only driver.
    Singleton,
    /// A test that ends all others.
    Eventually,
    /// A test that runs only if all others have ended by themselves.
    Finally,
}

/// The settings with which a run schedules a [`Test`], with the defaults filled in.
#[derive(Clone, Debug)]
pub(crate) struct TestLayout {
    pub name: String,
    pub when: When,
    pub overlap: Overlap,
    /// The position of the role on whose nodes the test runs.
    pub role: usize,
    pub which: NodeSubset,
    pub copies: usize,
    pub judges: bool,
    pub limit_us: u64,
    /// The command with everything that affects it, as JSON. Tests with equal invocations run the same cases.
    pub invocation: String,
    pub fail_on: Vec<String>,
    pub may_fail: Vec<String>,
    pub until_end: bool,
    pub is_unseen: bool,
    /// The kinds of background requests that the test sends in this run.
    pub kinds: Vec<String>,
}

/// What `temblor up` runs in place of the tests.
#[derive(Clone, Debug, serde::Serialize, Deserialize)]
pub(crate) struct Script {
    /// The user's command; a shell if it is empty.
    pub command: Vec<String>,
    /// Whether the machines run without served disks and clocks of their own.
    pub is_plain: bool,
}

/// One execution of a test.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Execution<'a> {
    pub id: u32,
    pub test: &'a Test,
    /// The node whose values fill the test's placeholders, such as `{address}`.
    pub server: usize,
    pub seed: u32,
    /// The kinds of background requests to send.
    pub kinds: &'a [&'a str],
}

/// The default time limit of one execution, in us.
pub(super) fn usual_limit() -> u64 {
    60_000_000
}

impl Test {
    /// A test that runs on a client machine with the longest time limit, and whose failure is a violation.
    pub(crate) fn new(name: &str, command: Vec<String>, when: When) -> Self {
        Self {
            name: Spanned::new(0..0, name.to_owned()),
            command,
            within: None,
            image: None,
            entrypoint: None,
            user: None,
            file: Vec::new(),
            volumes: Vec::new(),
            when,
            on: None,
            copies: None,
            judges: Some(true),
            fail_on: Vec::new(),
            may_fail: Vec::new(),
            kinds: None,
            opt_in: false,
            until_end: false,
            unseen: false,
            template: None,
            limit: LIMIT_MAX_US,
            folder: None,
            environment: BTreeMap::new(),
            overlap: Overlap::Free,
        }
    }

    /// Sets whether every failure of the test is a violation.
    pub(crate) fn judging(self, judges: bool) -> Self {
        Self { judges: Some(judges), ..self }
    }

    /// Checks that the test's keys are valid and fit together.
    fn check(&self) -> Result<(), Mistake> {
        let name = check_name(&self.name)?;
        let refused = |why: &str| Err(Mistake::at(&self.name, format!("the test {name} {why}")));
        let is_load = self.when == When::During;
        if self.command.first().is_none_or(String::is_empty) && self.image.is_none() {
            return refused("has no command");
        }
        if !(1..=LIMIT_MAX_US).contains(&self.limit) {
            return refused("needs a limit greater than 0 and no longer than a year");
        }
        if self.judges.is_some() && self.when.is_helper() {
            return refused("is retried until it succeeds, so it can't set `judges`");
        }
        if !is_load && (self.until_end || !self.fail_on.is_empty()) {
            return refused("can have `fail-on` and `until-end` only with when = \"during\"");
        }
        if self.judges == Some(true) && !self.fail_on.is_empty() {
            return refused("already counts every failure; remove `judges` or `fail-on`");
        }
        if self.fail_on.iter().any(|text| text.trim().is_empty()) {
            return refused("has an empty string in `fail-on`");
        }
        if !self.may_fail.is_empty() && (!is_load || self.judges == Some(true)) {
            return refused("can have `may-fail` only as load: with when = \"during\", and without `judges`");
        }
        if self.may_fail.iter().any(|text| text.trim().is_empty()) {
            return refused("has an empty string in `may-fail`; \"*\" accepts every failure");
        }
        if self.judges == Some(false) && !is_load {
            return refused("can set `judges = false` only with when = \"during\"");
        }
        if self.folder.as_ref().is_some_and(|folder| !folder.starts_with(['/', '{'])) {
            return refused("has a relative `folder`; use {here}/... or an absolute path");
        }
        if self.placement().is_on_host() && is_relative(&self.command[0]) && self.folder.is_none() {
            let program = &self.command[0];
            return refused(&format!("runs {program}, which is a relative path; use {{here}}/... or set `folder`"));
        }
        if self.copies.is_some() && !is_load {
            return refused("can have copies only with when = \"during\"");
        }
        if self.copies.is_some_and(|copies| !(1..=COPIES_MAX).contains(&copies)) {
            return refused(&format!("can have 1 to {COPIES_MAX} copies"));
        }
        self.check_background()
    }
}

impl Description {
    /// Whether the description has `[[test]]` entries other than background requests, or a folder of Antithesis test
    /// commands.
    pub(crate) fn has_tests(&self) -> bool {
        self.test.iter().any(|test| !test.is_background())
            || self.antithesis.as_ref().is_some_and(|antithesis| antithesis.tests.is_some())
    }

    /// Whether no adapter gets requests in the workload with this name, so that tests or logs are judged.
    pub(crate) fn is_test_workload(&self, workload: &str) -> bool {
        workload == TESTS && (self.has_tests() || self.adapters().next().is_none())
    }

    /// The `on` key of each test other than background requests, and of the folder of Antithesis test commands.
    pub(super) fn targets_of_tests(&self) -> impl Iterator<Item = Option<&Spanned<String>>> {
        let antithesis_target = self
            .antithesis
            .iter()
            .filter(|antithesis| antithesis.tests.is_some())
            .map(|antithesis| antithesis.on.as_ref());
        self.test.iter().filter(|test| !test.is_background()).map(|test| test.on.as_ref()).chain(antithesis_target)
    }

    /// Where a test runs: the position of its role, and which of that role's nodes.
    pub(super) fn target_of_test(&self, on: Option<&Spanned<String>>) -> Result<(usize, NodeSubset), Mistake> {
        if on.is_some() {
            return self.resolve_target(on);
        }
        // The default is a role without daemons, preferably the one that temblor added.
        let clients = self.roles.iter().enumerate().filter(|(_, role)| self.processes_of(role).next().is_none());
        let position = clients.max_by_key(|(_, role)| role.is_added).map_or(0, |(position, _)| position);
        Ok((position, NodeSubset::First))
    }

    /// Validates the `[[test]]` entries.
    pub(super) fn check_tests(&self) -> Result<(), Mistake> {
        if let Some(test) = self.test.get(TESTS_MAX) {
            return Err(Mistake::at(&test.name, format!("a description can have at most {TESTS_MAX} tests")));
        }
        if let Some((name, _)) = self.workload.get_key_value(TESTS)
            && self.has_tests()
        {
            return Err(Mistake::at(
                name,
                format!("the name {TESTS} is reserved for the workload that runs only tests; rename this one"),
            ));
        }
        for on in self.targets_of_tests().chain(self.background_tests().map(|test| test.on.as_ref())) {
            self.target_of_test(on)?;
        }
        self.test.iter().try_for_each(Test::check)?;
        self.check_background_names()
    }

    /// Resolves where a test runs, and fills in its defaults.
    pub(super) fn test_layout(&self, test: &Test) -> TestLayout {
        let (role, which) = self.target_of_test(test.on.as_ref()).expect("the description was checked");
        TestLayout {
            name: test.name.get_ref().clone(),
            when: test.when,
            overlap: test.overlap,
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
            may_fail: test.may_fail.clone(),
            until_end: test.until_end,
            is_unseen: test.unseen,
            kinds: Vec::new(),
            limit_us: test.limit,
        }
    }
}

impl RealSystem {
    /// Returns the system with a script in place of its tests. The script runs on an added client machine.
    pub(crate) fn with_script(&self, script: Script, test: Test) -> Self {
        let mut real = self.clone();
        let description = &mut real.description;
        if let Some(antithesis) = &mut description.antithesis {
            antithesis.tests = None;
            antithesis.image = None;
        }
        description.test = vec![test];
        description.background_roles.clear();
        description.add_clients();
        description.add_workload_of_tests();
        description.script = Some(script);
        real
    }

    /// Whether a script can start this program.
    pub(crate) fn can_find(&self, program: &str) -> bool {
        // As in a shell, a name with a slash is not looked up in `PATH`.
        let path = if program.contains('/') {
            String::new()
        } else {
            self.adapter_environment().remove("PATH").unwrap_or_default()
        };
        program == "temblor" || programs::file_in(program.as_ref(), path.as_ref()).is_some()
    }

    /// The tests of the run with this seed, without background requests.
    pub(crate) fn tests(&self, seed: u64) -> Result<Vec<Test>, String> {
        let listed = self.description.test.iter().filter(|test| !test.is_background());
        Ok(listed.cloned().chain(self.test_commands(seed)?).collect())
    }

    /// Builds the program of an execution on the node with this data directory. Also returns its working directory.
    pub(crate) fn test_command(
        &self,
        Execution { id, test, server, seed, kinds }: Execution<'_>,
        (cluster, view): (Membership<'_>, &MemberView),
        data: &Path,
    ) -> io::Result<(Program, PathBuf)> {
        let data = absolute(data)?;
        let logs = data.parent().unwrap_or(Path::new("/"));
        let description_folder = seen_inside(logs, &self.unpack(logs)?);
        let node = &cluster.names[cluster.node];
        let role = self.role(node);
        let name = format!("test-{}", test.name.get_ref());
        let target = Membership { node: server, ..cluster };
        let mut placeholders = self
            .placeholders(target, view, &seen_inside(logs, &data), &description_folder)
            .with("seed", seed.to_string())
            .with("junit", seen_inside(logs, &junit(logs, id)).to_string_lossy());

        let mut base = self.client_environment(role, logs)?;
        base.entry("PATH".to_owned()).and_modify(|path| *path = format!("{CONTROL_INSIDE}/bin:{path}"));
        base.extend(self.test_variables(target, view, &placeholders));
        if test.is_background() {
            placeholders =
                placeholders.with_list("kinds", &Vec::from_iter(kinds.iter().map(|kind| (*kind).to_owned())));
            base.insert("TEMBLOR_KINDS".to_owned(), kinds.join(","));
        }
        // The heal kills a background test, and the lines that it has printed by then are its evidence. The last line of
        // load says why it failed, so a buffer must not put earlier ones after it.
        if test.is_background() || test.when == When::During && !self.description.has_suite() {
            base.insert("PYTHONUNBUFFERED".to_owned(), "1".to_owned());
        }
        base.extend(self.sdk_environment(logs, node, &format!("{name}@{id}")));
        let environment = match &role.adapter {
            // A user who types a command on a server gets the same environment as the operator's commands there.
            Some(adapter) if test.when == When::Script => &adapter.environment,
            _ => &test.environment,
        };

        let context = NodeContext {
            real: self,
            node,
            data: &data,
            logs,
            placeholders: &placeholders,
            is_first: true,
            is_new: false,
        };
        let spec = CommandSpec { environment, ..CommandSpec::once(&name, &test.command, test.placement()) };
        let mut program = context.program(&spec, base)?;
        if test.when == When::Script {
            // A script's command runs as it was typed, without replacing placeholders.
            program.command.clone_from(&test.command);
        }
        if !test.fail_on.is_empty() {
            program.environment.insert(FAIL_ON_VARIABLE.to_owned(), serde_json::to_string(&test.fail_on)?);
        }
        if let Some(template) = &test.template {
            program.command.splice(..0, ["/bin/sh", "-c", ENTER_TEMPLATE, template].map(str::to_owned));
        }
        Ok((program, working_directory(test, &context, description_folder)))
    }

    /// The environment variables that tell a test about its execution, its `target` server, and that server's role.
    fn test_variables(
        &self,
        target: Membership<'_>,
        view: &MemberView,
        placeholders: &Placeholders,
    ) -> [(String, String); 6] {
        let Membership { names, node: server, .. } = target;
        let servers = self.members(self.role(&names[server]), names, view, server);
        let server_names = Vec::from_iter(servers.iter().map(|node| names[*node].as_str()));
        let addresses = Vec::from_iter(servers.iter().map(|node| address(*node).to_string()));
        let variables = [
            ("TEMBLOR_NODES", server_names.join(",")),
            ("TEMBLOR_ADDRESSES", addresses.join(",")),
            ("TEMBLOR_ADDRESS", address(server).to_string()),
            ("TEMBLOR_SEED", placeholders.fill("{seed}")),
            ("TEMBLOR_JUNIT", placeholders.fill("{junit}")),
            (SOCKET_VARIABLE, format!("{CONTROL_INSIDE}/{SOCKET}")),
        ];
        variables.map(|(name, value)| (name.to_owned(), value))
    }

    /// The texts of the tests and of `[replicas]` that may name paths, which their machines have to see; `None` if
    /// there are none.
    pub(super) fn paths_of_tests(&self) -> Option<String> {
        let description = &self.description;
        if !description.has_tests() && description.test.is_empty() && description.replica_tables.is_empty() {
            return None;
        }
        let mut texts: Vec<&String> = Vec::new();
        for table in &description.replica_tables {
            texts.extend(table.command.get_ref().iter().chain(table.environment.values()));
        }
        for test in &description.test {
            texts.extend(test.command.iter().chain(&test.folder).chain(test.environment.values()));
        }
        if let Some(antithesis) = &description.antithesis {
            texts.extend(antithesis.tests.iter().chain(&antithesis.folder).chain(antithesis.environment.values()));
        }
        let paths = texts.into_iter().map(String::as_str).filter(|text| text.contains('/')).chain(["{here}"]);
        Some(Vec::from_iter(paths).join(" "))
    }
}

/// The folder in which the program of a test starts.
fn working_directory(test: &Test, context: &NodeContext<'_>, description_folder: PathBuf) -> PathBuf {
    // A container has its own working directory.
    if !test.placement().is_on_host() {
        return "/".into();
    }
    match (&test.folder, test.when) {
        (Some(folder), When::Script) => folder.into(),
        (None, When::Script) => seen_inside(context.logs, context.data),
        (Some(folder), _) => context.placeholders.fill(folder).into(),
        (None, _) => description_folder,
    }
}

/// Where the execution with this id may write its JUnit XML report.
pub(crate) fn junit(logs: &Path, id: u32) -> PathBuf {
    logs.join(format!("junit-{id}.xml"))
}
