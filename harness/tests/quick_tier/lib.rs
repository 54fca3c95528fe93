//! How many cases a property test or a sweep over seeds draws. The quick tier draws the first tenth of them.

use std::env;
use std::ops::Div;

/// The number of cases to draw in this tier, for a test that draws `full` in the slow one.
pub fn cases<T: Div<Output = T> + Ord + From<u8>>(full: T) -> T {
    if is_on() { (full / T::from(10)).max(T::from(1)) } else { full }
}

/// Whether only the quick tier was asked for. A test needs this if its statistics hold only for all of its cases.
pub fn is_on() -> bool {
    let requires_all = env::var_os("TEMBLOR_REQUIRE_ALL").is_some_and(|value| value == "1");
    !requires_all && env::args_os().all(|argument| argument != "--include-ignored")
}
