//! Images in files: an archive of `docker save` or `podman save`, and an OCI layout as a folder or an archive.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek as _};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::config::{ARCHITECTURE, Config, hexadecimal, is_sha256};
use super::tree::resolve;
use super::unpack::{HEADER_MAX, Limits, Rationed};
use crate::host::files::open_regular;
use crate::host::paths::normalized;
use crate::host::text::listed;
use crate::store::history::{FromStart, is_packed, unpacked};

/// The longest manifest or configuration, in bytes, and the most files in an archive.
const JSON_MAX: u64 = 4 << 20;
const MEMBERS_MAX: usize = 10_000;
/// How deep indexes may be nested, and how many links may lead to a file of an archive.
const DEPTH_MAX: usize = 8;
/// The list of images in an archive of Docker, and in a layout.
const MANIFEST: &str = "manifest.json";
const INDEX: &str = "index.json";

/// An image that has not been unpacked.
pub(super) struct Source {
    pub config: Config,
    /// One for each layer of the configuration.
    pub layers: Vec<Blob>,
}

/// A part of a file.
pub(super) struct Blob {
    file: File,
    from: u64,
    length: u64,
    /// The SHA-256 that its name promises, if it has such a name.
    pub digest: Option<String>,
}

enum Files {
    Folder(PathBuf),
    Archive(File, BTreeMap<PathBuf, Member>),
}

enum Member {
    /// Where it begins, and its length.
    File(u64, u64),
    Link(PathBuf),
}

/// Whether this is a folder with an image, or an archive. No program begins like an archive.
pub(crate) fn is_image_file(path: &Path) -> bool {
    let (path, _) = without_tag(path);
    let is_archive = |file: File| {
        let mut head = [0; 262];
        is_packed(&file).unwrap_or(false) || (&file).read_exact(&mut head).is_ok() && head.ends_with(b"ustar")
    };
    [MANIFEST, INDEX].iter().any(|list| path.join(list).is_file()) || open_regular(path).is_ok_and(is_archive)
}

/// The file and the tag in `PATH:TAG`, which chooses one of several images. A tag may be a whole reference.
pub(crate) fn without_tag(path: &Path) -> (&Path, Option<&str>) {
    let text = path.to_str().filter(|_| !path.exists()).unwrap_or_default();
    let mut parts = text.match_indices(':').map(|(at, _)| (Path::new(&text[..at]), Some(&text[at + 1..])));
    parts.find(|(file, _)| file.exists()).unwrap_or((path, None))
}

impl Blob {
    pub fn bytes(&self) -> impl Read + Send + '_ {
        FromStart { file: &self.file, at: self.from }.take(self.length)
    }
}

impl Source {
    /// Reads all but the layers. A compressed archive is first unpacked to a file without a name in `scratch`.
    pub fn open(path: &Path, scratch: &Path) -> Result<Self> {
        let (path, tag) = without_tag(path);
        let files = if path.is_dir() { Files::Folder(path.to_owned()) } else { Files::of_archive(path, scratch)? };
        // Every version of Docker writes that file, and some have written a wrong index.
        let (config, layers) = if files.has(MANIFEST) { files.by_manifest(tag)? } else { files.by_index(tag)? };
        let config = Config::of(&files.json(&config)?)?;
        let counts = (layers.len(), config.layers.len());
        ensure!(counts.0 == counts.1, "its manifest has {} layers, but its configuration has {}", counts.0, counts.1);
        Ok(Self { config, layers: layers.iter().map(|name| files.blob(name)).collect::<Result<_>>()? })
    }
}

impl Files {
    fn of_archive(path: &Path, scratch: &Path) -> Result<Self> {
        let mut file = open_regular(path)?;
        if is_packed(&file)? {
            let (mut plain, limits) = (tempfile::tempfile_in(scratch)?, Limits::of_environment()?);
            let length = io::copy(&mut unpacked(&file)?.take(limits.bytes + 1), &mut plain);
            ensure!(length.context("it is truncated or damaged")? <= limits.bytes, limits.too_many_bytes());
            plain.rewind()?;
            file = plain;
        }
        let (length, ration, mut members) = (file.metadata()?.len(), Cell::new(HEADER_MAX), BTreeMap::new());
        let mut archive = tar::Archive::new(Rationed { inner: &file, left: &ration });
        for (count, entry) in archive.entries_with_seek()?.enumerate() {
            let Ok(entry) = entry else {
                bail!(if count == 0 { "it is not a tar archive" } else { "the archive is truncated or damaged" })
            };
            ensure!(
                count < MEMBERS_MAX,
                "the archive has more than {MEMBERS_MAX} files, so it is not from `docker save`"
            );
            let (name, from) = (cleaned(&entry.path()?), entry.raw_file_position());
            ensure!(from.saturating_add(entry.size()) <= length, "the archive is truncated in {}", name.display());
            let member = match entry.link_name()? {
                Some(target) if entry.header().entry_type().is_symlink() => Member::Link(name.with_file_name(&*target)),
                Some(target) => Member::Link(target.into_owned()),
                None => Member::File(from, entry.size()),
            };
            members.insert(name, member);
            ration.set(HEADER_MAX);
        }
        Ok(Self::Archive(file, members))
    }

