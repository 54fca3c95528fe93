//! Defines what a scene consists of. A [`SceneSpec`] has a main fault, and one choice from each of the independent
//! [`AXES`], such as the fault's trigger, target and length.
//!
//! Any two choices may be combined, unless [`EXCLUSIONS`] says why not. The tables refer to faults by their traits,
//! never by name.

use serde::{Deserialize, Serialize};

use crate::faults::FaultEntry;
use crate::faults::traits::{
    AT_CALL, AT_FILE, CRASHES, DAMAGES, IS_ACTION, LASTS, LOSES_UNSYNCED, ON_ALL, ON_LINKS, ON_MEMBERS, ON_POWER,
    STALLS, Traits,
};
use SceneChoice::*;
use SceneCondition::{Is, With, Without};

/// One choice on one of the [`AXES`]. The focus is the node that the scene's main fault hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum SceneChoice {
    /// The system serves requests as usual.
    InService,
    /// No requests have come for a while.
    Quiet,
    /// A minority misses some writes.
    #[serde(rename = "copy-lags")]
    ReplicaLags,
    CatchingUp,
    Recovering,
    Joining,
    ActionRuns,
    NoLeader,
    FirstStart,

    #[serde(rename = "by-clock")]
    AtFixedTime,
    AtWrite,
    AtEvent,
    AtLogLine,
    /// At a disk call.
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
    #[serde(rename = "whole-links")]
    HealthyLinks,
    /// The links are slow before the main fault.
    SlowBefore,
    /// The links are cut from just before the main fault until just after it.
    CutAround,
    SlowThenCut,

    OthersGoOn,
    OthersRestart,
    /// Another node runs an action.
    #[serde(rename = "others-act")]
    PeerRunsAction,

    #[serde(rename = "no-sequel")]
    NoFollowUp,
    /// A second fault hits the focus.
    SameNodeAgain,
    /// A second fault hits a peer.
    AnotherNode,
    /// A second fault hits the focus before it has recovered.
    DuringRecovery,
    /// The leader is removed, so that the focus can take over.
    #[serde(rename = "gets-to-lead")]
    FocusTakesOver,
    #[serde(rename = "all-are-asked")]
    ReadAllReplicas,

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

/// The choices of each axis, with their weights. Axes are drawn in this order. Every system supports the first choice
/// of each.
pub(crate) const AXES: [&[(SceneChoice, u32)]; 10] = [
    // The rate of the whole run.
    &[(UsualRate, 1), (LowRate, 1), (SaturatingRate, 1)],
    // The situation in which the main fault comes.
    &[
        (InService, 14),
        (Quiet, 3),
        (ReplicaLags, 5),
        (CatchingUp, 2),
        (Recovering, 2),
        (Joining, 8),
        (ActionRuns, 2),
        (NoLeader, 1),
        (FirstStart, 0),
    ],
    // The main fault's trigger.
    &[(AtFixedTime, 10), (AtWrite, 3), (AtEvent, 2), (AtLogLine, 1), (AtCall, 1)],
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
    &[(HealthyLinks, 3), (SlowBefore, 1), (CutAround, 1), (SlowThenCut, 6)],
    // What the other nodes do meanwhile.
    &[(OthersGoOn, 5), (OthersRestart, 3), (PeerRunsAction, 1)],
    // What follows the main fault.
    &[
        (NoFollowUp, 7),
        (SameNodeAgain, 1),
        (AnotherNode, 1),
        (DuringRecovery, 2),
        (FocusTakesOver, 2),
        (ReadAllReplicas, 3),
    ],
    // The clients.
    &[(SteadyClients, 5), (Burst, 3), (ManyClients, 1), (LargeValues, 1), (LongHolders, 2)],
];

/// Choices that suit some main faults. If the fault has one of the traits, the choice's weight is multiplied by the
/// number.
const AFFINITIES: &[(Traits, SceneChoice, u32)] = &[
    // Losing data just after an acknowledgement shows whether the node acknowledged too early.
    (LOSES_UNSYNCED, AtWrite, 4),
    (LOSES_UNSYNCED.or(DAMAGES).or(ON_MEMBERS), ReplicaLags, 2),
    (LOSES_UNSYNCED, FocusTakesOver, 2),
    (DAMAGES, FocusTakesOver, 4),
    // Replicas would repair the data loss of a single node.
    (ON_POWER, AllNodes, 12),
    (ON_POWER, Majority, 4),
    // For a crash, the moment matters more than the length.
    (CRASHES, Short, 4),
    (STALLS, AtFixedTime, 3),
];

/// A condition on a scene. An exclusion has two, which must not both hold.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SceneCondition {
    /// The scene has one of these choices.
    Is(&'static [SceneChoice]),
    /// The main fault has one of these traits.
    With(Traits),
    /// The main fault has none of these traits.
    Without(Traits),
}

