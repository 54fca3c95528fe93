//! Latency and throughput of a run over time, with its faults: the service from its clients' point of view.
//!
//! Latency is the time from a request to its `ok`; throughput counts these replies. Time is cut into equal slices. The
//! charts show the median and the longest latency of the replies in each slice.

use std::collections::HashMap;
use std::io::Read;

use maud::{Html, html};
use temblor_checkers::faults::{FaultChange, FaultInterval, FaultTimeline};
use temblor_checkers::op::{Kind, Process};
use temblor_checkers::reader::{HistoryError, Reader};

use super::safe_text;

/// The number of slices.
const SLICES: usize = 120;
/// The most latencies to keep per slice; if there are more, every other one is dropped.
const LATENCIES_PER_SLICE_MAX: usize = 4_096;
/// The smallest number of replies for a chart.
const REPLIES_MIN: usize = 20;
/// The most faults to shade.
const FAULTS_MAX: usize = 200;
/// The size of a chart, px.
const WIDTH: f64 = 900.0;
const HEIGHT: f64 = 120.0;
/// The width of the labels to the left of a chart, px.
const LEFT: f64 = 70.0;

/// The latencies and faults of a run over time.
#[derive(Debug, Default)]
pub(crate) struct LatencySeries {
    /// The end of the run, ns.
    length_ns: u64,
    /// The time and latency of each reply, in ns.
    replies: Vec<(u64, u64)>,
    /// Faults with their names, beginnings and ends, in ns.
    faults: Vec<(String, u64, u64)>,
    /// Only one of this many replies is kept.
    sampling_interval: u64,
}

/// The vertical axis of a chart.
#[derive(Clone, Copy)]
enum Scale {
    Linear,
    /// For latencies, which differ by orders of magnitude.
    Logarithmic,
}

/// Reads latencies and faults from a history.
///
/// # Errors
/// A line is no op.
pub(crate) fn read(input: impl Read) -> Result<LatencySeries, HistoryError> {
    let mut reader = Reader::new(input);
    let mut latency = LatencySeries { sampling_interval: 1, ..LatencySeries::default() };
    let mut invoked_ns = HashMap::<u64, u64>::new();
    let mut timeline = FaultTimeline::default();
    let mut count = 0_u64;
    while let Some(op) = reader.next()? {
        latency.length_ns = latency.length_ns.max(op.time);
        match &op.process {
            Process::Client(client) => match op.kind {
                Kind::Invoke => drop(invoked_ns.insert(u64::from(*client), op.time)),
                Kind::Ok => {
                    if let Some(begun) = invoked_ns.remove(&u64::from(*client)) {
                        count += 1;
                        if count.is_multiple_of(latency.sampling_interval) {
                            latency.record_reply(op.time, op.time - begun);
                        }
                    }
                }
                Kind::Fail | Kind::Info => drop(invoked_ns.remove(&u64::from(*client))),
            },
            Process::Nemesis | Process::Node(_) => {
                for change in timeline.observe(&op, reader.names()) {
                    if let FaultChange::Ended(fault, _) | FaultChange::NotApplied(fault) = change {
                        latency.add_fault(&fault, op.time);
                    }
                }
            }
        }
    }

    for fault in timeline.in_force() {
        latency.add_fault(fault, latency.length_ns);
    }
    latency.faults.sort_by_key(|(_, from, to)| (*from, *to));
    Ok(latency)
}

impl LatencySeries {
    fn add_fault(&mut self, fault: &FaultInterval, until_ns: u64) {
        self.faults.push((fault.label(), fault.began.time, until_ns));
    }

    /// Records a reply; if there are too many, drops every other one.
    fn record_reply(&mut self, time: u64, latency: u64) {
        self.replies.push((time, latency));
        if self.replies.len() == SLICES * LATENCIES_PER_SLICE_MAX {
            let mut at = 0;
            self.replies.retain(|_| {
                at += 1;
                at % 2 == 0
            });
            self.sampling_interval *= 2;
        }
    }

    /// Both charts; empty if there were hardly any replies.
    pub(crate) fn charts(&self) -> Html {
        if self.replies.len() < REPLIES_MIN || self.length_ns == 0 {
            return html! {};
        }

        let mut slices: Vec<Vec<u64>> = vec![Vec::new(); SLICES];
        for (time, latency) in &self.replies {
            slices[self.slice(*time)].push(*latency);
        }
        slices.iter_mut().for_each(|slice| slice.sort_unstable());

        let medians: Vec<Option<f64>> = slices.iter().map(|slice| Some(ms(*slice.get(slice.len() / 2)?))).collect();
        let longest: Vec<Option<f64>> = slices.iter().map(|slice| Some(ms(*slice.last()?))).collect();
        let seconds = float(self.length_ns) / 1e9 / float(SLICES as u64);
        let rate: Vec<Option<f64>> =
            slices.iter().map(|slice| Some(float(slice.len() as u64 * self.sampling_interval) / seconds)).collect();
        html! {
            section {
                h2 { "Latency and throughput" }
                p class="faint" {
                    "Only requests that succeeded. The solid line is the median, the dashed line the maximum. Faults are shaded"
                    @if self.faults.len() > FAULTS_MAX { ", the first " (FAULTS_MAX) " of " (self.faults.len()) }
                    "."
                }
                div class="scroll" tabindex="0" role="region" aria-label="Latency and throughput over time" {
                    (self.chart("Latency in ms, on a logarithmic scale", Scale::Logarithmic, &[("longest", &longest), ("median", &medians)]))
                    (self.chart("Replies per second", Scale::Linear, &[("median", &rate)]))
                }
            }
        }
    }

