//! `temblor new system`: the description of a system, its adapter and a campaign, from the command that starts a daemon.

use std::path::{Path, PathBuf};

use anyhow::Result;

use super::{Template, write_all};
use crate::cli::{AdapterLanguage, NewSystemArgs};
use crate::commands::answer;
use crate::exit::Exit;
use crate::paths::seen_from;

/// The files that don't depend on the adapter's language.
const FILES: &[(&str, &str, bool)] = &[
    ("%NAME%.toml", include_str!("../../templates/system/description.toml"), false),
    ("campaign.toml", include_str!("../../templates/system/campaign.toml"), false),
];

/// An adapter. The first file is the one to complete.
fn adapter(language: AdapterLanguage) -> Template {
    match language {
        AdapterLanguage::Python => Template {
            files: &[
                ("%NAME%.py", include_str!("../../templates/system/adapter.py"), true),
                ("adapter.py", include_str!("../../../systems/adapter.py"), false),
            ],
            build: "",
            program: "%NAME%.py",
        },
        AdapterLanguage::Go => Template {
            files: &[
                ("main.go", include_str!("../../templates/system/main.go"), false),
                ("adapter.go", include_str!("../../../systems/adapter.go"), false),
                ("go.mod", "module adapter\n\ngo 1.19\n", false),
            ],
            build: "go build -o adapter .",
            program: "adapter",
        },
        AdapterLanguage::Rust => Template {
            files: &[
                ("src/main.rs", include_str!("../../templates/system/main.rs"), false),
                ("src/adapter.rs", include_str!("../../../systems/adapter.rs"), false),
                ("Cargo.toml", include_str!("../../templates/system/Cargo.toml.txt"), false),
            ],
            build: "cargo build",
            program: "target/debug/adapter",
        },
    }
}

/// Creates the files, and prints what to do with them.
pub fn system(args: &NewSystemArgs) -> Result<Exit> {
    let NewSystemArgs { name, lang, folder, command } = args;
    let folder = folder.clone().unwrap_or_else(|| PathBuf::from(format!("{name}-test")));
    let (command, programs) = placed(command, &folder)?;
    let Template { files, build, program } = adapter(*lang);
    let regressions = seen_from(&folder, Path::new("regressions"))?.display().to_string();
    let fill = |text: &str| {
        text.replace("%ADAPTER%", program)
            .replace("%NAME%", name)
            .replace("%REGRESSIONS%", &list(std::slice::from_ref(&regressions)))
            .replace("%PROGRAMS%", &list(&programs))
            .replace("%COMMAND%", &list(&command))
            .replace("%PORT%", &port(&command).to_string())
    };
    let filled = FILES.iter().chain(files).map(|(name, text, is_program)| (fill(name), fill(text), *is_program));
    write_all(&folder, filled.collect())?;
    let (shown, source) = (folder.display(), fill(files[0].0));
    let build = if build.is_empty() { String::new() } else { format!("  (cd {shown} && {build})\n") };
    answer(&format!(
        "Complete a few lines in each of these two files:\n\
         \x20 {shown}/{name}.toml   how a node starts, and what the system promises\n\
         \x20 {shown}/{source}   how each request reaches the system\n\
         \n\
         Run the system first without faults, then with some:\n{build}\
         \x20 temblor run {shown}/{name}.toml --nemesis none\n\
         \x20 temblor run {shown}/{name}.toml --nemesis partition,kill,pause\n\
         \n\
         Then run it many times, here or in CI:\n\
         \x20 temblor campaign {shown}/campaign.toml\n"
    ))?;
    Ok(Exit::Clean)
}

/// The command as a node has to start it, in a folder of its own, and the programs and scripts in it.
fn placed(command: &[String], folder: &Path) -> Result<(Vec<String>, Vec<String>)> {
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

/// The first number in the command that can be a port.
fn port(command: &[String]) -> u16 {
    let words = command.iter().flat_map(|word| word.split([':', '=']));
    words.filter_map(|word| word.parse::<u16>().ok()).find(|port| *port >= 1024).unwrap_or(8080)
}

/// Words as a list in TOML, without its brackets.
fn list(words: &[String]) -> String {
    let words: Vec<String> = words.iter().map(|word| toml::Value::from(word.as_str()).to_string()).collect();
    words.join(", ")
}