const LASTING: &[SceneChoice] = &[NearPatience, Long, VeryLong, NearLease, BeyondLease];
const CUT: &[SceneChoice] = &[CutAround, SlowThenCut];

/// The pairs that no scene has, each with its reason.
pub(crate) const EXCLUSIONS: &[(SceneCondition, SceneCondition, &str)] = &[
    (With(AT_CALL), Is(&[AtFixedTime, AtWrite, AtEvent, AtLogLine]), "the fault itself waits for a call"),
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
    (With(ON_ALL), Is(&[OthersRestart, PeerRunsAction]), "there are no others"),
    (Is(&[NearLease, BeyondLease]), Is(&[LargeValues]), "locks have no values"),
    (Is(CUT), Is(&[OthersRestart]), "a restart closes the connections whose packets are kept"),
    (Is(&[AllNodes]), Is(&[OthersRestart, PeerRunsAction]), "there are no others"),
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
        Is(&[
            FormerLeader,
            FocusTakesOver,
            ReadAllReplicas,
            PeerRunsAction,
            Burst,
            ManyClients,
            LargeValues,
            LongHolders,
        ]),
        "there is no service yet",
    ),
    (
        Is(&[FirstStart]),
        Is(&[SlowBefore, CutAround, SlowThenCut, TwoRoles, OneFile, NearLease, BeyondLease]),
        "nothing comes before it: no links, files or locks, and roles start one after the other",
    ),
];

/// What a scene consists of: its main fault, and a choice from each of the [`AXES`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct SceneSpec {
    pub fault: &'static FaultEntry,
    pub choices: [SceneChoice; AXES.len()],
}

impl SceneSpec {
    pub(crate) fn is(&self, choice: SceneChoice) -> bool {
        self.choices.contains(&choice)
    }

    pub(crate) fn is_any(&self, choices: &[SceneChoice]) -> bool {
        choices.iter().any(|choice| self.is(*choice))
    }

    /// The situation in which the main fault comes.
    pub(crate) fn situation(&self) -> SceneChoice {
        self.choices[InService.axis()]
    }

    /// What the main fault waits for.
    pub(crate) fn trigger(&self) -> SceneChoice {
        self.choices[AtFixedTime.axis()]
    }

    /// How long the main fault lasts.
    pub(crate) fn length(&self) -> SceneChoice {
        self.choices[Short.axis()]
    }

    /// What follows the main fault.
    pub(crate) fn follow_up(&self) -> SceneChoice {
        self.choices[NoFollowUp.axis()]
    }

    /// What the clients do during the scene.
    pub(crate) fn load(&self) -> SceneChoice {
        self.choices[SteadyClients.axis()]
    }
}

impl SceneChoice {
    /// The index of the choice's axis.
    pub(crate) fn axis(self) -> usize {
        AXES.iter().position(|axis| axis.iter().any(|(choice, _)| *choice == self)).expect("each value has an axis")
    }

    /// The choice's weight in a scene with this main fault. `usual` is its weight in [`AXES`].
    pub(crate) fn odds(self, usual: u32, fault: &FaultEntry) -> u32 {
        let factors = AFFINITIES.iter().filter(|(traits, choice, _)| *choice == self && fault.has(*traits));
        factors.fold(usual, |odds, (_, _, factor)| odds * factor)
    }

    /// Whether a scene with this main fault and the choices `others` can have this choice too.
    pub(crate) fn fits(self, fault: Option<&FaultEntry>, others: &[SceneChoice]) -> bool {
        let matches_scene = |condition: &SceneCondition| match condition {
            Is(choices) => choices.iter().any(|choice| others.contains(choice)),
            With(traits) => fault.is_some_and(|fault| fault.has(*traits)),
            Without(traits) => fault.is_some_and(|fault| !fault.has(*traits)),
        };
        let matches_self = |condition: &SceneCondition| matches!(condition, Is(choices) if choices.contains(&self));
        !EXCLUSIONS.iter().any(|(one, other, _)| {
            matches_self(one) && matches_scene(other) || matches_self(other) && matches_scene(one)
        })
    }
}

/// Names each pair among a scene's main fault and its choices, such as `pause+leader`.
pub(crate) fn pairs(fault: &str, choices: &[SceneChoice]) -> Vec<String> {
    let name = |choice: &SceneChoice| serde_json::json!(choice).as_str().expect("a value is a word").to_owned();
    let names: Vec<String> = std::iter::once(fault.to_owned()).chain(choices.iter().map(name)).collect();

    let mut pairs = Vec::new();
    for (at, first) in names.iter().enumerate() {
        pairs.extend(names[at + 1..].iter().map(|second| format!("{first}+{second}")));
    }
    pairs
}
