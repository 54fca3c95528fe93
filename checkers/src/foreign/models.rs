//! The table of models. A model, such as a register or a set, says what the requests of a foreign history mean and how
//! they translate into temblor's ops.
//!
//! To add one: a file in `models/`, a row here, and a row in `harness/docs/jepsen.md`.

mod bank;
mod counter;
mod finals;
mod kafka;
mod locks;
mod queue;
mod register;
mod replies;
mod set;
mod structures;
mod transactions;

use serde_json::Value;

use super::options::TestOptions;
use super::requests::Request;
use super::translation::{DEFAULT_NODE, Line, Translation};
use super::{ImportError, Settings};
use register::{Layout, Registers};
use structures::Structures;
use transactions::Transactions;

/// An interpretation of one history. It only receives the requests whose functions its [`ModelRow`] lists.
///
/// The importer calls `scan` for each request in the first pass, then `configure` once, and then `translate` for each
/// request in the second pass.
pub(super) trait Model {
    /// Collects evidence from a request in the first pass. Returns whether its values have the shapes that the model
    /// expects.
    fn scan(&mut self, request: &Request) -> bool;

    /// Whether the requests so far make sense together. This breaks a tie between models that fit equally many.
    fn is_plausible(&self) -> bool {
        true
    }

    /// Decides how to interpret and check the history, after the first pass.
    fn configure(&mut self, context: &Context<'_>, setup: &mut Setup) -> Result<(), ImportError>;

    /// Translates a request in the second pass. An error says what its value should be.
    fn translate(&mut self, request: &Request) -> Result<Translation, String>;

    /// Why a guess of the model may have hidden a violation. Called after the second pass.
    fn doubt(&self) -> Option<String> {
        None
    }

    /// The structures of the written and the read values, if the model accepts any value. Called after the second pass.
    fn structures(&self) -> Option<&Structures> {
        None
    }

    /// Returns the lines to append to the history, and the line of the file that they stand for.
    fn finish(&mut self) -> Option<(u64, Vec<Line>)> {
        None
    }
}

/// What is known about a history besides its requests.
pub(super) struct Context<'a> {
    pub settings: &'a Settings,
    /// What the test's log and results say.
    pub test: TestOptions,
    /// Whether the file's syntax can show `:final?`. Tables and logs can't.
    pub can_mark_final: bool,
    /// Whether the file has invocations, rather than only completions.
    pub has_invocations: bool,
    /// Whether the file is a Maelstrom log that ends before the final reads.
    pub is_unfinished: bool,
    /// Whether the file is written like Knossos's examples: one list of ops without times.
    pub is_knossos: bool,
    /// Whether the file is written like the logs that Porcupine is tested with.
    pub is_porcupine: bool,
}

/// How to check a history, as its model has decided.
pub(super) struct Setup {
    pub model: &'static str,
    /// What was tested, for the title of the verdict.
    pub subject: &'static str,
    /// The properties to check.
    pub promises: Vec<&'static str>,
    /// The node names that the translation uses.
    pub nodes: Vec<String>,
    /// The initial value, for the header.
    pub initially: Value,
    /// Whether a failed compare-and-set proves that the register held another value.
    pub observes_refusals: bool,
    /// The assumptions to show to the user.
    pub assumed: Vec<String>,
    /// Why the last reads can't count as final reads, if they can't.
    pub why_no_final_reads: Option<String>,
    /// Why a pass would prove nothing, if the initial value is a guess.
    pub initial_value_doubt: Option<String>,
    /// Whether the model was inferred from the shapes of the requests alone.
    pub is_model_guessed: bool,
    /// The verdict of the test's own checker.
    pub was_valid: Option<bool>,
}

/// A model's entry in [`MODELS`].
pub(super) struct ModelRow {
    pub name: &'static str,
    /// The model's names in Maelstrom and elle-cli.
    pub aliases: &'static [&'static str],
    /// What such a history tests, for the title of the verdict.
    pub subject: &'static str,
    /// The `f` of the requests that the model knows.
    functions: &'static [&'static str],
    /// Examples of the model's requests, for an error message.
    pub examples: &'static str,
    /// Whether the model has one object, so that a `:key` beside the values would be overlooked.
    pub is_one_object: bool,
    /// The properties that are checked by default.
    promises: &'static [&'static str],
    /// Whether the model is a candidate when the user names none. The others are variants.
    pub is_auto_detected: bool,
    /// Whether `--initial` applies to the model.
    pub has_initial: bool,
    /// Creates the model for a new history.
    pub start: fn() -> Box<dyn Model>,
}

