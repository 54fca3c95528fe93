//! Aims a fault of a saved plan at other steps, because the program no longer takes the step that it waited for.

use super::{Access, RemoteCall, Step};
use crate::faults::Call;
use crate::plan::{Anchor, Behaviour, Fault, IoPoint, Kind, Seen, When};

/// The occurrences of a step up to this one are all tried. So are the last one, and the one that the fault had.
const ALWAYS_TRIED: u32 = 2;
/// The most similar calls that are tried beside the one that a fault hits.
const SIMILAR_MAX: usize = 24;

impl Fault {
    /// The step that the fault waits for, in words: `rename aside`. `None` if it is not aimed at a step.
    pub fn step(&self) -> Option<String> {
        if let Some(IoPoint { call, file, .. }) = self.clone().io_point() {
            let event = Behaviour::Calls(*call, file.as_deref().unwrap_or("*")).to_string();
            return Some(event.trim_start_matches("disk:").to_owned());
        }
        match &self.fault {
            Kind::Call(call) => Some(call.name.clone().unwrap_or_else(|| "a call".to_owned())),
            _ => self.clone().awaited_event().cloned(),
        }
    }

    /// Copies of this fault, aimed at each of `steps` that it can wait for. Steps like its present one come first.
    pub fn aimed_at(&self, steps: &[Step]) -> Vec<Self> {
        let present_call = self.clone().io_point().map(|point| point.call);
        let mut steps = Vec::from_iter(steps);
        steps.sort_by_cached_key(|step| match RemoteCall::of(step) {
            Some(call) => Some(call.name) != self.step(),
            None => step.call().map(|(call, _)| call) != present_call,
        });
        steps.into_iter().flat_map(|step| self.at_step(step)).filter(|fault| fault != self).collect()
    }

    /// Copies of this fault at the neighbouring occurrences of its step. A call that was added or removed shifts the
    /// count.
    pub fn at_neighbours(&self) -> Vec<Self> {
        let shifted = |offset: i32| {
            let moved = |nth: u32| nth.checked_add_signed(offset).filter(|nth| *nth > 0);
            let mut fault = self.clone();
            if let Some(point) = fault.io_point() {
                point.nth = moved(point.nth)?;
                return Some(fault);
            }
            let Kind::Call(original) = &self.fault else { return None };
            if original.payload.is_some() {
                return None;
            }
            fault.fault = Kind::Call(Call { nth: moved(original.nth)?, ..original.clone() });
            Some(fault)
        };
        [1, -1, 2].into_iter().filter_map(shifted).collect()
    }

    /// Copies of this fault at similar remote calls, if it counts the calls with one payload. Once the payload of its
    /// call has changed, the fault hits a sibling, and the intended call is among the first of another kind.
    pub fn at_similar_calls(&self, steps: &[Step]) -> Vec<Self> {
        let Kind::Call(original) = &self.fault else { return Vec::new() };
        let Some(name) = original.name.as_ref().filter(|_| original.payload.is_some()) else { return Vec::new() };
        let mut variants = Vec::new();
        for (step, kind) in steps.iter().filter_map(|step| Some((step, RemoteCall::of(step)?))) {
            // Calls are similar if their names agree up to the details in parentheses.
            if kind.name.split(" (").next() == name.split(" (").next() && Some(kind.port) == original.port {
                // Among calls of the original kind, prefer those near the original one. Among the others, prefer the
                // first.
                let closest_nth = if kind.aim(original, original.nth) == *original { original.nth } else { 0 };
                variants.extend(
                    step.calls.iter().map(|call| (call.nth.abs_diff(closest_nth), kind.aim(original, call.nth))),
                );
            }
        }
        variants.sort_by_key(|(distance, _)| *distance);
        let others = variants.into_iter().map(|(_, call)| call).filter(|call| call != original).take(SIMILAR_MAX);
        others.map(|call| Self { fault: Kind::Call(call), ..self.clone() }).collect()
    }

    /// Copies of this fault that wait for `step` instead: a disk call, a remote call or an event. None if the fault
    /// can't wait for such a step.
    fn at_step(&self, step: &Step) -> Vec<Self> {
        let mut variants = Vec::new();
        let mut fault = self.clone();
        if let Some(original) = fault.io_point().cloned() {
            let Some((call, file)) = step.call() else { return variants };
            // A file may be at risk just before a call or just after it, so a crash is tried on both sides.
            let sides = if matches!(self.fault, Kind::CrashAtIo { .. }) && original.tear.is_none() { 2 } else { 1 };
            for nth in occurrences(original.nth, step.times) {
                for after in [original.after, !original.after].into_iter().take(sides) {
                    let point = IoPoint { call, file: Some(file.to_owned()), nth_file: None, nth, after, ..original };
                    *fault.io_point().expect("it had one") = point;
                    variants.push(fault.clone());
                }
            }
        } else if let Kind::Call(original) = &self.fault {
            let Some(kind) = RemoteCall::of(step) else { return variants };
            // The call that the fault was for may now be any of those that can write.
            let writes = step.calls.iter().filter(|call| call.access != Access::Reads && original.payload.is_some());
            let mut to_try = occurrences(original.nth, step.times);
            to_try.extend(Vec::from_iter(writes.map(|call| call.nth).filter(|nth| !to_try.contains(nth))));
            for nth in to_try {
                let call = kind.aim(original, nth);
                variants.push(Self { fault: Kind::Call(call), ..self.clone() });
            }
        } else if let Some(event) = fault.awaited_event()
            && event_prefix(event) == event_prefix(&step.event)
        {
            event.clone_from(&step.event);
            variants.push(fault);
        }
        variants
    }

    /// The disk call that the fault waits for, if any.
    fn io_point(&mut self) -> Option<&mut IoPoint> {
        match &mut self.fault {
            Kind::CrashAtIo { at, .. } | Kind::StallAtIo { at, .. } => Some(at),
            _ => self.on.as_mut()?.at.as_mut(),
        }
    }

    fn awaited_event(&mut self) -> Option<&mut String> {
        match &mut self.when {
            When::After(Anchor { seen: Seen::Next { event, .. }, .. }) => Some(event),
            _ => None,
        }
    }
}

/// The prefix of an event: `disk`, `log` and so on. An event that a description names is a log line too.
fn event_prefix(event: &str) -> &str {
    event.split_once(':').map_or("log", |(kind, _)| kind)
}

/// The occurrences to try of a step that happened `times` times, from 1. The fault was at number `original`.
fn occurrences(original: u32, times: u32) -> Vec<u32> {
    let mut variants = vec![original.min(times).max(1)];
    for nth in (1..=ALWAYS_TRIED.min(times)).chain([times.max(1)]) {
        if !variants.contains(&nth) {
            variants.push(nth);
        }
    }
    variants
}
