//! The `HEALTHCHECK` and the `SHELL` of an image.

use serde::Deserialize as _;
use serde_json::Value;

use crate::testbed::machines::probe::Timing;

/// How an image checks its health.
#[derive(Clone, Debug)]
pub(crate) struct Health {
    /// The shell and its arguments, which precede a script.
    pub shell: Vec<String>,
    /// The command of the check; empty if the image has none.
    pub command: Vec<String>,
    pub timing: Timing,
}

impl Health {
    /// Reads the settings of an image. Their times are in ns, and 0 stands for the default.
    pub(super) fn of(config: &Value) -> Self {
        let words = |list: &Value| Vec::<String>::deserialize(list).ok().filter(|words| !words.is_empty());
        let shell = words(&config["Shell"]).unwrap_or_else(|| ["/bin/sh", "-c"].map(str::to_owned).into());
        let check = &config["Healthcheck"];
        let command = match words(&check["Test"]).unwrap_or_default().split_first() {
            Some((form, rest)) if form == "CMD" => rest.to_vec(),
            Some((form, rest)) if form == "CMD-SHELL" => [&shell, rest].concat(),
            _ => Vec::new(),
        };
        let number = |key: &str| check[key].as_u64().filter(|number| *number > 0);
        let [interval, timeout, start_period, start_interval] =
            ["Interval", "Timeout", "StartPeriod", "StartInterval"].map(|key| Some(number(key)?.div_ceil(1_000)));
        let retries = number("Retries").and_then(|count| count.try_into().ok());
        Self { shell, command, timing: Timing { interval, timeout, retries, start_period, start_interval } }
    }
}
