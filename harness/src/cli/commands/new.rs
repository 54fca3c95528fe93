//! `temblor new`: creates a node, or the description of a system, to start from.

mod compose;
mod launcher;
mod protocols;
mod s3;
mod suite;
mod system;

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::answer;
use crate::cli::args::{Language, NewArgs, NewNodeArgs, NewSystemArgs, NewWhat, NodeKind};
use crate::host::exit::{Exit, usage};
use crate::host::text::quoted_path;

/// The template for a node in one language.
struct Template {
    /// Files, and whether each is a program.
    files: &'static [(&'static str, &'static str, bool)],
    /// The build command; may be empty.
    build: &'static str,
    /// The program, relative to the folder.
    program: &'static str,
}

/// Eager reliable broadcast over stdin and stdout.
fn broadcast(language: Language) -> Template {
    match language {
        Language::Python => Template {
            files: &[("node.py", include_str!("../templates/python/node.py"), true)],
            build: "",
            program: "./node.py",
        },
        Language::Javascript => Template {
            files: &[("node.mjs", include_str!("../templates/javascript/node.mjs"), true)],
            build: "",
            program: "./node.mjs",
        },
        Language::Go => Template {
            files: &[
                ("go.mod", include_str!("../templates/go/go.mod"), false),
                ("main.go", include_str!("../templates/go/main.go"), false),
            ],
            build: "go build -o node .",
            program: "./node",
        },
        Language::Rust => Template {
            files: &[
                ("Cargo.toml", include_str!("../templates/rust/Cargo.toml.txt"), false),
                ("src/main.rs", include_str!("../templates/rust/src/main.rs"), false),
            ],
            build: "cargo build",
            program: "target/debug/node",
        },
    }
}

/// A key-value store. It is built and run like the broadcast node.
fn lin_kv(language: Language) -> Template {
    let files: &'static [(&'static str, &'static str, bool)] = match language {
        Language::Python => &[("kv.py", include_str!("../templates/python/kv.py"), true)],
        Language::Javascript => &[("kv.mjs", include_str!("../templates/javascript/kv.mjs"), true)],
        Language::Go => &[
            ("go.mod", include_str!("../templates/go/go.mod"), false),
            ("main.go", include_str!("../templates/go/kv.go"), false),
        ],
        Language::Rust => &[
            ("Cargo.toml", include_str!("../templates/rust/Cargo.toml.txt"), false),
            ("src/main.rs", include_str!("../templates/rust/src/kv.rs"), false),
        ],
    };
    let Template { build, program, .. } = broadcast(language);
    let program = match language {
        Language::Python => "./kv.py",
        Language::Javascript => "./kv.mjs",
        _ => program,
    };
    Template { files, build, program }
}

/// Raft's leader election.
fn election(language: Language) -> Template {
    let files: &'static [(&'static str, &'static str, bool)] = match language {
        Language::Python => &[("election.py", include_str!("../templates/python/election.py"), true)],
        Language::Javascript => &[("election.mjs", include_str!("../templates/javascript/election.mjs"), true)],
        Language::Go => &[
            ("go.mod", include_str!("../templates/go/go.mod"), false),
            ("main.go", include_str!("../templates/go/election.go"), false),
        ],
        Language::Rust => &[
            ("Cargo.toml", include_str!("../templates/rust/Cargo.toml.txt"), false),
            ("src/main.rs", include_str!("../templates/rust/src/election.rs"), false),
        ],
    };
    let Template { build, program, .. } = broadcast(language);
    let program = match language {
        Language::Python => "./election.py",
        Language::Javascript => "./election.mjs",
        _ => program,
    };
    Template { files, build, program }
}

/// Creates the files, and prints how to run them and what to do next.
pub(super) fn new(args: &NewArgs) -> Result<Exit> {
    match &args.what {
        NewWhat::Node(args) => match args.workload {
            NodeKind::Broadcast => node(args, &broadcast(args.lang), broadcast_instructions),
            NodeKind::LinKv => node(args, &lin_kv(args.lang), store_instructions),
            NodeKind::Election => node(args, &election(args.lang), election_instructions),
        },
        NewWhat::System(args) => match &**args {
            NewSystemArgs { load: Some(_), .. } => system::with_commands(args),
            NewSystemArgs { launch: Some(command), .. } => launcher::system(args, command),
            _ if !args.servers.is_empty() => suite::system(args),
            NewSystemArgs { library: true, .. } => system::library(args),
            NewSystemArgs { like: Some(bundled), .. } => system::copy_bundled(args, bundled),
            NewSystemArgs { from: Some(file), .. } => compose::system(args, file),
            NewSystemArgs { s3: Some(server), .. } => s3::system(args, server),
            _ if let Some(protocol) = args.protocol.chosen() => protocols::system(args, protocol),
            _ => system::system(args),
        },
    }
}

