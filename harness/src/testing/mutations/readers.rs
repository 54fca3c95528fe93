//! Lists the files that temblor reads, each with a sample and the code that reads it.

use std::fs;
use std::io;
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, ensure};
use ruzstd::encoding::{CompressionLevel, compress_to_vec};
use serde_json::json;
use temblor_workloads::demonstrations::DEMONSTRATIONS;
use temblor_workloads::draw::{Wishes, draw_guided};
use temblor_workloads::generator::Generator;
use temblor_workloads::plan::Plan;
use temblor_workloads::validity::check_against;

use super::mutator::{Rng, bytes, text, zip, zstd};
use crate::campaign::records::folder::CampaignFolder;
use crate::campaign::records::journal;
use crate::campaign::records::outline::Outline;
use crate::campaign::regression::regressions;
use crate::campaign::reports::summary::Summary;
use crate::campaign::reports::{junit, report, services};
use crate::campaign::search::{self, report::SearchReport};
use crate::campaign::settings::definition::Definition;
use crate::config::options::{Executor, JudgeArgs, SystemArgs};
use crate::executor::processes::Interrupts;
use crate::node::journal::{Files, JournalWriter, apply};
use crate::node::stack::Stored;
use crate::report::diagram::text::{Charset, Colours, Style};
use crate::report::html::{Facts, run as page};
use crate::report::serve::listing;
use crate::report::violations;
use crate::runner::execution::{INIT_TIMEOUT_US, RunSpec, block_on, execute, open};
use crate::runner::replay::PastRun;
use crate::runner::trial::Trials;
use crate::store::history::{History, options, unzipped};
use crate::store::logs::last_lines;
use crate::systems::{Subject, System};

/// A file that temblor reads.
pub(super) struct FileReader {
    /// The file's path below the folder of samples.
    pub file: &'static str,
    /// Mutates the file's content.
    pub change: fn(&[u8], &mut Rng) -> Vec<u8>,
    /// Reads the file, and runs the code that uses its content.
    pub read: fn(&Path) -> Result<()>,
    /// Each error must contain one of these texts, which locate the mistake.
    locations: &'static [&'static str],
}

impl FileReader {
    /// Whether an error says where the mistake is.
    pub(super) fn locates_mistake(&self, error: &str) -> bool {
        self.locations.iter().any(|place| error.contains(place))
    }
}

/// Every file that temblor reads.
pub(super) const READERS: &[FileReader] = &[
    FileReader {
        file: "run/history.jsonl",
        change: text,
        read: |root| read_and_render(&root.join("run")),
        locations: &["line "],
    },
    FileReader {
        file: "p1.output",
        change: text,
        read: |root| {
            History::of_logs(&[root.join("p1.output")], &Default::default())?.judge(&Default::default()).map(drop)
        },
        locations: &["p1.output"],
    },
    FileReader {
        file: "history.edn",
        change: text,
        read: |root| read_and_judge(&root.join("history.edn")),
        locations: &["line "],
    },
    FileReader {
        file: "jepsen.edn",
        change: text,
        read: |root| read_and_judge(&root.join("jepsen.edn")),
        locations: &["line ", "model"],
    },
    FileReader {
        file: "test.log",
        change: text,
        read: |root| read_and_judge(&root.join("test.log")),
        locations: &["line ", "model"],
    },
    FileReader {
        file: "packed.jsonl.zst",
        change: zstd,
        read: |root| read_and_judge(&root.join("packed.jsonl.zst")),
        locations: &["packed"],
    },
    FileReader { file: "run.zip", change: zip, read: read_archive, locations: &["run.zip", ".json"] },
    FileReader {
        file: "run/messages.jsonl",
        change: text,
        read: |root| read_for_replay(&root.join("run")),
        locations: &["messages.jsonl"],
    },
    FileReader {
        file: "run/plan.json",
        change: text,
        read: |root| read_and_run_plan(&root.join("run")),
        locations: &["plan.json", "can't be run again"],
    },
    FileReader {
        file: "run/run.json",
        change: text,
        read: |root| read_for_replay(&root.join("run")),
        locations: &["run.json", "can't be run again"],
    },
    FileReader { file: "run/verdict.json", change: text, read: read_listing, locations: &[] },
    FileReader { file: "run/nodes/n1.stderr", change: bytes, read: read_log, locations: &[] },
    FileReader {
        file: "real/nodes/log-times.txt",
        change: text,
        read: |root| read_and_render(&root.join("real")),
        locations: &[],
    },
    FileReader {
        file: "real/messages.jsonl",
        change: text,
        read: |root| read_and_render(&root.join("real")),
        locations: &[],
    },
    FileReader { file: "store.toml", change: text, read: read_description, locations: &["store.toml"] },
    FileReader { file: "night.toml", change: text, read: read_campaign_file, locations: &["line ", "night.toml"] },
    FileReader {
        file: "campaign/campaign.toml",
        change: text,
        read: read_and_summarize,
        locations: &["campaign.toml"],
    },
    FileReader {
        file: "campaign/invocation.json",
        change: text,
        read: read_and_summarize,
        locations: &["invocation.json", "campaign.toml"],
    },
    FileReader {
        file: "campaign/runs.jsonl",
        change: text,
        read: read_and_summarize,
        locations: &["runs.jsonl, line "],
    },
    FileReader { file: "night.learned.json", change: text, read: learned, locations: &["night.learned.json"] },
    FileReader { file: "campaign/search.json", change: text, read: explored, locations: &[] },
    FileReader { file: "before/campaign.json", change: text, read: read_and_summarize, locations: &[] },
    FileReader {
        file: "regressions/one.json",
        change: text,
        read: read_regressions,
        locations: &["one.json", "there is no "],
    },
    FileReader {
        file: "stable.log",
        change: bytes,
        read: |root| read_node_journal(root, "stable.log"),
        locations: &["stable.log"],
    },
    FileReader {
        file: "stable.2.log",
        change: bytes,
        read: |root| read_node_journal(root, "stable.2.log"),
        locations: &["stable.2.log"],
    },
];

