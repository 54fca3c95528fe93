//! The numeric parameters of faults: which values are valid, and their simplest forms.

use std::ops::RangeInclusive;

use super::disk::check_pattern;
use super::{Kind, PartitionMode, TIME_MAX_US};

/// From a clock that stands still to one that is a thousand times too fast.
const DRIFT_PPM: RangeInclusive<i64> = -1_000_000..=1_000_000_000;

impl Kind {
    /// Checks the numeric parameters of a fault of links, disks or clocks, or of a stutter.
    ///
    /// # Errors
    /// A sentence about the invalid parameter.
    pub(crate) fn check_numbers(&self) -> Result<(), String> {
        match self {
            Kind::Loss { chance_ppm, .. } | Kind::Duplicate { chance_ppm, .. } => check_chance(*chance_ppm),
            Kind::Reorder { chance_ppm, delay_us, .. } => {
                check_chance(*chance_ppm)?;
                check_time(*delay_us)
            }
            Kind::Delay { delay_us, .. } | Kind::Jitter { delay_max_us: delay_us, .. } => check_time(*delay_us),
            Kind::Rate { bytes_per_second: 0, .. } => {
                Err("a rate of 0 bytes per second blocks everything; cut the links instead".to_owned())
            }
            Kind::Flap { up_us, down_us, .. } => check_phases([("up_us", *up_us), ("down_us", *down_us)]),
            Kind::Stutter { stopped_us, running_us, .. } => {
                check_phases([("stopped_us", *stopped_us), ("running_us", *running_us)])
            }
            Kind::DiskSlow { delay_us: 0, .. } => Err("a delay of 0 has no effect".to_owned()),
            Kind::DiskSlow { delay_us: time_us, .. } | Kind::PowerFailure { wait_us: time_us, .. } => {
                check_time(*time_us)
            }
            Kind::FsyncError { count: Some(0), .. } | Kind::ReadError { count: Some(0), .. } => {
                Err("count is 0; omit it to make all calls fail".to_owned())
            }
            Kind::FsyncError { file, .. } | Kind::ReadError { file, .. } => check_pattern(file.as_deref()),
            Kind::CrashAtIo { at, crash, .. } => at.check_for(*crash),
            Kind::StallAtIo { stall_us: 0, .. } => {
                Err("stall_us is 0; use crash-at-io to crash without a stall".to_owned())
            }
            Kind::StallAtIo { at, stall_us, .. } => at.check().and(check_time(*stall_us)),
            Kind::ClockJump { offset_us, .. } => check_offset(*offset_us),
            Kind::ClockDrift { rate_ppm, .. } if *rate_ppm == 0 || !DRIFT_PPM.contains(rate_ppm) => {
                Err(format!("rate_ppm must be from {} to {}, and not 0", DRIFT_PPM.start(), DRIFT_PPM.end()))
            }
            Kind::ClockStrobe { offset_us, period_us, .. } => {
                check_offset(*offset_us).and(check_phases([("period_us", *period_us)]))
            }
            Kind::Call(call) => call.check(),
            // No wildcard, so that the compiler asks for the checks of a new fault. It may need an arm in `simplify` too.
            Kind::Rate { .. }
            | Kind::ClockDrift { .. }
            | Kind::DiskFull { .. }
            | Kind::LoseUnsynced { .. }
            | Kind::TornWrite { .. }
            | Kind::TruncateTail { .. }
            | Kind::Bitflip { .. }
            | Kind::Wipe { .. }
            | Kind::Kill { .. }
            | Kind::KillAll {}
            | Kind::Restart { .. }
            | Kind::RollingRestart { .. }
            | Kind::CrashLoop { .. }
            | Kind::CrashDuringRecovery { .. }
            | Kind::Pause { .. }
            | Kind::Partition { .. }
            | Kind::HalfOpen { .. }
            | Kind::ResetConnections { .. }
            | Kind::SilentDrop { .. }
            | Kind::Bites { .. }
            | Kind::Action { .. }
            | Kind::Shutdown { .. }
            | Kind::Leave { .. }
            | Kind::Join { .. }
            | Kind::Replace { .. }
            | Kind::Upgrade { .. }
            | Kind::Downgrade { .. } => Ok(()),
        }
    }

