//! `temblor new system`: the description of a system, its adapter and a campaign, from the command that starts a daemon.

use std::path::{Path, PathBuf};

use anyhow::Result;

use super::{Template, write_all};
use crate::cli::commands::{answer, schema};
use crate::cli::{AdapterLanguage, NewSystemArgs};
use crate::host::exit::{Exit, usage};
use crate::host::paths::seen_from;
use crate::host::text::{quoted, suggested};
use crate::systems::daemons::{Description, bundled, files_of};

/// The files that don't depend on the adapter's language.
const FILES: &[(&str, &str, bool)] = &[
    ("%NAME%.toml", include_str!("../../templates/system/description.toml"), false),
    ("campaign.toml", include_str!("../../templates/system/campaign.toml"), false),
    ("description.schema.json", schema::DESCRIPTION, false),
];

/// The script for `[replicas]` and background requests, and its library. A store that is a library has no use for them.
const REPLICA_FILES: &[(&str, &str, bool)] = &[
    ("%NAME%-replicas.py", include_str!("../../templates/system/own_copy.py"), true),
    ("replicas.py", include_str!("../../../../systems/replicas.py"), false),
];

/// An adapter. The first file is the one to complete.
fn adapter(language: AdapterLanguage) -> Template {
    match language {
        AdapterLanguage::Python => Template {
            files: &[
                // No import can match a name with a hyphen, so this file hides no library.
                ("%NAME%-adapter.py", include_str!("../../templates/system/adapter.py"), true),
                ("adapter.py", include_str!("../../../../systems/adapter.py"), false),
                ("clients.py", include_str!("../../../../systems/clients.py"), false),
                ("transactions.py", include_str!("../../../../systems/transactions.py"), false),
            ],
            build: "",
            program: "%NAME%-adapter.py",
        },
        AdapterLanguage::Go => Template {
            files: &[
                ("main.go", include_str!("../../templates/system/main.go"), false),
                ("adapter.go", include_str!("../../../../systems/adapter.go"), false),
                ("go.mod", "module adapter\n\ngo 1.19\n", false),
            ],
            build: "go build -o adapter .",
            program: "adapter",
        },
        AdapterLanguage::Rust => Template {
            files: &[
                ("src/main.rs", include_str!("../../templates/system/main.rs"), false),
                ("src/adapter.rs", include_str!("../../../../systems/adapter.rs"), false),
                ("Cargo.toml", include_str!("../../templates/system/Cargo.toml.txt"), false),
            ],
            build: "cargo build",
            program: "target/debug/adapter",
        },
    }
}

/// Creates the files, and prints what to do with them.
pub fn system(args: &NewSystemArgs, test: Option<&str>) -> Result<Exit> {
    let NewSystemArgs { name, lang, folder, command } = args;
    let folder = folder.clone().unwrap_or_else(|| PathBuf::from(format!("{name}-test")));
    let (command, programs) = placed(command, &folder)?;
    let Template { files, build, program } = adapter(*lang);
    let regressions = seen_from(&folder, Path::new("regressions"))?.display().to_string();
    let description = format!("{name}.toml");
    if files.iter().any(|(file, ..)| *file == description) {
        return Err(usage(format!("the adapter needs the file {description}; give the system another name")));
    }
    let values = [
        ("%ADAPTER%", program.replace("%NAME%", name)),
        ("%NAME%", name.clone()),
        ("%REGRESSIONS%", list(&[regressions])),
        ("%PROGRAMS%", list(&programs)),
        ("%COMMAND%", list(&command)),
        ("%PORT%", port(&command).unwrap_or(8080).to_string()),
    ];
    if let Some(test) = test {
        return with_test(&folder, &description, (&command, test), &values);
    }
    let fill = |text: &str| filled(text, &values);
    let texts = FILES
        .iter()
        .chain(files)
        .chain(REPLICA_FILES)
        .map(|(name, text, is_program)| (fill(name), fill(text), *is_program));
    write_all(&folder, texts.collect())?;
    let [description, source, campaign] =
        [&description, &fill(files[0].0), "campaign.toml"].map(|file| argument(&folder.join(file)));
    let build = if build.is_empty() { String::new() } else { format!("  (cd {} && {build})\n", argument(&folder)) };
    let nodes = "This starts three nodes. For a standalone server, add `nodes = 1` below `about`.\n\n";
    let nodes = if is_cluster(&command) { "" } else { nodes };
    answer(&format!(
        "Edit these two files to match your system:\n\
         \x20 {description}   how a node starts, and what the system promises\n\
         \x20 {source}   how each request reaches the system\n\n\
         {nodes}Run the system first without faults, then with some:\n\
         {build}\x20 temblor run {description} --nemesis none\n\
         \x20 temblor run {description} --nemesis partition,kill,pause\n\n\
         Then search it for bugs, here or in CI:\n\
         \x20 temblor campaign {campaign}\n"
    ))?;
    Ok(Exit::Clean)
}