const REGISTER: ModelRow = ModelRow {
    name: "register",
    aliases: &["lin-kv"],
    subject: "registers",
    functions: &register::FUNCTIONS,
    examples: "`write 3` and `read 3`, or with a key `write [7 3]`",
    is_one_object: false,
    promises: &["linearizable"],
    is_auto_detected: true,
    has_initial: true,
    start: || Box::<Registers>::default(),
};
/// The defaults for a variant of the register that the user has to name.
const VARIANT: ModelRow = ModelRow { aliases: &[], is_auto_detected: false, ..REGISTER };
/// The defaults for all other models.
const OTHER: ModelRow = ModelRow { aliases: &[], has_initial: false, ..REGISTER };
const SET: ModelRow = ModelRow {
    name: "set",
    aliases: &["g-set", "set-full"],
    subject: "a set",
    functions: &["add", "read", "final-read", "init"],
    examples: "`add 3` and `read #{1 3}`, or with a key `add [7 3]` and `read [7 #{1 3}]`",
    is_one_object: true,
    promises: &["reads-complete", "reads-invent-nothing", "reads-lose-nothing"],
    start: || Box::<set::Set>::default(),
    ..OTHER
};
const COUNTER: ModelRow = ModelRow {
    name: "counter",
    subject: "a counter",
    functions: &["add", "read", "final-read", "inc", "incr", "increment", "decr", "decrement"],
    examples: "`add 2` and `read 5`, without keys",
    is_one_object: true,
    promises: &["counter-bounds"],
    has_initial: true,
    start: || Box::<counter::Counter>::default(),
    ..OTHER
};
const TRANSACTIONS: ModelRow = ModelRow {
    name: "list-append",
    aliases: &["txn-list-append"],
    subject: "transactions on lists",
    functions: &["txn", "", "read", "write", "append", "r", "w"],
    examples: "lists of steps like `[:r key value]`",
    promises: &[],
    has_initial: true,
    start: || Box::<Transactions>::default(),
    ..OTHER
};

