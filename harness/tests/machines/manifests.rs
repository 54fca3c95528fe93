//! The files in harness/ci are well formed, and their environment says which shard this is.

use std::process::Command;

use super::MIXED;
use super::engines::recipe;
use crate::command::Temblor;

/// temblor's own workflows.
const RELEASE: &str = "../../.github/workflows/release.yml";
const CI: &str = "../../.github/workflows/ci.yml";
const GITHUB: &[&str] = &["github.yml", "github-push.yml", "github-upgrade.yml", RELEASE, CI];
const KUBERNETES: [&str; 2] = ["kubernetes.yml", "kubernetes-merge.yml"];
const GITLAB: &[&str] = &["gitlab.yml", "gitlab-push.yml", "gitlab-upgrade.yml"];

pub(super) fn are_well_formed() {
    let rules = "{extends: default, rules: {line-length: {max: 160}, document-start: disable, truthy: disable, \
                 braces: disable, comments: disable, brackets: disable}}";
    for name in GITHUB.iter().chain(GITLAB).chain(&KUBERNETES) {
        let output = Command::new("yamllint").args(["-s", "-d", rules]).arg(recipe(name)).output().unwrap();
        assert!(output.status.success(), "{name}: {}", String::from_utf8_lossy(&output.stdout));
    }
}

/// By the schemas of the services themselves, as check-jsonschema carries them.
pub(super) fn fit_the_services() {
    for (schema, names) in [("vendor.github-workflows", GITHUB), ("vendor.gitlab-ci", GITLAB)] {
        let files = names.iter().map(|name| recipe(name));
        passes(Command::new("check-jsonschema").args(["--builtin-schema", schema]).args(files));
    }
}

/// By the schema of the API of Kubernetes.
pub(super) fn fits_kubernetes() {
    passes(Command::new("kubernetes-validate").arg("--strict").args(KUBERNETES.map(recipe)));
}

fn passes(command: &mut Command) {
    let output = command.output().unwrap();
    let said = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&said));
}

/// `JOB_COMPLETION_INDEX` is set by Kubernetes, from 0; `SHARD_TOTAL` by the manifest.
pub(super) fn kubernetes_environment() {
    let manifest = std::fs::read_to_string(recipe("kubernetes.yml")).unwrap();
    for part in ["completionMode: Indexed", "backoffLimitPerIndex: 0", "SHARD_TOTAL", "--shard"] {
        assert!(manifest.contains(part), "{part} is not in the manifest");
    }
    let temblor = Temblor::new();
    temblor.write("campaign.toml", MIXED);
    for name in KUBERNETES {
        let text = std::fs::read_to_string(recipe(name)).unwrap();
        let script = text.split_once("- |\n").unwrap().1.lines().take_while(|line| line.starts_with(&" ".repeat(14)));
        temblor
            .write(name, Vec::from_iter(script).join("\n").replace("/results", "volume").replace("exec ", "exec ./"));
    }
    temblor.shell("mkdir -p volume/whole && touch volume/whole/earlier.learned.json").expect(0);
    for index in ["0", "1"] {
        let ended = temblor.shell(&format!("NIGHT=5 SHARD_TOTAL=2 JOB_COMPLETION_INDEX={index} sh -eu kubernetes.yml"));
        ended.expect(temblor.read(&format!("volume/5/{index}/latest/runs.jsonl")).contains(r#""failure":{"#).into());
        assert!(temblor.file(&format!("volume/5/{index}/earlier.learned.json")).exists());
    }
    let merged = temblor.shell("NIGHT=5 sh -eu kubernetes-merge.yml").expect(1);
    assert!(merged.err_has("shard 1/2: ") && merged.err_has("shard 2/2: "), "{}", merged.err);
    temblor.shell("ls volume/whole/regressions/*.json").expect(0);
}
