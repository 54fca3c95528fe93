//! `temblor lectures`: lists the scenes of the lectures, or those about a topic, or runs one and draws its diagram.
//!
//! A scene is a bundled plan that shows one example from a course on distributed systems.

use anyhow::{Context, Result};
use clap::Parser;
use serde_json::json;
use temblor_node::algorithms::ALGORITHMS;
use temblor_workloads::lectures::topics::{self, Topic};
use temblor_workloads::lectures::{SCENES, Scene, find};

use super::explain::{show, style};
use super::run::repeat;
use super::{answer, answer_json, note, scene};
use crate::cli::args::{Cli, LecturesArgs, RunArgs, Verb};
use crate::config::options::Executor;
use crate::host::exit::{Exit, usage};
use crate::host::text::{quoted, suggested, wrap};
use crate::store::history::History;

/// Lists the scenes, or runs one.
pub(super) fn lectures(args: &LecturesArgs) -> Result<Exit> {
    let name = args.scene.join(" ");
    if name.is_empty() {
        return list(args.json);
    }
    if let [scene, algorithm] = args.scene.as_slice()
        && find(scene).is_some()
        && ALGORITHMS.iter().any(|known| known.name == algorithm)
    {
        return Err(usage(format!(
            "to try this scene with {algorithm}:\n  temblor run {algorithm} --plan {scene} -x sim"
        )));
    }
    find(&name.replace(' ', "-")).map_or_else(|| list_topic(&name), |scene| play(scene, args))
}

/// Lists the scenes and algorithms that are about a topic.
fn list_topic(words: &str) -> Result<Exit> {
    let mut text: Vec<String> = topics::search(words).map(topic_text).collect();
    let listed: Vec<&str> = topics::search(words).flat_map(|topic| topic.scenes).copied().collect();
    let is_about_topic =
        |scene: &&Scene| topics::has(scene.part, words) || listed.is_empty() && topics::has(scene.what, words);
    text.extend(SCENES.iter().filter(is_about_topic).filter(|scene| !listed.contains(&scene.name)).map(scene_text));
    if text.is_empty() {
        let suggestion =
            suggested(words, SCENES.iter().map(|scene| scene.name).chain(ALGORITHMS.iter().map(|known| known.name)));
        let text = format!("unknown lecture scene or topic {words}{suggestion}");
        return Err(usage(format!("{text}\n`temblor lectures` lists all scenes")));
    }
    answer(&text.join("\n"))?;
    Ok(Exit::Clean)
}

/// A topic with its scenes and algorithms.
fn topic_text(topic: &Topic) -> String {
    let mut text = format!("{}\n", wrap(topic.name, 0));
    topic.scenes.iter().filter_map(|name| find(name)).for_each(|scene| text.push_str(&scene_text(scene)));
    for algorithm in topic.algorithms {
        text.push_str(&format!("  temblor run {algorithm}\n"));
    }
    if !topic.remark.is_empty() {
        text.push_str(&format!("  {}\n", wrap(topic.remark, 2)));
    }
    text
}

fn scene_text(scene: &Scene) -> String {
    format!("  temblor lectures {}\n      {}\n", scene.name, wrap(scene.what, 6))
}

fn list(json: bool) -> Result<Exit> {
    if json {
        let row = |scene: &Scene| {
            json!({ "name": scene.name, "part": scene.part, "what": scene.what,
                    "command": format!("temblor lectures {}", scene.name), "on_processes": processes_command(scene) })
        };
        answer_json(&serde_json::to_string_pretty(&SCENES.iter().map(row).collect::<Vec<_>>())?)?;
        return Ok(Exit::Clean);
    }
    let mut text = String::new();
    for (at, scene) in SCENES.iter().enumerate() {
        if at == 0 || SCENES[at - 1].part != scene.part {
            text.push_str(&format!("{}{}\n", if at == 0 { "" } else { "\n" }, scene.part));
        }
        text.push_str(&scene_text(scene));
    }
    answer(&text)?;
    Ok(Exit::Clean)
}

/// Runs a scene. Many scenes exist to show a violation, so that does not fail the command.
fn play(scene: &Scene, args: &LecturesArgs) -> Result<Exit> {
    let run = run_args(scene, args)?;
    let mut finished = None;
    let exit =
        repeat(&run, None, 1, |_, run| finished = Some((run.record.folder.clone(), run.record.verdict().clone())))?;
    let (folder, verdict) = finished.context("the scene did not run")?;
    folder.make_latest()?;

    let style = style(args.ascii);
    let picture = scene::drawn(&History::open(folder.path())?, &verdict, Some(scene), style)?.unwrap_or_default();
    show(&format!("{}\n\n{}", wrap(scene.what, 0), picture), style)?;

    note(&format!("\nfiles:           {}", folder.path().display()));
    if args.executor != Executor::Processes {
        note(&format!("real processes:  {}", processes_command(scene)));
    }
    if !scene.better.is_empty() {
        note(&format!("does better:     {}", better_algorithm_command(scene)));
    }
    Ok(if exit == Exit::Violation { Exit::Clean } else { exit })
}

/// The command for a run of the scene in which another algorithm does better.
fn better_algorithm_command(scene: &Scene) -> String {
    format!("temblor run {} --plan {} -x sim", scene.better, scene.name)
}

/// The command that runs the scene on real processes.
fn processes_command(scene: &Scene) -> String {
    format!("temblor run {} --plan {}", scene.system, scene.name)
}

/// The arguments of `temblor run` for a scene.
fn run_args(scene: &Scene, args: &LecturesArgs) -> Result<RunArgs> {
    let command = processes_command(scene);
    let words = command.split(' ').map(Into::into);
    let more = ["--executor".into(), args.executor.name().into(), "--out".into(), args.out.clone().into_os_string()];
    let cli = Cli::try_parse_from(words.chain(more)).with_context(|| format!("failed to read {}", quoted(&command)))?;
    match cli.verb {
        Verb::Run { args, .. } => Ok(args),
        _ => unreachable!("the command is a run"),
    }
}
