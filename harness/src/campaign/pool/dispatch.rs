//! Offers the runs and follow-ups of a campaign to the scheduler's pool, as jobs.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::{STATUS_INTERVAL, WorkerPool, follow_ups};
use crate::campaign::search::status::Status;
use crate::host::load::Load;
use crate::host::memory::release_free_pages;
use crate::runner::engine::pool::{Job, Pool, Source};

/// How often the memory of finished runs goes back to the kernel. That briefly blocks the allocations of other runs.
const RELEASE_INTERVAL: Duration = Duration::from_secs(20);

/// The [`Source`] of a campaign's jobs.
struct Dispatch<'a> {
    /// Chooses and makes the runs.
    campaign: &'a WorkerPool<'a>,
    /// The scheduler's threads and slots.
    pool: &'a Pool,
    /// The load of the host, if the campaign adapts its pace to it.
    load: Option<Load>,
    last_load_sample: Instant,
    last_memory_release: Instant,
    /// The first error of a job, which ends the campaign.
    error: Option<anyhow::Error>,
}

/// Makes the runs of a campaign in a pool.
pub(super) fn run(campaign: &WorkerPool<'_>, pool: &Pool) -> Result<()> {
    let now = Instant::now();
    let load = (campaign.has_status() || pool.pace().is_starting()).then(Load::begin);
    let mut dispatch = Dispatch { campaign, pool, load, last_load_sample: now, last_memory_release: now, error: None };
    campaign.show_status();
    let result = pool.run(&mut dispatch);
    if campaign.has_status() {
        Status::hide();
    }
    dispatch.error.map_or(result, Err)
}

impl<'a> Source<'a> for Dispatch<'a> {
    type Output = Result<()>;

    fn next(&mut self, free_slots: usize) -> Option<Job<'a, Result<()>>> {
        let campaign = self.campaign;
        if let Some(allowance) = campaign.begin_follow_up(self.pool.width(), free_slots) {
            let job = Job::new(follow_ups::job_id(allowance.stage), move |slot| campaign.follow_up(allowance, slot));
            return Some(job.with_slots(allowance.width));
        }
        let (run_number, is_first) = campaign.begin_run()?;
        Some(Job::new(run_number, move |slot| campaign.make_run(run_number, is_first, slot)))
    }

    fn wants(&self, job_id: u64) -> bool {
        !self.campaign.is_over() && !self.campaign.is_first_run_overdue(job_id)
    }

    fn finished(&mut self, job_id: u64, result: Result<()>) {
        self.campaign.end_if(result.is_err());
        self.campaign.state().running.remove(&job_id);
        self.error = self.error.take().or(result.err());
        if self.last_memory_release.elapsed() >= RELEASE_INTERVAL {
            release_free_pages();
            self.last_memory_release = Instant::now();
        }
    }

    fn poll(&mut self) {
        if let Some(load) = self.load.as_mut().filter(|_| self.last_load_sample.elapsed() >= STATUS_INTERVAL) {
            self.last_load_sample = Instant::now();
            self.pool.report_load(load.look(), self.campaign.awaits_starts());
            self.campaign.show_status();
        }
    }
}
