//! Unpacks the layers of a container image into one folder, without root privileges, and checks their digests.
//!
//! Each layer is a tar archive, in which a whiteout entry deletes files of the layers below. The `tar` crate only reads
//! the entries, because its own extraction knows no whiteouts, and refuses valid layers. Images are untrusted: sizes
//! are limited, and [`resolve`] follows symbolic links as if the folder were `/`.
//!
//! `unpack` is the entry point. Its `Source` has each layer's bytes (a `Blob`, perhaps compressed) and, in
//! `config.layers`, the digest of each uncompressed layer. `unpacked_from` decompresses a reader if need be.

use std::cell::Cell;
use std::collections::{BTreeMap, HashSet};
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Seek, SeekFrom, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Component, Path, PathBuf};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use sha2::{Digest as _, Sha256};
use tar::{Entry, EntryType};

use super::sources::{Blob, Source};
use super::tree::{remove, resolve, resolve_parent};
use crate::host::size::{parse_size, shown};
use crate::host::text::hex;
use crate::store::history::unpacked_from;

/// The variable with another limit for the bytes of an image.
const LIMIT_VARIABLE: &str = "TEMBLOR_IMAGE_LIMIT";
const DEFAULT_LIMIT: &str = "20GB";
/// The limit on entries is the limit on bytes divided by this.
const BYTES_PER_ENTRY: u64 = 20_000;
/// The most bytes between two files of an archive. The reader keeps long names in memory.
pub(super) const HEADER_MAX: u64 = 1 << 20;
/// How much is read at once, in bytes, and how many such chunks may wait.
const CHUNK_SIZE: usize = 256 << 10;
const CHUNKS_MAX: usize = 16;
/// An entry `.wh.NAME` deletes `NAME` of the lower layers.
const WHITEOUT: &[u8] = b".wh.";
/// An entry with this name deletes everything that the lower layers have in its folder.
const OPAQUE: &[u8] = b".wh..wh..opq";

/// The owner and the group of each folder that does not belong to root, by its path within the image.
pub(super) type Owners = BTreeMap<String, [u32; 2]>;

/// The most that an image may have in all its layers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub bytes: u64,
    entries: u64,
}

impl Limits {
    pub(crate) fn of_environment() -> Result<Self> {
        let text = std::env::var(LIMIT_VARIABLE).unwrap_or_else(|_| DEFAULT_LIMIT.to_owned());
        let bytes = parse_size(&text).with_context(|| format!("{LIMIT_VARIABLE}={text} is not a size such as 50GB"))?;
        Ok(Self { bytes, entries: bytes / BYTES_PER_ENTRY })
    }

    pub(crate) fn too_many_bytes(self) -> String {
        format!("the image is larger than {}; set {LIMIT_VARIABLE} to raise the limit", shown(self.bytes))
    }
}

/// A reader that fails after `left` bytes. Its user can refill that while the tar reader owns it.
pub(super) struct LimitedReader<'a, R> {
    pub inner: R,
    pub left: &'a Cell<u64>,
}

impl<R: Read> Read for LimitedReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        let left = self.left.get().checked_sub(count as u64);
        self.left.set(left.ok_or_else(|| io::Error::other("the header of an entry is longer than 1 MB"))?);
        Ok(count)
    }
}

impl<R: Seek> Seek for LimitedReader<'_, R> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.inner.seek(to)
    }
}

/// A reader that hashes what passes, if it has a hash.
struct HashingReader<R> {
    inner: R,
    hash: Option<Sha256>,
}

impl<R: Read> Read for HashingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        if let Some(hash) = &mut self.hash {
            hash.update(&buffer[..count]);
        }
        Ok(count)
    }
}

/// The chunks that another thread sends, as a reader.
struct ChannelReader {
    receiver: Receiver<Vec<u8>>,
    chunk: io::Cursor<Vec<u8>>,
}

impl Read for ChannelReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.chunk.fill_buf()?.is_empty() {
            self.chunk = io::Cursor::new(self.receiver.recv().unwrap_or_default());
        }
        self.chunk.read(buffer)
    }
}

/// The folder that is being filled.
struct Unpacker<'a> {
    root: &'a Path,
    limits: Limits,
    /// The size and the number of the entries so far, in all layers.
    bytes: u64,
    entries: u64,
    owners: Owners,
    /// What the current layer has written, with the folders above it. Its whiteouts leave that alone.
    written_by_layer: HashSet<PathBuf>,
    /// Caches the folder of the last entry: its name in the archive, and its resolved path.
    last_folder: Option<(PathBuf, PathBuf)>,
    buffer: Vec<u8>,
}

