//! The texts that show events in a log, with placeholders such as `<term>`.

use regex_lite::Regex;

/// The longest name or id that is kept, in characters.
const WORD_MAX: usize = 1_000;
/// The placeholder for any text.
const ANY: &str = "<*>";
const PLACEHOLDERS: [&str; 6] = ["<id>", "<sender>", "<number>", "<term>", "<node>", "<group>"];

/// A kind of text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Identity,
    Deliver,
    Broadcast,
    Vote,
    Follows,
    StepsDown,
    Leader,
}

/// What a line says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fact {
    pub key: Key,
    pub id: Option<String>,
    /// A message's number, or a term.
    pub number: Option<u64>,
    /// A sender, a candidate or a leader.
    pub node: Option<String>,
    pub group: Option<String>,
}

/// How the texts of a system name its messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Naming {
    pub has_numbers: bool,
    pub has_senders: bool,
    /// Whether logs show these events at all.
    pub has_broadcasts: bool,
    pub has_deliveries: bool,
}

/// One text, on one node.
#[derive(Debug)]
struct Pattern {
    key: Key,
    /// Its longest plain part, which rules out most lines quickly.
    literal: String,
    regex: Regex,
}

/// All texts of a log.
#[derive(Debug, Default)]
pub(crate) struct Matcher(Vec<Pattern>);

impl Key {
    pub const ALL: [Self; 7] =
        [Self::Broadcast, Self::Deliver, Self::Leader, Self::Vote, Self::Follows, Self::StepsDown, Self::Identity];

    /// Its name in descriptions, which is also the `f` of its ops.
    pub fn name(self) -> &'static str {
        match self {
            Self::Identity => "identity",
            Self::Deliver => "deliver",
            Self::Broadcast => "broadcast",
            Self::Vote => "vote",
            Self::Follows => "follows",
            Self::StepsDown => "steps-down",
            Self::Leader => "leader",
        }
    }

    pub fn is_of_messages(self) -> bool {
        matches!(self, Self::Broadcast | Self::Deliver)
    }

    fn placeholders(self) -> &'static [&'static str] {
        match self {
            Self::Identity => &["<node>"],
            Self::Deliver | Self::Broadcast => &["<id>", "<sender>", "<number>"],
            Self::Vote | Self::Follows => &["<term>", "<node>", "<group>"],
            Self::StepsDown | Self::Leader => &["<term>", "<group>"],
        }
    }

    /// Checks that a text of this kind says all that is needed.
    fn check(self, text: &str) -> Result<(), String> {
        let has = |placeholder: &str| text.contains(placeholder);
        let foreign = PLACEHOLDERS.into_iter().find(|it| has(it) && !self.placeholders().contains(it));
        let repeated = PLACEHOLDERS.into_iter().find(|it| text.matches(it).count() > 1);
        let why = match (self, foreign, repeated) {
            // Released descriptions may have any text there.
            (Self::Leader, ..) => return Ok(()),
            _ if text.trim().is_empty() || text.contains('\n') || text.len() > WORD_MAX => {
                format!("must be one line of 1 to {WORD_MAX} bytes")
            }
            (_, Some(it), _) => format!("can't contain {it}, only {} and {ANY}", self.placeholders().join(", ")),
            (.., Some(it)) => format!("contains {it} twice; write {ANY} for the second one"),
            (Self::Broadcast, ..) if has("<id>") == has("<number>") => "needs either <id> or <number>".to_owned(),
            (Self::Deliver, ..) if has("<id>") == has("<number>") || has("<number>") && !has("<sender>") => {
                "needs either <id>, or <sender> and <number>".to_owned()
            }
            (Self::Vote, ..) if !has("<term>") || !has("<node>") => {
                "needs <term>, and <node> for the candidate".to_owned()
            }
            (Self::Follows | Self::Identity, ..) if !has("<node>") => "needs <node>".to_owned(),
            _ => return Ok(()),
        };
        Err(format!("a `{}` pattern {why}", self.name()))
    }
}

impl Naming {
    /// Checks all texts of a system. An error has the position of the wrong one.
    pub fn of(texts: &[(Key, &str)]) -> Result<Self, (usize, String)> {
        let first = texts.iter().find(|(key, _)| *key == Key::Deliver).map(|(_, text)| *text);
        let has = |placeholder| first.is_some_and(|text| text.contains(placeholder));
        let has_broadcasts = texts.iter().any(|(key, _)| *key == Key::Broadcast);
        let naming = Self {
            has_numbers: has("<number>"),
            has_senders: has("<sender>"),
            has_broadcasts,
            has_deliveries: first.is_some(),
        };
        texts.iter().enumerate().try_for_each(|(at, (key, text))| key.check(text).map_err(|why| (at, why)))?;
        for (at, (key, text)) in texts.iter().enumerate().filter(|(_, (key, _))| key.is_of_messages()) {
            let first = first.ok_or((at, "a `broadcast` pattern also needs a `deliver` pattern".to_owned()))?;
            if text.contains("<number>") != naming.has_numbers
                || *key == Key::Deliver && text.contains("<sender>") != naming.has_senders
            {
                return Err((at, format!("this pattern must identify messages in the same way as {first:?}")));
            }
        }
        Ok(naming)
    }
}

