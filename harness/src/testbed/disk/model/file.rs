//! A file of the simulated file system, in two versions: the live one that programs see, and the durable one that any
//! power failure leaves.

use std::collections::BTreeSet;
use std::ops::Range;

use temblor_workloads::plan::Profile;

use super::contents::{Contents, PAGE, PageCounter, page_ranges, within};
use super::ranges::Ranges;
use crate::testbed::disk::survival::{SECTOR, Survival, appended};

/// The most sizes to remember between two syncs.
const SIZES_MAX: usize = 1024;

#[derive(Clone, Debug, Default)]
pub(crate) struct File {
    pub live: Contents,
    durable: Contents,
    /// A version whose size is durable, but whose data is not yet, with the number of its entry in the journal.
    unwritten: Option<(u64, Contents)>,
    /// The pages that wait to be written.
    dirty: BTreeSet<u64>,
    /// The pages of failed syncs. Linux takes them for clean, so they never get to the disk.
    dropped: BTreeSet<u64>,
    /// The file's sizes since it was last synced or truncated.
    sizes: Vec<u64>,
    /// What `ftruncate` and `fallocate` have changed since then: the size that they set, and the pages that they
    /// zeroed. That is metadata, so even the sync of another range makes it durable.
    explicit_size: u64,
    zeroed: BTreeSet<u64>,
    /// The pages that `fallocate` has reserved.
    reserved: Ranges,
    /// The space that the file takes on the disk, in pages.
    pub blocks: u64,
}

impl File {
    /// Writes as much as fits into `room` more pages. Returns the number of bytes, and whether the file got a new size
    /// or page.
    pub(super) fn write(
        &mut self,
        from: u64,
        bytes: &[u8],
        mut room: u64,
        page_counter: &PageCounter,
    ) -> (usize, bool) {
        let mut written = 0;
        let mut has_grown = false;
        for (number, within) in page_ranges(from..from + bytes.len() as u64) {
            let is_new = !self.live.has(number);
            if is_new && !self.reserved.contains(number) {
                let Some(left) = room.checked_sub(1) else { break };
                room = left;
                self.blocks += 1;
            }
            let chunk = &bytes[written..written + within.len()];
            self.change(number, page_counter)[within].copy_from_slice(chunk);
            written += chunk.len();
            has_grown |= is_new;
        }
        let has_grown = written > 0 && self.extend(from + written as u64) || has_grown;
        (written, has_grown)
    }

    /// Extends the file to at least `size`. Returns whether it was shorter.
    pub(super) fn extend(&mut self, size: u64) -> bool {
        if size <= self.live.size {
            return false;
        }
        if self.sizes.len() == SIZES_MAX {
            self.sizes = self.sizes.iter().copied().step_by(2).collect();
        }
        self.live.size = size;
        self.sizes.push(size);
        true
    }

    /// Extends the file as `ftruncate` and `fallocate` do, without a write.
    pub(super) fn extend_explicitly(&mut self, size: u64) -> bool {
        self.explicit_size = size;
        self.extend(size)
    }

    /// Truncates the file. The durable version follows with [`File::commit_truncation`].
    pub(super) fn truncate(&mut self, size: u64) {
        let pages = size.div_ceil(PAGE);
        self.live.resize(size);
        self.dirty.split_off(&pages);
        self.dropped.split_off(&pages);
        self.sizes = vec![size];
        self.explicit_size = size;
        self.reserved.remove(pages..u64::MAX);
        self.count_blocks();
    }

    pub(super) fn commit_truncation(&mut self, size: u64) {
        self.durable.resize(size.min(self.durable.size));
        if let Some((_, contents)) = &mut self.unwritten {
            contents.resize(size.min(contents.size));
        }
    }

    pub(super) fn commit_rewrite(&mut self, contents: &Contents) {
        self.durable.clone_from(contents);
    }

    /// Makes the size of a version durable. Its new pages read as zeros until [`File::commit_written`].
    pub(super) fn commit_unwritten(&mut self, entry: u64, contents: &Contents) {
        self.finish_writeback();
        self.durable.resize(contents.size);
        self.unwritten = Some((entry, contents.clone()));
    }

