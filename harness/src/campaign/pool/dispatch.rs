//! A campaign as the source of a pool's jobs.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::memory_limit::MemoryLimit;
use super::{STATUS_INTERVAL, WorkerPool, follow_ups};
use crate::campaign::search::status::Status;
use crate::host::load::Load;
use crate::host::memory::release_free_pages;
use crate::runner::engine::pool::{self, Job, Source};

/// How often the memory of finished runs goes back to the kernel. That briefly blocks the allocations of other runs.
const RELEASE_INTERVAL: Duration = Duration::from_secs(20);

struct Dispatch<'a> {
    pool: &'a WorkerPool<'a>,
    width: usize,
    /// The load of the host, if the campaign adapts its pace to it.
    load: Option<Load>,
    memory: Option<MemoryLimit>,
    last_measurement: Instant,
    last_release: Instant,
    error: Option<anyhow::Error>,
}

/// Makes the runs of a pool, at most so many at once.
pub(super) fn run(pool: &WorkerPool<'_>, width: usize) -> Result<()> {
    let now = Instant::now();
    let memory = MemoryLimit::of(pool.context.definition);
    if let Some(memory) = &memory {
        pool.pace.limit(memory.at_first());
    }
    let mut dispatch =
        Dispatch { pool, width, load: None, memory, last_measurement: now, last_release: now, error: None };
    if pool.has_status() || pool.pace.is_starting() {
        dispatch.load = Some(Load::begin());
        pool.show_status();
    }
    let ran = pool::run(&mut dispatch);
    if pool.has_status() {
        Status::hide();
    }
    dispatch.error.map_or(ran, Err)
}

impl<'a> Source<'a> for Dispatch<'a> {
    type Output = Result<()>;

    fn next(&mut self, running: usize) -> Option<Job<'a, Result<()>>> {
        let pool = self.pool;
        if self.last_measurement.elapsed() >= STATUS_INTERVAL {
            self.last_measurement = Instant::now();
            if let Some(memory) = &mut self.memory {
                pool.fit_into(memory);
            }
            if let Some(load) = &mut self.load {
                pool.adapt(load.look());
                pool.show_status();
            }
        }
        if running >= self.width {
            return None;
        }
        if let Some(allowance) = pool.begin_follow_up() {
            return Some(Job::new(follow_ups::job(allowance.stage), move |_| pool.follow_up(allowance)));
        }
        let k = pool.begin_run()?;
        Some(Job::new(k, move |stop| pool.make(k, stop)))
    }

    fn wants(&self, k: u64) -> bool {
        !self.pool.is_over() && !self.pool.is_out_of_time(k)
    }

    fn finished(&mut self, k: u64, result: Result<()>) {
        self.pool.end_if(result.is_err());
        self.pool.board().slots.runs.remove(&k);
        self.error = self.error.take().or(result.err());
        if self.last_release.elapsed() >= RELEASE_INTERVAL {
            release_free_pages();
            self.last_release = Instant::now();
        }
    }
}
