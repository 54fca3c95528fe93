//! The digest of all that programs can see of a volume, except for times. It covers every byte, so different states never count as equal.

use std::collections::BTreeMap;

use sha2::{Digest as _, Sha256};

use super::Volume;

/// A SHA-256.
pub(crate) type Digest = [u8; 32];

impl Volume {
    pub fn digest(&self) -> Digest {
        let (mut hash, mut linked) = (Sha256::new(), BTreeMap::new());
        for (position, (path, ino)) in self.walk().into_iter().enumerate() {
            let inode = self.get(ino).expect("it has a name");
            let (contents, first_name) = (&inode.file.live, *linked.entry(ino).or_insert(position));
            for text in [path.as_os_str(), &inode.target] {
                hash.update(text.len().to_le_bytes());
                hash.update(text.as_encoded_bytes());
            }
            [first_name as u64, inode.mode.into(), contents.size].iter().for_each(|of| hash.update(of.to_le_bytes()));
            for (number, digest) in contents.digests() {
                hash.update(number.to_le_bytes());
                hash.update(digest);
            }
            // No page has this number.
            hash.update(u64::MAX.to_le_bytes());
        }
        hash.finalize().into()
    }
}
