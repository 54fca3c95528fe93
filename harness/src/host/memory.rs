//! Buffers that a fork doesn't copy, and the settings of the allocator.
//!
//! A fork copies the page tables, and makes each page fault again at its next write. With a gigabyte of served disks,
//! that takes far longer than the start of a machine.

// madvise and the allocator's controls have no safe form; each call explains why it is sound.
#![allow(unsafe_code)]

use std::ops::{Deref, DerefMut};
use std::sync::{Mutex, MutexGuard, Once, PoisonError};

use nix::libc;

/// The size of a [`PageBuffer`], in bytes.
const BUFFER_SIZE: usize = 4096;
/// The size of one allocation from the system, in bytes. It is aligned to the largest page that a kernel may have.
const CHUNK_SIZE: usize = 4 << 20;
const ALIGNMENT: usize = 64 << 10;

/// The buffers that are free. They are used again, and never given back to the system.
static FREE: Mutex<Vec<&'static mut [u8; BUFFER_SIZE]>> = Mutex::new(Vec::new());

/// A buffer that children of this process don't get.
#[derive(Debug)]
pub(crate) struct PageBuffer(Option<&'static mut [u8; BUFFER_SIZE]>);

impl PageBuffer {
    pub(crate) fn new(bytes: &[u8; BUFFER_SIZE]) -> Self {
        let mut free = free();
        if free.is_empty() {
            free.extend(chunk().as_chunks_mut::<BUFFER_SIZE>().0.iter_mut().rev());
        }
        let buffer = free.pop().expect("a chunk has many");
        drop(free);
        *buffer = *bytes;
        Self(Some(buffer))
    }
}

impl Deref for PageBuffer {
    type Target = [u8; BUFFER_SIZE];

    fn deref(&self) -> &Self::Target {
        self.0.as_ref().expect("it has not been dropped")
    }
}

impl DerefMut for PageBuffer {
    fn deref_mut(&mut self) -> &mut Self::Target {
        self.0.as_mut().expect("it has not been dropped")
    }
}

impl Drop for PageBuffer {
    fn drop(&mut self) {
        free().extend(self.0.take());
    }
}

fn free() -> MutexGuard<'static, Vec<&'static mut [u8; BUFFER_SIZE]>> {
    FREE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn chunk() -> &'static mut [u8] {
    let all = vec![0; CHUNK_SIZE + ALIGNMENT].leak();
    let begin = all.as_ptr().align_offset(ALIGNMENT);
    let chunk = &mut all[begin..begin + CHUNK_SIZE];
    // SAFETY: the range is ours for good, and the call leaves its content alone. A child would miss it, but this
    // process only forks to exec once it has threads, and a served disk has threads.
    unsafe { libc::madvise(chunk.as_mut_ptr().cast(), CHUNK_SIZE, libc::MADV_DONTFORK) };
    chunk
}

/// Lets buffers of megabytes always come from the kernel, whose zeros cost nothing until they are used. Each mount has
/// two of 16 MB; after the first one was freed, glibc would take them from its heap and clear them.
pub(crate) fn map_large_buffers() {
    static DONE: Once = Once::new();
    #[cfg(target_env = "gnu")]
    // SAFETY: the calls take two integers, and only change thresholds of the allocator.
    DONE.call_once(|| unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, CHUNK_SIZE as i32);
        // The call above turns off glibc's dynamic thresholds, and the default trim threshold is tiny.
        libc::mallopt(libc::M_TRIM_THRESHOLD, 2 * CHUNK_SIZE as i32);
    });
}

/// Returns the free pages of the heap to the kernel. By itself, glibc only trims the end of an arena, and it has up to
/// eight arenas per core. In a long search, each would stay as large as the largest run that its threads have ever
/// made.
pub(crate) fn release_free_pages() {
    #[cfg(target_env = "gnu")]
    // SAFETY: the call takes an integer, is thread-safe, and touches no memory that is in use.
    unsafe {
        libc::malloc_trim(0);
    }
}

#[cfg(all(test, target_env = "gnu", target_arch = "x86_64"))]
mod tests {
    use super::{BUFFER_SIZE, libc, release_free_pages};

    fn is_resident(address: usize) -> bool {
        let mut flags = 0;
        // SAFETY: the kernel writes one byte for this one page, and does not touch the page.
        let result = unsafe { libc::mincore((address / BUFFER_SIZE * BUFFER_SIZE) as *mut _, 1, &raw mut flags) };
        result == 0 && flags & 1 == 1
    }

    #[test]
    fn free_pages_between_live_blocks_go_back_to_the_kernel() {
        let block = || std::hint::black_box(vec![1u8; 16 * BUFFER_SIZE]);
        let (freed, _live): (Vec<_>, Vec<_>) = (0..1_000).map(|_| (block(), block())).unzip();
        let middles = Vec::from_iter(freed.iter().map(|block| block.as_ptr().addr() + 8 * BUFFER_SIZE));
        drop(freed);
        release_free_pages();
        // Other tests may have taken some of the blocks meanwhile.
        let released = middles.into_iter().filter(|address| !is_resident(*address)).count();
        assert!(released > 100, "{released} of 1,000");
    }
}
