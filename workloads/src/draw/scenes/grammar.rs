//! The choices that define a scene. A [`SceneSpec`] has a main fault, and one value on each of the independent
//! [`AXES`], such as the fault's trigger, target and length.
//!
//! Any two values may be combined, unless [`EXCLUSIONS`] says why not. Faults are only known by their traits here.

use serde::{Deserialize, Serialize};

use crate::faults::FaultEntry;
use crate::faults::traits::{
    AT_CALL, AT_FILE, CRASHES, DAMAGES, IS_ACTION, LASTS, LOSES_UNSYNCED, ON_ALL, ON_LINKS, ON_MEMBERS, ON_POWER,
    STALLS, Traits,
};
use AxisValue::*;
use Side::{Is, With, Without};

/// One of the choices on one of the [`AXES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum AxisValue {
    InService,
    Quiet,
    /// A minority misses some writes.
    CopyLags,
    CatchingUp,
    Recovering,
    Joining,
    ActionRuns,
    NoLeader,
    FirstStart,

    ByClock,
    AtWrite,
    AtEvent,
    AtLogLine,
    AtCall,

    Follower,
    Leader,
    FormerLeader,
    /// A replica that has missed writes.
    LaggingCopy,
    /// A replica that has the writes that a minority missed.
    CompleteCopy,
    Majority,
    AllNodes,

    WholeNode,
    /// A disk fault is limited to one kind of file.
    OneFile,
    /// A second role has a fault at the same time.
    TwoRoles,
    OneLink,
    OneWay,

    Short,
    NearPatience,
    Long,
    VeryLong,
    /// About as long as the lease of a lock.
    NearLease,
    BeyondLease,

    /// The links of the focus are undisturbed.
    WholeLinks,
    SlowBefore,
    CutAround,
    SlowThenCut,

    OthersGoOn,
    OthersRestart,
    /// Another node runs an action.
    OthersAct,

    NoSequel,
    SameNodeAgain,
    AnotherNode,
    DuringRecovery,
    /// The leader is removed, so that the focus can take over.
    GetsToLead,
    /// Every replica is read.
    AllAreAsked,

    SteadyClients,
    Burst,
    ManyClients,
    LargeValues,
    /// Clients hold their locks beyond the scene.
    LongHolders,

    UsualRate,
    LowRate,
    SaturatingRate,
}

/// The values of each axis with their odds, in the order in which they are drawn. The first value needs nothing of a
/// system.
pub(crate) const AXES: [&[(AxisValue, u32)]; 10] = [
    // The rate of the whole run.
    &[(UsualRate, 1), (LowRate, 1), (SaturatingRate, 1)],
    // The situation in which the main fault comes.
    &[
        (InService, 14),
        (Quiet, 3),
        (CopyLags, 5),
        (CatchingUp, 2),
        (Recovering, 2),
        (Joining, 8),
        (ActionRuns, 2),
        (NoLeader, 1),
        (FirstStart, 0),
    ],
    // The main fault's trigger.
    &[(ByClock, 10), (AtWrite, 3), (AtEvent, 2), (AtLogLine, 1), (AtCall, 1)],
    // The main fault's target.
    &[
        (Follower, 3),
        (Leader, 12),
        (FormerLeader, 1),
        (LaggingCopy, 10),
        (CompleteCopy, 16),
        (Majority, 2),
        (AllNodes, 1),
    ],
    // The main fault's reach.
    &[(WholeNode, 5), (OneFile, 10), (TwoRoles, 2), (OneLink, 2), (OneWay, 2)],
    // The main fault's length.
    &[(Short, 2), (NearPatience, 1), (Long, 8), (VeryLong, 1), (NearLease, 3), (BeyondLease, 3)],
    // The links of the focus: repeated requests before the main fault, and old packets after it.
    &[(WholeLinks, 3), (SlowBefore, 1), (CutAround, 1), (SlowThenCut, 6)],
    // What the other nodes do meanwhile.
    &[(OthersGoOn, 5), (OthersRestart, 3), (OthersAct, 1)],
    // What follows the main fault.
    &[(NoSequel, 7), (SameNodeAgain, 1), (AnotherNode, 1), (DuringRecovery, 2), (GetsToLead, 2), (AllAreAsked, 3)],
    // The clients.
    &[(SteadyClients, 5), (Burst, 3), (ManyClients, 1), (LargeValues, 1), (LongHolders, 2)],
];

/// Factors for the odds of a value, if the main fault has one of these traits.
const AFFINITIES: &[(Traits, AxisValue, u32)] = &[
    // Just after an acknowledgement, a loss of data shows whether it came too early.
    (LOSES_UNSYNCED, AtWrite, 4),
    (LOSES_UNSYNCED.or(DAMAGES).or(ON_MEMBERS), CopyLags, 2),
    (LOSES_UNSYNCED, GetsToLead, 2),
    (DAMAGES, GetsToLead, 4),
    // Among replicas, the loss of one is repaired.
    (ON_POWER, AllNodes, 12),
    (ON_POWER, Majority, 4),
    // For a crash, the moment matters more than the length.
    (CRASHES, Short, 4),
    (STALLS, ByClock, 3),
];

/// One side of an exclusion.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Side {
    /// One of these values.
    Is(&'static [AxisValue]),
    /// A main fault with any of these traits, or with none of them.
    With(Traits),
    Without(Traits),
}

const LASTING: &[AxisValue] = &[NearPatience, Long, VeryLong, NearLease, BeyondLease];
const CUT: &[AxisValue] = &[CutAround, SlowThenCut];

