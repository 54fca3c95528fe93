//! The schema of descriptions agrees with their parser: it accepts all examples, and it has the same keys and values.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use boon::{Compiler, Schemas};
use serde_json::{Value, json};
use temblor::internal::Description;

use crate::command::Temblor;
use crate::runner::{Need, Trial};

const PLAIN: &str =
    "format = 1\nabout = 'a'\nadapter = { command = ['a'], asks = ['echo'] }\npromises.echo = ['echoes-exact']\n";

pub(super) fn trials() -> Vec<Trial> {
    let cases: [(&str, fn()); 3] = [
        ("the schema accepts every bundled and documented description", accepts_the_examples),
        ("the schema has the keys and values of the parser, and explains each key", agrees_with_the_parser),
        ("the schema refuses what the parser refuses", refuses_mistakes),
    ];
    let theirs = Trial::needing(
        &[Need::Program("check-jsonschema")],
        "a new system comes with a schema that another validator accepts",
        another_validator,
    );
    cases.map(|(name, case)| Trial::needing(&[], name, case)).into_iter().chain([theirs]).collect()
}

fn schema() -> Value {
    serde_json::from_str(&Temblor::new().run("schema description").expect(0).out).unwrap()
}

/// Says what is wrong with a description.
fn validator() -> impl Fn(&str) -> Result<(), String> {
    let (mut schemas, mut compiler) = (Schemas::new(), Compiler::new());
    compiler.add_resource("schema.json", schema()).unwrap();
    let index = compiler.compile("schema.json", &mut schemas).unwrap_or_else(|error| panic!("{error:#}"));
    move |text| schemas.validate(&toml::from_str(text).unwrap(), index).map_err(|error| format!("{error:#}"))
}

/// The files with this extension in a folder and below it.
fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let paths =
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).filter(|path| !path.ends_with("target"));
    let below = |path: PathBuf| if path.is_dir() { files(&path, extension) } else { vec![path] };
    paths.flat_map(below).filter(|path| path.extension().is_some_and(|it| it == extension)).collect()
}

fn accepts_the_examples() {
    let (root, validate) = (Path::new(env!("CARGO_MANIFEST_DIR")), validator());
    let read = |path: PathBuf| fs::read_to_string(path).unwrap();
    let whole = ["systems", "example", "tests/described"]
        .into_iter()
        .flat_map(|folder| files(&root.join(folder), "toml"))
        .map(read);
    let pages: Vec<String> =
        files(&root.join("docs"), "md").into_iter().chain([root.join("../README.md")]).map(read).collect();
    let blocks =
        pages.iter().flat_map(|page| page.split("```toml\n").skip(1)).filter_map(|rest| rest.split("```").next());
    let texts: Vec<String> = whole.chain(blocks.map(str::to_owned)).collect();
    let complete: Vec<&String> =
        texts.iter().filter(|text| text.lines().any(|line| line.starts_with("format = "))).collect();
    assert!(complete.len() >= 10);
    for text in complete {
        validate(text).unwrap_or_else(|error| panic!("{text}\n{error}"));
        Description::parse(text, None).unwrap_or_else(|mistake| panic!("{}", mistake.show("example", text)));
    }
}

fn refuses_mistakes() {
    let validate = validator();
    validate(&format!("{PLAIN}variant.v.process = [{{ name = 'd', leader = ['x'] }}]")).unwrap();
    for mistake in [
        "process = [{ name = 'd' }]",
        "role.db.process = [{ name = 'd' }]",
        "model.settle = 'soon'",
        "nodes = '3'",
        "rate = { echo = 0 }",
        "variant.v.model.crashs = 'stop'",
        "variant.v.role.db.nodse = 2",
    ] {
        let text = format!("{PLAIN}{mistake}");
        let variant = mistake.starts_with("variant").then_some("v");
        assert!(validate(&text).is_err() && Description::parse(&text, variant).is_err(), "{mistake}");
    }
}

fn agrees_with_the_parser() {
    let root = schema();
    compare(&root, &root, &|value| value);
    let keys = |table: &Value| BTreeSet::from_iter(table["properties"].as_object().unwrap().keys().cloned());
    let in_only_one = &keys(&root) ^ &keys(&root["$defs"]["variant"]);
    assert_eq!(Vec::from_iter(in_only_one), ["drawn", "format", "needs", "not-with", "retired", "values", "variant"]);
}

/// Compares a part of the schema with the parser. `at` makes a description that has nothing but a value in this place.
fn compare(root: &Value, part: &Value, at: &dyn Fn(Value) -> Value) {
    let part = resolved(root, part);
    let complaint = |value| {
        let text = toml::to_string(&at(value)).unwrap();
        toml::from_str::<Description>(&text).unwrap_err().message().to_owned()
    };
    // The parser takes a variant as it is, and a request may have any field.
    if [&root["$defs"]["variant"], &root["$defs"]["request"]].contains(&part) {
        return;
    }
    if let Some(keys) = part["properties"].as_object() {
        let said = complaint(json!({ "?": 0 }));
        let known: BTreeSet<&str> = said.split('`').skip(3).step_by(2).collect();
        assert_eq!(known, keys.keys().map(String::as_str).collect(), "{}: {said}", at(json!("here")));
        assert_eq!(part["additionalProperties"], false, "{}", at(json!("here")));
        for (key, inner) in keys {
            assert!(resolved(root, inner)["description"].is_string(), "{key} is not explained");
            compare(root, inner, &|value| at(json!({ key: value })));
        }
    } else if let Some(values) = part["enum"].as_array().filter(|_| part["type"] == "string") {
        // Each message lists the values, with words between them.
        let said = complaint(json!("?"));
        let list = said.split_once("expected").or(said.split_once("write")).unwrap_or_else(|| panic!("{said}")).1;
        let words = list.split(" for ").next().unwrap().split(|c: char| !c.is_alphanumeric() && c != '-');
        let known: BTreeSet<&str> = words.filter(|word| !["", "one", "of", "or"].contains(word)).collect();
        assert_eq!(known, values.iter().filter_map(Value::as_str).collect(), "{said}");
    } else if part["items"].is_object() {
        compare(root, &part["items"], &|value| at(json!([value])));
    } else if part["additionalProperties"].is_object() {
        compare(root, &part["additionalProperties"], &|value| at(json!({ "name": value })));
    }
    let example = match part["type"].as_str() {
        Some("string") => json!(""),
        Some("integer") => json!(1),
        Some("boolean") => json!(true),
        Some("array") => json!([]),
        _ => json!({}),
    };
    let said = complaint(part.get("default").cloned().unwrap_or(example.clone()));
    assert!(part["type"].is_array() || !said.contains("invalid type"), "{}: {said}", at(example));
}

fn resolved<'a>(root: &'a Value, part: &'a Value) -> &'a Value {
    part["$ref"].as_str().map_or(part, |place| root.pointer(&place[1..]).unwrap())
}

fn another_validator() {
    let temblor = Temblor::new();
    temblor.run("new system store --folder . -- sleep 9").expect(0);
    let text = temblor.read("store.toml");
    let schema = text.lines().next().unwrap().strip_prefix("#:schema ").unwrap();
    temblor.write("wrong.toml", text.replace("faulty =", "fautly ="));
    let said = temblor.shell(&format!("check-jsonschema --schemafile {schema} store.toml wrong.toml")).expect(1).out;
    assert!(said.contains("wrong.toml::$.model") && !said.contains("store.toml"), "{said}");
}
