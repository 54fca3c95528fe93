//! The JSON files of runs, campaigns and searches conform to `temblor schema`, which describes each of their fields.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use boon::{Compiler, Schemas};
use serde_json::{Value, json};

use crate::command::Temblor;
use crate::runner::Need;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const FAILING: &str = "run fifo --bug ignores-numbers --plan ignores-numbers";

/// The values of files, by the name of their format.
type Written = BTreeMap<String, Vec<Value>>;

fn schema(temblor: &Temblor, format: &str) -> Value {
    serde_json::from_str(&temblor.run(&format!("schema {format}")).expect(0).out).unwrap()
}

fn validator(schema: Value) -> impl Fn(&Value) -> Result<(), String> {
    let (mut schemas, mut compiler) = (Schemas::new(), Compiler::new());
    compiler.add_resource("schema.json", schema).unwrap();
    let index = compiler.compile("schema.json", &mut schemas).unwrap_or_else(|error| panic!("{error:#}"));
    move |value| schemas.validate(value, index).map_err(|error| format!("{error:#}"))
}

/// Makes the nested objects of a schema refuse unknown fields, and checks that the known ones have descriptions.
fn close(schema: &mut Value) {
    match schema {
        Value::Array(items) => items.iter_mut().for_each(close),
        Value::Object(keywords) => {
            let fields = keywords.get("properties").filter(|_| keywords.contains_key("type"));
            for (name, field) in fields.and_then(Value::as_object).into_iter().flatten() {
                assert!(field["description"].is_string(), "{name} has no description");
            }
            // A part of `allOf` knows only some fields of its object.
            keywords.iter_mut().filter(|(key, _)| *key != "allOf").for_each(|(_, inner)| close(inner));
            if keywords.contains_key("$ref") || keywords.contains_key("$schema") {
                keywords.insert("unevaluatedProperties".to_owned(), false.into());
            }
        }
        _ => {}
    }
}

/// The format of a JSON file. An unknown file keeps its name, which `temblor schema` refuses.
fn format_of(path: &Path) -> Option<&str> {
    let name = path.file_name()?.to_str()?;
    match name.strip_suffix(".json").or_else(|| name.strip_suffix(".jsonl"))? {
        // `formats.rs` checks histories and plans.
        "history" | "plan" | "shrunk" | "concrete" => None,
        "campaign" => Some("summary"),
        "runs" => Some("journal"),
        _ if path.parent()?.to_str()?.ends_with(".plans") => None,
        _ if path.parent()?.to_str()?.ends_with("regressions") => Some("regression"),
        stem => stem.rsplit('.').next(),
    }
}

fn files(path: PathBuf) -> Vec<PathBuf> {
    match fs::read_dir(&path) {
        _ if path.is_symlink() || path.ends_with("nodes") || path.ends_with("system") => Vec::new(),
        Ok(entries) => entries.flat_map(|entry| files(entry.unwrap().path())).collect(),
        Err(_) => vec![path],
    }
}

fn written(folder: PathBuf) -> Written {
    let mut written = Written::new();
    for path in files(folder) {
        let Some(format) = format_of(&path) else { continue };
        let text = fs::read_to_string(&path).unwrap();
        let values = serde_json::Deserializer::from_str(&text).into_iter::<Value>();
        // The journal of a killed campaign may end within a line.
        let whole = values.filter(|value| !value.as_ref().is_err_and(serde_json::Error::is_eof));
        written.entry(format.to_owned()).or_default().extend(whole.map(Result::unwrap));
    }
    written
}

