//! The names of earlier releases, as hidden and deprecated aliases (`harness/docs/stability.md`). Their old modules
//! re-export them.
//!
//! They are re-exports, because `use` can't reach variants through a type alias.

mod sentences;

#[doc(hidden)]
#[deprecated(note = "use `options::FifoGaps`")]
pub use crate::options::FifoGaps;

#[doc(hidden)]
#[deprecated(note = "use `options::Options`")]
pub use crate::options::Options;

#[doc(hidden)]
#[deprecated(note = "use `reader::ErrorKind`")]
pub use crate::reader::ErrorKind as What;

#[doc(hidden)]
#[deprecated(note = "use `table::PropertyKind`")]
pub use crate::table::PropertyKind as Kind;

impl crate::header::Header {
    #[doc(hidden)]
    #[deprecated(note = "use `with_checksum`")]
    #[must_use]
    pub fn sealed(&self) -> Self {
        self.with_checksum()
    }
}

impl crate::guarantees::Guarantees {
    #[doc(hidden)]
    #[deprecated(note = "use `header_with_checksum`")]
    pub fn sealed_in(&self, header: &crate::header::Header) -> serde_json::Value {
        self.header_with_checksum(header)
    }
}
