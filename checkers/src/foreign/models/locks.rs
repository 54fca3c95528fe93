//! Imports histories of locks: Knossos's mutex, and locks with tokens and leases.

use serde_json::Value;

use super::{Context, Model, Setup, pair};
use crate::foreign::ImportError;
use crate::foreign::requests::Request;
use crate::foreign::translation::Translation;

pub(super) const FUNCTIONS: [&str; 4] = ["acquire", "release", "lock", "unlock"];

/// A register that `acquire` changes from free to held, and `release` back. As in Knossos, any client may release it.
pub(super) struct Mutex;

/// Locks with leases: `:acquire {:key 4, :lease_ms 500}`. The reply adds `:token`, or is the token itself.
pub(super) struct Leases;

fn has_lease(request: &Request) -> bool {
    [&request.invoke_value, &request.reply_value]
        .iter()
        .any(|value| value.get("token").or(value.get("lease_ms")).is_some())
}

/// The lock of a request.
fn key(request: &Request) -> Value {
    let keys = [request.invoke_value.get("key"), pair(&request.invoke_value).map(|(key, _)| key), Some(&request.key)];
    keys.into_iter().flatten().find(|key| !key.is_null()).cloned().unwrap_or_else(|| Value::from("lock"))
}

impl Model for Mutex {
    fn scan(&mut self, request: &Request) -> bool {
        !has_lease(request)
    }

    fn configure(&mut self, _: &Context<'_>, setup: &mut Setup) -> Result<(), ImportError> {
        setup.initially = Value::from("free");
        setup.assume("the mutex starts free, is not reentrant, and has no lease");
        Ok(())
    }

    fn translate(&mut self, request: &Request) -> Result<Translation, String> {
        let states = if matches!(request.f.as_str(), "acquire" | "lock") { ["free", "held"] } else { ["held", "free"] };
        let [from, to] = states.map(Value::from);
        Ok(Translation::of(request, "cas", &[("key", &key(request)), ("from", &from), ("to", &to)], &[]))
    }
}

impl Model for Leases {
    fn scan(&mut self, _: &Request) -> bool {
        true
    }

    fn configure(&mut self, _: &Context<'_>, setup: &mut Setup) -> Result<(), ImportError> {
        setup.assume("a lock without `lease_ms` is held until its client releases it");
        Ok(())
    }

    fn translate(&mut self, request: &Request) -> Result<Translation, String> {
        let key = key(request);
        let asked = ["lease_ms", "token"].into_iter().filter_map(|name| Some((name, request.invoke_value.get(name)?)));
        let asked: Vec<_> = [("key", &key)].into_iter().chain(asked).collect();
        let token =
            Some(request.reply_value.get("token").unwrap_or(&request.reply_value)).filter(|token| token.is_i64());
        Ok(Translation::of(request, &request.f, &asked, token.map(|token| ("token", token)).as_slice()))
    }
}