    /// Makes the data of the version of this journal entry durable, unless a sync or a later version has done so.
    pub(super) fn commit_written(&mut self, entry: u64) {
        if self.unwritten.as_ref().is_some_and(|(pending_entry, _)| *pending_entry == entry) {
            self.finish_writeback();
        }
    }

    fn finish_writeback(&mut self) {
        if let Some((_, contents)) = self.unwritten.take() {
            self.durable = contents;
        }
    }

    /// Forgets all that is not durable, or on its way to the disk.
    pub(super) fn discard(&mut self) {
        *self =
            Self { durable: std::mem::take(&mut self.durable), unwritten: self.unwritten.take(), ..Self::default() };
    }

    /// How many of these pages take room.
    pub(super) fn blocks_in(&self, pages: Range<u64>) -> u64 {
        let written = self.live.numbers(pages.clone()).filter(|number| !self.reserved.contains(*number));
        self.reserved.count(pages) + written.count() as u64
    }

    pub(super) fn reserve(&mut self, pages: Range<u64>) {
        self.blocks += pages.end - pages.start - self.blocks_in(pages.clone());
        self.reserved.insert(pages);
    }

    /// Frees the whole pages within these bytes, and fills the rest with zeros.
    pub(super) fn punch(&mut self, bytes: Range<u64>, page_counter: &PageCounter) {
        let pages = bytes.start.div_ceil(PAGE)..bytes.end / PAGE;
        self.zero(bytes, page_counter);
        self.blocks -= self.reserved.count(pages.clone());
        self.reserved.remove(pages);
    }

    pub(super) fn zero(&mut self, bytes: Range<u64>, page_counter: &PageCounter) {
        let numbers: Vec<u64> = self.live.numbers(bytes.start / PAGE..bytes.end.div_ceil(PAGE)).collect();
        for number in numbers {
            let hole = within(number, &bytes);
            self.zeroed.insert(number);
            self.change(number, page_counter)[hole.clone()].fill(0);
            if hole.len() == PAGE as usize {
                self.live.share(number, &Contents::default());
                self.blocks -= u64::from(!self.reserved.contains(number));
            }
        }
    }

    pub fn is_dirty(&self) -> bool {
        !self.dirty.is_empty()
    }

    /// Writes the file back. Its truncations must have been committed.
    pub(super) fn flush(&mut self) {
        self.finish_writeback();
        std::mem::take(&mut self.dirty).into_iter().for_each(|number| self.durable.share(number, &self.live));
        self.durable.size = self.live.size;
        self.sizes.clear();
        self.zeroed.clear();
    }

    /// Writes back the pages with these bytes, and the size that is needed to read them. The file's truncations must
    /// have been committed.
    pub(super) fn flush_range(&mut self, bytes: &Range<u64>) {
        self.finish_writeback();
        let pages = bytes.start / PAGE..bytes.end.div_ceil(PAGE);
        let needed = self.explicit_size.max(pages.end * PAGE);
        let size = self.durable.size.max(self.live.size.min(needed));
        let mut numbers = &std::mem::take(&mut self.zeroed) & &self.dirty;
        numbers.extend(self.dirty.range(pages));
        for number in numbers {
            self.durable.share(number, &self.live);
            // What lies beyond the durable size still has to be written.
            if self.live.size.min((number + 1) * PAGE) <= size {
                self.dirty.remove(&number);
            }
        }
        self.durable.resize(size);
        self.sizes.retain(|later| *later > size);
    }

    /// Whether nothing is left to write back.
    pub(super) fn is_flushed(&self) -> bool {
        self.dirty.is_empty() && self.durable.size == self.live.size
    }

    /// A failed writeback: programs go on to read the new data, while the disk has the old.
    pub(super) fn drop_dirty(&mut self) {
        self.dropped.append(&mut self.dirty);
        self.unwritten = None;
    }

