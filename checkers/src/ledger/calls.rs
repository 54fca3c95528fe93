//! The one remote call that a `call` fault has hit.

use serde_json::Value;

use crate::op::{Names, Node};
use crate::text::shortened;

/// The `f` of these ops.
pub const CALL: &str = "call";

/// The `hit` in the fault's `ok`.
#[derive(Clone, Debug)]
pub struct Hit {
    /// The caller and the server.
    pub link: (Node, Node),
    /// When the call was made. Until then the fault only waited.
    pub at_ns: u64,
    pub kills: bool,
    /// What a witness says about it.
    pub fact: String,
}

impl Hit {
    pub fn of(hit: &Value, names: &Names) -> Option<Self> {
        let node = |key: &str| names.find(hit[key].as_str()?);
        let text = |path: &str| Some(shortened(hit.pointer(path)?.as_str()?).replace('\n', " "));
        let (link, at_ns, name, got) = (
            (node("from")?, node("to")?),
            hit["at_ns"].as_u64()?,
            text("/full_name").or(text("/name"))?,
            text("/got")?,
        );
        let parts = [
            text("/reply").map(|reply| format!("the true reply is {reply}")),
            Some(format!("the caller gets {got}")),
            text("/retry/reply").map(|reply| format!("its retry gets {reply}")),
            hit["late_ns"].as_u64().map(|ns| format!("the first call arrives at {} ms", ns / 1_000_000)),
        ];
        let parts = Vec::from_iter(parts.into_iter().flatten()).join(", ");
        let fact = format!("it hits {name} at {} ms: {parts}", at_ns / 1_000_000);
        Some(Self { link, at_ns, kills: got == "SIGKILL", fact })
    }
}
