//! The faults that were added after [`Kind`] was released, which can't get new variants. Each is a file in `added/`
//! with a [`Definition`].

mod call;
mod silent_drop;
mod storage;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

use super::FaultEntry;
use super::traits::{Row, Traits};
use crate::plan::{Kind, Link, Number, PartitionMode};

pub use call::{Call, Delivery, Hold, Response};
pub use silent_drop::SilentDrop;

/// The fault that a [`Kind`] stands for. Match on this wherever the kind may be any fault.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum View<'a> {
    /// A fault with its own variant of [`Kind`].
    Released(&'a Kind),
    /// A fault without a variant.
    #[non_exhaustive]
    Added {
        /// The fault and its parameters.
        effect: Effect,
        /// The fault's links, each from the caller to the node that is called.
        links: &'a [Link],
    },
}

/// All that plans need to know of an added fault. The type's fields are its parameters in a file, beside `links`.
pub(super) trait Definition {
    /// The fault's row in [`super::FAULTS`].
    const ENTRY: FaultEntry;
    const TRAITS: Traits;
    /// The fault's odds as the main fault of a scene, among replicas and on a single node.
    const ODDS: [u32; 2];

    /// Builds the fault with parameters from `choose`.
    fn generate(choose: &mut dyn FnMut(Number) -> u64) -> Self;

    /// How the fault blocks the packets on its links, if it does.
    fn blocks(&self) -> Option<PartitionMode>;

    /// Validates the fault's parameters.
    fn check(&self) -> Result<(), String> {
        Ok(())
    }

    /// Gives the fault's parameters their simplest form, for `shrink`.
    fn simplify(&mut self) {}
}

macro_rules! effects {
    ($($fault:ident),*) => {
        /// An added fault, with its parameters.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        #[non_exhaustive]
        pub enum Effect {
            $(#[doc = concat!("See [`", stringify!($fault), "`].")] $fault($fault),)*
        }

        const ROWS: &[Row] = &[$(Row { name: $fault::ENTRY.name, odds: $fault::ODDS, traits: $fault::TRAITS }),*];

        impl Effect {
            /// Builds the fault with this name, if it is an added one.
            fn generate(name: &str, choose: &mut dyn FnMut(Number) -> u64) -> Option<Self> {
                $(if name == $fault::ENTRY.name {
                    return Some(Self::$fault($fault::generate(choose)));
                })*
                None
            }

            pub(crate) fn name(&self) -> &'static str {
                match self { $(Self::$fault(_) => $fault::ENTRY.name,)* }
            }

            pub(crate) fn blocks(&self) -> Option<PartitionMode> {
                match self { $(Self::$fault(fault) => fault.blocks(),)* }
            }

            fn check(&self) -> Result<(), String> {
                match self { $(Self::$fault(fault) => fault.check(),)* }
            }

            fn simplify(&mut self) {
                match self { $(Self::$fault(fault) => fault.simplify(),)* }
            }
        }
    };
}

effects!(SilentDrop, Call);

impl Kind {
    /// The fault's parameters, if it is the fault of a remote call.
    pub fn remote_call(&self) -> Option<Call> {
        if let View::Added { effect: Effect::Call(call), .. } = self.view() { Some(call) } else { None }
    }

    /// Builds the link fault with this name, with parameters from `choose`.
    ///
    /// # Panics
    /// If `name` is not a link fault.
    pub fn disturbance(name: &str, links: Vec<Link>, mut choose: impl FnMut(Number) -> u64) -> Kind {
        match Effect::generate(name, &mut choose) {
            Some(effect) => Kind::added(&effect, links),
            None => Kind::released_disturbance(name, links, choose),
        }
    }

    /// Checks the numeric parameters of a fault of links, disks or clocks, or of a stutter.
    ///
    /// # Errors
    /// A sentence about the invalid parameter.
    pub fn check_numbers(&self) -> Result<(), String> {
        match self.view() {
            View::Added { effect, .. } => effect.check(),
            View::Released(kind) => kind.check_released(),
        }
    }

    /// Gives the fault its simplest form: drop instead of hold, always instead of sometimes, round numbers, and no
    /// shape.
    pub fn simplify(&mut self) {
        let View::Added { mut effect, links } = self.view() else { return self.simplify_released() };
        effect.simplify();
        *self = Kind::added(&effect, links.to_vec());
    }
}

/// The row of the added fault with this name.
pub(super) fn row(name: &str) -> Option<Row> {
    ROWS.iter().find(|row| row.name == name).copied()
}
