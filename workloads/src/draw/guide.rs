//! The types that a search and the planner exchange. A search passes a [`Guide`], which holds what earlier runs showed,
//! and gets back a [`DrawnScene`] for each scene of the new plan. The same guide, setting, options and seed always give
//! the same plan.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::scenes::grammar::{SceneChoice, SceneSpec, pairs};
use crate::setting::ConnectionKind;

/// What a search wants one plan of a real system to try, based on earlier runs.
#[derive(Clone, Debug, Default)]
pub struct Guide {
    /// The run's request rate.
    pub rate: Rate,
    /// How many earlier scenes had each of the [`DrawnScene::pairs`]. The planner favours rare pairs.
    pub tried: BTreeMap<String, u32>,
    /// For each scene of the plan in order, the earlier scene or behaviour that it returns to, if any.
    pub revisits: Vec<Option<Revisit>>,
    /// Set if the plan begins with a scene during the nodes' first start. Its main fault aims at [`Revisit::spot`].
    pub first_start: Option<Revisit>,
    /// How long a first start takes, us, if that is known.
    pub start_us: Option<u64>,
    /// Patterns for the system's kinds of file. Those that faults have hit least come first.
    pub files: Vec<String>,
    /// Whether the nodes get served disks, even if no fault needs them.
    pub serves_disks: bool,
    /// The connections that nodes opened in earlier runs.
    pub connections: Vec<ConnectionKind>,
}

/// A run's request rate, relative to the system's usual one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Rate {
    /// A fraction of the usual rate, which leaves CPU time for more runs.
    Low,
    /// The system's usual rate.
    #[default]
    Usual,
    /// Several times the usual rate.
    Saturating,
}

/// A request to draw an earlier scene again. With a `spot`, the scene is repeated exactly, and gets another fault at
/// that behaviour. Otherwise it is varied.
#[derive(Clone, Debug, Default)]
pub struct Revisit {
    /// The earlier scene. Without one, a new scene is drawn.
    pub scene: Option<DrawnScene>,
    /// The behaviour at which to aim a fault.
    pub spot: Option<ObservedBehaviour>,
}

impl Revisit {
    /// The behaviour at which to aim a fault, if any.
    pub(super) fn behaviour(&self) -> Option<&ObservedBehaviour> {
        self.spot.as_ref()
    }
}

/// A behaviour that a node showed in an earlier run, with the time at which it did. A later plan can aim a fault at it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ObservedBehaviour {
    /// The text of a [`crate::plan::Behaviour`].
    pub behaviour: String,
    /// Whether the node was starting, recovering or in service.
    pub stage: Stage,
    /// The node's name in the scene.
    pub node: String,
    /// The time since the scene began, us.
    pub after_us: u64,
    /// The time since the node started, us.
    pub after_start_us: u64,
    /// How often the behaviour occurred in that run.
    pub times: u64,
    /// How many faults have been aimed at the behaviour.
    pub tries: u32,
}

/// The phase of its incarnation that a node is in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    /// The node is starting for the first time.
    FirstStart,
    /// The node is restarting.
    Recovery,
    /// The node is ready.
    #[default]
    Service,
}

/// The choices from which a scene was drawn, so that a later plan can repeat it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrawnScene {
    /// The name of the main fault.
    pub(super) fault: String,
    /// The scene's other choices, such as its trigger, its target and the fault's length.
    pub(super) values: Vec<SceneChoice>,
    /// The seed for all remaining details.
    pub(super) seed: u64,
    /// The role for which the scene was drawn.
    pub(super) role: String,
    /// When the scene begins, us.
    #[serde(skip)]
    pub at_us: u64,
    /// The id of the fault that is aimed at an observed behaviour, and that behaviour.
    #[serde(skip)]
    pub aimed: Option<(u32, ObservedBehaviour)>,
    /// The id of each fault that is aimed at a kind of file, with the file's pattern.
    #[serde(skip)]
    pub files: Vec<(u32, String)>,
}

impl DrawnScene {
    pub(super) fn new(spec: &SceneSpec, seed: u64, role: String, at_us: u64) -> Self {
        let fault = spec.fault.name.to_owned();
        Self { fault, values: spec.choices.to_vec(), seed, role, at_us, aimed: None, files: Vec::new() }
    }

    /// Names each pair of the scene's choices, such as `pause+leader` for a pause that targets the leader. A search
    /// counts these to measure its coverage.
    pub fn pairs(&self) -> Vec<String> {
        pairs(&self.fault, &self.values)
    }
}