    /// Gives the fault its simplest form: drop instead of hold, always instead of sometimes, round numbers, and no
    /// shape.
    pub(crate) fn simplify(&mut self) {
        match self {
            Kind::Partition { mode, shape, .. } => {
                *mode = PartitionMode::Drop;
                shape.clear();
            }
            Kind::Loss { chance_ppm, .. } | Kind::Duplicate { chance_ppm, .. } => *chance_ppm = 1_000_000,
            Kind::Delay { delay_us: number, .. }
            | Kind::Jitter { delay_max_us: number, .. }
            | Kind::Rate { bytes_per_second: number, .. } => *number = round(*number),
            Kind::Reorder { chance_ppm, delay_us, .. } => {
                *chance_ppm = 1_000_000;
                *delay_us = round(*delay_us);
            }
            Kind::Flap { up_us: first_us, down_us: second_us, .. }
            | Kind::Stutter { stopped_us: first_us, running_us: second_us, .. }
            | Kind::RollingRestart { down_us: first_us, up_us: second_us }
            | Kind::CrashLoop { down_us: first_us, up_us: second_us, .. }
            | Kind::CrashDuringRecovery { down_us: first_us, up_us: second_us, .. } => {
                *first_us = round(*first_us);
                *second_us = round(*second_us);
            }
            Kind::LoseUnsynced { keep_ppm, wait_us, new_file, .. } => {
                *keep_ppm = 0;
                *new_file = false;
                *wait_us = round(*wait_us);
            }
            Kind::PowerFailure { keep_ppm, wait_us, .. } => {
                *keep_ppm = 0;
                *wait_us = round(*wait_us);
            }
            Kind::DiskFull { free_bytes, .. } => *free_bytes = 0,
            Kind::DiskSlow { delay_us: time_us, .. } | Kind::StallAtIo { stall_us: time_us, .. } => {
                *time_us = round(*time_us);
            }
            Kind::ClockJump { offset_us: number, .. }
            | Kind::ClockDrift { rate_ppm: number, .. }
            | Kind::ClockStrobe { offset_us: number, .. } => {
                *number = number.signum() * round(number.unsigned_abs()).cast_signed();
            }
            Kind::Call(call) => call.simplify(),
            _ => {}
        }
    }
}

/// Checks that a probability is at most 100 %.
fn check_chance(chance_ppm: u32) -> Result<(), String> {
    if chance_ppm <= 1_000_000 {
        return Ok(());
    }
    Err(format!("a probability of {chance_ppm} millionths is more than 100 %"))
}

fn check_offset(offset_us: i64) -> Result<(), String> {
    if offset_us == 0 { Err("an offset of 0 has no effect".to_owned()) } else { check_time(offset_us.unsigned_abs()) }
}

/// Checks that each of the alternating states lasts some time.
fn check_phases<const N: usize>(states: [(&str, u64); N]) -> Result<(), String> {
    for (name, lasts_us) in states {
        if lasts_us == 0 {
            return Err(format!("{name} must be greater than 0"));
        }
        check_time(lasts_us)?;
    }
    Ok(())
}

/// Checks a time in a plan.
///
/// # Errors
/// A sentence, if the time is longer than a year.
pub(crate) fn check_time(time_us: u64) -> Result<(), String> {
    if time_us > TIME_MAX_US { Err(format!("{time_us} us is longer than a year")) } else { Ok(()) }
}

/// Rounds a number down to one non-zero digit.
pub(crate) fn round(number: u64) -> u64 {
    let unit = 10_u64.pow(number.max(1).ilog10());
    number / unit * unit
}