/// The same for a store that is a library.
pub fn library(NewSystemArgs { name, lang, folder, .. }: &NewSystemArgs) -> Result<Exit> {
    let folder = folder.clone().unwrap_or_else(|| PathBuf::from(format!("{name}-test")));
    let Template { files, build, program } = adapter(*lang);
    let source = match lang {
        AdapterLanguage::Python => include_str!("../../templates/library/store.py"),
        AdapterLanguage::Rust => include_str!("../../templates/library/main.rs"),
        AdapterLanguage::Go => include_str!("../../templates/library/main.go"),
    };
    let regressions = list(&[seen_from(&folder, Path::new("regressions"))?.display().to_string()]);
    let values =
        [("%ADAPTER%", program.replace("%NAME%", name)), ("%NAME%", name.clone()), ("%REGRESSIONS%", regressions)];
    let own = [
        (FILES[0].0, include_str!("../../templates/library/description.toml"), false),
        (FILES[1].0, include_str!("../../templates/library/campaign.toml"), false),
        FILES[2],
        (files[0].0, source, files[0].2),
    ];
    let shared = files[1..].iter().filter(|(file, ..)| !["clients.py", "transactions.py"].contains(file));
    let texts = own
        .iter()
        .chain(shared)
        .map(|(file, text, is_program)| (filled(file, &values), filled(text, &values), *is_program));
    let texts = Vec::from_iter(texts);
    if texts[1..].iter().any(|(file, ..)| *file == texts[0].0) {
        return Err(usage(format!("the adapter needs the file {}; give the system another name", texts[0].0)));
    }
    let [description, source] = [0, 3].map(|at| argument(&folder.join(&texts[at].0)));
    write_all(&folder, texts)?;
    let build = if build.is_empty() { String::new() } else { format!("  (cd {} && {build})\n", argument(&folder)) };
    answer(&format!(
        "{source} contains a working example. Replace it with calls to your library.\n\n\
         Then test how it recovers from crashes:\n\
         {build}\x20 temblor explore {description}\n"
    ))?;
    Ok(Exit::Clean)
}

/// The same for a store that is loaded and checked by these shell commands.
pub(super) fn of_commands(
    NewSystemArgs { name, folder, .. }: &NewSystemArgs,
    commands: &[(&str, String)],
) -> Result<Exit> {
    let folder = folder.clone().unwrap_or_else(|| PathBuf::from(format!("{name}-test")));
    let (mut tests, mut files) = (String::new(), Vec::new());
    for (step, command) in commands {
        let when = match *step {
            "init" => "before",
            "load" => "during",
            _ => "after",
        };
        tests += &format!(
            "\n[[test]]\nname = \"{step}\"\nwhen = \"{when}\"\non = \"node.first\"\ncommand = [\"{{here}}/{step}.sh\"]\n"
        );
        // It runs in the data directory, where a path that was typed here means nothing.
        let (program, project) =
            (command.split_whitespace().next().unwrap_or_default(), argument(&seen_from(&folder, Path::new("."))?));
        let is_local = program.contains('/') && Path::new(program).is_relative() && Path::new(program).is_file();
        let command = format!("{}{}", if is_local { "\"$PROJECT\"/" } else { "" }, command.trim_start());
        let script =
            format!("#!/bin/sh\nset -e\nexport PROJECT=\"${{0%/*}}\"/{project}\ncd \"$TEMBLOR_DATA_DIR\"\n{command}\n");
        files.push((format!("{step}.sh"), script, true));
    }
    let regressions = list(&[seen_from(&folder, Path::new("regressions"))?.display().to_string()]);
    let values = [("%NAME%", name.clone()), ("%REGRESSIONS%", regressions)];
    let texts = [
        include_str!("../../templates/library/commands.toml").to_owned() + &tests,
        include_str!("../../templates/library/campaign.toml").to_owned(),
        FILES[2].1.to_owned(),
    ];
    files.extend(
        FILES.iter().zip(texts).map(|((file, ..), text)| (filled(file, &values), filled(&text, &values), false)),
    );
    write_all(&folder, files)?;
    let description = argument(&folder.join(format!("{name}.toml")));
    answer(&format!(
        "Record the workload and run your check on a sample of its crash states:\n  temblor explore {description}\n"
    ))?;
    Ok(Exit::Clean)
}

