//! Adapters report an outcome as unknown unless it is proven. Most cases are in the Python files beside this one.

mod reports;

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use crate::command::Temblor;
use crate::own_node;
use crate::runner::{Need, Trial};

/// The sentence that a Python module or class proves, its name, and the program that it needs.
const PROTOCOLS: [(&str, &str, &str); 8] = [
    ("adapter.py reuses connections safely, and keeps a stream for each watcher", "serving", "python3"),
    ("only listed errors are refusals", "protocols.Scripted", "python3"),
    ("a transaction is refused only if it can't commit", "commits", "python3"),
    ("an error of a driver is unknown unless it proves a refusal", "drivers", "python3"),
    ("a refusal by Redis had no effect", "protocols.RealRedis", "redis-server"),
    ("an error of NATS is no success", "protocols.RealNats", "nats-server"),
    ("a refusal by PostgreSQL had no effect", "protocols.RealPostgreSQL", "initdb"),
    ("the adapter of etcd watches, lists, renews, fences and commits", "protocols.RealEtcd", "etcd"),
];

/// A language, its build command, and the adapter of a system that has the name of a module of Python.
const TEMPLATES: [(&str, &[&str], &str); 3] = [
    ("python", &[], "http-adapter.py"),
    ("go", &["go", "build", "-o", "adapter", "."], "adapter"),
    ("rust", &["cargo", "build", "--offline", "--target-dir", "target"], "target/debug/adapter"),
];

pub(crate) fn trials() -> Vec<Trial> {
    let protocols = PROTOCOLS.map(|(name, class, program)| {
        Trial::needing(&[Need::PYTHON, Need::Program(program)], name, move || passes(&mut unittest(class)))
    });
    let templates = TEMPLATES.map(|(language, build, adapter)| {
        let name = format!("a new adapter in {language} acknowledges only what the store did");
        Trial::needing(&[Need::PYTHON, Need::Program(build.first().unwrap_or(&"python3"))], name, move || {
            template(language, build, adapter)
        })
    });
    let reports = TEMPLATES.map(|(language, build, adapter)| {
        let name = format!("an adapter in {language} reports broadcasts, deliveries and leaders");
        let needs = [Need::Program(build.first().unwrap_or(&"python3"))];
        Trial::needing(&needs, name, move || reports::are_in_order(language, build, adapter))
    });
    let text = Trial::needing(&[], "the words given to new system stay text", words_stay_text);
    protocols.into_iter().chain(templates).chain(reports).chain([text]).collect()
}

fn template(language: &str, build: &[&str], adapter: &str) {
    let temblor = Temblor::new();
    // The port is part of the source, so it stays reserved during the build.
    let reserved = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = reserved.local_addr().unwrap().port().to_string();
    temblor.run(&format!("new system http --lang {language} -- store {port}")).expect(0);
    let folder = temblor.file("http-test");
    if !build.is_empty() {
        own_node::build(&folder, build);
    }
    drop(reserved);
    passes(unittest("templates").env("ADAPTER", folder.join(adapter)).env("PORT", port));
}

fn words_stay_text() {
    let temblor = Temblor::new();
    let ended = temblor.run("new system store --lang go --folder=-it's$x -- %COMMAND% %PORT%").expect(0);
    for command in [r"(cd './-it'\''s$x' && ", r"temblor run './-it'\''s$x/store.toml' --nemesis none"] {
        assert!(ended.out_has(command), "{}", ended.out);
    }
    let description = temblor.read("-it's$x/store.toml");
    for line in [r#"programs = ["%COMMAND%"]"#, r#"command = ["%COMMAND%", "%PORT%"]"#] {
        assert!(description.contains(line), "{description}");
    }
    temblor.run("new system Cargo --lang rust -- store").expect(2);
}

fn unittest(name: &str) -> Command {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut command = Command::new("python3");
    command.args(["-B", "-m", "unittest", name]).current_dir(package.join("tests/adapters"));
    command.env("PYTHONPATH", package.join("systems")).env("PATH", env::join_paths(folders()).unwrap());
    command
}

fn passes(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// `PATH`, and the folders in which Debian keeps its servers.
fn folders() -> Vec<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let servers = versions.map(|version| version.path().join("bin")).chain(["/usr/sbin".into()]);
    env::split_paths(&env::var_os("PATH").unwrap_or_default()).chain(servers).collect()
}
