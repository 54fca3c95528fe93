//! What a reviewer would forget: layer edges, tables and files that belong together, sizes, and leftovers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use temblor_checkers::faults::{FaultKind, FaultOp};
use temblor_checkers::table::CHECKERS;
use temblor_node::algorithms::ALGORITHMS;
use temblor_node::bugs::BUGS;
use temblor_workloads::demonstrations::DEMONSTRATIONS;
use temblor_workloads::faults::{FAULTS, is_pause};
use temblor_workloads::plan::Plan;
use temblor_workloads::workloads::WORKLOADS;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the package stands in the workspace").to_owned()
}

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// All files below a folder with this ending, without build output.
fn files(folder: &Path, ending: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let (path, name) = (entry.path(), entry.file_name());
        if path.is_dir()
            && !["target", "results", ".git", "corpus"].iter().any(|skip| name.to_string_lossy().starts_with(skip))
        {
            found.extend(files(&path, ending));
        } else if path.is_file() && name.to_string_lossy().ends_with(ending) {
            found.push(path);
        }
    }
    found
}

/// The names of a package's dependencies (not those of its tests).
fn dependencies(package: &str) -> Vec<String> {
    let manifest = read(&format!("{package}/Cargo.toml"));
    let section = manifest.split("[dependencies]").nth(1).expect("every package has dependencies");
    let lines = section.lines().skip(1).take_while(|line| !line.starts_with('['));
    lines.filter_map(|line| line.split(['.', ' ', '=']).next()).filter(|n| !n.is_empty()).map(str::to_owned).collect()
}

#[apply(trial!)]
fn judge_and_judged_share_no_code() {
    for (package, foreign) in [
        ("checkers", ["temblor-node", "temblor-workloads", "temblor"]),
        ("node", ["temblor-checkers", "temblor-workloads", "temblor"]),
        ("workloads", ["temblor-node", "temblor-checkers", "temblor"]),
    ] {
        let depends = dependencies(package);
        for name in foreign {
            assert!(!depends.iter().any(|dependency| dependency == name), "{package} must not depend on {name}");
        }
    }
}

#[apply(trial!)]
fn what_conducts_a_run_does_no_io() {
    for path in files(&root().join("harness/src/run"), ".rs") {
        let text = fs::read_to_string(&path).expect("a source file is UTF-8");
        for outside in ["tokio", "nix::", "std::fs", "std::net", "std::process", "std::thread", "Instant", "SystemTime"]
        {
            assert!(!text.contains(outside), "{} knows {outside}", path.display());
        }
    }
}

#[apply(trial!)]
fn the_scheduler_does_no_io_and_reads_no_clock() {
    for path in files(&root().join("harness/src/runner/engine/scheduler"), ".rs") {
        let text = fs::read_to_string(&path).expect("a source file is UTF-8");
        let io = ["tokio", "nix::", "fs::", "File", "std::net", "std::process", "std::thread", "Mutex"];
        for outside in io.into_iter().chain(["Instant", "SystemTime", "elapsed", "sleep"]) {
            assert!(!text.contains(outside), "{} knows {outside}", path.display());
        }
    }
}

#[apply(trial!)]
fn no_modules_of_a_package_need_each_other() {
    for package in ["checkers", "node", "workloads", "harness"] {
        let mut needs = needs(&root().join(package).join("src"));
        // Remove modules that need no remaining one, until only cycles and their dependents are left.
        while let Some(free) = needs.iter().find(|(_, needed)| needed.iter().all(|name| !needs.contains_key(name))) {
            let free = free.0.clone();
            needs.remove(&free);
        }
        assert!(needs.is_empty(), "a circle of modules in {package}: {needs:#?}");
    }
}

#[apply(trial!)]
fn the_harness_has_twelve_modules_and_each_imports_only_from_those_before_it() {
    let order = [
        "host", "config", "store", "testbed", "systems", "run", "executor", "report", "runner", "campaign", "cli",
        "testing",
    ];
    let mut needs = needs(&root().join("harness/src"));
    for (at, module) in order.iter().enumerate() {
        for needed in needs.remove(*module).expect(module) {
            assert!(order[..at].contains(&&*needed) || needed == "node", "{module} imports crate::{needed}");
        }
    }
    assert_eq!(Vec::from_iter(needs.keys()), ["internal", "lib", "main"]);
}

#[apply(trial!)]
fn each_layer_of_campaigns_imports_only_from_those_before_it() {
    let order = ["settings", "records", "search", "regression", "triage", "pool", "reports"];
    for (at, layer) in order.iter().enumerate() {
        for path in files(&root().join("harness/src/campaign").join(layer), ".rs")
            .iter()
            .filter(|path| !path.ends_with("tests.rs"))
        {
            let text = fs::read_to_string(path).unwrap();
            for rest in text.split("#[cfg(test)]\nmod tests {").next().unwrap().split("crate::campaign::").skip(1) {
                let needed = rest.split([':', ';']).next().unwrap();
                assert!(order[..=at].contains(&needed), "{} imports campaign::{needed}", path.display());
            }
        }
    }
}

