//! Atomic batches: every scan against every batch.

use serde_json::Value;

use super::Past;
use super::requests::{Request, requests};

/// The batches that may have happened, and the scans with the place of their reply and their entries.
struct Story<'a> {
    batches: Vec<Request<'a>>,
    scans: Vec<(Request<'a>, usize, &'a Value)>,
    /// For each scan so far: the batches that it shows, each with such a key.
    shown: Vec<Vec<(usize, &'a str)>>,
}

fn writes<'a>(batch: &Request<'a>) -> Vec<(&'a str, &'a Value)> {
    batch.part("writes").as_array().unwrap().iter().map(|write| (write[0].as_str().unwrap(), &write[1])).collect()
}

fn written<'a>(batch: &Request<'a>, key: &str) -> Option<&'a Value> {
    writes(batch).into_iter().find(|(its, _)| *its == key).map(|(_, value)| value)
}

impl<'a> Story<'a> {
    fn of(past: &Past<'a>) -> Self {
        let all = requests(past);
        let batches = Vec::from_iter(all.iter().filter(|it| it.f == "batch" && it.may_be()).cloned());
        let scan = |it: &Request<'a>| it.ok().map(|(at, value)| (it.clone(), at, &value["entries"]));
        let mut scans = Vec::from_iter(all.iter().filter(|it| it.f == "scan").filter_map(scan));
        scans.sort_by_key(|(_, at, _)| *at);
        let mut story = Self { batches, scans, shown: Vec::new() };
        for scan in 0..story.scans.len() {
            let shown = story.writes().into_iter().filter(|(batch, key)| story.shows(scan, *batch, key)).collect();
            story.shown.push(shown);
        }
        story
    }

    fn writes(&self) -> Vec<(usize, &'a str)> {
        let of = |(at, batch)| writes(batch).into_iter().map(move |(key, _)| (at, key));
        self.batches.iter().enumerate().flat_map(of).collect()
    }

    /// Whether a batch had taken effect before this place, by its reply or by an earlier scan than this one.
    fn was_done(&self, scan: usize, batch: usize, place: usize) -> bool {
        let saw = |other: usize| self.scans[other].1 < place && self.shown[other].iter().any(|(its, _)| *its == batch);
        self.batches[batch].ok().is_some_and(|(at, _)| at < place) || (0..scan).any(saw)
    }

    /// The batches that leave a key as the scan has it, and were not done before this place.
    fn causes(&self, scan: usize, key: &str, place: usize) -> Vec<usize> {
        let (_, end, entries) = &self.scans[scan];
        let fits = |it: &Request| it.asked < *end && written(it, key) == Some(&entries[key]);
        (0..self.batches.len()).filter(|at| fits(&self.batches[*at]) && !self.was_done(scan, *at, place)).collect()
    }

    /// The last batch with this key that was done before the scan began.
    fn last_done(&self, scan: usize, key: &str) -> Option<usize> {
        let is_done = |at: &usize| self.was_done(scan, *at, self.scans[scan].0.asked);
        (0..self.batches.len()).filter(is_done).rfind(|at| written(&self.batches[*at], key).is_some())
    }

    fn shows(&self, scan: usize, batch: usize, key: &str) -> bool {
        if !self.scans[scan].2[key].is_null() {
            return self.causes(scan, key, 0) == [batch];
        }
        let is_seen = |at: usize| {
            writes(&self.batches[at])
                .iter()
                .any(|(its, _)| !self.scans[scan].2[its].is_null() && self.shows(scan, at, its))
        };
        let puts = |at: usize| written(&self.batches[at], key).is_some_and(|value| !value.is_null());
        let put = (0..self.batches.len()).rfind(|at| puts(*at) && is_seen(*at));
        put.is_some_and(|put| self.causes(scan, key, self.batches[put].asked) == [batch])
    }

    fn is_invented(&self, scan: usize, key: &str) -> bool {
        !self.scans[scan].2[key].is_null() && self.causes(scan, key, 0).is_empty()
    }

    fn lacks(&self, scan: usize, batch: usize, key: &str) -> bool {
        !self.is_invented(scan, key) && self.causes(scan, key, self.batches[batch].asked).is_empty()
    }

    /// Whether a scan lacks a delete, or else a put, of a batch that was done.
    fn loses(&self, is_delete: bool) -> bool {
        (0..self.scans.len()).any(|scan| {
            self.writes().into_iter().any(|(batch, key)| match self.last_done(scan, key) {
                Some(last) if self.lacks(scan, last, key) => {
                    last == batch && (written(&self.batches[batch], key) == Some(&Value::Null)) == is_delete
                }
                _ => self.goes_back(scan, key).is_some_and(|lost| lost.is_null() == is_delete),
            })
        })
    }

    /// What the scan before this one rightly had at a key, if no batch can have changed that to what this one has.
    fn goes_back(&self, scan: usize, key: &str) -> Option<&Value> {
        let previous = (0..scan).rfind(|other| self.scans[*other].1 < self.scans[scan].0.asked)?;
        let (begin, had) = (self.scans[previous].0.asked, &self.scans[previous].2[key]);
        let was_right = !self.causes(previous, key, self.batches[self.last_done(previous, key)?].asked).is_empty();
        let is_unexplained = !self.is_invented(scan, key) && self.causes(scan, key, begin).is_empty();
        (was_right && is_unexplained && *had != self.scans[scan].2[key]).then_some(had)
    }
}

pub(super) fn lost(past: &Past) -> bool {
    let story = Story::of(past);
    let invents = |scan: usize| story.scans[scan].2.as_object().unwrap().keys().any(|key| story.is_invented(scan, key));
    story.loses(false) || (0..story.scans.len()).any(invents)
}

pub(super) fn resurrected(past: &Past) -> bool {
    Story::of(past).loses(true)
}

pub(super) fn partial(past: &Past) -> bool {
    let story = Story::of(past);
    let hides = |shown: &[(usize, &str)], batch: usize, other: usize| {
        shown.iter().any(|(its, key)| *its == batch && written(&story.batches[other], key).is_some())
    };
    story.shown.iter().enumerate().any(|(scan, shown)| {
        shown.iter().any(|(batch, _)| {
            let is_mixed = |other: usize| other != *batch && hides(shown, *batch, other) && hides(shown, other, *batch);
            writes(&story.batches[*batch]).iter().any(|(key, _)| story.lacks(scan, *batch, key))
                || shown.iter().any(|(other, _)| is_mixed(*other))
        })
    })
}