/// Writes the files of a node, and prints the instructions that `next_steps` builds.
fn node(args: &NewNodeArgs, template: &Template, next_steps: fn(&Path, &Template) -> String) -> Result<Exit> {
    let folder = args.folder.clone().unwrap_or_else(|| PathBuf::from("my-node"));
    let files =
        template.files.iter().map(|(name, text, is_program)| ((*name).to_owned(), (*text).to_owned(), *is_program));
    write_all(&folder, files.collect())?;
    answer(&next_steps(&folder, template))?;
    Ok(Exit::Clean)
}

/// Writes files, each with its text and whether it is a program; none if one of them already exists.
fn write_all(folder: &Path, files: Vec<(String, String, bool)>) -> Result<()> {
    if folder.exists() && !folder.is_dir() {
        return Err(usage(format!("{} is a file, not a directory; choose another path", folder.display())));
    }
    let taken = files.iter().map(|(name, ..)| folder.join(name)).find(|path| path.exists());
    if let Some(path) = taken {
        let why = format!("{} already exists and will not be overwritten; choose another directory", path.display());
        return Err(usage(why));
    }
    for (name, text, is_program) in files {
        let path = folder.join(name);
        write(&path, &text, is_program).with_context(|| format!("failed to write {}", path.display()))?;
    }
    Ok(())
}

fn write(path: &Path, text: &str, is_program: bool) -> Result<()> {
    use std::os::unix::fs::PermissionsExt;
    fs::create_dir_all(path.parent().expect("a file is in a folder"))?;
    fs::File::create_new(path)?.write_all(text.as_bytes())?;
    if is_program {
        fs::set_permissions(path, fs::Permissions::from_mode(0o755))?;
    }
    Ok(())
}

/// The instructions for a new broadcast node.
fn broadcast_instructions(folder: &Path, template: &Template) -> String {
    let build = if template.build.is_empty() { String::new() } else { format!("  {}\n", template.build) };
    let program = template.program;
    format!(
        "This node broadcasts messages reliably, even if the sender crashes.\n\n\
         Run it:\n  cd {}\n\
         {build}  temblor run eager --bin {program}\n\n\
         To see temblor catch a bug, remove the code that resends messages.\n\
         \x20 temblor run broadcast --bin {program} --nemesis loss,partition\n\
         \x20 temblor explain results/latest\n\n\
         To add FIFO order, number each sender's messages and hold back any that arrive\n\
         early. Then check the stronger guarantee:\n\
         \x20 temblor run fifo --bin {program}\n\n\
         In temblor's repository, node/WRITE-YOUR-OWN.md is a step-by-step guide, and\n\
         node/PROTOCOL.md is the protocol reference.\n",
        quoted_path(folder)
    )
}

fn store_instructions(folder: &Path, template: &Template) -> String {
    let build = if template.build.is_empty() { String::new() } else { format!("  {}\n", template.build) };
    let program = template.program;
    format!(
        "This key-value store is linearizable, but it is only available while its first\n\
         node is up.\n\n\
         Run it:\n  cd {}\n\
         {build}  temblor test -w lin-kv --bin {program} --nemesis partition\n\n\
         To see temblor catch a bug, let every node answer reads from its own copy.\n\
         To improve the store, let another node take over when the first one crashes.\n\
         That requires consensus; `temblor run kv` runs an example.\n",
        quoted_path(folder)
    )
}

fn election_instructions(folder: &Path, template: &Template) -> String {
    let build = if template.build.is_empty() { String::new() } else { format!("  {}\n", template.build) };
    let run = format!("temblor run election --bin {} --nemesis kill,partition", template.program);
    format!(
        "These nodes elect at most one leader per term, as in Raft. They keep their term\n\
         and their vote on disk.\n\n\
         Run it:\n  cd {}\n\
         {build}  {run}\n\n\
         To see temblor catch a bug, set `quorum` to 1 or make `save` do nothing.\n\
         {build}  {run} --runs 9\n\
         \x20 temblor explain results/latest\n\n\
         In temblor's repository, node/PROTOCOL.md lists the election events to report.\n",
        quoted_path(folder)
    )
}
