//! The kinds of patterns that find events in a log ([`PatternKey`]), the placeholders that each needs, and what a match
//! yields ([`LineMatch`]).

/// The longest pattern, in bytes.
const TEXT_MAX: usize = 1_000;
/// What is wrong with a `deliver` pattern that doesn't identify its message.
const NEEDS_NAME: &str = "needs either <id>, or <sender> and <number>, or <pos>";
const NEEDS_GROUP: &str = "this pattern needs <group>, as another pattern for messages has it";
/// The only placeholder that may occur several times. The group is then all of its parts, joined by `/`.
pub(super) const GROUP: &str = "<group>";
/// The placeholder for any text.
pub(super) const ANY: &str = "<*>";
/// The placeholder for the node that wrote the line.
pub(super) const SELF: &str = "<self>";
pub(super) const PLACEHOLDERS: [&str; 10] =
    ["<id>", "<sender>", "<number>", "<term>", "<node>", "<group>", "<pos>", "<entry>", "<hash>", SELF];

/// A kind of pattern. A line is matched against them in this order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PatternKey {
    /// The next test run begins.
    Run,
    /// The pattern names the node that wrote the line.
    Node,
    /// The program starts.
    Start,
    /// A node gives the name by which other lines refer to it.
    Identity,
    /// The term of later lines that name none.
    Term,
    /// A node subscribes anew, or enters a new view.
    Session,
    /// Like `Session`, once the server has confirmed the subscription.
    Subscribed,
    /// A node installs a snapshot.
    Installed,
    /// The outcomes of a send. A failure comes first, since "not acknowledged" contains "acknowledged".
    Refused,
    Abandoned,
    Acknowledged,
    #[default]
    Deliver,
    Broadcast,
    /// A node logs the hash of its state at an index of a replicated log.
    State,
    Vote,
    /// A node names its leader.
    Follows,
    StepsDown,
    Leader,
    /// A node does a piece of a leader's work.
    Works,
}

/// One match of a pattern in a line, with the values of its placeholders.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LineMatch {
    pub key: PatternKey,
    /// The position of the pattern among all.
    pub pattern: usize,
    pub id: Option<String>,
    /// A message's number, or a term.
    pub number: Option<u64>,
    /// A sender, a candidate or a leader.
    pub node: Option<String>,
    pub group: Option<String>,
    /// The node that wrote the line.
    pub writer_name: Option<String>,
    /// An index of a replicated log, the command there, and the hash of the state after it.
    pub index: Option<u64>,
    pub entry: Option<String>,
    pub hash: Option<String>,
    /// Whether a placeholder reaches the end of the line, so that its value is wrong if the line was cut off.
    pub is_open_ended: bool,
    /// Where the match ends in a line of text, in bytes.
    pub end: Option<usize>,
    /// Whether the term is from an earlier line.
    pub has_earlier_term: bool,
    /// Whether the line only resembles the pattern. It then has a flaw, and may be about something else.
    pub is_near_miss: bool,
    /// Why the line can't be used.
    pub flaw: Option<String>,
}

/// How the patterns of a system name its messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Naming {
    /// Whether messages have a `<number>` that their sender counts up, instead of an `<id>`.
    pub has_numbers: bool,
    /// Whether deliveries name their `<sender>`.
    pub has_senders: bool,
    /// Whether deliveries have a `<pos>` in a replicated log.
    pub has_indexes: bool,
    /// Whether messages have a `<group>`, such as a topic.
    pub has_groups: bool,
    /// Whether logs show these events at all.
    pub has_broadcasts: bool,
    pub has_deliveries: bool,
}

impl PatternKey {
    /// The keys of a description.
    pub(crate) const ALL: [Self; 17] = [
        Self::Broadcast,
        Self::Deliver,
        Self::Leader,
        Self::Vote,
        Self::Follows,
        Self::StepsDown,
        Self::Identity,
        Self::Installed,
        Self::State,
        Self::Start,
        Self::Term,
        Self::Session,
        Self::Acknowledged,
        Self::Refused,
        Self::Abandoned,
        Self::Works,
        Self::Subscribed,
    ];
    /// The keys that only log files need.
    pub(crate) const OF_FILES: [Self; 2] = [Self::Node, Self::Run];

