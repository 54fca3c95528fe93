//! `temblor explore` on `store.py`, which plants its damage in the crash states with one particular number of writes.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Result, bail};

use super::damage::Damage;

/// The time of one exploration. It ends earlier if it finds the damage.
const TIME: &str = "20s";
const WORKLOADS: [(&str, &str); 3] = [
    ("batches", r#"["batches-survive", "batches-atomic", "deletes-stay"]"#),
    ("lin-kv", r#"["linearizable"]"#),
    ("appends", r#"["reads-complete", "reads-repeat-nothing"]"#),
];

/// Prints in how many of so many explorations each damage was found.
pub(crate) fn measure(seeds: u64) -> Result<()> {
    super::print_header(&format!("found in {TIME} of explore"), &Damage::ALL.map(Damage::name));
    for (workload, promises) in WORKLOADS {
        let mut cells = Vec::new();
        for damage in Damage::ALL {
            if (workload, damage) == ("appends", Damage::DeleteUndone) {
                cells.push("-".to_owned());
                continue;
            }
            let mut found = 0;
            for seed in 1..=seeds {
                found += u64::from(finds(workload, promises, damage, seed)?);
            }
            cells.push(format!("{found} of {seeds}"));
        }
        println!("| {workload} | {} |", cells.join(" | "));
    }
    Ok(())
}

fn finds(workload: &str, promises: &str, damage: Damage, seed: u64) -> Result<bool> {
    let (folder, harness) = (tempfile::tempdir()?, Path::new(env!("CARGO_MANIFEST_DIR")));
    fs::copy(harness.join("benches/sensitivity/store.py"), folder.path().join("store.py"))?;
    fs::copy(harness.join("systems/adapter.py"), folder.path().join("adapter.py"))?;
    let writes = 4 + seed * 5 % 8;
    let supports = if workload == "lin-kv" { "['delete']" } else { "[]" };
    let description = format!(
        "format = 1\nabout = 'a store'\nnodes = 1\nsurvives = ['power-failure']\npromises.{workload} = {promises}\n\
         model = {{ settle = '1s', patience = '100ms' }}\n[adapter]\nasks = ['{workload}']\nsupports = {supports}\n\
         command = ['python3', '-S', '{{here}}/store.py', '{}', '{writes}']",
        damage.name()
    );
    fs::write(folder.path().join("store.toml"), description)?;
    let mut command = Command::new(env!("CARGO_BIN_EXE_temblor"));
    command.args(["explore", "store.toml", "--fail-fast", "--for", TIME, "--seed", &seed.to_string()]);
    let output = command.current_dir(folder.path()).stdin(Stdio::null()).output()?;
    match output.status.code() {
        Some(0) => Ok(false),
        Some(1) => Ok(true),
        _ => bail!("explore had no verdict: {}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat())),
    }
}