    /// The names of the configuration and of the layers.
    fn by_manifest(&self, tag: Option<&str>) -> Result<(String, Vec<String>)> {
        let list = self.json(MANIFEST)?;
        let images = list.as_array().with_context(|| format!("its {MANIFEST} is not in `docker save` format"))?;
        let images = tagged(images, tag)?;
        let [image] = &images[..] else { bail!(several(&images)) };
        let name = |name: &Value| {
            name.as_str().map(str::to_owned).with_context(|| format!("its {MANIFEST} is missing a name"))
        };
        let layers = image["Layers"].as_array().into_iter().flatten().map(name).collect::<Result<_>>()?;
        Ok((name(&image["Config"])?, layers))
    }

    /// The same in a layout.
    fn by_index(&self, mut tag: Option<&str>) -> Result<(String, Vec<String>)> {
        ensure!(
            self.has(INDEX),
            "it has neither {MANIFEST} nor {INDEX}: it is truncated, or not from `docker save` or an OCI layout"
        );
        let name = |descriptor: &Value| Ok(format!("blobs/sha256/{}", hexadecimal(&descriptor["digest"])?));
        let mut json = self.json(INDEX)?;
        for _ in 0..DEPTH_MAX {
            let Some(all) = json["manifests"].as_array() else {
                let layers = json["layers"].as_array().into_iter().flatten().map(name).collect::<Result<_>>()?;
                return Ok((name(&json["config"])?, layers));
            };
            let all = tagged(all, tag.take())?;
            let platform = |of: &Value| {
                Some(format!("{}/{}", of["platform"]["os"].as_str()?, of["platform"]["architecture"].as_str()?))
            };
            let ours = format!("linux/{ARCHITECTURE}");
            let fitting = Vec::from_iter(all.iter().copied().filter(|of| platform(of).is_none_or(|its| its == ours)));
            let Some(first) = fitting.first() else {
                let platforms = Vec::from_iter(all.iter().copied().filter_map(platform));
                ensure!(!platforms.is_empty(), "its index lists no image");
                bail!("it is for {}, but this machine is {ours}", platforms.join(", "));
            };
            // Two entries of one platform may be two tags of one image, or builds for newer processors.
            let is_other = |of: &&Value| of["digest"] != first["digest"] && of["platform"]["variant"].is_null();
            ensure!(!fitting.iter().any(is_other), several(&fitting));
            json = self.json(&name(first)?)?;
        }
        bail!("its indexes are nested more than {DEPTH_MAX} levels deep")
    }

    fn has(&self, name: &str) -> bool {
        self.blob(name).is_ok()
    }

    fn blob(&self, name: &str) -> Result<Blob> {
        let mut path = cleaned(Path::new(name));
        // Older archives name a configuration DIGEST.json, and a layer ID/layer.tar.
        let digest = path.file_stem().and_then(|stem| stem.to_str()).filter(|stem| is_sha256(stem)).map(str::to_owned);
        let (file, members) = match self {
            Self::Archive(file, members) => (file, members),
            Self::Folder(folder) => {
                let file = open_regular(&resolve(folder, &path)?).with_context(|| format!("it is missing {name}"))?;
                return Ok(Blob { length: file.metadata()?.len(), file, from: 0, digest });
            }
        };
        for _ in 0..DEPTH_MAX {
            match members.get(&path) {
                Some(Member::Link(target)) => path = cleaned(target),
                Some(&Member::File(from, length)) => return Ok(Blob { file: file.try_clone()?, from, length, digest }),
                None => break,
            }
        }
        bail!("the archive is missing {name}; it may be truncated")
    }

    fn json(&self, name: &str) -> Result<Value> {
        let (blob, mut bytes) = (self.blob(name)?, Vec::new());
        ensure!(blob.length <= JSON_MAX, "{name} is larger than {} MB", JSON_MAX >> 20);
        blob.bytes().read_to_end(&mut bytes)?;
        let digest = format!("{:x}", Sha256::digest(&bytes));
        ensure!(blob.digest.is_none_or(|its| its == digest), "{name} has the wrong digest, sha256:{digest}");
        serde_json::from_slice(&bytes).with_context(|| format!("{name} is not JSON"))
    }
}

/// The tags of an entry of either list of images.
fn tags(image: &Value) -> impl Iterator<Item = &str> {
    let of_layout = &image["annotations"]["org.opencontainers.image.ref.name"];
    image["RepoTags"].as_array().into_iter().flatten().chain([of_layout]).filter_map(Value::as_str)
}

/// The images with this tag, or all.
fn tagged<'a>(images: &'a [Value], tag: Option<&str>) -> Result<Vec<&'a Value>> {
    let Some(tag) = tag else { return Ok(images.iter().collect()) };
    let is_meant = |its: &str| its.strip_suffix(tag).is_some_and(|rest| rest.is_empty() || rest.ends_with([':', '/']));
    let meant = Vec::from_iter(images.iter().filter(|image| tags(image).any(is_meant)));
    ensure!(!meant.is_empty(), "it has no tag {tag} (known: {})", listed(images.iter().flat_map(tags)));
    Ok(meant)
}

fn several(images: &[&Value]) -> String {
    let known = listed(images.iter().flat_map(|image| tags(image)));
    format!("it has {} images; choose one by adding :TAG to the path (known: {known})", images.len())
}

/// A name within an archive, without `.` and `..`.
fn cleaned(name: &Path) -> PathBuf {
    normalized(name.strip_prefix("/").unwrap_or(name))
}
