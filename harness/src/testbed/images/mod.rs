//! Runs commands in container images, without root or an engine (`harness/docs/images.md`).
//!
//! **Why does an image belong to a process, not to a machine?** The adapter and the operator's commands keep the host's
//! files, and share the network, the data directory and the clock with the daemon. So router, disk and clock know
//! nothing of images.
//!
//! **Why is nobody root in a container?** A user namespace without helpers has one user. That user owns every file, and
//! calls that change an owner or an identity succeed and do nothing. Entrypoints then either skip their `chown` and
//! `gosu`, or get past them.

mod cache;
pub(super) mod calls;
mod config;
pub(super) mod container;
mod health;
mod host_check;
mod init;
mod layers;
mod one_user_hints;
mod root;
mod sources;
mod tools;
mod top;
mod tree;
mod unpack;
mod voidstar;

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context, Result};
use serde_json::{Value, json};

pub(crate) use cache::{prune, usage as cache_usage};
pub(crate) use calls::start_helper;
pub(crate) use config::{Config, stop_signal};
pub(crate) use container::{Container, Exec, Invocation, Mount, MountKind, beside};
pub(crate) use host_check::{Support, examine};
pub(crate) use layers::{UPPER, WritableLayers};
pub(crate) use root::{OWN_PROGRAMS, mount_overlay};
pub(crate) use sources::{is_image_file, without_tag};
pub(crate) use tools::{TOOLS, is_reference};
pub(crate) use tree::{copy, is_plain, remove, resolve};

use cache::Entry;

/// An unpacked image. Nobody can prune it while this lives.
#[derive(Debug)]
pub(crate) struct Image {
    /// The reference or the path by which it was asked for.
    pub name: String,
    pub config: Config,
    entry: Entry,
}

impl Image {
    /// The image with this reference or absolute path. A name means one image for as long as this process lives, even
    /// if its tag moves.
    pub(crate) fn open(name: &str) -> Result<Arc<Self>> {
        static OPENED: Mutex<BTreeMap<String, Arc<Image>>> = Mutex::new(BTreeMap::new());
        let mut opened = OPENED.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(image) = opened.get(name) {
            return Ok(Arc::clone(image));
        }
        let located = if name.starts_with('/') { cache::of_file(Path::new(name)) } else { tools::fetch(name) };
        let (config, entry) = located.with_context(|| format!("the image {name}"))?;
        let image = Arc::new(Self { name: name.to_owned(), config, entry });
        opened.insert(name.to_owned(), Arc::clone(&image));
        Ok(image)
    }

    /// The folder with its files.
    pub(crate) fn root(&self) -> PathBuf {
        self.entry.root()
    }

    /// Where a path of the image lies on the host.
    pub(crate) fn find(&self, path: impl AsRef<Path>) -> Option<PathBuf> {
        tree::resolve(&self.root(), path.as_ref()).ok().filter(|located| located.exists())
    }

    /// The path in the image of the program with this name: in its `PATH`, or beside its entrypoint.
    pub(crate) fn program(&self, name: &str) -> Option<String> {
        let entrypoint = self.config.entrypoint.iter().chain(&self.config.command).next();
        let entrypoint_folder = entrypoint.and_then(|program| Some(program.rsplit_once('/')?.0));
        let folders = self.config.environment["PATH"].split(':').chain(entrypoint_folder).chain([""]);
        let paths = folders.map(|folder| format!("{}/{name}", folder.trim_end_matches('/')));
        let files = paths
            .filter(|path| path.starts_with('/'))
            .filter_map(|path| Some((self.find(&path)?.metadata().ok()?, path)));
        // An executable one wins. Links lead within the image, so the host's lookup can't be used.
        files.filter(|(file, _)| file.is_file()).min_by_key(|(file, _)| file.mode() & 0o111 == 0).map(|(_, path)| path)
    }

    /// Identifies the image, for `run.json`. The digests of manifests change on the way through an archive, but these
    /// don't.
    pub(crate) fn identity(&self) -> Value {
        json!({ "name": self.name, "content": self.config.digest(), "config": self.config })
    }
}
