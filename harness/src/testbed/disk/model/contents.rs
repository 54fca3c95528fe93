//! The bytes of a file, in pages that its live and its durable version share.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use sha2::{Digest as _, Sha256};

use super::Digest;
use crate::host::memory::PageBuffer;

/// The bytes of a page.
pub(crate) const PAGE: u64 = 4096;
static ZEROS: [u8; PAGE as usize] = [0; PAGE as usize];

/// Counts the pages of a disk that are in memory.
#[derive(Clone, Debug, Default)]
pub(super) struct PageCounter(Arc<AtomicU64>);

#[derive(Debug)]
struct Page {
    bytes: PageBuffer,
    page_counter: PageCounter,
    /// The digest of the bytes, once it was needed; `None` for a page of zeros.
    digest: OnceLock<Option<Digest>>,
}

/// One version of a file. Missing pages, and all bytes beyond the size, are zeros.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contents {
    pub size: u64,
    /// The written pages by number. Copies of a disk share this map until their file changes.
    pages: Arc<BTreeMap<u64, Arc<Page>>>,
}

impl PageCounter {
    pub(super) fn pages(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    fn page(&self, bytes: &[u8; PAGE as usize]) -> Page {
        self.0.fetch_add(1, Ordering::Relaxed);
        Page { bytes: PageBuffer::new(bytes), page_counter: self.clone(), digest: OnceLock::new() }
    }
}

impl Page {
    fn digest(&self) -> Option<&Digest> {
        self.digest.get_or_init(|| (*self.bytes != ZEROS).then(|| Sha256::digest(&self.bytes[..]).into())).as_ref()
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        self.page_counter.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Contents {
    pub(crate) fn read(&self, from: u64, length: u64) -> Vec<u8> {
        let end = self.size.min(from.saturating_add(length)).max(from);
        let mut bytes = Vec::with_capacity((end - from) as usize);
        page_ranges(from..end).for_each(|(number, within)| bytes.extend_from_slice(&self.page(number)[within]));
        bytes
    }

    /// The pages that were written, each with its number.
    pub(crate) fn pages(&self) -> impl DoubleEndedIterator<Item = (u64, &[u8])> {
        self.pages.iter().map(|(number, page)| (*number, &page.bytes[..]))
    }

    pub(super) fn page(&self, number: u64) -> &[u8] {
        self.pages.get(&number).map_or(&ZEROS[..], |page| &page.bytes[..])
    }

    pub(super) fn has(&self, number: u64) -> bool {
        self.pages.contains_key(&number)
    }

    /// The numbers of the pages in this range that were written.
    pub(super) fn numbers(&self, range: Range<u64>) -> impl Iterator<Item = u64> {
        self.pages.range(range).map(|(number, _)| *number)
    }

    /// A page for writing. It is created if it is missing, and copied first if another version shares it.
    pub(super) fn page_mut(&mut self, number: u64, page_counter: &PageCounter) -> &mut [u8] {
        let page = Arc::make_mut(&mut self.pages).entry(number).or_insert_with(|| Arc::new(page_counter.page(&ZEROS)));
        if Arc::get_mut(page).is_none() {
            *page = Arc::new(page_counter.page(&page.bytes));
        }
        let page = Arc::get_mut(page).expect("nobody else has it");
        page.digest.take();
        &mut page.bytes[..]
    }

    /// The digests of the pages that have more than zeros, each with its number.
    pub(super) fn digests(&self) -> impl Iterator<Item = (u64, &Digest)> {
        self.pages.iter().filter_map(|(number, page)| Some((*number, page.digest()?)))
    }

    /// The digest of one page; `None` if it has only zeros.
    pub(super) fn digest(&self, number: u64) -> Option<&Digest> {
        self.pages.get(&number)?.digest()
    }

    /// How many pages were written.
    pub(super) fn count(&self) -> u64 {
        self.pages.len() as u64
    }

    /// Makes one page the same as in `other`, without copying its bytes.
    pub(super) fn share(&mut self, number: u64, other: &Self) {
        let pages = Arc::make_mut(&mut self.pages);
        match other.pages.get(&number) {
            Some(page) => pages.insert(number, Arc::clone(page)),
            None => pages.remove(&number),
        };
    }

    /// Sets the size, and clears what lies beyond it.
    pub(super) fn resize(&mut self, size: u64) {
        self.size = size;
        if self.numbers(size.div_ceil(PAGE)..u64::MAX).next().is_some() {
            Arc::make_mut(&mut self.pages).split_off(&size.div_ceil(PAGE));
        }
        let end_in_page = (size % PAGE) as usize;
        if let Some(page) =
            self.pages.get(&(size / PAGE)).filter(|page| page.bytes[end_in_page..] != ZEROS[end_in_page..])
        {
            self.page_mut(size / PAGE, &page.page_counter.clone())[end_in_page..].fill(0);
        }
    }

    /// The number of bytes that another version lacks or has changed. Zeros beyond its end don't count: many programs
    /// make their files long in advance.
    pub(super) fn differences(&self, other: &Self) -> u64 {
        if Arc::ptr_eq(&self.pages, &other.pages) {
            return 0;
        }
        let numbers = self.pages.keys().chain(other.pages.keys().filter(|number| !self.has(**number)));
        let pairs = numbers.map(|number| (self.page(*number), other.page(*number)));
        let differing = pairs.filter(|(one, other)| !std::ptr::eq(*one, *other) && one != other);
        differing.map(|(one, other)| one.iter().zip(other).filter(|(one, other)| one != other).count() as u64).sum()
    }

    /// The position after the last byte that is not zero.
    pub(crate) fn end_of_data(&self) -> u64 {
        let last = self.pages().rev().find(|(_, bytes)| **bytes != ZEROS);
        last.map_or(0, |(number, bytes)| {
            number * PAGE + bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) as u64 + 1
        })
    }

    /// The position of the first byte from here on that is not zero.
    pub(crate) fn next_data(&self, from: u64) -> Option<u64> {
        let bytes = self.pages.range(from / PAGE..).flat_map(|(number, page)| (number * PAGE..).zip(&page.bytes[..]));
        bytes.into_iter().find(|(at, byte)| *at >= from && **byte != 0).map(|(at, _)| at)
    }
}

/// The pages of a range of bytes: each number, and the range within the page.
pub(super) fn page_ranges(bytes: Range<u64>) -> impl Iterator<Item = (u64, Range<usize>)> {
    let numbers = bytes.start / PAGE..if bytes.is_empty() { 0 } else { bytes.end.div_ceil(PAGE) };
    numbers.map(move |number| (number, within(number, &bytes)))
}

/// The part of a page that lies in a range of bytes.
pub(super) fn within(number: u64, bytes: &Range<u64>) -> Range<usize> {
    let [start, end] = [bytes.start, bytes.end].map(|at| at.saturating_sub(number * PAGE).min(PAGE) as usize);
    start..end
}
