//! `temblor new system --s3`: clients of an installed S3 server.

use std::path::{Path, PathBuf};

use anyhow::Result;

use super::system::{fill_template, shell_word, test_keys_and_variable, toml_strings};
use super::write_all;
use crate::cli::args::NewSystemArgs;
use crate::cli::commands::{answer, schema};
use crate::host::exit::Exit;
use crate::host::paths::seen_from;

/// The environment of a client.
const VARIABLES: &str = include_str!("../../templates/s3/variables.toml");

const FILES: &[(&str, &str, bool)] = &[
    ("%NAME%.toml", include_str!("../../templates/s3/description.toml"), false),
    ("bucket.py", include_str!("../../templates/s3/bucket.py"), true),
    ("campaign.toml", include_str!("../../templates/s3/campaign.toml"), false),
    ("description.schema.json", schema::DESCRIPTION, false),
];
const ADAPTER: &[(&str, &str, bool)] = &[
    ("%NAME%-adapter.py", include_str!("../../templates/s3/store.py"), true),
    ("adapter.py", include_str!("../../../../systems/adapter.py"), false),
];

/// Creates the files, and prints what to do with them.
pub(super) fn system(NewSystemArgs { name, folder, test, .. }: &NewSystemArgs, server: &str) -> Result<Exit> {
    let test = test.as_deref();
    let folder = folder.clone().unwrap_or_else(|| PathBuf::from(format!("{name}-test")));
    let server = match server {
        "seaweedfs" => include_str!("../../templates/s3/seaweedfs.toml"),
        _ => include_str!("../../templates/s3/minio.toml"),
    };
    let clients = match test {
        Some(test) => tests(&folder, test)?,
        None => include_str!("../../templates/s3/adapter.toml").replace("%NAME%", name) + VARIABLES,
    };
    let values = [
        ("%NAME%", name.clone()),
        ("%SERVER%", server.to_owned()),
        ("%CLIENTS%\n", clients),
        ("%REGRESSIONS%", toml_strings(&[seen_from(&folder, Path::new("regressions"))?.display().to_string()])),
    ];
    let fill = |text: &str| fill_template(text, &values);
    let files = FILES.iter().chain(ADAPTER.iter().filter(|_| test.is_none()));
    write_all(&folder, files.map(|(file, text, is_program)| (fill(file), fill(text), *is_program)).collect())?;
    let [description, source] = [FILES[0].0, ADAPTER[0].0].map(|file| shell_word(&folder.join(fill(file))));
    let advice = match test {
        Some(_) => "Your tests get the server from $AWS_ENDPOINT_URL and the bucket from $S3_BUCKET.".to_owned(),
        None => format!("{source} contains a working example. Replace it with calls to your library."),
    };
    answer(&format!(
        "{advice}\n\n\
         Run it first without faults, then inject faults into its S3 calls:\n\
         \x20 temblor run {description} --nemesis none\n\
         \x20 temblor run {description} --for 5m\n"
    ))?;
    Ok(Exit::Clean)
}

/// The entries that run a command before, during and after the faults.
fn tests(folder: &Path, test: &str) -> Result<String> {
    let (keys, variable_line) = test_keys_and_variable(folder, test)?;
    let variable_line = variable_line.map(|variable| format!("{variable}\n")).unwrap_or_default();
    let entries = [
        ("before", "a failure here is a setup error"),
        ("during", "the workload: a failure is a doubt, until `fail-on` or `may-fail` decides it"),
        ("after", "a failure here is a violation"),
    ];
    let entry = |(when, comment)| {
        format!(
            "\n{:<41} # {comment}\nwhen = \"{when}\"\n{keys}\n\n[test.environment]\n{variable_line}{VARIABLES}",
            "[[test]]"
        )
    };
    Ok(entries.map(entry).concat())
}
