//! The record of one judged run: its folder, its verdict, its facts and the events of its history.
//!
//! Commands decide on this record. They don't parse the checker's sentences.

pub(crate) mod events;
#[cfg(test)]
pub(crate) mod examples;
pub(crate) mod facts;

use std::path::Path;
use std::sync::OnceLock;

use anyhow::Result;
use temblor_checkers::options::Options;
use temblor_checkers::verdict::Verdict;

use self::events::Event;
use self::facts::{RunFacts, RunFile};
use super::folder::RunFolder;
use super::history::History;

/// A judged run. Each of its files is read at most once, when it is first needed.
#[derive(Debug)]
pub(crate) struct RunRecord {
    pub folder: RunFolder,
    pub verdict: Verdict,
    facts: OnceLock<RunFacts>,
    events: OnceLock<Vec<Event>>,
}

impl RunRecord {
    /// The record of a run that has just ended.
    pub(crate) fn new(folder: RunFolder, verdict: Verdict, facts: RunFacts) -> Self {
        Self { folder, verdict, facts: facts.into(), events: OnceLock::new() }
    }

    /// Judges the stored run in this folder.
    pub(crate) fn open(path: &Path, options: &Options) -> Result<Self> {
        Self::judge(path, &History::open(path)?, options)
    }

    /// Like [`RunRecord::open`], for a caller that needs the history too.
    pub(crate) fn judge(path: &Path, history: &History, options: &Options) -> Result<Self> {
        let verdict = history.judge(options)?;
        Ok(Self { folder: RunFolder::existing(path), verdict, facts: OnceLock::new(), events: OnceLock::new() })
    }

    pub(crate) fn path(&self) -> &Path {
        self.folder.path()
    }

    pub(crate) fn verdict(&self) -> &Verdict {
        &self.verdict
    }

    /// What the executor measured. Empty if the controller was killed before it could write that.
    pub(crate) fn facts(&self) -> &RunFacts {
        self.facts.get_or_init(|| RunFile::read(self.path()).into_facts())
    }

    /// The faults, starts and exits in the history.
    pub(crate) fn events(&self) -> Result<&[Event]> {
        if let Some(events) = self.events.get() {
            return Ok(events);
        }
        let events = events::read(&History::open(self.path())?)?;
        Ok(self.events.get_or_init(|| events))
    }
}
