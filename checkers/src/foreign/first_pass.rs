//! The first of two passes over a foreign history: finds the [`Model`] that explains its requests.
//!
//! Such a file does not say what was tested. So every model is offered the requests whose function it knows, and
//! reports whether their values fit. The model that fits the most requests wins, unless the user named one. It then
//! fills in a [`Setup`]: the properties to check, and what had to be assumed.

use std::collections::BTreeMap;
use std::io::Read;

use serde_json::Value;

use super::log::LogFacts;
use super::models::{Context, MODELS, Model, ModelRow, Setup};
use super::nemesis::Nemesis;
use super::op::JepsenOp;
use super::options::TestOptions;
use super::requests::{FIRST_NAMED_CLIENT, Paired, Pairing, Request};
use super::syntax::{Ops, Syntax};
use super::{ImportError, Settings, native};
use crate::edn::Dialect;
use crate::op::Kind;
use crate::property::listed;
use crate::text::{excerpt, shortened};

/// How many different functions an error can name.
const FUNCTIONS_MAX: usize = 64;

/// What the first pass has found so far.
pub(super) struct FirstPass {
    syntax: Syntax,
    /// The models that may explain the history.
    candidates: Vec<Candidate>,
    /// Matches invocations with their completions, to form requests.
    pub pairing: Pairing,
    /// Tracks the faults in the nemesis's ops.
    pub nemesis: Nemesis,
    /// The highest client number in the file, not counting clients that have names.
    pub highest_client: u32,
    /// By function: the value of its first request.
    functions: BTreeMap<String, String>,
    /// The number of requests that may have had an effect.
    requests: u64,
    /// The number of ops so far.
    pub ops: u64,
    /// The time of the first op that has one.
    pub first_time: Option<u64>,
    /// Some tests name an op's object in a `:key` field. This is the first such key.
    first_key: Option<Value>,
    /// The line of the first request with a different key, which a model of one object can't accept.
    second_key_line: Option<u64>,
    /// Whether the ops are wrapped in one list.
    is_list: bool,
    /// What a log shows besides its ops.
    pub facts: LogFacts,
}

/// A model, and how well the requests so far fit it.
pub(super) struct Candidate {
    pub row: &'static ModelRow,
    pub model: Box<dyn Model>,
    /// How many requests had values that the model expects.
    fitting_requests: u64,
    /// Whether any fitting request is not a read.
    has_changes: bool,
    /// The first request with one of the model's functions, but with a value that doesn't fit: its line and a
    /// description.
    misfit: Option<(u64, String)>,
}

/// The result of the first pass.
pub(super) enum ScanResult {
    Foreign(Box<FirstPass>),
    /// The ops are temblor's own. `is_canonical` says whether they are JSON lines with all their keys, which need no
    /// conversion.
    Native {
        is_canonical: bool,
    },
}

/// Reads all ops, or those up to the first that is in temblor's own format.
pub(super) fn scan(input: impl Read, syntax: Syntax, settings: &Settings) -> Result<ScanResult, ImportError> {
    let mut first_pass = FirstPass::new(syntax, settings)?;
    let mut ops = Ops::new(input, syntax);
    // The line numbers of the first ops show whether the file has one op per line.
    let mut first_lines = Vec::new();
    while let Some(mut op) = ops.next()? {
        if first_lines.len() < 2 {
            first_lines.push(op.line);
        }
        if syntax != Syntax::Lines && native::is_native(&op) {
            first_lines.extend(ops.next().ok().flatten().map(|next| next.line));
            let is_json = syntax == Syntax::Forms(Dialect::Json) && !ops.is_list();
            let is_canonical = is_json && op.has_index && op.time.is_some() && first_lines.starts_with(&[1, 2]);
            return Ok(ScanResult::Native { is_canonical });
        }
        first_pass.record_op(&mut op)?;
    }

    for request in first_pass.pairing.finish() {
        first_pass.record_request(&request);
    }
    first_pass.is_list = ops.is_list();
    first_pass.facts = ops.into_facts();

    // An `ok` without an invocation is an error, unless the history has only completions.
    match first_pass.pairing.orphan.take() {
        Some(error) if first_pass.pairing.has_invocations => Err(error),
        _ => Ok(ScanResult::Foreign(Box::new(first_pass))),
    }
}

impl FirstPass {
    fn new(syntax: Syntax, settings: &Settings) -> Result<FirstPass, ImportError> {
        let mut candidates = Vec::new();
        for row in MODELS.iter() {
            // Variants of a model take part only if the user names them.
            let is_wanted = settings.model.as_ref().map_or(row.is_auto_detected, |name| row.is_called(name));
            if is_wanted {
                candidates.push(Candidate {
                    row,
                    model: (row.start)(),
                    fitting_requests: 0,
                    has_changes: false,
                    misfit: None,
                });
            }
        }
        if candidates.is_empty()
            && let Some(name) = &settings.model
        {
            return Err(ImportError::of_settings(format!("unknown model `{name}`")));
        }

        // In old logs, a client may go on without a completion.
        let mut pairing = Pairing::default();
        pairing.may_abandon = syntax == Syntax::Lines;
        Ok(FirstPass {
            syntax,
            candidates,
            pairing,
            nemesis: Nemesis::default(),
            highest_client: 0,
            functions: BTreeMap::new(),
            requests: 0,
            ops: 0,
            first_time: None,
            first_key: None,
            second_key_line: None,
            is_list: false,
            facts: LogFacts::default(),
        })
    }