    /// The key's name in descriptions and for `--text`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Run => "run",
            Self::Node => "node",
            Self::Start => "start",
            Self::Identity => "identity",
            Self::Term => "term",
            Self::Session => "session",
            Self::Installed => "installed",
            Self::Refused => "refused",
            Self::Abandoned => "abandoned",
            Self::Acknowledged => "acknowledged",
            Self::Deliver => "deliver",
            Self::Broadcast => "broadcast",
            Self::State => "state",
            Self::Vote => "vote",
            Self::Follows => "follows",
            Self::StepsDown => "steps-down",
            Self::Leader => "leader",
            Self::Works => "works",
            Self::Subscribed => "subscribed",
        }
    }

    /// Whether the key's lines name a message.
    pub(crate) fn is_of_messages(self) -> bool {
        matches!(self, Self::Broadcast | Self::Deliver) || self.is_outcome()
    }

    /// Whether the key's lines say what became of a send.
    pub(crate) fn is_outcome(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Refused | Self::Abandoned)
    }

    /// The placeholders that a pattern with this key may have.
    pub(super) fn placeholders(self) -> &'static [&'static str] {
        match self {
            Self::Run => &[],
            Self::Node | Self::Start => &[SELF],
            Self::Session | Self::Subscribed => &["<group>", SELF],
            Self::Identity => &["<node>", SELF],
            Self::Broadcast | Self::Acknowledged | Self::Refused | Self::Abandoned => {
                &["<id>", "<sender>", "<number>", "<group>", SELF]
            }
            Self::Deliver => &["<id>", "<sender>", "<number>", "<pos>", "<entry>", "<hash>", "<group>", SELF],
            Self::Installed | Self::State => &["<pos>", "<hash>", "<group>", SELF],
            Self::Vote | Self::Follows => &["<term>", "<node>", "<group>", SELF],
            Self::Term | Self::StepsDown | Self::Leader | Self::Works => &["<term>", "<group>", SELF],
        }
    }

    /// A pattern for log files, in which `<node>` is the node that wrote the line unless it has another meaning.
    pub(crate) fn with_owner(self, text: &str) -> String {
        if self.placeholders().contains(&"<node>") { text.to_owned() } else { text.replacen("<node>", SELF, 1) }
    }

    /// Checks that a pattern of this kind says all that is needed. `has_terms`: a `term` pattern can supply the term.
    fn check(self, text: &str, has_terms: bool) -> Result<(), String> {
        let has = |placeholder: &str| text.contains(placeholder);
        let foreign =
            PLACEHOLDERS.into_iter().find(|placeholder| has(placeholder) && !self.placeholders().contains(placeholder));
        let repeated =
            PLACEHOLDERS.into_iter().find(|placeholder| *placeholder != GROUP && text.matches(placeholder).count() > 1);
        let why = match (self, foreign, repeated) {
            // Released descriptions may have any text there.
            (Self::Leader, ..) => return Ok(()),
            _ if text.trim().is_empty() || text.contains('\n') || text.len() > TEXT_MAX => {
                &format!("must be one line of 1 to {TEXT_MAX} bytes")
            }
            (Self::Run, Some(placeholder), _) => &format!("can't contain {placeholder}, only {ANY}"),
            (_, Some(placeholder), _) => {
                &format!("can't contain {placeholder}, only {} and {ANY}", self.placeholders().join(", "))
            }
            (.., Some(placeholder)) => &format!("contains {placeholder} twice; write {ANY} for the second one"),
            _ if (self == Self::Broadcast || self.is_outcome()) && has("<id>") == has("<number>") => {
                "needs either <id> or <number>"
            }
            (Self::Deliver, ..) if has("<pos>") && (has("<number>") || has("<id>") && has("<entry>")) => {
                "with <pos> names its entry by either <id> or <entry>"
            }
            (Self::Deliver, ..) if has("<pos>") => return Ok(()),
            (Self::Deliver, ..) if has("<entry>") || has("<hash>") => "with <entry> or <hash> needs <pos>",
            (Self::Deliver, ..) if has("<id>") == has("<number>") => NEEDS_NAME,
            (Self::Installed, ..) if !has("<pos>") => "needs <pos>, the last index in the snapshot",
            (Self::State, ..) if !has("<pos>") || !has("<hash>") => "needs <pos> and <hash>",
            (Self::Term, ..) if !has("<term>") => "needs <term>",
            (Self::Vote, ..) if !has("<term>") && !has_terms || !has("<node>") => {
                "needs <term>, and <node> for the candidate"
            }
            (Self::Follows | Self::Identity, ..) if !has("<node>") => "needs <node>",
            (Self::Node, ..) if !has(SELF) => "needs <node>",
            _ => return Ok(()),
        };
        let article = if self.name().starts_with(['a', 'i']) { "an" } else { "a" };
        Err(format!("{article} `{}` pattern {why}", self.name()))
    }
}

impl Naming {
    /// Checks all patterns of a system. An error has the position of the wrong one.
    pub(crate) fn of(texts: &[(PatternKey, &str)]) -> Result<Self, (usize, String)> {
        let naming = Self::of_files(texts)?;
        match texts.iter().position(|(key, _)| *key == PatternKey::Deliver) {
            Some(at) if naming.has_one_sender() => Err((at, format!("a `deliver` pattern {NEEDS_NAME}"))),
            _ => Ok(naming),
        }
    }