/// The same as a copy of a bundled system.
pub(super) fn like(NewSystemArgs { name, folder, .. }: &NewSystemArgs, model: &str) -> Result<Exit> {
    let folder = folder.clone().unwrap_or_else(|| PathBuf::from(format!("{name}-test")));
    let names = || bundled().map(|(name, _)| name);
    let Some((_, description)) = bundled().find(|(name, _)| *name == model) else {
        let (meant, known) = (suggested(model, names()), Vec::from_iter(names()).join(", "));
        return Err(usage(format!("unknown system {model}{meant} (known: {known})")));
    };
    // Its own default faults and length suit it better than those of the template.
    let campaign = FILES[1].1.split("# Each kind of fault").next().unwrap_or_default();
    let regressions = list(&[seen_from(&folder, Path::new("regressions"))?.display().to_string()]);
    let campaign = filled(campaign, &[("%NAME%", name.clone()), ("%REGRESSIONS%", regressions)]);
    let faults = Description::parse(description, None).map(|its| its.nemesis.join(",")).unwrap_or_default();
    let mut files = vec![
        (format!("{name}.toml"), format!("#:schema ./{}\n\n{description}", FILES[2].0), false),
        (FILES[1].0.to_owned(), format!("{campaign}faults = [\"none\", \"{faults}\"]\n"), false),
        (FILES[2].0.to_owned(), FILES[2].1.to_owned(), false),
    ];
    files.extend(files_of(model).map(|(file, text)| (file.to_owned(), text.to_owned(), text.starts_with("#!"))));
    write_all(&folder, files)?;
    let path = argument(&folder.join(format!("{name}.toml")));
    answer(&format!(
        "{path} is a copy of {model}, with its adapter next to it. Edit them, then run:\n  temblor run {path}\n"
    ))?;
    Ok(Exit::Clean)
}