/// The modules at the top of a package, files and folders, each with the others that it names.
fn needs(source: &Path) -> BTreeMap<String, BTreeSet<String>> {
    let mut needs: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    // Tests may use any module, in a file of their own as well as at the end of one.
    for path in files(source, ".rs").into_iter().filter(|path| !path.ends_with("tests.rs")) {
        let first = path.strip_prefix(source).expect("it was found there").iter().next().expect("it has a name");
        let module = Path::new(first).file_stem().expect("it has a name").to_string_lossy().into_owned();
        let text = fs::read_to_string(&path).expect("a source file is UTF-8");
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let paths = code
            .lines()
            .filter(|line| !line.trim_start().starts_with("//"))
            .flat_map(|line| line.split("crate::").skip(1));
        let names = paths.flat_map(|path| match path.strip_prefix('{') {
            Some(group) => group.split(", ").collect(),
            None => vec![path],
        });
        let names = names.map(|name| name.split(|c: char| c != '_' && !c.is_alphanumeric()).next().unwrap_or_default());
        let others = names.filter(|name| *name != module).map(str::to_owned).collect::<Vec<_>>();
        needs.entry(module).or_default().extend(others);
    }
    needs
}

#[apply(trial!)]
fn the_map_names_every_folder_and_nothing_that_is_gone() {
    let map = read("ARCHITECTURE.md");
    assert!(map.len() <= 15_000, "ARCHITECTURE.md has {} bytes", map.len());
    for package in ["checkers", "node", "workloads", "harness"] {
        for entry in fs::read_dir(root().join(package).join("src")).expect("every package has sources").flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            let is_named = [format!("{name}/"), format!("{name}.rs")].iter().any(|name| map.contains(name));
            assert!(!entry.path().is_dir() || is_named, "ARCHITECTURE.md lacks {package}/src/{name}/");
        }
    }
    let map = map + &read("harness/docs/extending.md");
    for path in map.split('`').skip(1).step_by(2).filter(|text| text.contains("/src/") && !text.contains(' ')) {
        assert!(root().join(path).exists(), "the map or extending.md names {path}, which is gone");
    }
}

#[apply(trial!)]
fn every_dependency_has_its_reason_beside_it() {
    let manifest = read("Cargo.toml");
    let section = manifest.split("[workspace.dependencies]").nth(1).expect("the workspace names its dependencies");
    let mut explained = false;
    for line in section.lines().skip(1).take_while(|line| !line.starts_with("[workspace.lints")) {
        match line.trim() {
            "" => explained = false,
            comment if comment.starts_with('#') => explained = true,
            dependency if dependency.contains("path = ") => {}
            dependency => assert!(explained, "no reason beside {dependency}"),
        }
    }
}

/// Otherwise the tests build everything again after README's first command.
#[apply(trial!)]
fn the_program_has_its_dependencies_with_the_features_that_tests_need() {
    let tree = |arguments: &str| {
        let mut cargo = std::process::Command::new(env!("CARGO"));
        cargo.args(["tree", "--offline", "--prefix=none", "--format={p} {f}"]).args(arguments.split(' '));
        let output = cargo.current_dir(root()).output().expect("cargo starts");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        BTreeSet::from_iter(String::from_utf8_lossy(&output.stdout).lines().map(|line| line.replace(" (*)", "")))
    };
    let (program, tests) = (tree("--package=temblor --edges=no-dev"), tree("--workspace"));
    assert_eq!(Vec::from_iter(program.difference(&tests)), [""; 0]);
}

/// The workflow builds with the version in Cargo.toml.
#[apply(trial!)]
fn readme_names_the_oldest_rust_that_ci_builds_with() {
    assert!(read("README.md").contains(concat!("Rust ", env!("CARGO_PKG_RUST_VERSION"), " or later")));
}

/// The checkers share no code with the table. They would blame a node for its silence in a pause that they don't know.
#[apply(trial!)]
fn the_checkers_know_every_pause() {
    for fault in FAULTS {
        let kind = FaultOp::new(fault.name, 1, fault.class).kind();
        assert_eq!(matches!(kind, FaultKind::Pause | FaultKind::Stutter), is_pause(fault.name), "{}", fault.name);
    }
}

#[apply(trial!)]
fn tables_have_unique_names_and_know_each_other() {
    let names: Vec<&str> = CHECKERS.iter().map(|checker| checker.name).collect();
    for algorithm in ALGORITHMS {
        for (property, _) in algorithm.promises {
            assert!(names.contains(property), "{} promises {property}, which nobody checks", algorithm.name);
        }
    }
    for bug in BUGS {
        let promised = |a: &&temblor_node::algorithms::Algorithm| a.promises.iter().any(|(p, _)| *p == bug.property);
        let host = ALGORITHMS.iter().find(|algorithm| algorithm.name == bug.algorithm);
        assert!(host.filter(promised).is_some(), "{} violates what {} does not promise", bug.name, bug.algorithm);
    }
    for table in [
        names,
        BUGS.iter().map(|bug| bug.name).collect(),
        FAULTS.iter().map(|fault| fault.name).collect(),
        WORKLOADS.iter().map(|workload| workload.name).collect(),
    ] {
        let mut unique = table.clone();
        unique.sort_unstable();
        unique.dedup();
        assert_eq!(unique.len(), table.len(), "a name stands twice: {table:?}");
    }
}

