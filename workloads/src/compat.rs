//! The names of earlier releases, as hidden and deprecated aliases (`harness/docs/stability.md`). Each module exports
//! its own.
//!
//! Enums are re-exported, because `use` can't reach variants through a type alias.

#[doc(hidden)]
#[deprecated(note = "use `FaultEntry`")]
pub type Fault = crate::faults::FaultEntry;

#[doc(hidden)]
#[deprecated(note = "use `Scene`")]
pub type Lecture = crate::lectures::Scene;

#[doc(hidden)]
#[deprecated(note = "use `lectures::SCENES`")]
pub use crate::lectures::SCENES as LECTURES;

#[doc(hidden)]
#[deprecated(note = "use `link::FaultEffect`")]
pub use crate::link::FaultEffect as Effect;

#[doc(hidden)]
#[deprecated(note = "use `plan::PlannedFate`")]
pub use crate::plan::PlannedFate as Fate;

#[doc(hidden)]
#[deprecated(note = "use `plan::PartitionMode`")]
pub use crate::plan::PartitionMode as Mode;

#[doc(hidden)]
#[deprecated(note = "use `reboot::RebootStep`")]
pub use crate::reboot::RebootStep as Step;

#[doc(hidden)]
#[deprecated(note = "use `plan::TIME_MAX_US`")]
pub use crate::plan::TIME_MAX_US;

impl crate::workloads::Asked {
    #[doc(hidden)]
    #[deprecated(note = "use `of`")]
    pub fn new(ask: crate::plan::Ask, number: u64) -> Self {
        let known = crate::workloads::RequestContext { value: None, offset: 0, delta: 0, principal: ask };
        Self::of(ask, number, 0, &known)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `result_field`")]
    pub fn told(self) -> Option<&'static str> {
        self.result_field()
    }
}
