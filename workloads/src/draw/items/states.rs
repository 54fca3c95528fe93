//! Defines the states in which one fault can leave the victim's files, and builds the faults that bring them about.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::injection::{FaultMode, Injection};
use super::script::Script;
use super::{Item, ItemPlanner, Step, Task};
use crate::draw::requested::targets::AllowedFault;
use crate::plan::{Aim, Behaviour, Call, Crash, IoPoint, Kind};

/// The faults that damage a single file.
const DAMAGES: [&str; 3] = ["bitflip", "truncate-tail", "torn-write"];
/// Where a bit flips, in millionths of the file. Programs treat headers and last records specially.
const FLIPS_PPM: [u32; CrashState::VARIANTS as usize] = [500_000, 0, 999_999, 130_000, 870_000];
/// How many bytes are lost at the end of a file.
const TAIL_BYTES: [u64; CrashState::VARIANTS as usize] = [150, 1, 5_000, 23, 700];

/// One fault on the victim's files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CrashState {
    /// A crash at a call.
    AtCall {
        /// The call, counted from the beginning of the situation.
        at: IoPoint,
        /// The kind of crash.
        crash: Crash,
    },
    /// Damage to a file at the end of the situation.
    Damaged {
        /// The name of the fault.
        fault: String,
        /// A pattern for the file.
        file: String,
        /// Chooses the place or the size of the damage.
        variant: u32,
    },
}

/// What a recording has shown about the victim's files.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskSummary {
    /// The patterns of the files that have data in the end.
    pub files: BTreeSet<String>,
    /// The first call of each kind at which a write could be torn.
    pub tearable: Vec<IoPoint>,
}

impl CrashState {
    /// The number of variants of each damage.
    pub const VARIANTS: u32 = 5;
    /// A power failure that happens to lose nothing, unless it is made to tear a write.
    pub const LOSSLESS: Crash = Crash::PowerFailure { keep_ppm: 1_000_000 };

    /// A power failure that tears one write and loses nothing else.
    pub fn torn(at: &IoPoint, number: u32) -> Self {
        Self::AtCall { at: IoPoint { tear: Some(number), after: false, ..at.clone() }, crash: Self::LOSSLESS }
    }

    /// Each kind of damage to a file.
    pub fn damages(file: &str, variant: u32) -> impl Iterator<Item = Self> {
        DAMAGES.into_iter().map(move |fault| Self::Damaged { fault: fault.to_owned(), file: file.to_owned(), variant })
    }

    /// The fault that leaves this state on `node`. Later rounds tear or damage other places.
    pub fn fault(&self, node: &str, round: u32) -> Kind {
        let node = node.to_owned();
        match self {
            Self::AtCall { at, crash } => {
                let tear = at.tear.map(|number| number.wrapping_add(round));
                // A later call was counted among those on files of that name in any directory.
                let file = at
                    .file
                    .as_deref()
                    .map(|file| if tear.is_some() && at.nth == 1 { anchored(file) } else { file.to_owned() });
                Kind::CrashAtIo { node, at: IoPoint { tear, file, ..at.clone() }, crash: *crash }
            }
            Self::Damaged { fault, variant, .. } => {
                let variant = (variant.wrapping_add(round) % Self::VARIANTS) as usize;
                match fault.as_str() {
                    "bitflip" => Kind::Bitflip { node, at_ppm: FLIPS_PPM[variant] },
                    "truncate-tail" => Kind::TruncateTail { node, bytes: TAIL_BYTES[variant] },
                    _ => Kind::TornWrite { node, bytes: TAIL_BYTES[variant] },
                }
            }
        }
    }

    /// The kind of fault that leaves this state: `torn write`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Damaged { .. } => "damage",
            Self::AtCall { at: IoPoint { tear: Some(_), .. }, .. } => "torn write",
            Self::AtCall { crash: Crash::Kill, .. } => "crash",
            Self::AtCall { .. } => "power loss",
        }
    }

    /// Describes the state: `crash after rename *.snap`.
    pub fn in_words(&self) -> String {
        match self {
            Self::Damaged { fault, file, .. } => format!("{fault} in {file}"),
            Self::AtCall { at, .. } => {
                format!(
                    "{} {} {}",
                    self.name(),
                    if at.after { "after" } else { "before" },
                    step_of(at).in_words(at.nth)
                )
            }
        }
    }

    /// Whether a crash alone is not enough, because a file has to change.
    pub(super) fn changes_files(&self) -> bool {
        !matches!(self, Self::AtCall { at: IoPoint { tear: None, .. }, .. })
    }

    pub(super) fn injection(&self) -> Injection {
        let at = if let Self::AtCall { at, .. } = self { Some(at) } else { None };
        Injection { mode: FaultMode::Exact(self.clone()), step: at.map(step_of), nth: at.map_or(1, |at| at.nth) }
    }
}

/// The pattern for this path alone, and not for files with the same name in other directories.
fn anchored(file: &str) -> String {
    format!("./{file}")
}

fn step_of(at: &IoPoint) -> Step {
    Step {
        event: Behaviour::Calls(at.call, at.file.as_deref().unwrap_or("*")).to_string(),
        times: at.nth,
        calls: Vec::new(),
    }
}

impl ItemPlanner {
    /// The item that brings about a state in the situation of a recording; `None` if the user's faults don't allow it.
    pub fn item_for(&self, recording: &Item, state: &CrashState) -> Option<Item> {
        Script::for_queries(self, &recording.victim_situation).allowed_fault_for_state(state)?;
        let task = Task::Inject(state.injection());
        Some(Item { fault: state.name(), text: state.in_words(), task, ..recording.clone() })
    }

    /// Whether the user's faults allow `crash` at a disk call in the situation of `recording`.
    pub fn allows(&self, recording: &Item, crash: Crash) -> bool {
        self.item_for(recording, &CrashState::AtCall { at: IoPoint::after(Call::Write), crash }).is_some()
    }
}

impl Script<'_> {
    pub(crate) fn allowed_fault_for_state(&self, state: &CrashState) -> Option<AllowedFault> {
        match state {
            _ if !self.planner.has_disks => None,
            CrashState::AtCall { crash: Crash::Kill, .. } => self.allowed_crash_at_call(),
            CrashState::AtCall { .. } => self.allowed_power_failure(),
            CrashState::Damaged { fault, .. } if self.situation.allows_damage() && DAMAGES.contains(&&**fault) => {
                // A user who names the files has excluded the others.
                self.first_allowed(&[fault]).filter(|allowed| allowed.aim.as_ref().is_none_or(|aim| aim.file.is_none()))
            }
            CrashState::Damaged { .. } => None,
        }
    }

    /// Adds the fault of a state, and returns its id.
    pub(crate) fn inject_state(&mut self, state: &CrashState, allowed: AllowedFault) -> u32 {
        let kind = state.fault(&self.victim, self.round);
        match state {
            CrashState::AtCall { .. } => self.add_fault(self.call_counting_trigger(), allowed.aim, kind),
            CrashState::Damaged { file, .. } => {
                let aim = Aim { file: Some(anchored(file)), ..allowed.aim.unwrap_or_else(Aim::without_role) };
                self.add_fault(self.now(), Some(aim), kind)
            }
        }
    }
}
