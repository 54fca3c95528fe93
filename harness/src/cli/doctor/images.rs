//! Images: whether containers work, and which tool fetches a reference.

use std::path::Path;

use super::Diagnosis;
use crate::host::size::shown;
use crate::host::text::{and_listed, counted};
use crate::systems::program::searched;
use crate::testbed::images::{Support, TOOLS, cache_usage, examine};

/// Starts a container in the results folder, or in its nearest existing ancestor.
pub(crate) fn images(results: &Path) -> Diagnosis {
    let folder = results.ancestors().find(|folder| folder.is_dir()).unwrap_or(Path::new("."));
    let tools = Vec::from_iter(TOOLS.into_iter().filter(|tool| searched(Path::new(tool)).is_absolute()));
    let sources = match tools.is_empty() {
        true => "only image archives and OCI layouts work; image names need docker, podman or skopeo".to_owned(),
        false => format!("image names are resolved by {}", and_listed(tools.iter().copied())),
    };
    let cached = cache_usage().ok().filter(|(_, count, _)| *count > 0).map(|(folder, count, bytes)| {
        format!("; {} has {} of {}", folder.display(), counted(count, "image", "images"), shown(bytes))
    });
    let rest = sources + &cached.unwrap_or_default();
    let found = match examine(folder) {
        Ok(Support::Overlay) => Diagnosis::ok("images", format!("a container started on overlayfs; {rest}")),
        Ok(Support::Copy) => {
            Diagnosis::limited("images", format!("overlayfs does not work here, so each node copies its image; {rest}"))
        }
        Err(why) => {
            return Diagnosis::limited("images", format!("{why:#}; only programs installed on the host can run"));
        }
    };
    if tools.is_empty() {
        Diagnosis::limited("images", found.found).enabled_by("apt-get install skopeo")
    } else {
        found
    }
}