    /// The slice that a time falls into.
    fn slice(&self, time: u64) -> usize {
        let at = u128::from(time) * SLICES as u128 / u128::from(self.length_ns.max(1));
        usize::try_from(at).unwrap_or(SLICES).min(SLICES - 1)
    }

    /// One chart. Each series has its class in the style sheet, and a value for each slice.
    fn chart(&self, title: &str, scale: Scale, series: &[(&str, &[Option<f64>])]) -> Html {
        let values = series.iter().flat_map(|(_, values)| values.iter().flatten().copied());
        let (low, high) = values.fold((f64::MAX, 0.0), |(low, high), value| (value.min(low), value.max(high)));
        let (low, high) = match scale {
            Scale::Logarithmic => (round_up(low.max(1e-3)) / 10.0, round_up(high)),
            Scale::Linear => (0.0, round_up(high)),
        };

        // These map values and times to pixels.
        let fraction = |value: f64| match scale {
            Scale::Logarithmic => (value.max(low) / low).ln() / (high / low).ln(),
            Scale::Linear => value / high,
        };
        let y = |value: f64| 20.0 + (HEIGHT - 20.0) * (1.0 - fraction(value));
        let x = |time: u64| LEFT + (WIDTH - LEFT) * float(time) / float(self.length_ns.max(1));
        let slice_x = |at: usize| LEFT + (WIDTH - LEFT) * (float(at as u64) + 0.5) / float(SLICES as u64);

        let faults = &self.faults[..self.faults.len().min(FAULTS_MAX)];
        html! {
            svg class="witness chart" role="img" aria-label=(title) width=(WIDTH) height=(HEIGHT + 22.0) viewBox=(format!("0 0 {WIDTH} {}", HEIGHT + 22.0)) {
                text x="0" y="12" { (title) }
                @for (name, from, to) in faults {
                    rect class="shade" x=(format!("{:.1}", x(*from))) y="20" width=(format!("{:.1}", (x(*to) - x(*from)).max(1.0))) height=(HEIGHT - 20.0) {
                        title { (safe_text(name)) ", " (from / 1_000_000) " to " (to / 1_000_000) " ms" }
                    }
                }
                path class="rail" d=(format!("M{LEFT} {}H{WIDTH}M{LEFT} {HEIGHT}H{WIDTH}", y(high))) {}
                text class="scale" x=(LEFT - 6.0) y=(y(high) + 4.0) { (axis_label(high)) }
                text class="scale" x=(LEFT - 6.0) y=(HEIGHT + 4.0) { (axis_label(low)) }
                @for (name, values) in series {
                    path class=(format!("series {name}")) d=(path(values, slice_x, y)) {}
                }
                text class="time" x=(LEFT) y=(HEIGHT + 18.0) { "0" }
                text class="scale" x=(WIDTH) y=(HEIGHT + 18.0) { (self.length_ns / 1_000_000) " ms" }
            }
        }
    }
}

/// A line through the values. It is interrupted at empty slices, and a single value is a dot.
fn path(values: &[Option<f64>], x: impl Fn(usize) -> f64, y: impl Fn(f64) -> f64) -> String {
    let mut path = String::new();
    for (at, value) in values.iter().enumerate() {
        let Some(value) = value else { continue };
        let follows = at > 0 && values[at - 1].is_some();
        path.push_str(&format!("{}{:.1} {:.1}", if follows { "L" } else { "M" }, x(at), y(*value)));
        if !follows {
            path.push_str("h2");
        }
    }
    path
}

/// One, two or five times a power of ten, at least as large.
fn round_up(value: f64) -> f64 {
    let power = 10_f64.powf(value.max(1e-3).log10().floor());
    [1.0, 2.0, 5.0, 10.0].into_iter().map(|factor| factor * power).find(|round| *round >= value).unwrap_or(power * 10.0)
}

fn axis_label(value: f64) -> String {
    if value >= 1.0 || value == 0.0 {
        format!("{value:.0}")
    } else {
        format!("{value:.4}").trim_end_matches('0').to_owned()
    }
}

fn ms(ns: u64) -> f64 {
    float(ns) / 1e6
}

#[allow(clippy::cast_precision_loss, reason = "a chart is a few hundred pixels wide")]
fn float(number: u64) -> f64 {
    number as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_has_a_latency_series() {
        let header = r#"{"index":0,"time":0,"process":"nemesis","type":"info","f":"run","value":{"format":1,"system":"x","nodes":["n1"],"crashes":"stop","faulty_max":0,"ok":"taken","promises":{}}}"#;
        let rest = [
            r#"{"index":1,"time":1000000,"process":1,"type":"invoke","f":"broadcast","value":{"node":"n1","message":1}}"#,
            r#"{"index":2,"time":2000000,"process":"nemesis","type":"invoke","f":"kill","value":{"id":4,"node":"n1"}}"#,
            r#"{"index":3,"time":4000000,"process":1,"type":"ok","f":"broadcast","value":{"node":"n1","message":1}}"#,
        ];
        let latency = read(format!("{header}\n{}\n", rest.join("\n")).as_bytes()).unwrap();
        assert_eq!(latency.replies, [(4_000_000, 3_000_000)]);
        assert_eq!(latency.faults, [("kill #4".to_owned(), 2_000_000, 4_000_000)]);
        assert!(latency.charts().into_string().is_empty(), "one answer is no line");
        let charts =
            LatencySeries { replies: vec![(4_000_000, 3_000_000); REPLIES_MIN], ..latency }.charts().into_string();
        assert!(charts.contains("kill #4, 2 to 4 ms"), "{charts}");
    }

    #[test]
    fn scales_are_round() {
        for (value, round) in [(0.0, 0.001), (0.3, 0.5), (1.0, 1.0), (17.0, 20.0), (600.0, 1000.0)] {
            assert!((round_up(value) - round).abs() < 1e-9, "{value}");
        }
    }
}