impl Pattern {
    /// `text` is the written one, with the values of its words in braces.
    pub fn new(key: Key, written: &str, text: &str) -> Option<Self> {
        let parts = split(text, key.placeholders());
        let is_plain = |(_, placeholder): &&(&str, &str)| placeholder.is_empty();
        // n1 is not n10, and `d 2 7` is not in `send 2 7`.
        let is_word =
            (written.starts_with('{') || key != Key::Leader) && text.starts_with(|c: char| c.is_ascii_alphanumeric());
        // Between two texts a group's name may have spaces; the match then begins as late as it can, after any time stamp.
        let is_enclosed = text.contains("<group>") && !parts[0].0.is_empty() && !text.ends_with("<group>");
        let mut regex =
            [("^.*", is_enclosed), (r"\b", is_word)].map(|(it, is_used)| if is_used { it } else { "" }).concat();
        for (at, (plain, placeholder)) in parts.iter().enumerate() {
            let is_last = parts.get(at + 1).filter(is_plain).is_some_and(|(rest, _)| rest.is_empty());
            let word = if is_last { r"\S+" } else { r"\S+?" };
            regex += &regex_lite::escape(plain);
            regex += &match *placeholder {
                "" => String::new(),
                ANY => ".*?".to_owned(),
                "<term>" | "<number>" => r"(?<number>\d+)".to_owned(),
                "<group>" => format!("(?<group>{})", if is_enclosed { ".+?" } else { r"\S+" }),
                "<id>" => format!("(?<id>{word})"),
                _ => format!("(?<node>{word})"),
            };
        }
        if written.ends_with('}') && text.ends_with(|c: char| c.is_ascii_digit()) {
            regex += r"(?:\D|$)";
        }
        let literal = parts.iter().map(|(plain, _)| *plain).max_by_key(|plain| plain.len())?;
        Some(Self { key, literal: literal.to_owned(), regex: Regex::new(&regex).ok()? })
    }

    pub fn fact(&self, line: &str) -> Option<Fact> {
        let found = line.contains(&self.literal).then(|| self.regex.captures(line))??;
        let word = |name| found.name(name).map(|word| word.as_str().chars().take(WORD_MAX).collect());
        // No program counts that far, so the line is garbled. It must not vanish.
        let garbled = self.key.is_of_messages().then_some(u64::MAX);
        let number = found.name("number").and_then(|number| number.as_str().parse().ok().or(garbled));
        Some(Fact { key: self.key, id: word("id"), number, node: word("node"), group: word("group") })
    }
}

/// The plain parts of a text, each with the placeholder after it. A repeated one is plain text.
fn split<'t>(mut text: &'t str, placeholders: &[&'static str]) -> Vec<(&'t str, &'static str)> {
    let mut parts: Vec<(&str, &str)> = Vec::new();
    loop {
        let unused = placeholders.iter().filter(|it| parts.iter().all(|(_, used)| used != *it)).chain([&ANY]);
        let Some((at, placeholder)) = unused.filter_map(|it| Some((text.find(it)?, *it))).min() else { break };
        parts.push((&text[..at], placeholder));
        text = &text[at + placeholder.len()..];
    }
    parts.push((text, ""));
    parts
}

impl Matcher {
    /// `fill` replaces the words in braces.
    pub fn new(texts: &[(Key, &str)], fill: impl Fn(&str) -> String) -> Self {
        let mut texts = texts.to_vec();
        texts.sort_by_key(|(key, _)| *key);
        Self(texts.into_iter().filter_map(|(key, text)| Pattern::new(key, text, &fill(text))).collect())
    }

    /// What a line says, once for each key. The line of a delivery is no broadcast.
    pub fn facts(&self, line: &str) -> impl Iterator<Item = Fact> {
        let mut last = None;
        self.0.iter().filter_map(move |pattern| {
            let is_known =
                last.is_some_and(|key: Key| key == pattern.key || key.is_of_messages() && pattern.key.is_of_messages());
            (!is_known).then(|| pattern.fact(line))?.inspect(|fact| last = Some(fact.key))
        })
    }
}
