//! The executors in virtual time: the same plan gives the same history, byte for byte, in this process and on real ones; the
//! correct algorithms raise no alarm, and every planted bug is found.

use std::path::Path;
use std::{env, fs};

use temblor::internal::{
    Cluster, Executor, Launch, Lockstep, RunIo, Subject, System, SystemArgs, Trials, VirtualReport, run, varied,
    violates,
};
use temblor_checkers::check::check;
use temblor_checkers::options::Options;
use temblor_checkers::reason::Reason;
use temblor_checkers::verdict::{Outcome, Verdict};
use temblor_node::algorithms::ALGORITHMS;
use temblor_node::bugs::BUGS;
use temblor_workloads::draw::{Wishes, draw};
use temblor_workloads::plan::Plan;
use temblor_workloads::workloads;

/// Seeds for correct algorithms. The matrix in `readme.rs` runs each under every class of faults too, and `bench planted_bugs` has many more.
const QUIET_SEEDS: u64 = 3;
/// Seeds within which a bug has to show.
const BUG_SEEDS: u64 = 1000;
/// For each bug, a seed that shows it. The search begins there, so it is short, and `TEMBLOR_UPDATE=1` stores where it ended.
const SHOWN_BY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/pinned/planted-bugs.seeds");

struct Case {
    system: System,
    algorithm: &'static str,
    over: Option<&'static str>,
    bug: Option<&'static str>,
}

impl Case {
    fn new(algorithm: &'static str, over: Option<&'static str>, bug: Option<&'static str>) -> Self {
        let args =
            SystemArgs { algorithm: algorithm.to_owned(), over: over.map(str::to_owned), fanout: None, http: false };
        Self { system: System::find(&args, bug).unwrap(), algorithm, over, bug }
    }

    fn plan(&self, nodes: u16, seed: u64) -> Plan {
        let nodes = (1..=nodes).map(|n| format!("n{n}")).collect();
        let wishes = Wishes {
            workload: workloads::of(self.system.asks()).next().unwrap().name.to_owned(),
            nemesis: vec!["all".to_owned()],
            length_us: 1_000_000,
            rate: 50,
            ..Wishes::default()
        };
        draw(&self.system.setting(nodes), &wishes, seed).unwrap()
    }

    fn simulate(&self, plan: &Plan) -> VirtualReport {
        self.play(plan, self.system.simulated(&plan.nodes).unwrap())
    }

    fn lockstep(&self, plan: &Plan, folder: &Path) -> VirtualReport {
        let mut arguments = vec!["node".to_owned(), self.algorithm.to_owned()];
        for (flag, value) in [("--over", self.over), ("--bug", self.bug)] {
            arguments.extend(value.into_iter().flat_map(|value| [flag.to_owned(), value.to_owned()]));
        }
        let launch = Launch { program: env!("CARGO_BIN_EXE_temblor").into(), arguments, ..Launch::default() };
        self.play(plan, Lockstep::new(launch, plan, folder.to_owned()))
    }

    fn play(&self, plan: &Plan, cluster: impl Cluster) -> VirtualReport {
        let header = self.system.header(plan).unwrap();
        run(plan, &header, self.system.bound_ms(plan), cluster, RunIo::default()).unwrap()
    }
}

fn is_untested(reason: &Reason) -> bool {
    matches!(
        reason,
        Reason::TooFewAnswers { .. }
            | Reason::NoFaultHadEffect { .. }
            | Reason::FaultsMissedTests { .. }
            | Reason::HiddenByFaults { .. }
    )
}

fn judge(history: &[u8]) -> Verdict {
    let options = Options::default();
    check(|| Ok(history), &options).unwrap()
}

#[apply(trial!)]
fn the_same_plan_gives_the_same_history_simulated_and_on_real_processes() {
    for algorithm in ALGORITHMS {
        let case = Case::new(algorithm.name, algorithm.over, None);
        let plan = case.plan(3, 7);
        let first = case.simulate(&plan);
        assert!(first.inputs > 30 && first.history.len() > 5_000, "{}", algorithm.name);
        assert!(first == case.simulate(&plan), "{}", algorithm.name);
        let folder = tempfile::tempdir().unwrap();
        assert!(first.history == case.lockstep(&plan, folder.path()).history, "{} in lockstep", algorithm.name);
    }
}

#[apply(trial!)]
fn correct_algorithms_raise_no_alarm() {
    for algorithm in ALGORITHMS {
        let case = Case::new(algorithm.name, algorithm.over, None);
        let proves = |seed| {
            let history = case.simulate(&case.plan(5, seed)).history;
            let verdict = check(|| Ok(&history[..]), &Options::default()).unwrap();
            let is_quiet = match verdict.outcome {
                Outcome::Clean | Outcome::Nothing(_) => true,
                Outcome::Inconclusive(_) => verdict.reasons.iter().all(is_untested),
                Outcome::Violation => false,
            };
            assert!(is_quiet, "{} seed {seed}: {verdict:#?}", algorithm.name);
            matches!(verdict.outcome, Outcome::Clean)
        };
        let proofs = (1..=QUIET_SEEDS).filter(|seed| proves(*seed)).count();
        assert!(proofs > 1, "{}: only {proofs} runs proved something", algorithm.name);
    }
}

