//! `temblor new system`: writes the starter files for testing the user's own system, which are a description, usually
//! an adapter, and a campaign file.
//!
//! Placeholders such as `%NAME%` are filled in here. Those such as `{here}`, the description's folder, stay for a run.

use std::path::{Path, PathBuf};

use anyhow::Result;

use super::{Template, write_all};
use crate::cli::args::{AdapterLanguage, NewSystemArgs};
use crate::cli::commands::{answer, schema};
use crate::host::exit::{Exit, usage};
use crate::host::paths::seen_from;
use crate::host::text::{quoted, suggested};
use crate::systems::daemons::{Description, bundled, files_of};

/// A file to create: its name, its text, and whether it is executable.
pub(super) type TemplateFile<'a> = (&'a str, &'a str, bool);

const DESCRIPTION_FILE: &str = "%NAME%.toml";
const CAMPAIGN_FILE: &str = "campaign.toml";
const SCHEMA_FILE: &str = "description.schema.json";
pub(super) const SYSTEM_CAMPAIGN: &str = include_str!("../../templates/system/campaign.toml");
const LIBRARY_CAMPAIGN: &str = include_str!("../../templates/library/campaign.toml");

/// The script that prints a node's own copy of the data (for `[replicas]`) and sends background requests, and its
/// helper. A store that is a library needs neither.
const REPLICA_FILES: &[TemplateFile<'_>] = &[
    ("%NAME%-replicas.py", include_str!("../../templates/system/own_copy.py"), true),
    ("replicas.py", include_str!("../../../../systems/replicas.py"), false),
];

/// The files that every kind of system gets, with these texts for the description and the campaign.
pub(super) fn common_files<'a>(description: &'a str, campaign: &'a str) -> [TemplateFile<'a>; 3] {
    [
        (DESCRIPTION_FILE, description, false),
        (CAMPAIGN_FILE, campaign, false),
        (SCHEMA_FILE, schema::DESCRIPTION, false),
    ]
}

