//! Finds the project of a campaign that has been moved together with it, as to another CI runner.

use std::path::{Path, PathBuf};

use serde_json::Value;

use super::folder::{CampaignFolder, Invocation};
use crate::host::files::read_within;
use crate::host::paths::normalized;
use crate::host::terminal::note;

/// The old and the new path of the folder that holds both the project and the campaign.
struct Move {
    from: PathBuf,
    to: PathBuf,
}

/// The campaign file and the settings with the current paths; `None` if the project has not moved.
pub(crate) fn relocated(folder: &CampaignFolder, text: &str, invocation: &Invocation) -> Option<(String, Invocation)> {
    let working_dir = std::env::current_dir().ok()?;
    let current_path = folder.path().canonicalize().ok()?;
    let base = normalized(&invocation.base);
    let moved = Move::of(&base, &former_path(&current_path, invocation, &working_dir)?, &current_path)?;

    // If the old project is still there, the folder in which the user works says which copy is meant.
    let is_in_copy = working_dir.starts_with(&moved.to)
        && (!working_dir.starts_with(&moved.from) || moved.to.starts_with(&moved.from));
    if base.exists() && !is_in_copy {
        let old = moved.from.display();
        let new = moved.to.display();
        note(&format!(
            "using the project in {old}, where this campaign began; for the one in {new}, resume from there"
        ));
        return None;
    }

    let mut file = toml::Value::Table(text.parse().ok()?);
    let has_changed = moved.rewrite(&mut file);
    let text = if has_changed { toml::to_string(&file).ok()? } else { text.to_owned() };
    let regressions = moved.apply(&normalized(&invocation.regressions));
    let invocation = Invocation { base: moved.apply(&base), regressions, ..invocation.clone() };

    // The results may have been copied without the project.
    let is_usable = !base.exists() || CampaignFolder::define(&text, &invocation).is_ok();
    let used = if is_usable { &moved.to } else { &moved.from };
    note(&format!("this campaign has moved; using the project in {}", used.display()));
    is_usable.then_some((text, invocation))
}

/// Where the campaign in the folder `current_path` was when it began.
fn former_path(current_path: &Path, invocation: &Invocation, working_dir: &Path) -> Option<PathBuf> {
    let recorded: Value = serde_json::from_str(&read_within(current_path, "invocation.json").ok()?).ok()?;
    if let Some(path) = recorded["folder"].as_str() {
        return Some(PathBuf::from(path));
    }

    // Earlier releases did not record that. A search keeps its regressions beside its folder.
    if invocation.regressions.extension().is_some_and(|extension| extension == "regressions") {
        return Some(normalized(&invocation.regressions).with_file_name(current_path.file_name()?));
    }
    if invocation.base.exists() {
        return None;
    }
    Some(normalized(&invocation.base).join(current_path.strip_prefix(working_dir).ok()?))
}

impl Move {
    /// The move that takes a campaign from its former path to its current one, and its project at `base` with it.
    fn of(base: &Path, former: &Path, current_path: &Path) -> Option<Self> {
        // `from` is the nearest folder that held both. The campaign must still have the same path below the new one.
        let from = former.ancestors().find(|ancestor| base.starts_with(ancestor))?;
        let within = former.strip_prefix(from).ok()?;
        let to = current_path.ancestors().nth(within.iter().count())?;

        let has_moved = current_path.ends_with(within) && from != to && from.parent().is_some();
        has_moved.then(|| Self { from: from.to_owned(), to: to.to_owned() })
    }

    /// The new place of a path, if it was in the moved folder.
    fn apply(&self, path: &Path) -> PathBuf {
        match path.strip_prefix(&self.from) {
            Ok(within) => self.to.iter().chain(within).collect(),
            Err(_) => path.to_owned(),
        }
    }

    /// Moves the absolute paths in a campaign file. Returns whether it has any.
    fn rewrite(&self, value: &mut toml::Value) -> bool {
        let children = match value {
            toml::Value::String(text) if Path::new(text).starts_with(&self.from) => {
                *text = self.apply(Path::new(text)).to_string_lossy().into_owned();
                return true;
            }
            toml::Value::Array(values) => Vec::from_iter(values.iter_mut()),
            toml::Value::Table(table) => table.iter_mut().map(|(_, value)| value).collect(),
            _ => Vec::new(),
        };

        let mut has_changed = false;
        for child in children {
            has_changed |= self.rewrite(child);
        }
        has_changed
    }
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use super::Move;

    #[test]
    fn a_project_moves_only_if_the_campaign_keeps_its_place_in_it() {
        for (base, then, now, expected) in [
            ("/a/p", "/a/p/results/c", "/b/q/results/c", Some("/b/q")),
            ("/a/p/tests", "/a/p/results/c", "/q/results/c", Some("/q/tests")),
            ("/a/p", "/a/out/c", "/b/out/c", Some("/b/p")),
            ("/a/p", "/a/p/results/c", "/a/p/results/c", None),
            ("/a/p", "/a/p/results/c", "/a/p/old/c", None),
            ("/a/p", "/out/c", "/b/out/c", None),
        ] {
            let moved = Move::of(Path::new(base), Path::new(then), Path::new(now));
            assert_eq!(moved.map(|moved| moved.apply(Path::new(base))), expected.map(PathBuf::from), "{then} to {now}");
        }
    }
}
