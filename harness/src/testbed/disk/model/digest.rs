//! The digest of all that programs can see of a volume, except for times. It covers every byte, so different states
//! never count as equal.

use std::collections::{BTreeMap, BTreeSet};

use sha2::{Digest as _, Sha256};

use super::{Ino, Volume};

/// A SHA-256.
pub(crate) type Digest = [u8; 32];
/// The pages that a program has read, by file and number.
pub(crate) type Footprint = BTreeSet<(Ino, u64)>;

impl Volume {
    pub(crate) fn digest(&self) -> Digest {
        self.digest_of_files(true)
    }

    /// A digest of the names, sizes and modes, without the contents, but with the numbers of the inodes.
    pub(crate) fn digest_of_metadata(&self) -> Digest {
        self.digest_of_files(false)
    }

    /// A digest of the contents of these pages alone.
    pub(crate) fn digest_of_pages(&self, pages: &Footprint) -> Digest {
        let mut hash = Sha256::new();
        for (ino, number) in pages {
            hash.update(self.get(*ino).ok().and_then(|inode| inode.file.live.digest(*number)).unwrap_or(&[0; 32]));
        }
        hash.finalize().into()
    }

    /// The bytes in the pages that were written.
    pub(crate) fn data_bytes(&self) -> u64 {
        self.inodes.values().map(|inode| inode.file.live.size.min(inode.file.live.count() * super::PAGE)).sum()
    }

    fn digest_of_files(&self, has_contents: bool) -> Digest {
        let mut hash = Sha256::new();
        let mut linked = BTreeMap::new();
        for (position, (path, ino)) in self.walk().into_iter().enumerate() {
            let inode = self.get(ino).expect("it has a name");
            let contents = &inode.file.live;
            let first_name = *linked.entry(ino).or_insert(position);
            for text in [path.as_os_str(), &inode.target] {
                hash.update(text.len().to_le_bytes());
                hash.update(text.as_encoded_bytes());
            }
            let identity = if has_contents { first_name as u64 } else { ino };
            [identity, inode.mode.into(), contents.size].iter().for_each(|field| hash.update(field.to_le_bytes()));
            for (number, digest) in has_contents.then(|| contents.digests()).into_iter().flatten() {
                hash.update(number.to_le_bytes());
                hash.update(digest);
            }
            // No page has this number.
            hash.update(u64::MAX.to_le_bytes());
        }
        hash.finalize().into()
    }
}