/// The longest plan that is run, in us.
const SHORT_US: u64 = 1_000_000;

/// A history of Jepsen, with the forms that Clojure prints.
const JEPSEN_EDN: &str = r#"[#jepsen.history.Op{:process 0, :type :invoke, :f :write, :value [1 #{2 3}], :time 12N}
 {:process 0, :type :info, :f :write, :error [#object[a.B 0x1f "c\f"] #<D e> 1/3 ##Inf \a #:n{:a 1.5M} #_ -x]}
 {:process :nemesis, :type :info, :f :start, :value [:isolated {"n1" #{"n2"}}]}
 [1 :invoke :cas [1 [nil 4]]] [1 :ok :cas [1 [nil 4]]]
 [1 :invoke :read [1 nil]] [1 :ok :read [1 #{3}]]]
"#;
const JEPSEN_LOG: &str = "\
INFO [2026-01-05 10:00:00,000] main - jepsen.core {:consistency-models [:serializable]}
INFO [2026-01-05 10:00:01,000] worker - jepsen.util 0 :invoke :txn [[:append 1 1] [:r 2 nil]]
INFO [2026-01-05 10:00:02,000] worker - jepsen.util 0 :ok :txn [[:append 1 1] [:r 2 []]]
INFO [2026-01-05 10:00:03,000] worker - jepsen.util 1 :invoke :txn [[:r 1 nil]]
INFO [2026-01-05 10:00:04,000] worker - jepsen.util 1 :ok :txn [[:r 1 [1 1]]]
";

/// Creates the samples: a run with a violation, and a file for every other reader.
pub(super) fn samples(root: &Path) -> Result<()> {
    let run = run_sample(root)?;
    fs::rename(run, root.join("run"))?;
    let run = root.join("run");
    fs::create_dir_all(run.join("nodes"))?;
    fs::write(run.join("nodes/n1.stderr"), "one\nthread 'main' panicked at x:1:1\ntwo\n".repeat(9))?;
    of_real_system(root)?;

    let history = History::open(&run)?;
    crate::store::export::edn::edn(history.bytes()?, &mut fs::File::create(root.join("history.edn"))?)?;
    fs::write(root.join("jepsen.edn"), JEPSEN_EDN)?;
    fs::write(root.join("p1.output"), "b 1\nb 2\nd 1 2\nd 1 1\nb 1\nd 1 1\nd 1 3\nd 2 1\n")?;
    fs::write(root.join("test.log"), JEPSEN_LOG)?;
    let packed = compress_to_vec(fs::File::open(run.join("history.jsonl"))?, CompressionLevel::Fastest);
    fs::write(root.join("packed.jsonl.zst"), packed)?;
    crate::store::export::zip(&run, fs::File::create(root.join("run.zip"))?)?;

    fs::write(root.join("night.toml"), CAMPAIGN)?;
    campaign(root)?;
    fs::write(root.join("night.learned.json"), LEARNED)?;
    fs::write(root.join("campaign/search.json"), EXPLORED)?;
    // The page of a campaign shows those before it, too.
    fs::create_dir(root.join("before"))?;
    fs::write(root.join("before/campaign.json"), serde_json::to_string_pretty(&summary(root)?)?)?;

    let plan = fs::read_to_string(run.join("plan.json"))?;
    let regression = json!({ "format": 1, "property": "fifo-order", "violation": "gap", "shape": "gap loss", "sentence": "n1 did",
        "executor": "sim", "node": { "bin": "./node", "args": ["a"], "env": { "A": "b" } }, "plan": serde_json::from_str::<serde_json::Value>(&plan)? });
    fs::create_dir(root.join("regressions"))?;
    fs::write(root.join("regressions/one.json"), serde_json::to_string_pretty(&regression)?)?;

    let mut files = Files::new();
    let mut journal = JournalWriter::default();
    for record in 0..9_u32 {
        let record = vec![7; 20 + record as usize];
        // The last step begins another file.
        let stored =
            vec![if record.len() == 28 { Stored::Instead(1, vec![record]) } else { Stored::Record(1, record) }];
        journal.take(stored, |name| files[name].clone())?.iter().for_each(|action| apply(&mut files, action));
    }
    files.iter().try_for_each(|(name, bytes)| Ok(fs::write(root.join(name), bytes)?))
}

const CAMPAIGN: &str = "name = \"trial\"\nruns = 2\nseed = 7\n\n[[scenario]]\nalgorithms = [\"fifo\", \"raft\"]\n\
    faults = [\"none\", \"kill,pause\"]\nnodes = [3]\nexecutors = [\"sim\"]\ntime-limit = \"1s\"\nlatency = \"2ms\"\n\
    concurrency = \"2n\"\ntopology = \"line\"\n\n[[scenario]]\nalgorithms = [\"eager\"]\nprograms = [{ bin = \"true\", args = [\"x\"] }]\n";

const LEARNED: &str = r#"{"format":1,"systems":{"store":{"runs":8,"search":["night",2],"start_us":163000,"pairs":{"kill+leader":3},
"files":{"*.aof":[2,1]},"behaviours":{"recovery: disk:rename *.aof":{"runs":2,"last_run":7,
"spot":{"behaviour":"disk:rename *.aof","stage":"recovery","node":"n1","after_us":960101,"after_start_us":85193,"times":2,"tries":1},
"scene":{"fault":"kill","values":["quiet","leader","short"],"seed":5,"role":""}},
"first start: log:ready":{"runs":8,"last_run":8,"spot":{"behaviour":"log:ready","stage":"first-start","node":"n2","times":1}}}}}}"#;
const EXPLORED: &str = r#"{"runs":8,"took_ms":74000,"behaviours":10,"new":[[15000,1,9],[54000,5,1]],"pairs":287,"aimed_at":6,
"not_seen_again":["log:ready"],"files_not_hit":["*.aof"],"workloads_not_run":["lock"]}"#;

/// Runs the demonstration of a planted bug.
fn run_sample(root: &Path) -> Result<std::path::PathBuf> {
    let args = SystemArgs { algorithm: "fifo".to_owned(), over: None, fanout: None, http: false };
    let system = System::find(&args, Some("skips-gap"))?;
    let (_, plan) = DEMONSTRATIONS.iter().find(|(bug, _)| *bug == "skips-gap").context("it has a demonstration")?;
    let launch = system.launch(None)?;
    let plan = Plan::parse(plan)?;

    let spec = RunSpec {
        system: &system,
        launch: &launch,
        program: &json!({ "path": "temblor", "bytes": 1, "hash": "00" }),
        foreign: None,
        plan: &plan,
        executor: Executor::Sim,
        init_timeout_us: INIT_TIMEOUT_US,
        results: root,
        options: &options(&JudgeArgs::default())?,
    };
    let folder = open(&spec)?;
    Ok(block_on(execute(&spec, folder, &Interrupts::none(), None))?.record.path().to_owned())
}

/// A description, and the sample run with the logs and the trace of third-party nodes.
fn of_real_system(root: &Path) -> Result<()> {
    fs::write(root.join("store.toml"), include_str!("../../../systems/redis.toml"))?;
    let real = root.join("real");
    fs::create_dir_all(real.join("nodes"))?;
    for name in ["history.jsonl", "nodes/n1.stderr"] {
        fs::copy(root.join("run").join(name), real.join(name))?;
    }
    fs::write(real.join("run.json"), r#"{"run":{"began_unix_ms":1782863998000}}"#)?;
    fs::write(real.join("nodes/log-times.txt"), "50 4 n1.stderr\n100 90 n1.stderr\n")?;
    let trace = fs::read_to_string(root.join("run/messages.jsonl"))?;
    let unnamed = r#""key":"0000000000000000","body":"{\"type\":\"relay\",\"m\":[1,2]}","was":"#;
    Ok(fs::write(real.join("messages.jsonl"), trace.replace(r#""key":"#, unnamed))?)
}

fn read_description(root: &Path) -> Result<()> {
    let algorithm = root.join("store.toml").display().to_string();
    let system = System::find(&SystemArgs { algorithm, over: None, fanout: None, http: false }, None)?;
    drop((system.length_us(), system.setting(vec!["n1".to_owned()])));
    Ok(())
}

/// The folder of a campaign, with each kind of line in its journal.
fn campaign(root: &Path) -> Result<()> {
    let definition = Definition::new("trial", CAMPAIGN, root).map_err(|mistake| anyhow!(mistake.message))?;
    let invocation = json!({ "format": 1, "temblor": "0.1.0", "name": "trial", "hash": "00", "base": root, "seed": 7, "runs": 2,
        "time_us": null, "shard": { "number": 1, "of": 1 }, "jobs": null, "canary": true, "keep": "failed", "regressions": "regressions",
        "cells": Outline::of(&definition).cells, "left_out": [] });
    let failure = json!({ "property": "fifo-order", "shape": "gap", "sentence": "n1 delivered m2 early" });
    let run = |k: u64, mark: &str| {
        json!({ "line": "run", "k": k, "scenario": "1", "system": "fifo", "under": "none", "nodes": 3, "executor": "sim",
            "workload": "broadcast", "seed": 7 + k, "plan": "00", "mark": mark, "why": "", "ops": 9, "exercised": { "fifo-order": 3 },
            "failure": (mark == "violation").then_some(&failure), "bites": { "kill": 1 }, "recovery_us": { "kill": 5 },
            "folder": "runs/000001", "took_ms": 4, "at_ms": 5 })
    };

    let lines = [
        json!({ "line": "began", "date": "20261123T081500Z", "shard": "1/1", "machine": {} }),
        json!({ "line": "canary", "executor": "sim", "bug": "skips-gap", "property": "fifo-order", "found": true }),
        json!({ "line": "regression", "name": "one", "today": "fixed", "why": "", "identity": { "system": "fifo",
            "symptom": { "property": "fifo-order", "shape": "gap" }, "shows": [], "needs": ["messages"], "is_small": true } }),
        run(0, "held"),
        run(1, "violation"),
        json!({ "line": "triage", "k": 1, "reproduced": "sim", "shape": "gap", "size": [2, 1], "sentence": "n1 did", "folder": null, "regression": "one" }),
        json!({ "line": "ended", "took_ms": 9, "interrupted": null, "at_once": [1, 2] }),
    ];

    let folder = root.join("campaign");
    fs::create_dir(&folder)?;
    fs::write(folder.join("campaign.toml"), CAMPAIGN)?;
    fs::write(folder.join("invocation.json"), serde_json::to_string_pretty(&invocation)?)?;
    Ok(fs::write(folder.join("runs.jsonl"), lines.map(|line| format!("{line}\n")).concat())?)
}

fn read_and_judge(path: &Path) -> Result<()> {
    History::open(path)?
        .judge(&options(&JudgeArgs::default())?)
        .map(|verdict| drop(crate::report::summary::in_full(&verdict, "", None)))
}

/// Renders a history in every form in which temblor shows it.
fn read_and_render(run: &Path) -> Result<()> {
    read_and_judge(run)?;
    violations::first(run, Style { charset: Charset::Unicode, colours: Colours::Ansi })?;
    page::page(run)?;
    crate::store::export::edn::edn(History::open(run)?.bytes()?, &mut io::sink())?;
    Ok(())
}

/// Reads the files that a replay needs.
fn read_for_replay(run: &Path) -> Result<()> {
    Facts::of(run, true);
    let past = PastRun::open(run)?;
    let system = past.system()?;
    violations::first(run, Style { charset: Charset::Ascii, colours: Colours::Without })?;
    past.concretised(&system)?.to_json();
    Ok(())
}

/// Reads a plan, and runs it if it is short.
fn read_and_run_plan(run: &Path) -> Result<()> {
    read_for_replay(run)?;
    let past = PastRun::open(run)?;
    let system = past.system()?;
    let launch = system.launch(None)?;
    // Longer plans take more time, and exercise the same code.
    if past.plan.length_us <= SHORT_US && check_against(&past.plan, &system.setting(past.plan.nodes.clone())).is_ok() {
        Trials::new(Subject { system: &system, launch: &launch }, Executor::Sim, run)?.run(&past.plan)?;
    }
    Ok(())
}

fn read_archive(root: &Path) -> Result<()> {
    let path = root.join("run.zip");
    read_and_judge(&path)?;
    PastRun::open(&path)?;
    unzipped(&path).map(drop)
}

fn read_listing(root: &Path) -> Result<()> {
    listing::page(root, &crate::report::serve::paths::Query::default());
    Ok(())
}

fn read_log(root: &Path) -> Result<()> {
    let lines = last_lines(&root.join("run/nodes/n1.stderr"), 10);
    ensure!(lines.len() <= 10 && lines.iter().all(|line| line.len() < 1_000), "it is as long as before");
    Ok(())
}

/// Reads what a search has learned, and draws plans from it.
fn learned(root: &Path) -> Result<()> {
    let algorithm = root.join("store.toml").display().to_string();
    let system = System::find(&SystemArgs { algorithm, over: None, fanout: None, http: false }, None)?;
    let setting = system.setting(system.node_names(3));
    let wishes = Wishes { workload: system.workloads()[0].to_owned(), rate: 1, ..Wishes::default() };
    let wishes = Wishes { length_us: system.length_us(), nemesis: vec!["all".to_owned()], ..wishes };
    for (memory, seed) in search::read(&root.join("night.learned.json"))?.systems.values().cycle().zip(0..4) {
        draw_guided(&setting, &wishes, seed, &memory.guide(&mut Generator::new(seed), true))?;
    }
    Ok(())
}

fn explored(root: &Path) -> Result<()> {
    drop(SearchReport::of(&root.join("campaign")).map(|explored| (explored.text(), explored.section())));
    Ok(())
}

fn read_campaign_file(root: &Path) -> Result<()> {
    let text = String::from_utf8_lossy(&fs::read(root.join("night.toml"))?).into_owned();
    Definition::new("night", &text, root).map(drop).map_err(|mistake| anyhow!(mistake.show("night.toml", &text)))
}

fn summary(root: &Path) -> Result<Summary> {
    let (folder, text, invocation) = CampaignFolder::open(&root.join("campaign"))?;
    CampaignFolder::define(&text, &invocation)?;
    let entries = journal::read_entries(&folder.journal())?;
    Ok(Summary::new(&invocation.outline, invocation.seed, &entries, &[invocation.shard]))
}

/// A campaign's result in every output format.
fn read_and_summarize(root: &Path) -> Result<()> {
    let summary = summary(root)?;
    let folder = root.join("campaign");
    let failures = report::failures(&summary, &folder);
    crate::campaign::reports::page::page(&summary, &folder);
    drop((
        report::text(&summary, &folder),
        junit::junit(&summary, &folder),
        services::step_summary(&summary, &failures),
    ));
    Ok(())
}

fn read_regressions(root: &Path) -> Result<()> {
    for regression in regressions::load(&root.join("regressions"))? {
        regression.system()?;
        drop((regression.name(), regression.system_label(), regression.base(root)));
    }
    Ok(())
}

/// Opens a node's journal, as at a start. The file before the newest is gone by then, or ignored.
fn read_node_journal(root: &Path, name: &str) -> Result<()> {
    let files = Files::from([(name.to_owned(), fs::read(root.join(name))?)]);
    Ok(JournalWriter::open(&files).map(drop)?)
}