/// The template of an adapter. Its first file is the one that the user has to complete.
pub(super) fn adapter(language: AdapterLanguage) -> Template {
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

/// Creates the files for a system that runs as a daemon, and prints what to do with them. With `test`, that command of
/// the user replaces the adapter.
pub(super) fn system(args: &NewSystemArgs) -> Result<Exit> {
    let test = args.test.as_deref();
    let NewSystemArgs { name, lang, command, .. } = args;
    let folder = target_folder(args);
    let (command, programs) = relocate_command(command, &folder)?;
    let Template { files, build, program } = adapter(*lang);
    let regressions = regressions_path(&folder)?;
    let description = format!("{name}.toml");
    if files.iter().any(|(file, ..)| *file == description) {
        return Err(usage(format!("the adapter needs the file {description}; give the system another name")));
    }

    let values = [
        ("%ADAPTER%", program.replace("%NAME%", name)),
        ("%NAME%", name.clone()),
        ("%REGRESSIONS%", regressions),
        ("%PROGRAMS%", toml_strings(&programs)),
        ("%COMMAND%", toml_strings(&command)),
        ("%PORT%", port(&command).unwrap_or(8080).to_string()),
        ("%NODES%", if is_cluster(&command) { "3" } else { "1" }.to_owned()),
        ("%FAULTS%", first_faults(&command).to_owned()),
    ];
    if let Some(test) = test {
        return with_test(&folder, &description, &command, test, &values);
    }
    let common = common_files(include_str!("../../templates/system/description.toml"), SYSTEM_CAMPAIGN);
    write_all(&folder, fill_files(&[&common, files, REPLICA_FILES].concat(), &values))?;

    let (source_file, ..) = files[0];
    let description = shell_word(&folder.join(description));
    let source = shell_word(&folder.join(fill_template(source_file, &values)));
    let campaign = shell_word(&folder.join(CAMPAIGN_FILE));
    let build = build_step(&folder, build);
    let faults = first_faults(&command);
    let nodes_hint = "This starts one node, because the command names no peers.\nFor a cluster, set `nodes`.\n\n";
    let nodes_hint = if is_cluster(&command) { "" } else { nodes_hint };
    answer(&format!(
        "Edit these two files to match your system:\n\
         \x20 {description}   how a node starts, and what the system promises\n\
         \x20 {source}   how each request reaches the system\n\n\
         {nodes_hint}Run the system first without faults, then with some:\n\
         {build}\x20 temblor run {description} --nemesis none\n\
         \x20 temblor run {description} --nemesis {faults}\n\n\
         Then search it for bugs, here or in CI:\n\
         \x20 temblor campaign {campaign}\n"
    ))?;
    Ok(Exit::Clean)
}

/// Creates the files for a store that is a library, which its adapter embeds.
pub(super) fn library(args: &NewSystemArgs) -> Result<Exit> {
    let NewSystemArgs { name, lang, .. } = args;
    let folder = target_folder(args);
    let Template { files, build, program } = adapter(*lang);
    let source = match lang {
        AdapterLanguage::Python => include_str!("../../templates/library/store.py"),
        AdapterLanguage::Rust => include_str!("../../templates/library/main.rs"),
        AdapterLanguage::Go => include_str!("../../templates/library/main.go"),
    };
    let values = [
        ("%ADAPTER%", program.replace("%NAME%", name)),
        ("%NAME%", name.clone()),
        ("%REGRESSIONS%", regressions_path(&folder)?),
    ];

    // The adapter is that of a daemon, with another main file and without the helpers for clients and transactions.
    let (source_file, _, is_executable) = files[0];
    let mut templates =
        common_files(include_str!("../../templates/library/description.toml"), LIBRARY_CAMPAIGN).to_vec();
    templates.push((source_file, source, is_executable));
    templates.extend(files[1..].iter().filter(|(file, ..)| !["clients.py", "transactions.py"].contains(file)));

    let texts = fill_files(&templates, &values);
    let description = format!("{name}.toml");
    if texts.iter().filter(|(file, ..)| *file == description).count() > 1 {
        return Err(usage(format!("the adapter needs the file {description}; give the system another name")));
    }
    write_all(&folder, texts)?;

    let description = shell_word(&folder.join(description));
    let source = shell_word(&folder.join(fill_template(source_file, &values)));
    let build = build_step(&folder, build);
    answer(&format!(
        "{source} contains a working example. Replace it with calls to your library.\n\n\
         Then test how it recovers from crashes:\n\
         {build}\x20 temblor explore {description}\n"
    ))?;
    Ok(Exit::Clean)
}

/// Creates the files for a store that shell commands initialize, load and check. Each command comes with its step.
pub(super) fn with_commands(args: &NewSystemArgs) -> Result<Exit> {
    let name = &args.name;
    let folder = target_folder(args);

    // Each step becomes a script, and a `[[test]]` that runs it.
    let mut tests = String::new();
    let mut files = Vec::new();
    let steps = [("init", "before", &args.init), ("load", "during", &args.load), ("check", "after", &args.check)];
    for (step, when, command) in steps {
        let Some(command) = command else { continue };
        tests += &format!(
            "\n[[test]]\nname = \"{step}\"\nwhen = \"{when}\"\non = \"node.first\"\ncommand = [\"{{here}}/{step}.sh\"]\n"
        );
        files.push((format!("{step}.sh"), step_script(&folder, command)?, true));
    }

    let values = [("%NAME%", name.clone()), ("%REGRESSIONS%", regressions_path(&folder)?)];
    let description = include_str!("../../templates/library/commands.toml").to_owned() + &tests;
    files.extend(fill_files(&common_files(&description, LIBRARY_CAMPAIGN), &values));
    write_all(&folder, files)?;

    let description = shell_word(&folder.join(format!("{name}.toml")));
    answer(&format!(
        "Record the workload and run your check on a sample of its crash states:\n  temblor explore {description}\n"
    ))?;
    Ok(Exit::Clean)
}

/// A script in `folder` that runs the user's command in the store's data directory.
fn step_script(folder: &Path, command: &str) -> Result<String> {
    // A relative path means nothing in the data directory, so a local program is found through `$PROJECT`.
    let project = shell_word(&seen_from(folder, Path::new("."))?);
    let program = command.split_whitespace().next().unwrap_or_default();
    let is_local = program.contains('/') && Path::new(program).is_relative() && Path::new(program).is_file();
    let command = format!("{}{}", if is_local { "\"$PROJECT\"/" } else { "" }, command.trim_start());
    Ok(format!("#!/bin/sh\nset -e\nexport PROJECT=\"${{0%/*}}\"/{project}\ncd \"$TEMBLOR_DATA_DIR\"\n{command}\n"))
}

/// Creates the files as a copy of the bundled system `bundled_name`.
pub(super) fn copy_bundled(args: &NewSystemArgs, bundled_name: &str) -> Result<Exit> {
    let name = &args.name;
    let folder = target_folder(args);
    let Some((_, description)) = bundled().find(|(name, _)| *name == bundled_name) else {
        let known = Vec::from_iter(bundled().map(|(name, _)| name));
        let suggestion = suggested(bundled_name, known.iter().copied());
        return Err(usage(format!("unknown system {bundled_name}{suggestion} (known: {})", known.join(", "))));
    };

    // Cut the campaign's template before its faults and length, because the system's own defaults suit it better.
    let campaign = SYSTEM_CAMPAIGN.split("# Each kind of fault").next().unwrap_or_default();
    let campaign = fill_template(campaign, &[("%NAME%", name.clone()), ("%REGRESSIONS%", regressions_path(&folder)?)]);
    let faults = Description::parse(description, None).map(|parsed| parsed.nemesis.join(",")).unwrap_or_default();

    let mut files = vec![
        (format!("{name}.toml"), format!("#:schema ./{SCHEMA_FILE}\n\n{description}"), false),
        (CAMPAIGN_FILE.to_owned(), format!("{campaign}faults = [\"none\", \"{faults}\"]\n"), false),
        (SCHEMA_FILE.to_owned(), schema::DESCRIPTION.to_owned(), false),
    ];
    files.extend(files_of(bundled_name).map(|(file, text)| (file.to_owned(), text.to_owned(), text.starts_with("#!"))));
    write_all(&folder, files)?;

    let path = shell_word(&folder.join(format!("{name}.toml")));
    answer(&format!(
        "{path} is a copy of {bundled_name}, with its adapter next to it. Edit them, then run:\n  temblor run {path}\n"
    ))?;
    Ok(Exit::Clean)
}

/// Creates the files for a system whose own test takes the place of an adapter.
fn with_test(
    folder: &Path,
    description: &str,
    command: &[String],
    test: &str,
    values: &[(&str, String)],
) -> Result<Exit> {
    let keys = test_keys(folder, test)?;
    // Without a known port, these lines are examples in comments.
    let ready = port(command).map_or_else(|| format!("# {}", ready_check(8080)), ready_check);
    let localhost = port(command).map_or("# localhost = [8080]".to_owned(), |port| format!("localhost = [{port}]"));
    let is_cluster = is_cluster(command);
    let test_values = [("%LOCALHOST%", format!("{localhost:<41}")), ("%TEST%", keys), ("%READY%", ready)];
    let values = [&test_values, values].concat();

    let common = common_files(include_str!("../../templates/system/tests.toml"), SYSTEM_CAMPAIGN);
    write_all(folder, fill_files(&[&common, REPLICA_FILES].concat(), &values))?;

    let description = shell_word(&folder.join(description));
    let ready_hint = if port(command).is_some() {
        ""
    } else {
        "\ntemblor found no port in your command, so add a `ready` check to that file."
    };
    answer(&format!(
        "Wrote {description}, which starts {} and runs your test.{ready_hint}\n\n\
         Run it first without faults, then search for bugs:\n\
         \x20 temblor run {description} --nemesis none\n\
         \x20 temblor run {description} --for 10m\n",
        if is_cluster { "3 nodes" } else { "one node" }
    ))?;
    Ok(Exit::Clean)
}

/// The line of a description that waits until a node accepts connections.
fn ready_check(port: u16) -> String {
    format!(r#"ready = ["bash", "-c", "exec 3<>/dev/tcp/{{address}}/{port}"]  # succeeds once the node is up"#)
}

pub(super) fn target_folder(args: &NewSystemArgs) -> PathBuf {
    args.folder.clone().unwrap_or_else(|| PathBuf::from(format!("{}-test", args.name)))
}

/// The path from `folder` to `./regressions`, where failures are saved, as a TOML string.
pub(super) fn regressions_path(folder: &Path) -> Result<String> {
    Ok(toml_strings(&[seen_from(folder, Path::new("regressions"))?.display().to_string()]))
}

/// The line of the instructions that builds the adapter; empty if it needs no build.
fn build_step(folder: &Path, build: &str) -> String {
    if build.is_empty() { String::new() } else { format!("  (cd {} && {build})\n", shell_word(folder)) }
}

/// The keys of a `[[test]]` that runs the user's command in the current folder, for a description in `folder`.
pub(super) fn test_keys(folder: &Path, test: &str) -> Result<String> {
    let (keys, variable) = test_keys_and_variable(folder, test)?;
    Ok(keys + &variable.map(|variable| format!("\nenvironment = {{ {variable} }}")).unwrap_or_default())
}

/// Like [`test_keys`], but returns the entry for `environment` separately. Only pytest needs one, to report its cases.
pub(super) fn test_keys_and_variable(folder: &Path, test: &str) -> Result<(String, Option<&'static str>)> {
    let words = split_command(test);
    let keys = format!(
        "name = \"suite\"\ncommand = [{}]\nfolder = {}\nlimit = \"5m\"",
        toml_strings(&words),
        toml_strings(&[relocate_path(folder, ".")?])
    );
    Ok((keys, test.contains("pytest").then_some("PYTEST_ADDOPTS = \"--junitxml={junit}\"")))
}

/// The words of a command line. Special characters and a leading assignment need a shell.
pub(super) fn split_command(command: &str) -> Vec<String> {
    let is_plain = command.chars().all(|c| c.is_alphanumeric() || " -_./:=,@+{}".contains(c));
    let words = Vec::from_iter(command.split_whitespace().map(str::to_owned));
    let needs_shell = !is_plain || words.first().is_none_or(|word| word.contains('='));
    if needs_shell { ["sh", "-c", command].map(str::to_owned).into() } else { words }
}

/// Replaces the placeholders in the names and texts of files.
pub(super) fn fill_files(files: &[TemplateFile<'_>], values: &[(&str, String)]) -> Vec<(String, String, bool)> {
    files
        .iter()
        .map(|(name, text, is_executable)| (fill_template(name, values), fill_template(text, values), *is_executable))
        .collect()
}

/// Replaces the placeholders of a template. The values are the user's text, so they are not searched again.
pub(super) fn fill_template(template: &str, values: &[(&str, String)]) -> String {
    let Some(((placeholder, value), others)) = values.split_first() else { return template.to_owned() };
    template.split(placeholder).map(|part| fill_template(part, others)).collect::<Vec<_>>().join(value)
}

/// A path as one word for a shell, which no program takes for an option.
pub(super) fn shell_word(path: &Path) -> String {
    let path = path.display().to_string();
    quoted(&if path.starts_with('-') { format!("./{path}") } else { path })
}

/// Rewrites the paths in a command for a description in `folder`, because a node starts in a directory of its own.
/// Returns the command, and the program and script that it runs.
pub(super) fn relocate_command(command: &[String], folder: &Path) -> Result<(Vec<String>, Vec<String>)> {
    let mut command = command.to_vec();
    let mut programs = Vec::new();
    if let Some(program) = command.first_mut() {
        if program.contains('/') {
            *program = relocate_path(folder, program)?;
        }
        programs.push(program.clone());
    }

    // An interpreter's first operand is its script: `python3 -u server.py`, `java -jar server.jar`.
    let operand = command.iter_mut().skip(1).find(|word| !word.starts_with('-'));
    if let Some(script) = operand.filter(|word| is_script(word)) {
        *script = relocate_path(folder, script)?;
        programs.push(script.clone());
    }
    Ok((command, programs))
}

/// Whether a word names a file, or a script that the user has yet to write.
fn is_script(word: &str) -> bool {
    const ENDINGS: [&str; 9] = [".py", ".js", ".mjs", ".ts", ".rb", ".pl", ".php", ".sh", ".jar"];
    let is_plain = !word.contains(['{', ' ', ':']);
    Path::new(word).is_file() || is_plain && ENDINGS.iter().any(|ending| word.ends_with(ending))
}

/// Rewrites a path from the command line for a description in `folder`. An absolute one stays as it is.
pub(super) fn relocate_path(folder: &Path, path: &str) -> Result<String> {
    if Path::new(path).is_absolute() {
        return Ok(path.to_owned());
    }
    Ok(format!("{{here}}/{}", seen_from(folder, Path::new(path))?.display()))
}

/// Whether a command has a placeholder for other nodes. Servers that don't know each other are no cluster.
fn is_cluster(command: &[String]) -> bool {
    command.iter().any(|word| ["{peers", "{others.", "{first."].iter().any(|list| word.contains(list)))
}

/// The faults to try first. A single node can't be partitioned.
fn first_faults(command: &[String]) -> &'static str {
    if is_cluster(command) { "partition,kill,pause" } else { "kill,pause" }
}

/// The first number in the command that can be a port.
pub(super) fn port(command: &[String]) -> Option<u16> {
    let words = command.iter().flat_map(|word| word.split([':', '=']));
    words.filter_map(|word| word.parse::<u16>().ok()).find(|port| *port >= 1024)
}

/// Words as a list in TOML, without its brackets.
pub(super) fn toml_strings(words: &[String]) -> String {
    let words: Vec<String> = words.iter().map(|word| toml::Value::from(word.as_str()).to_string()).collect();
    words.join(", ")
}
