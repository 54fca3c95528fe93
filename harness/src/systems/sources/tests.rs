use std::os::unix::fs::symlink;

use super::*;

const COMPILED: &str = "\x7fELF\0";

/// A project with these files; `ROOT` in a text is its folder.
fn project(files: &[(&str, &str)]) -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    for (name, text) in files {
        fs::create_dir_all(root.path().join(name).parent().unwrap()).unwrap();
        fs::write(root.path().join(name), text.replace("ROOT", root.path().to_str().unwrap())).unwrap();
    }
    root
}

/// The files of `t/d.toml`, and those that are left out.
fn packed(root: &Path) -> (String, String, Sources) {
    let sources = Sources::collect(Some(&root.join("t/d.toml")), None).unwrap();
    let name = |path: &PathBuf| path.strip_prefix(root).unwrap().display().to_string();
    let omitted = Vec::from_iter(sources.omitted.iter().map(|(path, why)| format!("{} {why:?}", name(path))));
    (Vec::from_iter(sources.files.iter().map(name)).join(" "), omitted.join(", "), sources)
}

#[test]
fn an_adapter_brings_its_imports_and_nothing_that_is_secret_or_unused() {
    let adapter = "import os, wire as w\nfrom pkg import (\n  a,  # first\n  b)\ndef f():\n    import linked\n\
        open('schema.sql'); open('.env'); open('credentials.json'); open('../private.txt')\n";
    let root = project(&[
        (
            "t/d.toml",
            "programs = ['{here}/../store']\nadapter = { command = ['{here}/my adapter.py'], venv = '{here}/env' }",
        ),
        ("t/my adapter.py", adapter),
        ("t/wire.py", "# unused.py is unused\n"),
        ("t/pkg/__init__.py", ""),
        ("t/pkg/a.py", "from . import c\n"),
        ("t/pkg/b.py", ""),
        ("t/pkg/c.py", ""),
        ("t/schema.sql", ""),
        ("t/unused.py", ""),
        ("t/.env", ""),
        ("t/credentials.json", ""),
        ("t/env/pyvenv.cfg", ""),
        ("private.txt", ""),
        ("store", COMPILED),
    ]);
    symlink(root.path().join("private.txt"), root.path().join("t/linked.py")).unwrap();
    let (files, omitted, sources) = packed(root.path());
    assert_eq!(
        files,
        "t/d.toml t/my adapter.py t/pkg/__init__.py t/pkg/a.py t/pkg/b.py t/pkg/c.py t/schema.sql t/wire.py"
    );
    assert_eq!(
        omitted,
        "private.txt Outside, store Program, t/.env Hidden, t/credentials.json Secret, t/env Environment, t/linked.py Outside"
    );
    assert_eq!(sources.manifest().programs, [Path::new("store")]);
}

#[test]
fn tests_bring_what_their_runner_finds_in_their_folder() {
    let with = |command: &str| {
        let description = format!("[[test]]\ncommand = {command}\nfolder = '{{here}}/..'");
        let root = project(&[
            ("t/d.toml", &description),
            ("conftest.py", ""),
            ("src/shop/__init__.py", ""),
            ("tests/test_a.py", "import shop\n"),
            ("tests/rows.csv", ""),
            ("tests/__pycache__/a.pyc", ""),
            ("venv/pyvenv.cfg", ""),
            ("venv/test_of_a_package.py", ""),
            ("run.sh", ". \"$dir/lib.sh\"\nnode a.js"),
            ("lib.sh", ""),
            ("a.js", "const b = require('./b')"),
            ("b.js", ""),
        ]);
        packed(root.path()).0
    };
    let usual = "conftest.py src/shop/__init__.py t/d.toml tests/test_a.py";
    assert_eq!(with("['pytest', '-q']"), usual);
    assert_eq!(with("['python3', '-m', 'pytest', 'tests/test_a.py::one']"), usual);
    assert_eq!(with("['sh', '-c', 'pytest tests']"), usual.replace("tests/", "tests/rows.csv tests/"));
    assert_eq!(with("['./run.sh']"), "a.js b.js lib.sh run.sh t/d.toml");
    assert_eq!(with("['redis-benchmark']"), "t/d.toml");
}

#[test]
fn a_path_may_be_put_together_from_its_parts() {
    let script = "open(here / 'data' / 'keys.json')\nCASES = os.path.join(os.path.dirname(__file__), \"cases\")";
    let root = project(&[
        ("t/d.toml", "adapter.command = ['{here}/a.py']"),
        ("t/a.py", script),
        ("t/data/keys.json", ""),
        ("t/data/other.json", ""),
        ("t/cases/1.txt", ""),
    ]);
    assert_eq!(packed(root.path()).0, "t/a.py t/cases/1.txt t/d.toml t/data/keys.json");
}

#[test]
fn absolute_paths_of_the_sender_become_relative_and_those_of_packages_stay() {
    let description = "[[process]]\ncommand = ['/bin/sh', '--rc=ROOT/etc/a.conf', '{here}/{name}.conf', '/tmp', 'ROOT/etc']\n\
        [variant.other]\nadapter.command = ['ROOT/t/a.py']\nadapter.environment.PYTHONPATH = 'ROOT/t:ROOT/lib/'";
    let root = project(&[
        ("t/d.toml", description),
        ("t/a.py", "import b"),
        ("t/n1.conf", ""),
        ("lib/b.py", ""),
        ("lib/c.py", ""),
        ("etc/a.conf", ""),
        ("etc/b.conf", ""),
    ]);
    let (files, _, sources) = packed(root.path());
    assert_eq!(files, "etc/a.conf lib/b.py t/a.py t/d.toml t/n1.conf");
    let expected = description.replace("ROOT/etc/", "{here}/../etc/").replace("ROOT/t", "{here}");
    let expected = expected.replace("ROOT/lib/", "{here}/../lib").replace("ROOT", root.path().to_str().unwrap());
    assert_eq!(sources.portable_description().unwrap(), expected);
}