    /// What a writeback that begins now leaves on the disk: all but the pages of failed syncs.
    pub(super) fn written_back(&self) -> Contents {
        let mut contents = self.live.clone();
        for number in &self.dropped {
            contents.share(*number, &self.durable);
        }
        contents.resize(self.live.size);
        contents
    }

    /// Forgets the pages that only memory has.
    pub(super) fn evict(&mut self) {
        if !self.dropped.is_empty() {
            std::mem::take(&mut self.dropped).into_iter().for_each(|number| self.live.share(number, &self.durable));
            self.live.resize(self.live.size);
            self.count_blocks();
        }
    }

    /// What a power failure leaves of the file. Without `survival` that is the durable version alone.
    pub(super) fn survivor(&self, survival: Option<Survival>, profile: Profile, page_counter: &PageCounter) -> Self {
        let mut left = self.durable.clone();
        if let Some(survival) = survival {
            let size = self.surviving_size(survival);
            for number in self.dirty.range(..size.div_ceil(PAGE)).copied() {
                // With `dioread_lock`, ext4 commits a size only after the data below it.
                let is_appended = size > self.durable.size && (number + 1) * PAGE > self.durable.size;
                let new = survival.of(number).sectors(PAGE as usize);
                if is_appended && profile == Profile::Ext4 || new.len() == PAGE as usize {
                    left.share(number, &self.live);
                } else if !new.is_empty() {
                    left.page_mut(number, page_counter)[new.clone()].copy_from_slice(&self.live.page(number)[new]);
                }
            }
            left.resize(size);
        }
        let mut reserved = self.reserved.clone();
        reserved.remove(left.size.div_ceil(PAGE)..u64::MAX);
        let mut file = Self { live: left.clone(), durable: left, reserved, ..Self::default() };
        file.count_blocks();
        file
    }

    /// Whether a power failure can leave a part of its unsynced data.
    pub(super) fn can_tear(&self, profile: Profile) -> bool {
        let synced = self.sizes.first().map_or(self.durable.size, |first| self.durable.size.min(*first));
        let mut units = 0;
        for &number in &self.dirty {
            let is_appended = self.live.size > synced && (number + 1) * PAGE > synced;
            let sectors = self.live.page(number).chunks(SECTOR).zip(self.durable.page(number).chunks(SECTOR));
            let changed = sectors.filter(|(new, old)| new != old).count();
            units += match (is_appended, profile) {
                (false, _) => changed,
                (true, Profile::Ext4) => changed.min(1),
                // The size may survive without the data.
                (true, _) => 2 * changed,
            };
            if units > 1 {
                return true;
            }
        }
        false
    }

    /// An outcome of a power failure in which only a part of a write survives. `number` seeds the search for one.
    pub(super) fn torn(&self, number: u32, profile: Profile, page_counter: &PageCounter) -> Option<Self> {
        let is_torn = |left: &Self| {
            let left = &left.live;
            let has_some = left.size > self.durable.size || left.differences(&self.durable) > 0;
            let is_between_writes =
                self.durable.size < left.size && left.size < self.live.size && !left.size.is_multiple_of(PAGE);
            has_some && left.differences(&self.live) > 0 && !is_between_writes
        };
        Survival::for_tear(number).map(|survival| self.survivor(Some(survival), profile, page_counter)).find(is_torn)
    }

    /// The size after a power failure: one that the file has had, or a whole number of pages.
    fn surviving_size(&self, survival: Survival) -> u64 {
        let max_size = appended(self.durable.size, self.live.size, survival.share_ppm());
        let sizes = self.sizes.iter().copied().chain([self.durable.size, max_size / PAGE * PAGE]);
        sizes.filter(|size| *size <= max_size).max().unwrap_or(max_size)
    }

    fn change(&mut self, number: u64, page_counter: &PageCounter) -> &mut [u8] {
        self.dropped.remove(&number);
        self.dirty.insert(number);
        self.live.page_mut(number, page_counter)
    }

    fn count_blocks(&mut self) {
        self.blocks = self.blocks_in(0..u64::MAX);
    }
}
