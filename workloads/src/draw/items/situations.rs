//! The situations in which a search tests a victim. Each is a [`State`] of the victim after a [`Prelude`].

use super::ItemPlanner;
use crate::plan::LEADER;
use crate::setting::{Action, Role};

/// The smallest batch of writes.
pub(super) const FEW_WRITES: u64 = 4;

/// What the victim is doing when the fault strikes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// The victim serves as usual, and doesn't lead.
    Follows,
    Leads,
    /// The victim follows while a minority lags, so the leader relies on its copy.
    BacksUp,
    /// The victim wins an election.
    IsElected,
    /// The victim takes part in an election that another node wins.
    Votes,
    /// The victim restarts after a crash.
    Recovers,
    /// The victim lags, and there is no quorum without it.
    IsNeeded,
    /// The victim catches up after it has missed the prelude's writes.
    IsFarBehind,
    /// The victim has led, and has writes that nobody else got.
    IsDeposed,
    Joins,
    Leaves,
    /// The victim runs this action.
    Acts(Action),
    FirstStart,
}

/// What happens before the situation, or while the victim is isolated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Prelude {
    /// The number of writes. Even with 0 here, there are [`FEW_WRITES`].
    pub writes: u64,
    /// Whether the others restart, and forget what they kept in memory.
    pub restarts: bool,
    /// Whether all actions run.
    pub actions: bool,
    /// Whether values are large, and timers get the time to expire.
    pub is_long: bool,
    /// Whether the writes go on during the situation.
    pub is_busy: bool,
    /// Whether a minority misses the writes, so that the checks after the fault depend on the victim's copy.
    pub peer_lags: bool,
}

/// A state of one role's victim, after a prelude.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Situation {
    /// The position of the victim's role.
    pub role: usize,
    pub state: State,
    pub prelude: Prelude,
}

impl Situation {
    pub(super) fn plain(role: usize, state: State) -> Self {
        Self { role, state, prelude: Prelude::default() }
    }

    /// Whether the victim leads at the beginning.
    pub(crate) fn starts_as_leader(&self) -> bool {
        matches!(
            &self.state,
            State::Leads | State::IsDeposed | State::FirstStart | State::Acts(Action { on: Role::Leader, .. })
        )
    }

    /// The victim among the nodes of its role, whose first one stands for the leader.
    pub(super) fn victim(&self, nodes: &[String]) -> String {
        nodes[if self.starts_as_leader() { 0 } else { nodes.len() - 1 }].clone()
    }

    /// Whether the situation begins with a start of the victim.
    pub(crate) fn is_start(&self) -> bool {
        matches!(self.state, State::Recovers | State::Joins | State::FirstStart)
    }

    /// Whether the victim starts or runs an action, which random plans seldom interrupt.
    pub(crate) fn is_rare_work(&self) -> bool {
        self.is_start() || matches!(self.state, State::Acts(_))
    }

    /// Whether the victim's files may be damaged afterwards. A majority without it has to have every write.
    pub(crate) fn allows_damage(&self) -> bool {
        let is_needed = matches!(self.state, State::BacksUp | State::IsElected | State::Votes | State::IsNeeded);
        !is_needed && !self.prelude.peer_lags && !matches!(self.state, State::Leaves | State::FirstStart)
    }

    /// An event that the victim must show to prove that it reached the situation.
    pub(crate) fn proof(&self) -> Option<&'static str> {
        (self.state == State::IsElected).then_some(LEADER)
    }

    /// The name of the situation, such as `db: is far behind (250 writes, restarts)`.
    pub(super) fn name(&self, planner: &ItemPlanner) -> String {
        let role = &planner.roles[self.role];
        let state = match &self.state {
            State::Follows if role.leader && role.nodes.len() > 1 => "follows",
            State::Follows if planner.is_client_role(self.role) => "runs",
            State::Follows => "serves",
            State::Leads => "leads",
            State::BacksUp => "has writes that a peer lacks",
            State::IsElected => "is elected",
            State::Votes => "votes",
            State::Recovers => "recovers",
            State::IsNeeded => "is needed for a quorum",
            State::IsFarBehind => "is far behind",
            State::IsDeposed => "was deposed",
            State::Joins => "joins",
            State::Leaves => "leaves",
            State::Acts(action) => &format!("runs {}", action.name),
            State::FirstStart => "starts for the first time",
        };

        let prefix = match role.roles.first() {
            Some(role) if planner.setting.has_roles() => format!("{}: ", role.name),
            _ => String::new(),
        };
        let prelude = self.prelude.name_suffix(planner);
        format!("{prefix}{state}{prelude}")
    }
}

impl Prelude {
    /// The end of a situation's name, such as ` (250 writes, restarts)`. Empty for the default prelude.
    fn name_suffix(self, planner: &ItemPlanner) -> String {
        // Without requests, the programs' own load goes on for as long as the writes would take.
        let writes = match planner.has_no_client_load() {
            true => format!("{} s of load", self.writes.div_ceil(planner.options.rate.into())),
            false => format!("{} writes", self.writes),
        };
        let parts = [
            (self.writes > 0, writes.as_str()),
            (self.is_long, "long"),
            (self.actions, "actions"),
            (self.restarts, "restarts"),
            (self.is_busy, "busy"),
            (self.peer_lags, "a peer lags"),
        ];
        let text = Vec::from_iter(parts.into_iter().filter(|(applies, _)| *applies).map(|(_, part)| part)).join(", ");
        if text.is_empty() { text } else { format!(" ({text})") }
    }
}
