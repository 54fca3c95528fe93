//! Exports a run to the formats of other tools.
//!
//! Each format has one file here. The output is a stream, because a run may be larger than memory.
//! [`moments`] merges the ops and frames of a run for the formats that show both.

mod csv;
pub(crate) mod edn;
mod jepsen;
pub(crate) mod moments;
#[cfg(feature = "parquet")]
mod parquet;
mod perfetto;
mod shiviz;
mod unzip;
mod zip;

pub(crate) use csv::csv;
pub(crate) use jepsen::jepsen;
#[cfg(feature = "parquet")]
pub use parquet::parquet;
pub(crate) use perfetto::perfetto;
pub(crate) use shiviz::shiviz;
pub(crate) use unzip::unzip;
pub(crate) use zip::{Additions, zip_with};
pub(crate) use zip::{NAMES, zip};
