//! Prints events as logs, in any combination of the forms that people have.

use std::collections::BTreeMap;

use crate::command::Temblor;

/// What a node logs: a key of `--text`, and the value of each placeholder.
#[derive(Clone, Debug)]
pub(super) struct Event {
    pub node: String,
    pub key: &'static str,
    pub fields: Vec<(&'static str, String)>,
}

/// The prefixes of a shared file, each with its `node` pattern: a test runner, Compose, kubectl and journald.
const PREFIXES: [(&str, &str); 4] = [
    ("    raft_test.go:41: [NODE] ", "go:41: [<node>]"),
    ("NODE   | ", "<node> |"),
    ("[pod/NODE/server] ", "[pod/<node>/"),
    ("Dec 29 14:00:01 NODE server[812]: ", " <node> server["),
];

#[derive(Debug)]
pub(super) struct Form {
    prefix: Option<(&'static str, &'static str)>,
    is_json: bool,
    has_colours: bool,
    /// Decimal, `0x1f`, `1f` or `1,024`.
    numbers: u8,
    has_earlier_terms: bool,
    /// Whether a test run precedes this one, in which another node has led term 1.
    has_earlier_run: bool,
    is_rotated: bool,
    is_compressed: bool,
    is_piped: bool,
    ending: &'static str,
}

impl Form {
    pub(super) fn of(draws: [u8; 10]) -> Self {
        let chance = |at: usize| draws[at].is_multiple_of(3);
        Self {
            prefix: PREFIXES.get(usize::from(draws[0]) % 6).copied(),
            is_json: chance(1),
            has_colours: chance(2),
            numbers: draws[3] % 4,
            has_earlier_terms: chance(4),
            has_earlier_run: chance(5),
            is_rotated: chance(6),
            is_compressed: chance(7),
            is_piped: chance(8),
            ending: ["\n", "\n", "\r\n", "\r"][usize::from(draws[9]) % 4],
        }
    }

    /// Writes the files, and returns the command that checks them.
    pub(super) fn print(&self, temblor: &Temblor, events: &[Event]) -> String {
        let mut patterns: BTreeMap<&str, String> =
            self.prefix.iter().map(|(_, pattern)| ("node", (*pattern).to_owned())).collect();
        let mut files: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let mut add = |event: &Event, files: &mut BTreeMap<String, Vec<String>>| {
            for event in self.with_earlier_term(event) {
                patterns.insert(event.key, self.pattern(&event));
                let lines =
                    files.entry(if self.prefix.is_some() { "all".to_owned() } else { event.node.clone() }).or_default();
                lines.push(self.line(&event, lines.len()));
            }
        };
        if self.has_earlier_run {
            events.iter().filter(|event| event.key == "start").for_each(|event| add(event, &mut files));
            add(&Event { node: "n1".to_owned(), key: "leader", fields: vec![("term", "1".to_owned())] }, &mut files);
            files.values_mut().for_each(|lines| lines.push(format!("=== RUN   TestTwo{}", self.ending)));
        }
        events.iter().for_each(|event| add(event, &mut files));
        patterns.extend(self.has_earlier_run.then(|| ("run", "=== RUN".to_owned())));
        patterns
            .iter()
            .fold(self.write(temblor, &files), |command, (key, pattern)| format!("{command} --text '{key}={pattern}'"))
    }

    fn write(&self, temblor: &Temblor, files: &BTreeMap<String, Vec<String>>) -> String {
        let mut before = String::new();
        let mut arguments = Vec::new();
        for (name, lines) in files {
            for (part, lines) in
                lines.chunks(if self.is_rotated { lines.len().div_ceil(2) } else { lines.len() }).enumerate()
            {
                let mut path = format!("{name}.log.{}", 2 - part);
                temblor.write(&path, lines.concat());
                if self.is_compressed && part == 0 {
                    before += &format!("gzip -f {path}; ");
                    path += ".gz";
                }
                arguments.push((name, path));
            }
        }
        if self.is_piped {
            before += &format!("cat {} | ", std::mem::replace(&mut arguments[0].1, "-".to_owned()));
        }
        arguments.iter().fold(before + "temblor check", |command, (name, path)| format!("{command} {name}={path}"))
    }

    fn with_earlier_term(&self, event: &Event) -> Vec<Event> {
        if !self.has_earlier_terms || !["leader", "vote"].contains(&event.key) {
            return vec![event.clone()];
        }
        let (term, fields) = event.fields.iter().cloned().partition(|(name, _)| *name == "term");
        vec![Event { key: "term", fields: term, ..event.clone() }, Event { fields, ..event.clone() }]
    }

    fn pattern(&self, event: &Event) -> String {
        let placeholder = |name: &str| {
            if self.numbers == 2 && is_number(name) { format!("<{name}:hex>") } else { format!("<{name}>") }
        };
        self.text(event.key, event.fields.iter().map(|(name, _)| (*name, placeholder(name))).collect(), 0)
    }

    fn line(&self, event: &Event, line: usize) -> String {
        let coloured = |text: String| if self.has_colours { format!("\x1b[1;32m{text}\x1b[0m") } else { text };
        let value = |(name, value): &(&'static str, String)| {
            let value = if is_number(name) { self.number(value.parse().unwrap()) } else { value.clone() };
            (*name, if self.is_json { value } else { coloured(value) })
        };
        let mut fields: Vec<_> = event.fields.iter().map(value).collect();
        fields.extend(line.is_multiple_of(2).then(|| ("took", "12.5ms".to_owned())));
        let prefix = self.prefix.map_or(String::new(), |(prefix, _)| coloured(prefix.replace("NODE", &event.node)));
        format!("{prefix}{}{}", self.text(event.key, fields, line), self.ending)
    }

    fn text(&self, key: &str, mut fields: Vec<(&str, String)>, rotation: usize) -> String {
        if !self.is_json {
            return fields.iter().fold(format!("on {key}:"), |text, (name, value)| format!("{text} {name}={value}"));
        }
        fields.push(("msg", key.to_owned()));
        let count = fields.len();
        fields.rotate_left(rotation % count);
        let field = |(name, value): &(&str, String)| {
            if self.numbers == 0 && is_number(name) {
                format!("\"{name}\":{value}")
            } else {
                format!("\"{name}\":\"{value}\"")
            }
        };
        format!("{{{}}}", fields.iter().map(field).collect::<Vec<_>>().join(","))
    }

    /// Numbers are spread out, as no-ops and lost elections do, and so they differ only after their first digits.
    fn number(&self, number: u64) -> String {
        let number = 40_960 + 7 * number;
        match self.numbers {
            1 => format!("{number:#x}"),
            2 => format!("{number:x}"),
            3 if number < 1_000_000 => format!("{},{:03}", number / 1_000, number % 1_000),
            _ => number.to_string(),
        }
    }
}

fn is_number(placeholder: &str) -> bool {
    ["term", "pos"].contains(&placeholder)
}