    fn record_op(&mut self, op: &mut JepsenOp) -> Result<(), ImportError> {
        self.first_time = self.first_time.or(op.time);
        if op.is_of_nemesis() {
            self.nemesis.scan(op);
        } else if let Paired::Ends(request) = self.pairing.pair(op, self.ops)? {
            self.record_request(&request);
        }
        self.ops += 1;
        Ok(())
    }

    fn record_request(&mut self, request: &Request) {
        if request.client < FIRST_NAMED_CLIENT {
            self.highest_client = self.highest_client.max(request.client);
        }
        if !self.functions.contains_key(&request.f) && self.functions.len() < FUNCTIONS_MAX {
            self.functions.insert(request.f.clone(), excerpt(request.argument()));
        }
        if !request.key.is_null() && *self.first_key.get_or_insert_with(|| request.key.clone()) != request.key {
            self.second_key_line.get_or_insert(request.line);
        }
        if request.outcome != Kind::Fail {
            self.requests += 1;
        }

        // A value that the file has shortened with `...` speaks neither for nor against a model.
        if request.is_abridged {
            return;
        }
        for candidate in self.candidates.iter_mut().filter(|candidate| candidate.row.has_function(&request.f)) {
            if candidate.model.scan(request) {
                candidate.fitting_requests += 1;
                candidate.has_changes |= request.f != "read";
            } else if request.outcome != Kind::Fail && request.f != "init" {
                // `init` is exempt because it only creates the set or the accounts, and is skipped in translation.
                candidate.misfit.get_or_insert_with(|| (request.line, request.describe()));
            }
        }
    }

    /// The model that fits most requests, and how to judge the history by it.
    pub(super) fn choose(&mut self, settings: &Settings) -> Result<(Candidate, Setup), ImportError> {
        // A tie goes to the model for which the requests make sense together, and then to the first in the table.
        let candidates = std::mem::take(&mut self.candidates).into_iter().rev();
        let mut best = candidates
            .max_by_key(|candidate| (candidate.fitting_requests, candidate.model.is_plausible()))
            .expect("there is a candidate");

        // Most models have reads, so reads alone identify one only if there are no other requests.
        let is_weak_guess = settings.model.is_none() && !best.has_changes && best.fitting_requests < self.requests;
        if !self.functions.is_empty() && (best.fitting_requests == 0 || is_weak_guess) {
            return Err(self.no_model_error(settings));
        }
        self.check_fit(&best)?;

        // The test's log and the file's style show which tool wrote it, and so which conventions apply.
        let log = if self.facts.preamble.is_empty() { &settings.log } else { &self.facts.preamble };
        let test = TestOptions::of(log, &settings.results);
        let context = Context {
            settings,
            is_unfinished: self.facts.is_log && test.is_maelstrom && !self.facts.is_finished,
            test,
            // Logs and tables omit `:final?`, Maelstrom's mark on the final reads.
            can_mark_final: self.syntax != Syntax::Lines,
            has_invocations: self.pairing.has_invocations,
            is_knossos: self.syntax == Syntax::Forms(Dialect::Edn) && self.is_list && self.first_time.is_none(),
            is_porcupine: self.facts.is_porcupine,
        };

        let mut setup = Setup::of(best.row, &context);
        best.model.configure(&context, &mut setup)?;
        if settings.initial.is_some() && !best.row.has_initial {
            return Err(ImportError::of_settings(format!("the model `{}` has no initial value to set", setup.model)));
        }
        Ok((best, setup))
    }

    /// Refuses a history in which a request has a function of the model, but a value that doesn't fit it. A verdict
    /// would be a guess.
    fn check_fit(&self, Candidate { row, misfit, .. }: &Candidate) -> Result<(), ImportError> {
        let ModelRow { name, examples, .. } = row;
        if let Some((line, request)) = misfit {
            let what = format!("no model fits: `{name}` comes closest, but it has {examples}, not {request}");
            return Err(ImportError::at(*line, what));
        }
        if row.is_one_object
            && let Some(line) = self.second_key_line
        {
            return Err(ImportError::at(line, format!("this is a second `key`, but the model `{name}` has none")));
        }
        Ok(())
    }

    /// Describes the file's syntax, for the title of the verdict.
    pub(super) fn source(&self) -> &'static str {
        match self.syntax {
            Syntax::Forms(Dialect::Edn) => "Jepsen's ops in EDN",
            Syntax::Forms(Dialect::Json) => "Jepsen's ops in JSON",
            Syntax::Lines if self.facts.is_log || self.ops == 0 => "a Jepsen log",
            Syntax::Lines => "Jepsen's table of ops",
        }
    }

    /// The error for a history that no candidate fits.
    fn no_model_error(&self, settings: &Settings) -> ImportError {
        let requests = self.functions.iter().map(|(f, value)| format!("`{} {value}`", shortened(f)));
        let requests = listed(requests.collect());
        ImportError::of_file(match &settings.model {
            Some(model) => format!("the model `{model}` has no requests like {requests}"),
            None => format!("no model has requests like {requests}; `temblor check --help` lists the models"),
        })
    }
}
