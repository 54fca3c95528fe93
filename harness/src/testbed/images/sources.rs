//! Opens a container image in a file: an archive of `docker save` or `podman save`, or an OCI layout, which may be a
//! folder or an archive.
//!
//! This file chooses the image by tag and platform, reads its configuration, and locates its layers; `unpack` extracts
//! them. Images are untrusted, so sizes and depths are limited. In error messages, "it" is the image's file.
//!
//! `Source::open` is the entry point. Docker's `manifest.json` lists images as
//! `[{"Config": FILE, "RepoTags": [TAG], "Layers": [FILE]}]`. A layout's `index.json` has
//! `{"manifests": [{"digest": "sha256:HEX"}]}`, where each digest names the file `blobs/sha256/HEX`. That is another
//! index, or a manifest with the digests of `config` and `layers`.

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
use super::unpack::{HEADER_MAX, LimitedReader, Limits};
use crate::host::files::open_regular;
use crate::host::paths::normalized;
use crate::host::text::hex;
use crate::host::text::listed;
use crate::store::history::{FromStart, is_packed, unpacked};

/// The longest manifest or configuration, in bytes.
const JSON_MAX: u64 = 4 << 20;
/// The most files in an archive.
const MEMBERS_MAX: usize = 10_000;
/// How deep indexes may be nested, and how many links may lead to a file of an archive.
const DEPTH_MAX: usize = 8;
/// The list of images in an archive of Docker, and in a layout.
const MANIFEST: &str = "manifest.json";
const INDEX: &str = "index.json";

/// An image that has not been unpacked.
pub(super) struct Source {
    pub config: Config,
    /// The bytes of each layer of the configuration.
    pub layers: Vec<Blob>,
}

/// The bytes of a layer or a JSON document: a whole file, or a range of an archive.
pub(super) struct Blob {
    file: File,
    offset: u64,
    length: u64,
    /// The SHA-256 that its name promises, if it has such a name.
    pub digest: Option<String>,
}

/// The files of an image: in a folder, or in an uncompressed tar archive with an index of its members.
enum Files {
    Folder(PathBuf),
    Archive(File, BTreeMap<PathBuf, Member>),
}

enum Member {
    /// The file's offset in the archive, and its length.
    File(u64, u64),
    Link(PathBuf),
}

/// The names of one image's files.
struct Manifest {
    config: String,
    layers: Vec<String>,
}

/// Whether a path is an image rather than a program: a folder with a list of images, or any archive.
pub(crate) fn is_image_file(path: &Path) -> bool {
    let (path, _) = without_tag(path);
    [MANIFEST, INDEX].iter().any(|list| path.join(list).is_file()) || open_regular(path).is_ok_and(is_archive)
}

/// Whether a file is compressed, or has the magic number of tar.
fn is_archive(file: File) -> bool {
    // The magic number is the five bytes at offset 257. `is_packed` detects compression.
    let mut head = [0; 262];
    is_packed(&file).unwrap_or(false) || (&file).read_exact(&mut head).is_ok() && head.ends_with(b"ustar")
}

/// The file and the tag in `PATH:TAG`, which chooses one of several images. A tag may be a whole reference.
pub(crate) fn without_tag(path: &Path) -> (&Path, Option<&str>) {
    if path.exists() {
        return (path, None);
    }

    // Both parts may contain colons, so split at the first one that follows an existing file.
    let text = path.to_str().unwrap_or_default();
    let mut parts = text.match_indices(':').map(|(at, _)| (Path::new(&text[..at]), Some(&text[at + 1..])));
    parts.find(|(file, _)| file.exists()).unwrap_or((path, None))
}

impl Blob {
    /// A reader of the blob. It keeps its own offset, since the blobs of an archive share one file.
    pub(super) fn bytes(&self) -> impl Read + Send + '_ {
        FromStart { file: &self.file, at: self.offset }.take(self.length)
    }
}

impl Source {
    /// Reads all but the layers. A compressed archive is first unpacked to a file without a name in `scratch`.
    pub(super) fn open(path: &Path, scratch: &Path) -> Result<Self> {
        let (path, tag) = without_tag(path);
        let files = if path.is_dir() { Files::Folder(path.to_owned()) } else { Files::open_archive(path, scratch)? };

        // Prefer the manifest: every version of Docker writes it, and some have written a wrong index.
        let Manifest { config, layers } =
            if files.has(MANIFEST) { files.find_in_manifest(tag)? } else { files.find_in_index(tag)? };
        let config = Config::of(&files.json(&config)?)?;
        ensure!(
            layers.len() == config.layers.len(),
            "its manifest has {} layers, but its configuration has {}",
            layers.len(),
            config.layers.len()
        );
        Ok(Self { config, layers: layers.iter().map(|name| files.blob(name)).collect::<Result<_>>()? })
    }
}