#[apply(trial!)]
fn every_planted_bug_is_found_by_the_property_that_it_violates() {
    let nowhere = Launch::default();
    let (known, mut shown) = (fs::read_to_string(SHOWN_BY).unwrap(), String::new());
    for entry in BUGS {
        let case = Case::new(entry.algorithm, None, Some(entry.name));
        let trials =
            Trials::new(Subject { system: &case.system, launch: &nowhere }, Executor::Sim, Path::new("")).unwrap();
        let first =
            known.lines().find_map(|line| line.strip_prefix(entry.name)?.strip_prefix(' ')?.parse().ok()).unwrap_or(1);
        let found = (first..first + BUG_SEEDS).find(|seed| {
            let trial = trials.run(&varied(Executor::Sim, &case.system, *seed).unwrap()).unwrap();
            violates(&trial.verdict, entry.property)
        });
        let seed = found.unwrap_or_else(|| panic!("{} was not found with {BUG_SEEDS} seeds", entry.name));
        shown.push_str(&format!("{} {seed}\n", entry.name));
    }
    if env::var_os("TEMBLOR_UPDATE").is_some() {
        fs::write(SHOWN_BY, shown).unwrap();
    }
}

#[apply(trial!)]
fn a_node_that_is_killed_within_a_step_has_sent_some_of_its_frames_and_not_the_others() {
    let case = Case::new("best-effort", None, None);
    let reached = |cut: u32| {
        let plan = format!(
            r#"{{"format":1,"algorithm":"best-effort","seed":7,"nodes":["n1","n2","n3","n4"],"length_us":100000,
                "operations":[{{"when":{{"at_us":1000}},"node":"n1","broadcast":1}}],
                "faults":[{{"id":1,"when":{{"after":{{"seen":{{"input":{{"node":"n1","count":1,"cut":{cut}}}}}}}}},
                           "fault":{{"kill":{{"node":"n1"}}}}}}]}}"#
        );
        let history = case.simulate(&Plan::parse(&plan).unwrap()).history;
        let delivers = |line: &&str| line.contains("\"f\":\"deliver\"") && !line.contains("\"process\":\"n1\"");
        String::from_utf8(history).unwrap().lines().filter(delivers).count()
    };
    let by_cut: Vec<usize> = (0..=7).map(reached).collect();
    assert!(by_cut.is_sorted() && [0, 1, 2, 3].iter().all(|count| by_cut.contains(count)), "{by_cut:?}");
}

/// The result of a plan of `eager` with three nodes: these operations (time, node and message, us) and faults.
fn eager(length_us: u64, operations: &[(u64, &str, u64)], faults: &str) -> Verdict {
    let operation = |(at_us, node, message): &(u64, &str, u64)| {
        format!(r#"{{"when":{{"at_us":{at_us}}},"node":"{node}","broadcast":{message}}}"#)
    };
    let operations: Vec<String> = operations.iter().map(operation).collect();
    let plan = format!(
        r#"{{"format":1,"algorithm":"eager","seed":7,"nodes":["n1","n2","n3"],"length_us":{length_us},
            "operations":[{}],"faults":[{faults}]}}"#,
        operations.join(",")
    );
    judge(&Case::new("eager", None, None).simulate(&Plan::parse(&plan).unwrap()).history)
}

#[apply(trial!)]
fn what_a_pause_lets_go_at_once_is_no_spinning() {
    let operations: Vec<(u64, &str, u64)> = (1..=6_000).map(|message| (10_000, "n2", message)).collect();
    let pause = r#"{"id":1,"when":{"at_us":0},"for_us":100000,"fault":{"pause":{"node":"n1"}}}"#;
    let verdict = eager(200_000, &operations, pause);
    assert!(matches!(verdict.outcome, Outcome::Clean), "{:?}", verdict.outcome);
}

#[apply(trial!)]
fn an_incarnation_is_not_blamed_for_what_an_earlier_one_left_unanswered() {
    let faults = r#"{"id":1,"when":{"at_us":0},"for_us":9000000,"fault":{"pause":{"node":"n1"}}},
                    {"id":2,"when":{"at_us":6000000},"for_us":100000,"fault":{"kill":{"node":"n1"}}}"#;
    let verdict = eager(7_000_000, &[(10_000, "n1", 1), (20_000, "n2", 2)], faults);
    assert!(matches!(verdict.outcome, Outcome::Clean), "{:?}", verdict.outcome);
}
