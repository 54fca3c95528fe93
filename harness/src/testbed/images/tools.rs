//! Fetches images by their references. Other tools do that, because those have the user's logins, mirrors and local
//! builds.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use regex_lite::Regex;
use serde_json::Value;

use super::cache::{Entry, Writer};
use super::calls::Call;
use super::config::Config;
use super::sources::Source;
use crate::config::node_command::has_tag;
use crate::host::terminal::progress;
use crate::host::text::quoted;

/// The tools that can fetch an image, in the order in which they are tried.
pub(crate) const TOOLS: [&str; 3] = ["docker", "podman", "skopeo"];

/// Whether a text has the form of a reference. None begins like an option or a path.
pub(crate) fn is_reference(text: &str) -> bool {
    let pattern = r"^([A-Za-z0-9][A-Za-z0-9.-]*(:\d+)?/)?[a-z0-9][a-z0-9._-]*(/[a-z0-9][a-z0-9._-]*)*(:\w[\w.-]*)?(@sha256:[0-9a-f]{64})?$";
    Regex::new(pattern).expect("it is a pattern").is_match(text)
}

/// The image that a reference means now.
pub(super) fn fetch(reference: &str) -> Result<(Config, Entry)> {
    ensure!(is_reference(reference), "this is not an image reference such as store:1.2");
    let mut failures = String::new();
    for tool in TOOLS {
        let config = match configuration(tool, reference) {
            Ok(json) => Config::of(&json)?,
            Err(error) => {
                failures += &format!("\n  {tool}: {error:#}");
                continue;
            }
        };

        if let Some(entry) = Entry::find(&config) {
            return Ok((config, entry));
        }

        // Another process may have fetched the image while this one waited for the lock.
        let writer = Writer::begin()?;
        if let Some(entry) = Entry::find(&config) {
            return Ok((config, entry));
        }
        match save(tool, reference, &writer.scratch()) {
            Ok(saved) => return writer.add(Source::open(&saved, &writer.scratch())?, reference),
            Err(error) => failures += &format!("\n  {tool}: {error:#}"),
        }
    }

    bail!(
        "no tool could fetch it:{failures}\nCheck its name, build it, or log in. skopeo works without a container \
         engine: apt-get install skopeo. Or run `docker save -o image.tar {}` elsewhere, and use that file.",
        quoted(reference)
    )
}

/// Asks a tool for the configuration of an image. As `docker run` does, an engine pulls only what it lacks.
fn configuration(tool: &str, reference: &str) -> Result<Value> {
    let read = |output: String| serde_json::from_str::<Value>(&output).context("its output is not JSON");
    if tool == "skopeo" {
        return read(skopeo("inspect", "--tls-verify=false", reference, "--config").run()?);
    }
    let inspect = || Call::of([tool, "image", "inspect", reference]).run();
    let output = inspect().or_else(|_| {
        // Without an engine this fails too, and nothing is announced.
        Call::of([tool, "version"]).run()?;
        progress(&format!("pulling {reference} with {tool}"));
        Call::of([tool, "pull", reference]).run().and_then(|_| inspect())
    });
    read(output?)?.get(0).cloned().context("it lists no image")
}

/// Writes the image into a folder, as an archive or a layout. Returns its path.
fn save(tool: &str, reference: &str, folder: &Path) -> Result<PathBuf> {
    progress(&format!("fetching {reference} with {tool}"));
    // Without a tag, `docker save` takes every tag.
    let tagged = if has_tag(Path::new(reference)) { reference.to_owned() } else { format!("{reference}:latest") };
    let mut call = match tool {
        // A colon in a path would end it.
        "skopeo" => skopeo("copy", "--src-tls-verify=false", reference, "oci:skopeo:image"),
        _ => Call::of([tool, "save", &tagged]),
    };
    call.folder = Some(folder.to_owned());
    call.output = (tool != "skopeo").then(|| folder.join(tool));
    call.run().map(|_| folder.join(tool))
}

/// A call of skopeo. As for Docker, a registry on loopback needs no TLS.
fn skopeo(verb: &str, no_tls_flag: &str, reference: &str, last_argument: &str) -> Call {
    let host = reference.split_once('/').and_then(|(host, _)| host.split(':').next()).unwrap_or_default();
    let is_local = host == "localhost" || host.parse::<std::net::Ipv4Addr>().is_ok_and(|address| address.is_loopback());
    // skopeo refuses a tag beside a digest.
    let source = format!("docker://{}", Regex::new(r":[^:/@]+@").expect("it is a pattern").replace(reference, "@"));
    Call::of(["skopeo", verb].into_iter().chain(is_local.then_some(no_tls_flag)).chain([&*source, last_argument]))
}

#[cfg(test)]
mod tests {
    use super::is_reference;

    #[test]
    fn options_and_paths_are_no_references() {
        let pinned = format!("a/b:1@sha256:{}", "0".repeat(64));
        assert!(
            ["etcd", "a/b/c:v3.5-x_y", "localhost:5000/a", "Host.example/a:B", &pinned].into_iter().all(is_reference)
        );
        assert!(!["-o", "./a:1", "/a", "a b", "a:", "A", "a\n", "a@sha256:0", ""].into_iter().any(is_reference));
    }
}