/// Checks these files, among which the named formats have to be.
fn check(temblor: &Temblor, written: &Written, formats: &str) {
    formats.split(' ').for_each(|format| assert!(written.contains_key(format), "no {format} was written"));
    for (format, values) in written {
        let mut schema = schema(temblor, format);
        let open = validator(schema.clone());
        close(&mut schema);
        let closed = validator(schema);
        for value in values {
            closed(value).unwrap_or_else(|error| panic!("harness/schemas/{format}.schema.json: {error}\n{value}"));
        }
        let last = values.last().unwrap();
        let with = |field: &str| {
            let mut changed = last.clone();
            changed[field] = json!(-0.5);
            changed
        };
        assert!(open(&with("added_later")).is_ok() && closed(&with("added_later")).is_err(), "{format}: a new field");
        assert!(open(&json!({})).is_err(), "{format} requires nothing");
        for field in last.as_object().unwrap().keys() {
            assert!(open(&with(field)).is_err(), "{format}: {field} has no type");
        }
    }
}

#[apply(trial!)]
fn the_files_of_all_releases_conform() {
    let written = written(Path::new(ROOT).join("tests/released"));
    check(&Temblor::new(), &written, "verdict run messages summary journal invocation regression learned");
}

#[apply(trial!)]
fn the_files_of_runs_and_printed_verdicts_conform() {
    let temblor = Temblor::new();
    for system in ["kv", "kafka", "g-set", "retransmit --nemesis kill", "election --nemesis none --rate 1"] {
        temblor.run(&format!("run {system} -x sim --nodes 3 --seed 1 --time-limit 500ms"));
    }
    temblor.run(&format!("{FAILING} -x lockstep")).expect(1);
    let mut printed = temblor.run("replay --times 1 --json").verdicts();
    temblor.run("shrink");
    temblor.violate_in_time(FAILING);
    temblor.shell("head -1 results/latest/history.jsonl >empty; head -9 results/latest/history.jsonl >cut").expect(0);
    temblor.write("jepsen.edn", include_str!("histories/stale-read.edn"));
    for words in ["replay --times 1", "check empty", "check cut", "check jepsen.edn"] {
        printed.push(temblor.run(&format!("{words} --json")).verdicts().pop().expect(words));
    }
    let mut written = written(temblor.file("results"));
    written.get_mut("verdict").unwrap().extend(printed);
    check(&temblor, &written, "verdict run messages shrink-result replays");
}

#[apply(trial!)]
fn the_files_of_campaigns_and_searches_conform() {
    let temblor = Temblor::new();
    let campaign = "seed = 1\nruns = 3\nshrink = 10\ndisk = '1kB'\nkeep = 'all'\nregressions = 'results/regressions'\n\
        [[scenario]]\nsystems = ['fifo']\nbug = 'ignores-numbers'\nexecutors = ['sim']\nnodes = [3]\ntime-limit = '1s'\n";
    temblor.write("plain.toml", campaign);
    temblor.write("search.toml", format!("{campaign}[search]\n"));
    temblor.run("campaign plain.toml").expect(1);
    temblor.run("campaign search.toml").expect(1);
    check(&temblor, &written(temblor.file("results")), "summary journal invocation regression search learned");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn the_files_of_a_described_system_and_its_archive_conform() {
    let temblor = Temblor::new();
    temblor.run("new system my --like toy").expect(0);
    temblor.run("up my-test/my.toml -- true");
    temblor.run_in_time("run my-test/my.toml --nemesis none --time-limit 1s --seed 1", 0);
    temblor.shell("temblor export --format zip --out run.zip && python3 -m zipfile -e run.zip results/zip").expect(0);
    check(&temblor, &written(temblor.file("results")), "verdict run messages manifest");
}

#[apply(trial!)]
#[needs(Need::Program("check-jsonschema"))]
fn a_second_validator_accepts_a_run_and_refuses_a_wrong_verdict() {
    let temblor = Temblor::new();
    temblor.run(&format!("{FAILING} -x sim")).expect(1);
    let validate = |format: &str| {
        temblor.write("schema.json", schema(&temblor, format).to_string());
        temblor.shell(&format!("check-jsonschema --schemafile schema.json results/latest/{format}.json"))
    };
    validate("run").expect(0);
    validate("verdict").expect(0);
    let file = "results/latest/verdict.json";
    temblor.write(file, temblor.read(file).replace("\"index\"", "\"line\""));
    assert!(validate("verdict").expect(1).out_has("'index' is a required property"));
}
