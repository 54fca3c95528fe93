//! Determines the promises of a history, and checks that each has a checker.

use std::collections::BTreeMap;

use crate::header::{Condition, Header};
use crate::options::Options;
use crate::table::CHECKERS;

/// Why a history cannot be judged as asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JudgeError {
    /// No checker judges a promised or required property.
    #[error("unknown property `{0}`; the properties are: {names}", names = property_names())]
    UnknownProperty(String),
}

fn property_names() -> String {
    Vec::from_iter(CHECKERS.iter().map(|checker| checker.name)).join(", ")
}

/// The promises: those of the options, else those of the header plus `survives`, else (in a foreign history) integrity.
pub(super) fn promises(header: Option<&Header>, options: &Options) -> Result<BTreeMap<String, Condition>, JudgeError> {
    let always = |name: &str| (name.to_owned(), Condition::Always);
    let promises: BTreeMap<String, Condition> = match (&options.require, header) {
        (Some(names), _) => names.iter().map(|name| always(name)).collect(),
        (None, Some(header)) => [always("survives")].into_iter().chain(header.promises.clone()).collect(),
        (None, None) => ["no-creation", "no-duplication"].map(always).into(),
    };

    // Each needs a built-in checker, except the property of the user's custom checker.
    let is_custom = |name: &&String| {
        header.and_then(|header| header.checker.as_ref()).is_some_and(|custom| custom.property == **name)
    };
    match promises
        .keys()
        .filter(|name| !is_custom(name))
        .find(|name| CHECKERS.iter().all(|checker| checker.name != **name))
    {
        Some(unknown) => Err(JudgeError::UnknownProperty(unknown.clone())),
        None => Ok(promises),
    }
}
