//! Identifies a call, and matches it against the name or pattern of a fault.

use serde::{Deserialize, Serialize};
use temblor_workloads::draw::items::Access;
use temblor_workloads::faults::Call;

use crate::host::wildcard::Wildcard;

/// What the name of a message within a stream ends with.
pub(super) const MESSAGE_SUFFIX: &str = " (message)";

/// What is known about a call when it begins. It has no values, since it goes into histories.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// The name with its details, such as `COMMIT (INSERT, UPDATE)`. A turn has none if the streams on its connection
    /// are the real calls.
    pub full_name: Option<String>,
    /// The name that the first bytes show, such as `COMMIT`. A stream of HTTP/2 has none. Stored plans count by it, so
    /// it must never change.
    pub short_name: Option<String>,
    /// A hash of its payload without the values.
    pub shape: u32,
    pub access: Access,
    pub is_to_s3: bool,
    /// What the first bytes of its turn alone show, if that differs. Plans from before 0.6 know it by that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by_first_bytes: Option<Box<Identity>>,
}

/// What a protocol has read in a payload.
#[derive(Debug, Default)]
pub(super) struct Operation {
    pub name: String,
    pub shape: u32,
    pub access: Access,
    /// A hash with the values, if a retry can't be recognised by its bytes.
    pub fingerprint: Option<u64>,
}

impl Identity {
    /// The name of this call that matches the pattern, if any.
    pub(crate) fn name_for(&self, pattern: Option<&str>, is_exact: bool) -> Option<&str> {
        let full = self.full_name.as_deref();
        let short = self.short_name.as_deref();
        match pattern {
            None => short,
            Some(name) if is_exact => full.filter(|full| *full == name),
            // A message within a stream only matches a pattern that asks for details.
            Some(pattern) if short.is_none() && full?.ends_with(MESSAGE_SUFFIX) && !pattern.contains(" (") => None,
            // `/Service/Method` stands for a gRPC call.
            Some(path) if path.starts_with('/') => full.filter(|full| matches(&format!("gRPC {}", &path[1..]), full)),
            Some(pattern) => {
                if is_for_full_names(pattern) { full } else { short }.filter(|name| matches(pattern, name))
            }
        }
    }

    /// This identity, and the one that the first bytes show. A fault counts a call that fits either.
    pub(crate) fn alternatives(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.by_first_bytes.as_deref())
    }

    pub(crate) fn name(&self) -> &str {
        self.full_name.as_ref().or(self.short_name.as_ref()).expect("a call has one of its names")
    }

    /// The payload's shape, in the format of plans.
    pub(crate) fn payload(&self) -> String {
        format!("{:08x}", self.shape)
    }
}

/// The access of a call with this method or command.
pub(super) fn access_of(name: &str) -> Access {
    if Call::only_reads(name) { Access::Reads } else { Access::Writes }
}

/// Whether a pattern is for full names. No short name could match one of these.
fn is_for_full_names(pattern: &str) -> bool {
    let is_module_command = pattern
        .split_once('.')
        .is_some_and(|(module, _)| !module.is_empty() && module.bytes().all(|byte| byte.is_ascii_uppercase()));
    pattern.contains(" (")
        || pattern.starts_with("gRPC")
        || pattern.starts_with("HTTP/2 ") && pattern.contains(" /")
        || is_module_command
}

/// Whether a pattern stands for a name. In one with a path, `*` stays within its part.
fn matches(pattern: &str, name: &str) -> bool {
    let count = |text: &str, separator| text.split(" (").next().unwrap_or(text).matches(separator).count();
    let has_same_separators =
        || ['/', ' ', '?'].into_iter().all(|separator| count(pattern, separator) == count(name, separator));
    (!pattern.contains(" /") || has_same_separators()) && Wildcard::new(pattern).matches(name)
}