    /// Whether deliveries have only a number, so that they must all be from one sender.
    pub(crate) fn has_one_sender(self) -> bool {
        self.has_numbers && !self.has_senders
    }

    /// Checks the patterns for log files. They may leave out the sender, since the files show whether there are
    /// several.
    pub(crate) fn of_files(texts: &[(PatternKey, &str)]) -> Result<Self, (usize, String)> {
        let texts: Vec<(PatternKey, String)> =
            texts.iter().map(|(key, text)| (*key, text.replace(":hex>", ">"))).collect();
        let of_key =
            |wanted: PatternKey| texts.iter().filter(move |(key, _)| *key == wanted).map(|(_, text)| text.as_str());
        let has_key = |key: PatternKey| of_key(key).next().is_some();
        for (at, (key, text)) in texts.iter().enumerate() {
            key.check(text, has_key(PatternKey::Term)).map_err(|why| (at, why))?;
        }

        // The first `deliver` pattern that names a message decides how all patterns must do that.
        let names_message = |text: &&str| text.contains("<id>") || text.contains("<number>");
        let first_deliver = of_key(PatternKey::Deliver).find(names_message).unwrap_or_default();
        let naming = Self {
            has_groups: texts.iter().any(|(key, text)| key.is_of_messages() && text.contains(GROUP)),
            has_numbers: first_deliver.contains("<number>"),
            has_senders: first_deliver.contains("<sender>"),
            has_indexes: of_key(PatternKey::Deliver).any(|text| text.contains("<pos>")),
            has_broadcasts: has_key(PatternKey::Broadcast),
            has_deliveries: has_key(PatternKey::Deliver),
        };

        for (at, (key, text)) in texts.iter().enumerate() {
            let names_differently = text.contains("<number>") != naming.has_numbers
                || *key == PatternKey::Deliver && text.contains("<sender>") != naming.has_senders;
            let why = match key {
                PatternKey::Broadcast if !naming.has_deliveries => {
                    "a `broadcast` pattern also needs a `deliver` pattern"
                }
                PatternKey::Broadcast if first_deliver.is_empty() => {
                    "a `broadcast` pattern needs <id> in a `deliver` pattern"
                }
                _ if key.is_outcome() && !naming.has_broadcasts => "this pattern also needs a `broadcast` pattern",
                PatternKey::Works if !has_key(PatternKey::Leader) => "a `works` pattern also needs a `leader` pattern",
                PatternKey::Works if of_key(PatternKey::Leader).any(|leader| leader == text) => {
                    "a line can't be both a claim to lead and a leader's work; if it is the only sign, keep it in `leader`"
                }
                PatternKey::Deliver if naming.has_indexes && !text.contains("<pos>") => {
                    "this pattern needs <pos>, as the other `deliver` patterns have it"
                }
                PatternKey::Installed | PatternKey::State if naming.has_deliveries && !naming.has_indexes => {
                    "this pattern needs <pos> in the `deliver` patterns too"
                }
                _ if key.is_of_messages() && names_message(&text.as_str()) && names_differently => {
                    &format!("this pattern must identify messages in the same way as {first_deliver:?}")
                }
                _ => continue,
            };
            return Err((at, why.to_owned()));
        }

        naming.check_groups(&texts)?;
        Ok(naming)
    }

    /// Checks that the patterns leave no message and no index without its group, if they have groups.
    fn check_groups(self, texts: &[(PatternKey, String)]) -> Result<(), (usize, String)> {
        let is_in_deliveries = texts.iter().any(|(key, text)| *key == PatternKey::Deliver && text.contains(GROUP));
        for (at, (key, text)) in texts.iter().enumerate() {
            let why = match (key, text.contains(GROUP)) {
                (PatternKey::Broadcast | PatternKey::Installed | PatternKey::State, false) if self.has_groups => {
                    NEEDS_GROUP
                }
                (PatternKey::Deliver, false) if is_in_deliveries || self.has_groups && self.has_indexes => NEEDS_GROUP,
                (PatternKey::Deliver, true) if self.has_numbers && !self.has_broadcasts => {
                    "a `deliver` pattern with <number> and <group> also needs a `broadcast` pattern; for offsets, use <pos>"
                }
                (PatternKey::Session | PatternKey::Subscribed, true) if self.has_broadcasts && !self.has_groups => {
                    "this pattern needs <group> in the `broadcast` patterns too; for the number of a view, write <*>"
                }
                (PatternKey::Installed | PatternKey::State, true) if self.has_deliveries && !self.has_groups => {
                    "this pattern needs <group> in the `deliver` patterns too"
                }
                _ => continue,
            };
            return Err((at, why.to_owned()));
        }
        Ok(())
    }
}