/// Unpacks all layers into an empty folder, and checks their digests.
pub(super) fn unpack(source: &Source, root: &Path) -> Result<Owners> {
    let mut unpacker = Unpacker {
        root,
        limits: Limits::of_environment()?,
        bytes: 0,
        entries: 0,
        owners: Owners::new(),
        written_by_layer: HashSet::new(),
        last_folder: None,
        buffer: vec![0; CHUNK_SIZE],
    };

    for (number, (blob, digest)) in (1..).zip(source.layers.iter().zip(&source.config.layers)) {
        let (sender, receiver) = sync_channel(CHUNKS_MAX);
        // Inflating and hashing a layer takes about as long as writing its files, so another thread does that.
        let done = std::thread::scope(|scope| {
            let reader = scope.spawn(|| inflate_layer(blob, digest, sender));
            let applied = unpacker.apply(ChannelReader { receiver, chunk: io::Cursor::default() });
            reader.join().expect("a panic ends the process").and(applied)
        });
        done.with_context(|| format!("layer {number} (sha256:{digest:.12})"))?;
    }
    Ok(unpacker.owners)
}

/// Sends the uncompressed bytes of a layer, whose digest must be `expected`. If the receiver stops early, nothing is
/// checked.
fn inflate_layer(blob: &Blob, expected: &str, sender: SyncSender<Vec<u8>>) -> Result<()> {
    // A compressed layer is stored under a second digest, that of its compressed bytes. Check that one too.
    let compressed_digest = blob.digest.as_deref().filter(|compressed_digest| *compressed_digest != expected);
    let mut compressed = BufReader::with_capacity(
        CHUNK_SIZE / 4,
        HashingReader { inner: blob.bytes(), hash: compressed_digest.map(|_| Sha256::new()) },
    );
    let mut uncompressed = HashingReader { inner: unpacked_from(&mut compressed)?, hash: Some(Sha256::new()) };

    loop {
        let chunk = read_chunk(&mut uncompressed).context("it is truncated or damaged")?;
        if chunk.is_empty() {
            break;
        }
        if sender.send(chunk).is_err() {
            return Ok(());
        }
    }

    // The decompressor may stop before the end of the blob, but the digest covers all of it.
    let uncompressed_hash = uncompressed.hash.take();
    drop(uncompressed);
    io::copy(&mut compressed, &mut io::sink())?;

    check_digest(uncompressed_hash, Some(expected))?;
    check_digest(compressed.into_inner().hash, compressed_digest)
}

/// Reads [`CHUNK_SIZE`] bytes, or fewer at the end.
fn read_chunk(reader: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut chunk = vec![0; CHUNK_SIZE];
    let mut length = 0;
    while length < CHUNK_SIZE {
        match reader.read(&mut chunk[length..])? {
            0 => break,
            count => length += count,
        }
    }
    chunk.truncate(length);
    Ok(chunk)
}

/// Compares a hash with the expected digest, if there is one.
fn check_digest(hash: Option<Sha256>, expected: Option<&str>) -> Result<()> {
    let (Some(hash), Some(expected)) = (hash, expected) else { return Ok(()) };
    let actual = hex(&hash.finalize());
    ensure!(actual == expected, "it has the wrong digest: sha256:{actual:.12} instead of sha256:{expected:.12}");
    Ok(())
}

