//! The options of the workloads with transactions: their shape, and the isolation levels that they must have.

use anyhow::Result;
use clap::{Args, value_parser};
use temblor_checkers::isolation;
use temblor_workloads::workloads::Transactions;

use crate::host::exit::usage;
use crate::host::text::suggested;

/// The most operations of a transaction.
const LENGTH_MAX: i64 = 100;

/// What the user wants of transactions. The names are Maelstrom's.
#[derive(Debug, Clone, Default, Args)]
pub struct TransactionArgs {
    /// Isolation levels to check, using Elle's names [default: those that the system promises]
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub consistency_models: Vec<String>,
    /// Number of keys in use at a time [default: 2 to 8, depending on the seed]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub key_count: Option<u32>,
    /// Minimum number of operations per transaction [default: 1]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=LENGTH_MAX))]
    pub min_txn_length: Option<u32>,
    /// Maximum number of operations per transaction [default: 4]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=LENGTH_MAX))]
    pub max_txn_length: Option<u32>,
    /// Number of writes to a key before a new key replaces it [default: 4 to 32, depending on the
    /// seed]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub max_writes_per_key: Option<u32>,
    /// Whether a transaction may write a register that it has not read.
    #[arg(skip)]
    pub(crate) blind_writes: bool,
}

impl TransactionArgs {
    /// Gives what is left open Maelstrom's defaults.
    pub(crate) fn default_to_maelstrom(&mut self) {
        self.blind_writes = true;
        self.max_writes_per_key.get_or_insert(16);
    }

    /// The given options that shape transactions, by name.
    pub(crate) fn shaping(&self) -> impl Iterator<Item = &'static str> + use<> {
        let options = [
            ("--key-count", self.key_count),
            ("--min-txn-length", self.min_txn_length),
            ("--max-txn-length", self.max_txn_length),
            ("--max-writes-per-key", self.max_writes_per_key),
        ];
        options.into_iter().filter_map(|(name, value)| value.map(|_| name))
    }

    /// The shape for the planner.
    pub(crate) fn shape(&self) -> Result<Transactions> {
        if let Some((least, most)) = self.min_txn_length.zip(self.max_txn_length).filter(|(least, most)| least > most) {
            return Err(usage(format!("--min-txn-length {least} is more than --max-txn-length {most}")));
        }
        let mut shape = Transactions::default();
        (shape.length_min, shape.length_max) = (self.min_txn_length, self.max_txn_length);
        (shape.keys, shape.writes_per_key) = (self.key_count, self.max_writes_per_key);
        shape.blind_writes = self.blind_writes;
        Ok(shape)
    }

    /// The properties of the consistency models.
    pub(crate) fn levels(&self) -> Result<Vec<&'static str>> {
        self.consistency_models.iter().map(|model| level(model.trim())).collect()
    }
}

fn level(model: &str) -> Result<&'static str> {
    isolation::property_of(model).ok_or_else(|| {
        let (meant, known) = (suggested(model, isolation::levels()), isolation::levels().collect::<Vec<_>>());
        usage(format!("temblor can't check transactions for the model {model:?}{meant} (known: {})", known.join(", ")))
    })
}
