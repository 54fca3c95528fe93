//! Files compressed by zstd (RFC 8878): reads all frames in turn, and verifies their checksums if they have any. And files
//! compressed by gzip.

use std::io::{self, Read};

use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

/// The first bytes of a frame.
pub const MAGIC: [u8; 4] = [0x28, 0xB5, 0x2F, 0xFD];

/// The content of a compressed file.
pub struct Unpacked<R> {
    packed: R,
    frame: FrameDecoder,
}

impl<R: Read> Unpacked<R> {
    /// The content of `packed`, from here on.
    pub fn new(packed: R) -> Self {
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

impl<R: Read> Read for Unpacked<R> {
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
pub struct Gunzipped<R>(pub flate2::read::MultiGzDecoder<R>);

impl<R: Read> Read for Gunzipped<R> {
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
        Unpacked::new(packed).read_to_string(&mut text).map_err(|error| error.to_string())?;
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
