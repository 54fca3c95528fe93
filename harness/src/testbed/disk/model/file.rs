//! A file of the simulated file system, in two versions: the live one that programs see, and the durable one that any
//! power failure leaves.
//!
//! Writes change the live version and mark its pages as dirty. `flush` copies those to the durable version, and the
//! volume's journal calls the `commit_*` methods. `survivor` mixes the two versions, as a power failure does.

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
    /// The contents that programs see.
    pub live: Contents,
    /// The contents that are certain to survive a power failure.
    durable: Contents,
    /// A version whose size is durable, but whose data is not yet, with the number of its entry in the journal.
    unwritten: Option<(u64, Contents)>,
    /// The pages that wait to be written.
    dirty: BTreeSet<u64>,
    /// The pages of failed syncs. Linux takes them for clean, so they never get to the disk.
    failed_pages: BTreeSet<u64>,
    /// The file's sizes since it was last synced or truncated. A power failure may leave any of them.
    unsynced_sizes: Vec<u64>,
    /// The size that `ftruncate` or `fallocate` has last set. It is metadata, so even the sync of another range makes
    /// it durable.
    explicit_size: u64,
    /// The pages that `fallocate` has zeroed since the last sync. They too become durable with any sync.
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
        offset: u64,
        bytes: &[u8],
        mut room: u64,
        page_counter: &PageCounter,
    ) -> (usize, bool) {
        let mut written = 0;
        let mut has_grown = false;
        for (page, within) in page_ranges(offset..offset + bytes.len() as u64) {
            let is_new = !self.live.has(page);
            if is_new && !self.reserved.contains(page) {
                let Some(left) = room.checked_sub(1) else { break };
                room = left;
                self.blocks += 1;
            }
            let chunk = &bytes[written..written + within.len()];
            self.dirty_page(page, page_counter)[within].copy_from_slice(chunk);
            written += chunk.len();
            has_grown |= is_new;
        }
        let has_grown = written > 0 && self.extend(offset + written as u64) || has_grown;
        (written, has_grown)
    }

    /// Extends the file to at least `size`. Returns whether it was shorter.
    pub(super) fn extend(&mut self, size: u64) -> bool {
        if size <= self.live.size {
            return false;
        }

        // Keep every second size, to bound the memory.
        if self.unsynced_sizes.len() == SIZES_MAX {
            self.unsynced_sizes = self.unsynced_sizes.iter().copied().step_by(2).collect();
        }
        self.live.size = size;
        self.unsynced_sizes.push(size);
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
        self.failed_pages.split_off(&pages);
        self.unsynced_sizes = vec![size];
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
        let written = self.live.numbers(pages.clone()).filter(|page| !self.reserved.contains(*page));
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
        let pages: Vec<u64> = self.live.numbers(bytes.start / PAGE..bytes.end.div_ceil(PAGE)).collect();
        for page in pages {
            let hole = within(page, &bytes);
            self.zeroed.insert(page);
            self.dirty_page(page, page_counter)[hole.clone()].fill(0);

            // A page that is zeroed whole becomes a hole, and takes no room unless it is reserved.
            if hole.len() == PAGE as usize {
                self.live.share(page, &Contents::default());
                if !self.reserved.contains(page) {
                    self.blocks -= 1;
                }
            }
        }
    }

    pub(crate) fn is_dirty(&self) -> bool {
        !self.dirty.is_empty()
    }

    /// Writes the file back. Its truncations must have been committed.
    pub(super) fn flush(&mut self) {
        self.finish_writeback();
        std::mem::take(&mut self.dirty).into_iter().for_each(|page| self.durable.share(page, &self.live));
        self.durable.size = self.live.size;
        self.unsynced_sizes.clear();
        self.zeroed.clear();
    }

    /// Writes back the pages with these bytes, and the size that is needed to read them. The file's truncations must
    /// have been committed.
    pub(super) fn flush_range(&mut self, bytes: &Range<u64>) {
        self.finish_writeback();
        let pages = bytes.start / PAGE..bytes.end.div_ceil(PAGE);
        let needed_size = self.explicit_size.max(pages.end * PAGE);
        let size = self.durable.size.max(self.live.size.min(needed_size));

        let mut pages_to_write = &std::mem::take(&mut self.zeroed) & &self.dirty;
        pages_to_write.extend(self.dirty.range(pages));
        for page in pages_to_write {
            self.durable.share(page, &self.live);
            // What lies beyond the durable size still has to be written.
            if self.live.size.min((page + 1) * PAGE) <= size {
                self.dirty.remove(&page);
            }
        }
        self.durable.resize(size);
        self.unsynced_sizes.retain(|past_size| *past_size > size);
    }

    /// Whether nothing is left to write back.
    pub(super) fn is_flushed(&self) -> bool {
        self.dirty.is_empty() && self.durable.size == self.live.size
    }

    /// A failed writeback: programs go on to read the new data, while the disk has the old.
    pub(super) fn drop_dirty(&mut self) {
        self.failed_pages.append(&mut self.dirty);
        self.unwritten = None;
    }

    /// What a writeback that begins now leaves on the disk: all but the pages of failed syncs.
    pub(super) fn written_back(&self) -> Contents {
        let mut contents = self.live.clone();
        for page in &self.failed_pages {
            contents.share(*page, &self.durable);
        }
        contents.resize(self.live.size);
        contents
    }

    /// Drops the page cache: the pages of failed syncs go back to their durable contents.
    pub(super) fn evict(&mut self) {
        if !self.failed_pages.is_empty() {
            std::mem::take(&mut self.failed_pages).into_iter().for_each(|page| self.live.share(page, &self.durable));
            self.live.resize(self.live.size);
            self.count_blocks();
        }
    }

    /// What a power failure leaves of the file. Without `survival` that is the durable version alone.
    pub(super) fn survivor(&self, survival: Option<Survival>, profile: Profile, page_counter: &PageCounter) -> Self {
        let mut surviving = self.durable.clone();
        if let Some(survival) = survival {
            let size = self.surviving_size(survival);
            for page in self.dirty.range(..size.div_ceil(PAGE)).copied() {
                // With `dioread_lock`, ext4 commits a size only after the data below it.
                let is_appended = size > self.durable.size && (page + 1) * PAGE > self.durable.size;
                let surviving_bytes = survival.of(page).sectors(PAGE as usize);
                if is_appended && profile == Profile::Ext4 || surviving_bytes.len() == PAGE as usize {
                    surviving.share(page, &self.live);
                } else if !surviving_bytes.is_empty() {
                    surviving.page_mut(page, page_counter)[surviving_bytes.clone()]
                        .copy_from_slice(&self.live.page(page)[surviving_bytes]);
                }
            }
            surviving.resize(size);
        }

        let mut reserved = self.reserved.clone();
        reserved.remove(surviving.size.div_ceil(PAGE)..u64::MAX);
        let mut file = Self { live: surviving.clone(), durable: surviving, reserved, ..Self::default() };
        file.count_blocks();
        file
    }

    /// Whether a power failure can leave a part of its unsynced data.
    pub(super) fn can_tear(&self, profile: Profile) -> bool {
        let synced_size = self.unsynced_sizes.first().map_or(self.durable.size, |first| self.durable.size.min(*first));

        // Count the changes that can survive independently. It takes two for a part to survive without the rest.
        let mut independent_parts = 0;
        for &page in &self.dirty {
            let is_appended = self.live.size > synced_size && (page + 1) * PAGE > synced_size;
            let sectors = self.live.page(page).chunks(SECTOR).zip(self.durable.page(page).chunks(SECTOR));
            let changed = sectors.filter(|(new, old)| new != old).count();
            independent_parts += match (is_appended, profile) {
                (false, _) => changed,
                // An appended page survives whole or not at all.
                (true, Profile::Ext4) => changed.min(1),
                // The size may survive without the data.
                (true, _) => 2 * changed,
            };
            if independent_parts > 1 {
                return true;
            }
        }
        false
    }

    /// An outcome of a power failure in which only a part of a write survives. `tear_seed` seeds the search for one.
    pub(super) fn torn(&self, tear_seed: u32, profile: Profile, page_counter: &PageCounter) -> Option<Self> {
        let is_torn = |survivor: &Self| {
            let survivor = &survivor.live;
            let has_new_data = survivor.size > self.durable.size || survivor.differences(&self.durable) > 0;
            // A size within a page is one that the file has had, so each write has survived whole or not at all.
            let is_between_writes = self.durable.size < survivor.size
                && survivor.size < self.live.size
                && !survivor.size.is_multiple_of(PAGE);
            has_new_data && survivor.differences(&self.live) > 0 && !is_between_writes
        };
        Survival::for_tear(tear_seed).map(|survival| self.survivor(Some(survival), profile, page_counter)).find(is_torn)
    }

    /// The size after a power failure: one that the file has had, or a whole number of pages.
    fn surviving_size(&self, survival: Survival) -> u64 {
        let max_size = appended(self.durable.size, self.live.size, survival.share_ppm());
        let sizes = self.unsynced_sizes.iter().copied().chain([self.durable.size, max_size / PAGE * PAGE]);
        sizes.filter(|size| *size <= max_size).max().unwrap_or(max_size)
    }

    /// Marks a page as dirty, and returns its live bytes for writing.
    fn dirty_page(&mut self, page: u64, page_counter: &PageCounter) -> &mut [u8] {
        self.failed_pages.remove(&page);
        self.dirty.insert(page);
        self.live.page_mut(page, page_counter)
    }

    fn count_blocks(&mut self) {
        self.blocks = self.blocks_in(0..u64::MAX);
    }
}
