//! Reads compressed files and archives: gzip, zip, and zstd (RFC 8878), whose frames are read in turn and verified.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use anyhow::{Context, Result};
use flate2::read::MultiGzDecoder;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};
use tempfile::TempDir;

use crate::host::exit::usage;
use crate::host::files::open_regular;

/// The first bytes of a zstd frame.
pub(crate) const ZSTD_MAGIC: [u8; 4] = [0x28, 0xB5, 0x2F, 0xFD];
/// The first bytes of an archive.
const ZIP_MAGIC: [u8; 4] = *b"PK\x03\x04";
/// The first bytes of gzip.
const GZIP_MAGIC: [u8; 2] = [0x1F, 0x8B];
/// Compressions that temblor can't read, with their first bytes.
const OTHER_MAGIC: [(&str, &[u8]); 5] =
    [("xz", b"\xFD7zX"), ("bzip2", b"BZh"), ("7z", b"7z\xBC\xAF"), ("lz4", b"\x04\x22\x4D\x18"), ("zip", &ZIP_MAGIC)];

/// The content of a file from its beginning. Its first bytes show whether it is compressed, not its name.
pub(crate) fn unpacked(file: &File) -> io::Result<Box<dyn Read + '_>> {
    unpacked_from(FromStart { file, at: 0 })
}

/// The content of bytes that may be compressed.
pub(crate) fn unpacked_from<'a>(mut bytes: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut head = Vec::with_capacity(4);
    bytes.by_ref().take(4).read_to_end(&mut head)?;
    let from_start = io::Cursor::new(head.clone()).chain(bytes);
    if let Some((name, _)) = OTHER_MAGIC.iter().find(|(_, magic)| head.starts_with(magic)) {
        let why = format!("it is compressed with {name}; temblor only supports gzip and zstd");
        return Err(io::Error::new(io::ErrorKind::InvalidData, why));
    }
    Ok(match head {
        _ if head == ZSTD_MAGIC => Box::new(ZstdReader::new(from_start)),
        _ if head.starts_with(&GZIP_MAGIC) => Box::new(GzipReader(MultiGzDecoder::new(from_start))),
        _ => Box::new(from_start),
    })
}

/// Whether a file is compressed.
pub(crate) fn is_packed(file: &File) -> io::Result<bool> {
    first_bytes(file).map(|head| head == ZSTD_MAGIC || head.starts_with(&GZIP_MAGIC))
}

fn first_bytes(file: &File) -> io::Result<Vec<u8>> {
    let mut head = Vec::with_capacity(4);
    FromStart { file, at: 0 }.take(4).read_to_end(&mut head)?;
    Ok(head)
}

/// A reader with its own position, so that several can read the same file.
pub(crate) struct FromStart<'a> {
    /// The file.
    pub file: &'a File,
    /// The next byte.
    pub at: u64,
}

impl Read for FromStart<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(buffer, self.at)?;
        self.at += count as u64;
        Ok(count)
    }
}

/// Unpacks an archive of a run into a temporary folder; `None` for anything else.
///
/// # Errors
/// The file is an archive of something else, or it is damaged.
pub(crate) fn unzipped(path: &Path) -> Result<Option<TempDir>> {
    unzipped_in(path, &std::env::temp_dir())
}

/// Whether a file begins as an archive does.
pub(crate) fn is_archive(path: &Path) -> bool {
    let mut head = [0; 4];
    open_regular(path).is_ok_and(|mut file| file.read_exact(&mut head).is_ok() && head == ZIP_MAGIC)
}

/// Unpacks an archive of a run into a temporary folder below `parent`; `None` for anything else.
pub(crate) fn unzipped_in(path: &Path, parent: &Path) -> Result<Option<TempDir>> {
    let Some(file) = is_archive(path).then(|| open_regular(path).ok()).flatten() else { return Ok(None) };
    let folder = tempfile::Builder::new().prefix("temblor-run-").tempdir_in(parent);
    let folder = folder.with_context(|| format!("failed to create a temporary directory in {}", parent.display()))?;
    crate::store::export::unzip(io::BufReader::new(file), folder.path())
        .map_err(|error| usage(format!("{} is not a run archive: {error}", path.display())))?;
    Ok(Some(folder))
}

