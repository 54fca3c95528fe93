//! What a search tells the planner, and what it learns of each plan. The planner stays a pure function: of a guide, too.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::scenes::grammar::{Point, Value, pairs};
use crate::setting::ConnectionKind;

/// The wishes of a search for one plan of a real system.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Guide {
    /// The class of the run's rate.
    pub rate: Rate,
    /// How many scenes have had each of the [`DrawnScene::pairs`].
    pub tried: BTreeMap<String, u32>,
    /// What each scene takes from an earlier one, if anything.
    pub revisits: Vec<Option<Revisit>>,
    /// If the plan begins with faults during the first start: what they aim at.
    pub first_start: Option<Revisit>,
    /// How long a first start takes, us, if that is known.
    pub start_us: Option<u64>,
    /// Patterns for the system's kinds of file; those that faults have hit least come first.
    pub files: Vec<String>,
    /// Whether the nodes get served disks, even if no fault needs them.
    pub serves_disks: bool,
    /// The connections that earlier runs had.
    pub connections: Vec<ConnectionKind>,
}

/// The rate of a run, against the system's usual one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Rate {
    /// A small part of it, which leaves the processors to more runs.
    Low,
    /// That one.
    #[default]
    Usual,
    /// Several times as much.
    Saturating,
}

/// An earlier scene that is drawn again: varied, or as it was with a fault at a spot.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Revisit {
    /// The scene. Without one, any is drawn.
    pub scene: Option<DrawnScene>,
    /// Where to aim.
    pub spot: Option<Spot>,
}

/// A behaviour, and where it was seen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Spot {
    /// The text of a [`crate::plan::Behaviour`].
    pub behaviour: String,
    /// The state of its node then.
    pub stage: Stage,
    /// The name of that node in the scene.
    pub node: String,
    /// The time since the scene began, us.
    pub after_us: u64,
    /// The time since the node started, us.
    pub after_start_us: u64,
    /// How often the run had it.
    pub times: u64,
    /// How many faults have been aimed at it.
    pub tries: u32,
}

/// The state of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Stage {
    /// It starts for the first time.
    FirstStart,
    /// It starts again.
    Recovery,
    /// It is ready.
    #[default]
    Service,
}

/// A scene of a plan, as the planner chose it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DrawnScene {
    pub(super) fault: String,
    pub(super) values: Vec<Value>,
    /// The seed of its details.
    pub(super) seed: u64,
    pub(super) role: String,
    /// When it begins, us.
    #[serde(skip)]
    pub at_us: u64,
    /// The id of its fault that is aimed at a spot, and that spot.
    #[serde(skip)]
    pub aimed: Option<(u32, Spot)>,
    /// Its faults that are aimed at a kind of file, by their ids.
    #[serde(skip)]
    pub files: Vec<(u32, String)>,
}

impl DrawnScene {
    pub(super) fn new(point: &Point, seed: u64, role: String, at_us: u64) -> Self {
        let (fault, values) = (point.fault.name.to_owned(), point.values.to_vec());
        Self { fault, values, seed, role, at_us, aimed: None, files: Vec::new() }
    }

    /// The names of all pairs of its main fault and the values of its axes, such as `pause+leader`.
    pub fn pairs(&self) -> Vec<String> {
        pairs(&self.fault, &self.values)
    }
}
