//! The field `over` of a real system's plan: a variant, and what was drawn or pinned on top of it.

use std::collections::BTreeMap;
use std::fmt;

/// A variant with choices, written as `serializable+batch-limit=1+background=put,compact`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Selection {
    /// The variant that is not drawn, if any.
    pub base: Option<String>,
    /// The value of each drawn variant, and the kinds of each background test, by their names.
    pub choices: BTreeMap<String, String>,
}

impl Selection {
    /// Separates the variant and the choices.
    pub const SEPARATOR: char = '+';

    /// Parses a text as a plan stores it. Only the description knows whether a text such as `a=1` is the name of a
    /// variant instead.
    pub fn parse(text: Option<&str>) -> Self {
        let parts = text.into_iter().flat_map(|text| text.split(Self::SEPARATOR));
        let (choices, base): (Vec<&str>, Vec<&str>) = parts.partition(|part| part.contains('='));
        let choices = choices.into_iter().filter_map(|part| part.split_once('='));
        Self {
            base: (!base.is_empty()).then(|| base.join("+")),
            choices: choices.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        }
    }

    /// The same variant with other choices.
    #[must_use]
    pub fn with_choices(&self, choices: BTreeMap<String, String>) -> Self {
        Self { base: self.base.clone(), choices }
    }

    /// The text for a plan; `None` if nothing is selected.
    pub fn to_text(&self) -> Option<String> {
        (self.base.is_some() || !self.choices.is_empty()).then(|| self.to_string())
    }
}

impl fmt::Display for Selection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let choices = self.choices.iter().map(|(name, value)| format!("{name}={value}"));
        f.write_str(&Vec::from_iter(self.base.iter().cloned().chain(choices)).join("+"))
    }
}