#[apply(trial!)]
fn less_than_half_of_the_bugs_show_by_themselves() {
    let by_themselves = BUGS.iter().filter(|bug| bug.needs.is_none()).count();
    assert!(BUGS.len() >= 8 && by_themselves * 2 < BUGS.len(), "{by_themselves} of {}", BUGS.len());
}

#[apply(trial!)]
fn every_bug_has_a_small_demonstration_within_the_model() {
    for bug in BUGS {
        let path = format!("workloads/demonstrations/{}.json", bug.name);
        let plan = Plan::parse(&read(&path)).unwrap_or_else(|error| panic!("{path}, {error}"));
        assert_eq!(plan.algorithm, bug.algorithm, "{path}");
        // A log or a lock has to be used for a while before it is wrong.
        let most = if plan.operations.iter().any(|operation| operation.ask.is_keyed()) { 12 } else { 6 };
        assert!(plan.operations.len() <= most && plan.faults.len() <= 3 && !plan.beyond_model, "{path} is too large");
    }
    let plans = files(&root().join("workloads/demonstrations"), ".json");
    assert_eq!(plans.len(), BUGS.len(), "a demonstration without a bug");
    let mut named: Vec<&str> = BUGS.iter().map(|bug| bug.name).collect();
    named.sort_unstable();
    let built_in: Vec<&str> = DEMONSTRATIONS.iter().map(|(bug, _)| *bug).collect();
    assert_eq!(built_in, named, "workloads/src/demonstrations.rs names the bugs in alphabetical order");
}

#[apply(trial!)]
fn every_file_says_what_it_is() {
    for path in files(&root(), ".rs").into_iter().filter(|path| !path.to_string_lossy().contains("/tests/")) {
        let text = fs::read_to_string(&path).expect("a source file is UTF-8");
        let shown = path.display();
        if path.ends_with("tests.rs") {
            continue;
        }
        assert!(text.starts_with("//!") || text.starts_with("#!"), "{shown} does not say what it is");
    }
}

#[apply(trial!)]
fn every_file_of_tests_belongs_to_a_program() {
    for (package, programs) in [("harness", &["suite"][..]), ("node", &["suite"]), ("checkers", &["main"])] {
        let text: String = programs.iter().map(|name| read(&format!("{package}/tests/{name}.rs"))).collect();
        for entry in fs::read_dir(root().join(package).join("tests")).expect("there are tests").flatten() {
            let path = entry.path();
            let name = path.file_stem().expect("a file has a name").to_string_lossy().into_owned();
            let is_module = path.join("mod.rs").exists() || path.extension().is_some_and(|kind| kind == "rs");
            let is_run = programs.contains(&&*name) || text.contains(&format!("mod {name};\n"));
            assert!(!is_module || is_run, "nobody runs {}", path.display());
        }
    }
}

#[apply(trial!)]
fn whatever_is_printed_goes_through_the_gate() {
    let ways = ["io::stdout()", "io::stderr()", "/dev/tty", "/dev/stdout", "/dev/stderr"];
    for path in
        files(&root().join("harness/src"), ".rs").into_iter().filter(|path| !path.ends_with("src/host/terminal.rs"))
    {
        let text = fs::read_to_string(&path).expect("a source file is UTF-8");
        let passes_by = ways.iter().find(|way| text.contains(**way));
        let a_template = path.to_string_lossy().contains("/templates/");
        assert!(a_template || passes_by.is_none(), "{} prints past terminal.rs: {passes_by:?}", path.display());
    }
}

#[apply(trial!)]
fn nothing_is_left_over() {
    // Put together here, so that this file does not hold what it looks for.
    let leftovers = ["to", "do!("].concat();
    let marks = [
        leftovers,
        ["unimplemented", "!("].concat(),
        ["dbg", "!("].concat(),
        ["FIX", "ME"].concat(),
        ["XX", "X"].concat(),
    ];
    for path in files(&root(), ".rs") {
        let text = fs::read_to_string(&path).expect("a source file is UTF-8");
        for mark in &marks {
            assert!(!text.contains(mark.as_str()), "{} holds {mark}", path.display());
        }
        let allows = text.lines().filter(|line| line.contains("#[allow(") && !line.contains("reason"));
        let bare: Vec<&str> = allows.collect();
        assert!(bare.is_empty(), "{}: an exception without a reason: {bare:?}", path.display());
    }
}

/// The runner of this program would not see such a test.
#[apply(trial!)]
fn no_test_of_the_suite_has_the_usual_attribute() {
    for path in files(&root().join("harness/tests"), ".rs") {
        let text = fs::read_to_string(&path).expect("a source file is UTF-8");
        assert!(text.lines().all(|line| line.trim() != "#[test]"), "{}: write #[apply(trial!)]", path.display());
    }
}
