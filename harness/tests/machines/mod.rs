//! Campaigns on machines that are not as one would like them: a full disk, results that vanish, other engines that start the shards and
//! lose some of them, and an environment that says which shard this is.
//!
//! A test that lacks a tool is ignored with the reason, unless everything is required.

use crate::runner::{Need, Trial};

mod clocks;
mod containers;
mod disks;
mod engines;
mod manifests;
mod merges;
mod recipes;
mod slurm;

/// The tools to simulate a CI service (PyYAML comes with yamllint).
const RECIPE: &[&str] = &["python3", "yamllint", "git"];

/// A test: the sentence that it proves, the programs that it takes, and what it does.
type Case = (&'static str, &'static [&'static str], fn());

const CASES: &[Case] = &[
    ("a full disk ends a campaign with a clear error, and what was finished is kept", &["unshare"], disks::full),
    ("results that vanish end a campaign with a clear error", &[], disks::vanishing),
    ("a shard that GNU parallel lost is made again alone", &["parallel"], engines::parallel),
    ("an array job of Slurm makes the shards", &["slurmctld", "slurmd", "sbatch"], slurm::array),
    ("an indexed job of Kubernetes says which shard this is", &[], manifests::kubernetes_environment),
    ("parallel.sh takes any name, and fails if a shard can't start", &["parallel"], engines::parallel_quotes),
    ("shards merge without their empty folders", &[], merges::without_empty_folders),
    ("a repeated shard counts once", &[], merges::repeated),
    ("a repeated shard masks no violation", &[], merges::keep_violations),
    ("the capabilities in the advice for Docker are enough", &["setpriv", "python3"], containers::advice_is_enough),
    ("the recipes say so if their source is not set", RECIPE, recipes::need_a_source),
    ("the recipes fetch a release, and check its sum", &["python3", "git", "curl"], recipes::fetch_an_archive),
    (
        "a shard of a recipe can be repeated on the next day",
        &["python3", "yamllint", "git", "faketime"],
        recipes::repeat_a_shard,
    ),
    ("the imitation of GitHub loses what its artifacts lose", RECIPE, recipes::imitate_artifacts),
    ("the recipes work for a project without temblor", RECIPE, recipes::run),
    ("what a campaign of a recipe found, the next one knows", RECIPE, recipes::remember_failures),
    ("no broken build or missing cache loses a recipe's regressions in silence", RECIPE, recipes::keep_regressions),
    (
        "the recipe for GitLab drops runs that exceed an artifact, and keeps their regressions",
        RECIPE,
        recipes::fit_into_an_artifact,
    ),
    ("the nightly recipe notices a night that saved no regressions", RECIPE, recipes::notice_an_unsaved_night),
    ("every shard of a recipe gets what the last night learned", RECIPE, recipes::keep_what_was_learned),
    ("the recipes for upgrades go from the last tag to today's build", RECIPE, recipes::upgrade_the_last_release),
    ("workflows and manifests are well formed", &["yamllint"], manifests::are_well_formed),
    ("workflows are what GitHub and GitLab take", &["check-jsonschema"], manifests::fit_the_services),
    ("the manifest is what Kubernetes takes", &["kubernetes-validate"], manifests::fits_kubernetes),
    ("a clock that jumps back changes only the printed date", &["faketime"], clocks::jump_back),
];

/// A trial for each.
pub(crate) fn trials() -> Vec<Trial> {
    let trial = |(name, programs, case): &'static Case| Trial::needing(&needs(programs), *name, case);
    let of_search =
        [needs(&["slurmctld", "slurmd", "sbatch"]), vec![Need::PYTHON, Need::Machines, Need::Fuse]].concat();
    let search = Trial::needing(
        &of_search,
        "an array job of Slurm loses a shard, but none of its saved items",
        slurm::killed_shard,
    );
    CASES.iter().map(trial).chain([search]).collect()
}

/// These programs, and the privileges that the tests use them with.
fn needs(programs: &[&'static str]) -> Vec<Need> {
    let mut needs = Vec::from_iter(programs.iter().copied().map(Need::Program));
    needs.extend(["setpriv", "slurmd"].iter().any(|name| programs.contains(name)).then_some(Need::Root));
    needs.extend(programs.contains(&"unshare").then_some(Need::Namespaces));
    needs
}

/// A campaign that takes a moment, without a bug.
pub(crate) const CLEAN: &str = "runs = 8\ncanary = false\nshrink = 20\n\n[[scenario]]\nalgorithms = ['fifo']\nfaults = ['none']\n\
                         nodes = [3]\nexecutors = ['sim']\ntime-limit = '300ms'\n";

/// A campaign in virtual time that takes a moment, with a bug to find.
pub(crate) const MIXED: &str = r#"
runs = 12
seed = 5
canary = false
shrink = 40

[[scenario]]
algorithms = ["fifo", "causal"]
faults = ["partition", "kill"]
nodes = [3]
executors = ["sim"]
time-limit = "1s"

[[scenario]]
algorithms = ["fifo"]
bug = "skips-gap"
nodes = [4]
executors = ["sim"]
time-limit = "1s"
"#;

/// Real processes that take a while.
pub(crate) const SLOW: &str = r#"
runs = 12
jobs = 1
canary = false
shrink = 40

[[scenario]]
algorithms = ["fifo"]
faults = ["none"]
nodes = [3]
executors = ["processes"]
time-limit = "600ms"
"#;
