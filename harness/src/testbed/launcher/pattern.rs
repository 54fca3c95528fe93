//! Patterns for commands, such as `etcd --name infra<number>`.
//!
//! The first word is the name of a program. Each other word has to match a whole argument, or its file name, in this
//! order. Other arguments may lie between them. `<*>` stands for any text, `<number>` for digits, and `--name=x` counts
//! as `--name x`.

use regex_lite::{Regex, escape};

/// Programs whose first operand names what they run.
const INTERPRETERS: [&str; 6] = ["python", "pypy", "node", "ruby", "perl", "php"];
/// A program whose only argument is one of these prints a text and exits, so it is no server.
const INFO_FLAGS: [&str; 5] = ["--version", "-version", "-V", "--help", "-h"];
const NUMBER: &str = "<number>";

#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    program: Regex,
    arguments: Vec<Regex>,
}

impl Pattern {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut words = text.split_whitespace();
        let program = words.next().filter(|word| !word.starts_with('-'));
        let program = program.ok_or("the pattern must begin with the name of the server's program")?;
        if text.matches(NUMBER).count() > 1 || program.contains(NUMBER) {
            return Err(format!("{NUMBER} can only be used once, in an argument"));
        }
        let arguments = tokens(words).into_iter().map(compile).collect::<Result<_, _>>()?;
        Ok(Self { program: compile(file_name(program))?, arguments })
    }

    /// Checks the words of a pattern that has no program.
    pub(crate) fn check_arguments(text: &str) -> Result<(), String> {
        let words = tokens(text.split_whitespace());
        if words.is_empty() {
            return Err("an argument is empty".to_owned());
        }
        words.into_iter().try_for_each(|word| compile(word).map(drop))
    }

    /// Whether a command with this program can match.
    pub(crate) fn may_match(&self, program: &str) -> bool {
        self.program.is_match(program) || is_interpreter(program)
    }

    /// Matches a command. Returns `None` if it does not match, and otherwise the value of `<number>`, if the pattern
    /// has one.
    pub(crate) fn find(&self, program: &str, arguments: &[String]) -> Option<Option<usize>> {
        let mut arguments = arguments;
        // Under an interpreter, the script takes the place of the program.
        if !self.program.is_match(program) {
            let script =
                arguments.iter().position(|word| !word.starts_with('-')).filter(|_| is_interpreter(program))?;
            if !self.program.is_match(&arguments[script]) {
                return None;
            }
            arguments = &arguments[script + 1..];
        }
        if matches!(arguments, [only] if INFO_FLAGS.contains(&&**only)) {
            return None;
        }

        let mut rest = tokens(arguments.iter().map(String::as_str)).into_iter();
        let mut number = None;
        for word in &self.arguments {
            let matched = rest.find_map(|argument| word.captures(argument))?;
            number = number.or(matched.get(1).map(|digits| digits.as_str().parse().unwrap_or(usize::MAX)));
        }
        Some(number)
    }
}

/// Removes each sequence of arguments that one of `removed` matches, and puts `added` in place of the first such
/// sequence or at the end. Also returns which of `removed` have matched.
pub(crate) fn edited(arguments: &[String], removed: &[String], added: &[String]) -> (Vec<String>, Vec<bool>) {
    let patterns =
        Vec::from_iter(removed.iter().map(|text| {
            Vec::from_iter(tokens(text.split_whitespace()).into_iter().filter_map(|word| compile(word).ok()))
        }));
    let mut has_matched = vec![false; removed.len()];
    let mut added = Some(added);
    let mut result = Vec::new();

    let mut rest = arguments;
    while let Some(first) = rest.first() {
        let matched = patterns.iter().enumerate().find_map(|(index, words)| Some((index, match_length(words, rest)?)));
        match matched {
            Some((index, length)) => {
                has_matched[index] = true;
                result.extend_from_slice(added.take().unwrap_or_default());
                rest = &rest[length..];
            }
            None => {
                result.push(first.clone());
                rest = &rest[1..];
            }
        }
    }
    result.extend_from_slice(added.unwrap_or_default());
    (result, has_matched)
}

/// How many of the first arguments these words match exactly.
fn match_length(words: &[Regex], arguments: &[String]) -> Option<usize> {
    (1..=words.len().min(arguments.len())).find(|length| {
        let run = tokens(arguments[..*length].iter().map(String::as_str));
        run.len() == words.len() && words.iter().zip(run).all(|(word, token)| word.is_match(token))
    })
}

/// The words of a command, with each `--option=value` as two.
pub(crate) fn tokens<'a>(words: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut tokens = Vec::new();
    for word in words {
        match word.split_once('=').filter(|_| word.starts_with('-')) {
            Some((option, value)) => tokens.extend([option, value]),
            None => tokens.push(word),
        }
    }
    tokens
}

pub(crate) fn is_interpreter(program: &str) -> bool {
    INTERPRETERS.contains(&file_name(program).trim_end_matches(|c: char| c.is_ascii_digit() || c == '.'))
}

/// Turns a word of a pattern into a regex, which also allows a directory before it. `<number>` becomes group 1.
fn compile(word: &str) -> Result<Regex, String> {
    let mut expression = "(?s)^(?:.*/)?".to_owned();
    let mut rest = word;
    while let Some((before, after)) = rest.split_once('<')
        && let Some((name, after)) = after.split_once('>')
    {
        expression += &escape(before);
        expression += match name {
            "number" => "([0-9]+)",
            "*" => ".*?",
            _ => return Err(format!("unknown placeholder <{name}>; use <number> or <*>")),
        };
        rest = after;
    }
    Regex::new(&format!("{expression}{}$", escape(rest))).map_err(|_| "the pattern is too long".to_owned())
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::{Pattern, edited};

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn a_pattern_matches_the_program_and_its_arguments_in_order() {
        for (pattern, command, expected) in [
            ("etcd --name infra<number>", "bin/etcd --debug --name infra12 -x", Some(Some(12))),
            ("etcd --name infra<number>", "/usr/bin/etcd --name=infra3", Some(Some(3))),
            ("etcd --name infra<number>", "etcd --name infra3b", None),
            ("etcd --name infra<number>", "etcdctl --name infra3", None),
            ("etcd", "sh -c etcd", None),
            ("etcd", "cp etcd bin", None),
            ("etcd", "etcd --version", None),
            ("bin/etcd", "etcd", Some(None)),
            ("store.py serve n<number>", "python3.11 -u src/store.py serve /tmp/x/n2", Some(Some(2))),
            ("store.py serve", "./store.py check", None),
            ("java <*>.QuorumPeerMain zoo<number>.cfg", "java -cp x a.b.QuorumPeerMain c/zoo1.cfg", Some(Some(1))),
            ("db <*><number>", "db node10", Some(Some(10))),
        ] {
            let command = words(command);
            assert_eq!(Pattern::parse(pattern).unwrap().find(&command[0], &command[1..]), expected, "{command:?}");
        }
    }

    #[test]
    fn added_arguments_take_the_place_of_the_first_removed_ones() {
        let removed = ["--bootstrap".to_owned(), "--state <*>".to_owned()];
        for (before, after, matched) in [
            ("--state new --bootstrap dir", "--join dir", [true, true]),
            ("-v --state=new dir", "-v --join dir", [false, true]),
            ("--bootstrap-expect 3", "--bootstrap-expect 3 --join", [false, false]),
        ] {
            assert_eq!(edited(&words(before), &removed, &words("--join")), (words(after), matched.into()));
        }
    }
}