impl Files {
    /// Opens an archive and indexes its members, without reading their contents.
    fn open_archive(path: &Path, scratch: &Path) -> Result<Self> {
        let mut file = open_regular(path)?;
        if is_packed(&file)? {
            file = decompress(&file, scratch)?;
        }
        let length = file.metadata()?.len();

        // The tar reader keeps headers in memory, so it may read only `HEADER_MAX` bytes for each entry.
        let budget = Cell::new(HEADER_MAX);
        let mut members = BTreeMap::new();
        let mut archive = tar::Archive::new(LimitedReader { inner: &file, left: &budget });
        for (count, entry) in archive.entries_with_seek()?.enumerate() {
            let Ok(entry) = entry else {
                bail!(if count == 0 { "it is not a tar archive" } else { "the archive is truncated or damaged" })
            };
            ensure!(
                count < MEMBERS_MAX,
                "the archive has more than {MEMBERS_MAX} files, so it is not from `docker save`"
            );

            let name = member_name(&entry.path()?);
            let offset = entry.raw_file_position();
            ensure!(offset.saturating_add(entry.size()) <= length, "the archive is truncated in {}", name.display());
            let member = match entry.link_name()? {
                Some(target) if entry.header().entry_type().is_symlink() => Member::Link(name.with_file_name(&*target)),
                Some(target) => Member::Link(target.into_owned()),
                None => Member::File(offset, entry.size()),
            };
            members.insert(name, member);
            budget.set(HEADER_MAX);
        }
        Ok(Self::Archive(file, members))
    }

    /// Finds the image with this tag, or the only one, in Docker's `manifest.json`.
    fn find_in_manifest(&self, tag: Option<&str>) -> Result<Manifest> {
        let list = self.json(MANIFEST)?;
        let images = list.as_array().with_context(|| format!("its {MANIFEST} is not in `docker save` format"))?;
        let images = with_tag(images, tag)?;
        let [image] = &images[..] else { bail!(ambiguity_message(&images)) };

        let layers = image["Layers"].as_array().into_iter().flatten().map(file_name).collect::<Result<_>>()?;
        Ok(Manifest { config: file_name(&image["Config"])?, layers })
    }

    /// Finds the image with this tag, or the only one, in the `index.json` of an OCI layout.
    fn find_in_index(&self, mut tag: Option<&str>) -> Result<Manifest> {
        ensure!(
            self.has(INDEX),
            "it has neither {MANIFEST} nor {INDEX}: it is truncated, or not from `docker save` or an OCI layout"
        );

        // Follow nested indexes down to the manifest of an image. The tag applies only to the outermost one.
        let mut json = self.json(INDEX)?;
        for _ in 0..DEPTH_MAX {
            let Some(all) = json["manifests"].as_array() else {
                let layers = json["layers"].as_array().into_iter().flatten().map(blob_name).collect::<Result<_>>()?;
                return Ok(Manifest { config: blob_name(&json["config"])?, layers });
            };
            let entry = choose_by_platform(&with_tag(all, tag.take())?)?;
            json = self.json(&blob_name(entry)?)?;
        }
        bail!("its indexes are nested more than {DEPTH_MAX} levels deep")
    }

    fn has(&self, name: &str) -> bool {
        self.blob(name).is_ok()
    }

    /// Locates the file with this name, following links.
    fn blob(&self, name: &str) -> Result<Blob> {
        let mut path = member_name(Path::new(name));
        // Older archives name a configuration DIGEST.json, and a layer ID/layer.tar.
        let digest = path.file_stem().and_then(|stem| stem.to_str()).filter(|stem| is_sha256(stem)).map(str::to_owned);

        let (file, members) = match self {
            Self::Archive(file, members) => (file, members),
            Self::Folder(folder) => {
                let file = open_regular(&resolve(folder, &path)?).with_context(|| format!("it is missing {name}"))?;
                return Ok(Blob { length: file.metadata()?.len(), file, offset: 0, digest });
            }
        };

        for _ in 0..DEPTH_MAX {
            match members.get(&path) {
                Some(Member::Link(target)) => path = member_name(target),
                Some(&Member::File(offset, length)) => {
                    return Ok(Blob { file: file.try_clone()?, offset, length, digest });
                }
                None => break,
            }
        }
        bail!("the archive is missing {name}; it may be truncated")
    }

