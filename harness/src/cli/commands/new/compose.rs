//! `temblor new system --from`: the description of a system, from its Compose file (`harness/docs/compose.md`).
//!
//! Nothing is written until the result has been parsed as a description.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};

use super::system::{fill_template, shell_word, test_keys, toml_strings};
use super::write_all;
use crate::cli::args::NewSystemArgs;
use crate::cli::commands::{answer, schema};
use crate::host::exit::{Exit, usage};
use crate::host::paths::seen_from;
use crate::host::text::{counted, suggested};
use crate::systems::compose::checks::Workload;
use crate::systems::compose::host_files::{COPIES, HostFiles};
use crate::systems::compose::notes::Notes;
use crate::systems::compose::project::Project;
use crate::systems::compose::{Translation, parse, resolve, texts, translate};
use crate::systems::daemons::Description;

const CAMPAIGN: &str = include_str!("../../templates/system/campaign.toml");

/// Creates the files, and prints what was guessed or dropped.
pub(super) fn system(args: &NewSystemArgs, from: &Path) -> Result<Exit> {
    let name = &args.name;
    let folder = args.folder.clone().unwrap_or_else(|| PathBuf::from(format!("{name}-test")));
    let mut notes = Notes::default();
    let resolved = resolve::resolved(from, &args.env, &mut notes)?;
    let mut host_files = HostFiles::new(from, &folder)?;
    let refused = |why: String| usage(format!("{}: {why}", texts::one_line(&from.display().to_string())));
    let project = parse::read(resolved).map_err(|why| refused(texts::one_line(&why)))?;

    let workload = match args.test.as_deref() {
        None => Workload::Checks,
        Some(test) if project.service(test).is_some() => Workload::Service(test.to_owned()),
        Some(test) => {
            check_command(test, &project).map_err(refused)?;
            Workload::Command(test_keys(&folder, test)?)
        }
    };

    let translation = translate(name, project, &workload, &mut host_files, notes);
    let translation = translation.map_err(|why| refused(texts::one_line(&why)))?;
    if let Err(mistake) = Description::parse(&translation.text, None) {
        let excerpt = mistake.span.and_then(|span| translation.text.get(span)).unwrap_or_default();
        let why = texts::one_line(&format!("{} (at `{excerpt}`)", mistake.message));
        return Err(refused(format!("the generated description is not valid: {why}")));
    }

    write(name, &folder, &translation, &host_files)?;
    answer(&report(&shell_word(&folder.join(format!("{name}.toml"))), &translation))?;
    Ok(Exit::Clean)
}

/// Rejects a single word that is not a program, since the user probably meant a service.
fn check_command(test: &str, project: &Project) -> Result<(), String> {
    let is_word = test.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    if !is_word || crate::host::programs::find(test).is_some() {
        return Ok(());
    }
    let suggestion = suggested(test, project.services.iter().map(|service| &*service.name));
    Err(texts::one_line(&format!("--test {test} is neither a service in this file nor a program in PATH{suggestion}")))
}

/// Writes all files, or none.
fn write(name: &str, folder: &Path, translation: &Translation, host_files: &HostFiles) -> Result<()> {
    let regressions = toml_strings(&[seen_from(folder, Path::new("regressions"))?.display().to_string()]);
    let campaign = fill_template(CAMPAIGN, &[("%NAME%", name.to_owned()), ("%REGRESSIONS%", regressions)]);
    let files = [
        (format!("{name}.toml"), translation.text.clone(), false),
        ("campaign.toml".to_owned(), campaign, false),
        ("description.schema.json".to_owned(), schema::DESCRIPTION.to_owned(), false),
    ];
    let copies = folder.join(COPIES);
    if host_files.has_copies() && copies.symlink_metadata().is_ok() {
        let why = format!("{} already exists and will not be overwritten; choose another directory", copies.display());
        return Err(usage(why));
    }

    let folder_existed = folder.exists();
    write_all(folder, files.to_vec())?;
    host_files.copy(&copies).map_err(|why| {
        // The first failure is the one to report.
        let _ = fs::remove_dir_all(if folder_existed { &copies } else { folder });
        files.iter().for_each(|(file, ..)| drop(fs::remove_file(folder.join(file))));
        anyhow!(texts::one_line(&why))
    })
}

fn report(description: &str, Translation { sizes, notes, .. }: &Translation) -> String {
    let roles = Vec::from_iter(sizes.iter().map(|(role, size)| format!("{role} ({})", counted(size, "node", "nodes"))));
    format!(
        "Wrote {description} with {}.\n\n\
         {}Run it first without faults, then search for bugs:\n\
         \x20 temblor run {description} --nemesis none\n\
         \x20 temblor run {description} --for 10m\n",
        roles.join(", "),
        notes.printed()
    )
}
