//! Detects whether the system under test has changed since a failure was saved.

use std::path::Path;

use super::regressions::Regression;
use crate::host::info;
use crate::systems::launch::Launch;

/// Separates the hashes of the main programs and images from that of all other files. Up to 0.6, only the former were
/// saved.
const OTHER_FILES: &str = " files:";

/// The current system, compared with the one that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Build {
    Changed,
    Unchanged,
    /// The regression has no fingerprint, as for temblor's own algorithms.
    Unknown,
}

impl Build {
    /// Compares the system that `launch` starts with the fingerprint in a regression.
    pub(crate) fn since(regression: &Regression, launch: &Launch) -> Self {
        let Some(saved) = &regression.program else { return Self::Unknown };
        let now = if saved.contains(OTHER_FILES) { of(launch) } else { of_main_programs(launch) };
        if now.as_ref() == Some(saved) { Self::Unchanged } else { Self::Changed }
    }
}

/// The fingerprint of a system, with both versions of an upgrade; `None` if a main program can't be read.
pub(super) fn of(launch: &Launch) -> Option<String> {
    let mut others = Vec::new();
    for version in launch.versions() {
        match &version.real {
            Some(real) => others.push(real.build()),
            None => others.extend(version.arguments.iter().filter_map(|word| info::hash_of_code(Path::new(word)))),
        }
    }

    let main = of_main_programs(launch)?;
    Some(if others.is_empty() { main } else { format!("{main}{OTHER_FILES}{}", others.join(",")) })
}

/// The hashes of the main programs and the container images.
fn of_main_programs(launch: &Launch) -> Option<String> {
    let mut hashes = Vec::new();
    for version in launch.versions() {
        hashes.push(info::program(&version.program).ok()?["hash"].as_str()?.to_owned());
    }
    hashes.extend(launch.versions().flat_map(|version| version.images().into_values()));
    Some(hashes.join(" "))
}
