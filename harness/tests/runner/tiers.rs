//! Which tests are slow, according to `tiers.txt`.

use std::fs;

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tiers.txt");

pub(super) struct Tiers(Vec<Rule>);

struct Rule {
    prefix: String,
    is_slow: bool,
}

impl Tiers {
    /// Reads the rules. Each has to match one of these tests, so that renaming a test can't change its tier unnoticed.
    pub(super) fn read(names: &[&str]) -> Self {
        let text = fs::read_to_string(FILE).expect("tiers.txt is checked in");
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        let rules = lines.map(|line| {
            let Some((tier @ ("slow" | "quick"), prefix)) = line.split_once(' ') else {
                panic!("{FILE}: a rule starts with `slow` or `quick`: {line}");
            };
            assert!(names.iter().any(|name| name.starts_with(prefix)), "{FILE}: no test starts with {prefix}");
            Rule { prefix: prefix.to_owned(), is_slow: tier == "slow" }
        });
        Self(rules.collect())
    }

    pub(super) fn is_slow(&self, name: &str) -> bool {
        let matching = self.0.iter().filter(|rule| name.starts_with(&rule.prefix));
        matching.max_by_key(|rule| rule.prefix.len()).is_some_and(|rule| rule.is_slow)
    }
}