    /// Reads a JSON file, and checks it against the digest in its name, if there is one.
    fn json(&self, name: &str) -> Result<Value> {
        let blob = self.blob(name)?;
        ensure!(blob.length <= JSON_MAX, "{name} is larger than {} MB", JSON_MAX >> 20);
        let mut bytes = Vec::new();
        blob.bytes().read_to_end(&mut bytes)?;

        let digest = hex(&Sha256::digest(&bytes));
        ensure!(blob.digest.is_none_or(|expected| expected == digest), "{name} has the wrong digest, sha256:{digest}");
        serde_json::from_slice(&bytes).with_context(|| format!("{name} is not JSON"))
    }
}

/// Decompresses an archive into an unnamed file in `scratch`, in which the reader can seek.
fn decompress(file: &File, scratch: &Path) -> Result<File> {
    let mut plain = tempfile::tempfile_in(scratch)?;
    let limits = Limits::of_environment()?;
    let length = io::copy(&mut unpacked(file)?.take(limits.bytes + 1), &mut plain);
    ensure!(length.context("it is truncated or damaged")? <= limits.bytes, limits.too_many_bytes());
    plain.rewind()?;
    Ok(plain)
}

/// Reads the name of a file in Docker's manifest.
fn file_name(name: &Value) -> Result<String> {
    name.as_str().map(str::to_owned).with_context(|| format!("its {MANIFEST} is missing a name"))
}

/// The name of the file to which an OCI descriptor refers.
fn blob_name(descriptor: &Value) -> Result<String> {
    Ok(format!("blobs/sha256/{}", hexadecimal(&descriptor["digest"])?))
}

/// Chooses the entry of an index that runs on this host. Fails if none does, or several different images do.
fn choose_by_platform<'a>(all: &[&'a Value]) -> Result<&'a Value> {
    let host_platform = format!("linux/{ARCHITECTURE}");
    let runnable =
        Vec::from_iter(all.iter().copied().filter(|entry| platform(entry).is_none_or(|name| name == host_platform)));
    let Some(first) = runnable.first() else {
        let platforms = Vec::from_iter(all.iter().copied().filter_map(platform));
        ensure!(!platforms.is_empty(), "its index lists no image");
        bail!("it is for {}, but this host is {host_platform}", platforms.join(", "));
    };

    // The first entry wins if each other one is the same image under another tag, or is for a processor `variant`.
    let is_ambiguous =
        runnable.iter().any(|entry| entry["digest"] != first["digest"] && entry["platform"]["variant"].is_null());
    ensure!(!is_ambiguous, ambiguity_message(&runnable));
    Ok(first)
}

/// The platform of an index's entry, such as `linux/amd64`.
fn platform(entry: &Value) -> Option<String> {
    Some(format!("{}/{}", entry["platform"]["os"].as_str()?, entry["platform"]["architecture"].as_str()?))
}

/// The tags of an entry of either list of images.
fn tags(image: &Value) -> impl Iterator<Item = &str> {
    let of_layout = &image["annotations"]["org.opencontainers.image.ref.name"];
    image["RepoTags"].as_array().into_iter().flatten().chain([of_layout]).filter_map(Value::as_str)
}

/// The images with this tag, or all.
fn with_tag<'a>(images: &'a [Value], tag: Option<&str>) -> Result<Vec<&'a Value>> {
    let Some(tag) = tag else { return Ok(images.iter().collect()) };
    let matching =
        Vec::from_iter(images.iter().filter(|image| tags(image).any(|reference| matches_tag(reference, tag))));
    ensure!(!matching.is_empty(), "it has no tag {tag} (known: {})", listed(images.iter().flat_map(tags)));
    Ok(matching)
}

/// Whether `tag` is the end of a reference: `7` and `redis:7` both match `docker.io/library/redis:7`.
fn matches_tag(reference: &str, tag: &str) -> bool {
    reference.strip_suffix(tag).is_some_and(|rest| rest.is_empty() || rest.ends_with([':', '/']))
}

fn ambiguity_message(images: &[&Value]) -> String {
    let known = listed(images.iter().flat_map(|image| tags(image)));
    format!("it has {} images; choose one by adding :TAG to the path (known: {known})", images.len())
}

/// A name within an archive, without `.` and `..`.
fn member_name(name: &Path) -> PathBuf {
    normalized(name.strip_prefix("/").unwrap_or(name))
}