/// Every model. If several fit a history equally well, the first plausible one is chosen.
pub(crate) const MODELS: &[ModelRow] = &[
    REGISTER,
    ModelRow { name: "cas-register", start: || Box::new(Registers::of_knossos()), ..VARIANT },
    ModelRow { name: "single-register", start: || Box::new(Registers::with(Layout::Single)), ..VARIANT },
    ModelRow { name: "independent-register", start: || Box::new(Registers::with(Layout::Pairs)), ..VARIANT },
    ModelRow {
        name: "mutex",
        subject: "a mutex",
        functions: &locks::FUNCTIONS,
        examples: "`acquire` and `release` without tokens",
        start: || Box::new(locks::Mutex),
        ..OTHER
    },
    ModelRow {
        name: "lock",
        subject: "locks with tokens",
        functions: &["acquire", "release", "renew"],
        promises: &["mutual-exclusion", "fencing"],
        start: || Box::new(locks::Leases),
        ..OTHER
    },
    SET,
    ModelRow {
        name: "broadcast",
        aliases: &[],
        subject: "broadcast",
        functions: &["broadcast", "read"],
        examples: "`broadcast 3` and `read [1 3]`",
        start: || Box::new(set::Set::of_messages()),
        ..SET
    },
    COUNTER,
    ModelRow {
        name: "pn-counter",
        aliases: &["g-counter"],
        is_auto_detected: false,
        start: || Box::new(counter::Counter::eventual()),
        ..COUNTER
    },
    ModelRow {
        name: "echo",
        subject: "echoes",
        functions: &["echo"],
        promises: &["echoes-exact"],
        start: || Box::new(replies::Echo),
        ..OTHER
    },
    ModelRow {
        name: "unique-ids",
        subject: "unique ids",
        functions: &["generate"],
        is_one_object: true,
        promises: &["ids-unique"],
        start: || Box::new(replies::Ids),
        ..OTHER
    },
    ModelRow {
        name: "kafka",
        subject: "logs of messages",
        functions: &["send", "poll", "txn", "assign", "subscribe"],
        examples: "lists of steps like `[:send key value]` and `[:poll]`",
        promises: &["offsets-unique", "sends-in-order", "polls-invent-nothing", "polls-in-order", "no-lost-message"],
        start: || Box::<kafka::Kafka>::default(),
        ..OTHER
    },
    TRANSACTIONS,
    ModelRow { name: "rw-register", aliases: &["txn-rw-register"], is_auto_detected: false, ..TRANSACTIONS },
    ModelRow { name: "long-fork", aliases: &[], is_auto_detected: false, ..TRANSACTIONS },
    ModelRow {
        name: "bank",
        subject: "a bank",
        functions: &["transfer", "read", "init"],
        examples: "`transfer {:from 0, :to 1, :amount 3}` and `read {0 97, 1 3}`",
        is_one_object: true,
        promises: &["total-constant", "no-overdraft"],
        has_initial: true,
        start: || Box::<bank::Bank>::default(),
        ..OTHER
    },
    ModelRow {
        name: "queue",
        aliases: &["total-queue"],
        subject: "a queue",
        functions: &["enqueue", "dequeue", "drain"],
        examples: "`enqueue 3`, `dequeue 3` and `drain [4 5]`, without keys",
        is_one_object: true,
        promises: &["acknowledged-survives", "nothing-invented"],
        start: || Box::<queue::Queue>::default(),
        ..OTHER
    },
];

impl ModelRow {
    pub(super) fn is_called(&self, name: &str) -> bool {
        self.name == name || self.aliases.contains(&name)
    }

    pub(crate) fn has_function(&self, f: &str) -> bool {
        self.functions.contains(&f)
    }
}

impl Setup {
    /// The defaults from a model's row, which [`Model::configure`] then adjusts.
    pub(super) fn of(row: &ModelRow, context: &Context<'_>) -> Setup {
        Setup {
            model: row.name,
            subject: row.subject,
            promises: row.promises.to_vec(),
            nodes: vec![DEFAULT_NODE.to_owned()],
            initially: Value::Null,
            observes_refusals: false,
            assumed: Vec::new(),
            why_no_final_reads: None,
            initial_value_doubt: None,
            is_model_guessed: context.settings.model.is_none() && !context.test.is_maelstrom,
            was_valid: context.test.was_valid,
        }
    }

    /// Records an assumption, to be shown to the user.
    fn assume(&mut self, clause: impl Into<String>) {
        self.assumed.push(clause.into());
    }

    /// Records that the initial value is a guess, unless the test's own checker accepted the history.
    fn guess_initial(&mut self, what: &str, value: &Value) {
        let flag = if value.is_string() { format!("'{value}'") } else { value.to_string() };
        let why = format!("that {what} {value} is a guess, which may hide a violation (--initial {flag} confirms it)");
        self.initial_value_doubt = (self.was_valid != Some(true)).then_some(why);
    }
}

/// The two parts of `[key value]`, as `jepsen.independent` writes it, or of `{:key key, :value value}`.
fn pair(value: &Value) -> Option<(&Value, &Value)> {
    match value {
        Value::Array(items) if items.len() == 2 => Some((&items[0], &items[1])),
        Value::Object(fields) if fields.len() == 2 => fields.get("key").zip(fields.get("value")),
        _ => None,
    }
}

/// Whether a request has a key, and leaves the value to its reply: `[7 nil]`.
fn has_only_key(value: &Value) -> bool {
    pair(value).is_some_and(|(key, rest)| !key.is_null() && rest.is_null())
}

/// The error for a value of another shape.
fn shape_error(request: &Request, shape: &str, found: &Value) -> String {
    let f = if request.f.is_empty() { "txn" } else { &request.f };
    format!("`{f}` needs {shape}; found {}", crate::text::excerpt(found))
}