impl Unpacker<'_> {
    /// Applies one layer, given as an uncompressed tar archive.
    fn apply(&mut self, bytes: impl Read) -> Result<()> {
        self.written_by_layer.clear();
        let budget = Cell::new(HEADER_MAX);
        let mut archive = tar::Archive::new(LimitedReader { inner: bytes, left: &budget });
        for entry in archive.entries()? {
            let mut entry = entry.context("it is truncated or damaged")?;
            let name = entry.path()?.into_owned();

            self.bytes = self.bytes.saturating_add(entry.size());
            self.entries += 1;
            let max_entries = self.limits.entries;
            ensure!(
                self.entries <= max_entries,
                "the image has more than {max_entries} files; set {LIMIT_VARIABLE} to raise the limit"
            );
            ensure!(self.bytes <= self.limits.bytes, "{}: {}", name.display(), self.limits.too_many_bytes());

            // Let the tar reader consume this entry's data, and after that only the next header.
            budget.set(entry.size().saturating_add(HEADER_MAX));
            self.add(&mut entry, &name).with_context(|| name.display().to_string())?;
            io::copy(&mut entry, &mut io::sink())?;
            budget.set(HEADER_MAX);
        }

        // The digest includes the padding.
        io::copy(&mut archive.into_inner(), &mut io::sink()).context("it has trailing data")?;
        Ok(())
    }

    /// Applies one entry of a layer, replacing whatever has its path.
    fn add(&mut self, entry: &mut Entry<'_, impl Read>, name: &Path) -> Result<()> {
        ensure!(stays_inside(name), "this path points outside the image");
        let kind = entry.header().entry_type();
        if kind.is_pax_global_extensions() {
            return Ok(());
        }
        let Some((parent, file_name)) = name.parent().zip(name.file_name()) else { return Ok(()) };

        let folder = self.resolve_folder(parent)?;
        if file_name.as_bytes().starts_with(WHITEOUT) {
            return self.apply_whiteout(&folder, file_name);
        }

        let path = folder.join(file_name);
        let mode = entry.header().mode().unwrap_or(0);
        match kind {
            EntryType::Directory => self.add_folder(&path, entry.header(), mode)?,
            EntryType::Symlink => {
                let target = entry.link_name()?.context("this link has no target")?;
                self.replace(&path, |path| symlink(&target, path))?;
            }
            EntryType::Link => {
                let target = entry.link_name()?.context("this link has no target")?;
                ensure!(stays_inside(&target), "this link points outside the image");
                let original = resolve_parent(self.root, &target)?;
                if original != path {
                    self.replace(&path, |path| fs::hard_link(&original, path))
                        .with_context(|| format!("a link to {}", target.display()))?;
                }
            }
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => self.add_file(&path, entry, mode)?,
            // Skip devices, which need privileges, and pipes, which would block readers. They still hide the older
            // file.
            _ => self.remove(&path)?,
        }
        self.mark_written(&path);
        Ok(())
    }

    /// Resolves a folder of the image to its path on the host, and creates it if need be.
    fn resolve_folder(&mut self, name: &Path) -> io::Result<PathBuf> {
        if let Some((_, resolved)) = self.last_folder.as_ref().filter(|(cached, _)| cached == name) {
            return Ok(resolved.clone());
        }
        let resolved = resolve(self.root, name)?;
        fs::create_dir_all(&resolved)?;
        self.last_folder = Some((name.to_owned(), resolved.clone()));
        Ok(resolved)
    }

    fn add_folder(&mut self, path: &Path, header: &tar::Header, mode: u32) -> io::Result<()> {
        if !path.symlink_metadata().is_ok_and(|metadata| metadata.is_dir()) {
            self.replace(path, |path| fs::create_dir(path))?;
        }

        // Without privileges the owner can't be set, so it is only recorded.
        let name = path.strip_prefix(self.root).expect("it lies below").to_string_lossy().into_owned();
        match [id_or_root(header.uid()), id_or_root(header.gid())] {
            [0, _] => self.owners.remove(&name),
            ids => self.owners.insert(name, ids),
        };
        // Drop setuid and setgid, and give the owner full access.
        fs::set_permissions(path, Permissions::from_mode(mode & 0o1777 | 0o700))
    }

    fn add_file(&mut self, path: &Path, entry: &mut Entry<'_, impl Read>, mode: u32) -> Result<()> {
        let mut file = self.replace(path, |path| File::create_new(path))?;
        let mut left = entry.size();
        while left > 0 {
            let count = entry.read(&mut self.buffer)?;
            ensure!(count > 0, "the layer is truncated in this file");
            file.write_all(&self.buffer[..count])?;
            left = left.saturating_sub(count as u64);
        }

        // A file of root with at most mode 640 (no bit of 137) gets mode 600. Images share private keys through the
        // group that way, but here the server owns all files, and would refuse a key of its own that a group can read.
        let may_be_key = entry.header().uid().is_ok_and(|uid| uid == 0) && mode & 0o137 == 0;
        file.set_permissions(Permissions::from_mode(if may_be_key { 0o600 } else { mode & 0o777 | 0o600 }))?;

        // Keep the modification time, since Python and Java compare it with that of their caches.
        let modified = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(entry.header().mtime().unwrap_or(0)));
        Ok(modified.map_or(Ok(()), |modified| file.set_modified(modified))?)
    }

    /// Creates something in place of what has this path. `create` must not follow a link there.
    fn replace<T>(&mut self, path: &Path, create: impl Fn(&Path) -> io::Result<T>) -> io::Result<T> {
        match create(path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => self.remove(path).and_then(|()| create(path)),
            created => created,
        }
    }

    fn remove(&mut self, path: &Path) -> io::Result<()> {
        // The cached folder may have been resolved through this path.
        self.last_folder = None;
        remove(path)
    }

    /// Protects a path and the folders above it from the whiteouts of the current layer.
    fn mark_written(&mut self, path: &Path) {
        for folder in path.ancestors().take_while(|folder| *folder != self.root) {
            if !self.written_by_layer.insert(folder.to_owned()) {
                break;
            }
        }
    }

    /// Applies the whiteout with this name in `folder`.
    fn apply_whiteout(&mut self, folder: &Path, name: &OsStr) -> Result<()> {
        self.mark_written(folder);
        let mut hidden = match &name.as_bytes()[WHITEOUT.len()..] {
            _ if name.as_bytes() == OPAQUE => list(folder)?,
            b"" | b"." | b".." => bail!("this whiteout does not refer to an entry in its directory"),
            hidden => vec![folder.join(OsStr::from_bytes(hidden))],
        };

        // What this layer has written stays, but its folders may still have files of lower layers.
        while let Some(path) = hidden.pop() {
            if !self.written_by_layer.contains(&path) {
                self.remove(&path)?;
            } else if path.symlink_metadata().is_ok_and(|metadata| metadata.is_dir()) {
                hidden.extend(list(&path)?);
            }
        }
        Ok(())
    }
}

fn list(folder: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect()
}

/// The user or group id from a tar header; 0 if it is invalid.
fn id_or_root(id: io::Result<u64>) -> u32 {
    id.ok().and_then(|id| u32::try_from(id).ok()).unwrap_or(0)
}

fn stays_inside(name: &Path) -> bool {
    name.components().all(|part| part != Component::ParentDir)
}