/// The pairs that no scene has, each with its reason.
pub(crate) const EXCLUSIONS: &[(Side, Side, &str)] = &[
    (With(AT_CALL), Is(&[ByClock, AtWrite, AtEvent, AtLogLine]), "the fault itself waits for a call"),
    (Without(AT_FILE), Is(&[OneFile]), "the fault knows no files"),
    (Without(ON_LINKS), Is(&[OneLink, OneWay]), "the fault knows no links"),
    (Without(LASTS), Is(LASTING), "the fault takes as long as it needs"),
    (With(ON_MEMBERS), Is(&[NearPatience]), "a change of the members takes longer than that"),
    (With(ON_MEMBERS), Is(&[Joining]), "one change of the members is under way at a time"),
    (With(DAMAGES.or(ON_MEMBERS)), Is(&[Majority, AllNodes]), "a majority has to keep its data"),
    (
        With(ON_ALL),
        Is(&[Follower, Leader, FormerLeader, LaggingCopy, CompleteCopy, Majority]),
        "the fault hits all nodes",
    ),
    (Without(CRASHES.or(STALLS)), Is(CUT), "old packets only matter to a node that has stood still"),
    (Is(&[OneLink, OneWay]), Is(&[CutAround, SlowThenCut, DuringRecovery]), "a fault of links stops no node"),
    (With(ON_ALL), Is(CUT), "no node is left to send them"),
    (With(ON_LINKS), Is(&[DuringRecovery]), "the node never stops, so it is another fault at the same node"),
    (Is(&[AtWrite, AtEvent, AtLogLine, AtCall]), Is(CUT), "a node that is cut off would wait for its moment in vain"),
    (With(AT_CALL), Is(CUT), "a node that is cut off would make no calls"),
    (With(ON_ALL), Is(&[OthersRestart, OthersAct]), "there are no others"),
    (Is(&[NearLease, BeyondLease]), Is(&[LargeValues]), "locks have no values"),
    (Is(CUT), Is(&[OthersRestart]), "a restart closes the connections whose packets are kept"),
    (Is(&[AllNodes]), Is(&[OthersRestart, OthersAct]), "there are no others"),
    (
        Is(&[InService, Quiet, Recovering, Joining, ActionRuns, NoLeader, FirstStart]),
        Is(&[LaggingCopy, CompleteCopy]),
        "all copies are alike",
    ),
    (Is(&[NoLeader, FirstStart]), Is(&[Leader, AtWrite]), "nobody leads or acknowledges"),
    (Is(&[Quiet]), Is(&[AtWrite, Burst, ManyClients]), "there are no requests"),
    (With(IS_ACTION.or(ON_MEMBERS)), Is(&[FirstStart]), "an operator waits for the first start"),
    (
        Is(&[FirstStart]),
        Is(&[FormerLeader, GetsToLead, AllAreAsked, OthersAct, Burst, ManyClients, LargeValues, LongHolders]),
        "there is no service yet",
    ),
    (
        Is(&[FirstStart]),
        Is(&[SlowBefore, CutAround, SlowThenCut, TwoRoles, OneFile, NearLease, BeyondLease]),
        "nothing comes before it: no links, files or locks, and roles start one after the other",
    ),
];

/// The choices that define a scene: its main fault, and a value on each of the [`AXES`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct SceneSpec {
    pub fault: &'static FaultEntry,
    pub values: [AxisValue; AXES.len()],
}

impl SceneSpec {
    pub fn is(&self, value: AxisValue) -> bool {
        self.values.contains(&value)
    }

    pub fn is_any(&self, values: &[AxisValue]) -> bool {
        values.iter().any(|value| self.is(*value))
    }

    /// The spec's value on the axis to which `value` belongs.
    pub fn value_on_axis_of(&self, value: AxisValue) -> AxisValue {
        self.values[value.axis()]
    }
}

impl AxisValue {
    /// The index of the value's axis.
    pub fn axis(self) -> usize {
        AXES.iter().position(|axis| axis.iter().any(|(value, _)| *value == self)).expect("each value has an axis")
    }

    /// The value's odds in a scene with this main fault.
    pub fn odds(self, usual: u32, fault: &FaultEntry) -> u32 {
        let factors = AFFINITIES.iter().filter(|(traits, value, _)| *value == self && fault.has(*traits));
        factors.fold(usual, |odds, (_, _, factor)| odds * factor)
    }

    /// Whether a scene with this main fault and the values `others` can have this value too.
    pub fn fits(self, fault: Option<&FaultEntry>, others: &[AxisValue]) -> bool {
        let matches_scene = |side: &Side| match side {
            Is(values) => values.iter().any(|value| others.contains(value)),
            With(traits) => fault.is_some_and(|fault| fault.has(*traits)),
            Without(traits) => fault.is_some_and(|fault| !fault.has(*traits)),
        };
        let matches_self = |side: &Side| matches!(side, Is(values) if values.contains(&self));
        !EXCLUSIONS.iter().any(|(one, other, _)| {
            matches_self(one) && matches_scene(other) || matches_self(other) && matches_scene(one)
        })
    }
}

/// The names of all pairs of a scene's main fault and its values: `pause+leader`.
pub(crate) fn pairs(fault: &str, values: &[AxisValue]) -> Vec<String> {
    let name = |value: &AxisValue| serde_json::json!(value).as_str().expect("a value is a word").to_owned();
    let names: Vec<String> = std::iter::once(fault.to_owned()).chain(values.iter().map(name)).collect();

    let mut pairs = Vec::new();
    for (at, first) in names.iter().enumerate() {
        pairs.extend(names[at + 1..].iter().map(|second| format!("{first}+{second}")));
    }
    pairs
}