/// The content of a file that zstd has compressed.
pub(crate) struct ZstdReader<R> {
    packed: R,
    frame: FrameDecoder,
}

impl<R: Read> ZstdReader<R> {
    /// The content of `packed`, from here on.
    pub(crate) fn new(packed: R) -> Self {
        Self { packed, frame: FrameDecoder::new() }
    }

    /// Continues with the next frame. Returns whether there is one. Skippable frames have no content.
    fn next_frame(&mut self) -> io::Result<bool> {
        loop {
            let mut first = Vec::with_capacity(1);
            if self.packed.by_ref().take(1).read_to_end(&mut first)? == 0 {
                return Ok(false);
            }
            self.frame = FrameDecoder::new();
            match self.frame.init(first.chain(&mut self.packed)) {
                Ok(()) => return Ok(true),
                Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame { length, .. })) => {
                    let length = u64::from(length);
                    if io::copy(&mut self.packed.by_ref().take(length), &mut io::sink())? < length {
                        return Err(damaged("it is truncated"));
                    }
                }
                Err(error) => return Err(damaged(error)),
            }
        }
    }

    /// Verifies the content at the end of a frame.
    fn compare_checksum(&self) -> io::Result<()> {
        let written = self.frame.get_checksum_from_data();
        if written.is_some() && written != self.frame.get_calculated_checksum() {
            return Err(damaged("its checksum is wrong"));
        }
        Ok(())
    }
}

impl<R: Read> Read for ZstdReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            while self.frame.can_collect() < buffer.len() && !self.frame.is_finished() {
                let lacking = buffer.len() - self.frame.can_collect();
                let blocks = self.frame.decode_blocks(&mut self.packed, BlockDecodingStrategy::UptoBytes(lacking));
                blocks.map_err(damaged)?;
            }
            let count = self.frame.read(buffer)?;
            if count > 0 || buffer.is_empty() {
                return Ok(count);
            }
            self.compare_checksum()?;
            if !self.next_frame()? {
                return Ok(0);
            }
        }
    }
}

/// The content of a file in gzip, with errors that say so.
pub(crate) struct GzipReader<R>(pub flate2::read::MultiGzDecoder<R>);

impl<R: Read> Read for GzipReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| if error.raw_os_error().is_some() { error } else { damaged(error) })
    }
}

fn damaged(why: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the compressed file is damaged: {}", why.to_string()))
}

#[cfg(test)]
mod tests {
    use ruzstd::encoding::{CompressionLevel, compress_to_vec};

    use super::*;

    fn unpacked(packed: &[u8]) -> Result<String, String> {
        let mut text = String::new();
        ZstdReader::new(packed).read_to_string(&mut text).map_err(|error| error.to_string())?;
        Ok(text)
    }

    /// Two frames, with a skippable one in between.
    fn frames() -> Vec<u8> {
        let pack = |text: &str| compress_to_vec(text.as_bytes(), CompressionLevel::Fastest);
        let skipped = [0x50, 0x2A, 0x4D, 0x18, 3, 0, 0, 0, 1, 2, 3];
        [pack(&"one ".repeat(100_000)), skipped.to_vec(), pack("two")].concat()
    }

    #[test]
    fn all_frames_are_read() {
        assert_eq!(unpacked(&frames()), Ok("one ".repeat(100_000) + "two"));
        assert_eq!(unpacked(&[]), Ok(String::new()));
    }

    #[test]
    fn a_wrong_checksum_is_an_error_in_each_frame() {
        let whole = frames();
        let first = whole.windows(4).position(|bytes| bytes == [0x50, 0x2A, 0x4D, 0x18]).expect("it is there");
        for last in [first - 1, whole.len() - 1] {
            let mut damaged = whole.clone();
            damaged[last] ^= 1;
            assert!(unpacked(&damaged).unwrap_err().contains("checksum"), "{last}");
        }
    }

    #[test]
    fn what_is_cut_short_or_followed_by_something_else_is_an_error() {
        let whole = frames();
        for length in [whole.len() - 1, whole.len() - 5, 3] {
            assert!(unpacked(&whole[..length]).unwrap_err().contains("damaged"), "{length}");
        }
        assert!(unpacked(&[&whole[..], b"\n"].concat()).unwrap_err().contains("damaged"));
    }
}