/// The same for a system whose own test takes the place of an adapter.
fn with_test(
    folder: &Path,
    description: &str,
    (command, test): (&[String], &str),
    values: &[(&str, String)],
) -> Result<Exit> {
    let keys = test_keys(folder, test)?;
    let ready = |port| {
        format!(r#"ready = ["bash", "-c", "exec 3<>/dev/tcp/{{address}}/{port}"]  # succeeds once the node is up"#)
    };
    let ready = port(command).map_or_else(|| format!("# {}", ready(8080)), ready);
    let localhost = port(command).map_or("# localhost = [8080]".to_owned(), |port| format!("localhost = [{port}]"));
    let is_cluster = is_cluster(command);
    let own = [
        ("%LOCALHOST%", format!("{localhost:<41}")),
        ("%TEST%", keys),
        ("%READY%", ready),
        ("%NODES%", if is_cluster { "3" } else { "1" }.to_owned()),
    ];
    let values = [&own, values].concat();
    let text = |(name, text, is_program): &(&str, &str, bool)| {
        let text = if *name == FILES[0].0 { include_str!("../../templates/system/tests.toml") } else { text };
        // Nothing can part a node from itself.
        let text =
            if is_cluster { text.to_owned() } else { text.replace("\"partition\", ", "").replace("partition,", "") };
        (filled(name, &values), filled(&text, &values), *is_program)
    };
    write_all(folder, FILES.iter().chain(REPLICA_FILES).map(text).collect())?;
    let description = argument(&folder.join(description));
    let lacks = if port(command).is_some() {
        ""
    } else {
        "\ntemblor found no port in your command, so add a `ready` check to that file."
    };
    answer(&format!(
        "Wrote {description}, which starts {} and runs your test.{lacks}\n\n\
         Run it first without faults, then search for bugs:\n\
         \x20 temblor run {description} --nemesis none\n\
         \x20 temblor run {description} --for 10m\n",
        if is_cluster { "3 nodes" } else { "one node" }
    ))?;
    Ok(Exit::Clean)
}

/// The keys of a `[[test]]` that runs a command which was typed here, for a description in `folder`.
pub(super) fn test_keys(folder: &Path, test: &str) -> Result<String> {
    let (keys, variable) = test_keys_and_variable(folder, test)?;
    Ok(keys + &variable.map(|variable| format!("\nenvironment = {{ {variable} }}")).unwrap_or_default())
}

/// The same without `environment`, and the entry that this needs.
pub(super) fn test_keys_and_variable(folder: &Path, test: &str) -> Result<(String, Option<&'static str>)> {
    let is_plain = |c: char| c.is_alphanumeric() || " -_./:=,@+{}".contains(c);
    let words = Vec::from_iter(test.split_whitespace().map(str::to_owned));
    let needs_shell = !test.chars().all(is_plain) || words.first().is_none_or(|word| word.contains('='));
    let words = if needs_shell { ["sh", "-c", test].map(str::to_owned).into() } else { words };
    let keys = format!(
        "name = \"suite\"\ncommand = [{}]\nfolder = {}\nlimit = \"5m\"",
        list(&words),
        list(&[placed_in(folder, ".")?])
    );
    Ok((keys, test.contains("pytest").then_some("PYTEST_ADDOPTS = \"--junitxml={junit}\"")))
}

/// Replaces the placeholders of a template. The values are the user's text, so they are not searched again.
pub(super) fn filled(template: &str, values: &[(&str, String)]) -> String {
    let Some(((placeholder, value), others)) = values.split_first() else { return template.to_owned() };
    template.split(placeholder).map(|part| filled(part, others)).collect::<Vec<_>>().join(value)
}

/// A path as one word for a shell, which no program takes for an option.
pub(super) fn argument(path: &Path) -> String {
    let path = path.display().to_string();
    quoted(&if path.starts_with('-') { format!("./{path}") } else { path })
}

/// The command as a node has to start it, in a folder of its own, and the programs and scripts in it.
pub(super) fn placed(command: &[String], folder: &Path) -> Result<(Vec<String>, Vec<String>)> {
    let mut command = command.to_vec();
    let mut programs = Vec::new();
    if let Some(program) = command.first_mut() {
        if program.contains('/') {
            *program = placed_in(folder, program)?;
        }
        programs.push(program.clone());
    }
    // What an interpreter runs: `python3 -u server.py`, `java -jar server.jar`.
    let script =
        command.iter_mut().skip(1).find(|word| !word.starts_with('-')).filter(|word| Path::new(word).is_file());
    if let Some(script) = script {
        *script = placed_in(folder, script)?;
        programs.push(script.clone());
    }
    Ok((command, programs))
}

/// A path that was typed here, for a description in `folder`. An absolute one stays as it is.
fn placed_in(folder: &Path, path: &str) -> Result<String> {
    let is_absolute = Path::new(path).is_absolute();
    Ok(if is_absolute {
        path.to_owned()
    } else {
        format!("{{here}}/{}", seen_from(folder, Path::new(path))?.display())
    })
}

/// Servers that don't know each other are no cluster.
fn is_cluster(command: &[String]) -> bool {
    command.iter().any(|word| ["{peers", "{others.", "{first."].iter().any(|list| word.contains(list)))
}

/// The first number in the command that can be a port.
pub(super) fn port(command: &[String]) -> Option<u16> {
    let words = command.iter().flat_map(|word| word.split([':', '=']));
    words.filter_map(|word| word.parse::<u16>().ok()).find(|port| *port >= 1024)
}

/// Words as a list in TOML, without its brackets.
pub(super) fn list(words: &[String]) -> String {
    let words: Vec<String> = words.iter().map(|word| toml::Value::from(word.as_str()).to_string()).collect();
    words.join(", ")
}
