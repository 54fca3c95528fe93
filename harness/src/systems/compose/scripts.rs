//! Finds the programs that a Compose service runs, as evidence of whether it is a daemon or a one-off task.
//!
//! This is not a shell parser. It splits the entrypoint and the command into statements just well enough to find the
//! program of each.
//!
//! For example, the only program of `sh -c "sleep 5; /bin/init.sh && echo ok"` is `init`.

use super::service::Service;
use super::texts::is_in_list;

/// The commands and keywords that surround a script's real work.
const FILLERS: &str = "echo printf exit done fi esac sleep set true : cd export wait break test [ [[ for ) }";
/// Words that may precede a program.
const PREFIXES: &str = "sh bash ash dash env exec do then else if elif until while ! ( { time sudo tini dumb-init";

/// The names of the programs that a service runs, in order, without [`FILLERS`].
pub(super) fn programs(service: &Service) -> Vec<String> {
    statements(service)
        .into_iter()
        .map(|words| words[0].clone())
        .filter(|program| !is_in_list(program, FILLERS))
        .collect()
}

/// Whether a service's command consists only of [`FILLERS`] and waits.
pub(super) fn only_idles(service: &Service) -> bool {
    !has_options(service) && statements(service).iter().all(|words| is_in_list(&words[0], FILLERS) || is_wait(words))
}

/// Whether a service's command begins with an option for the image's entrypoint.
fn has_options(service: &Service) -> bool {
    service.command_words().next().is_some_and(|word| word.starts_with('-'))
}

/// Whether a service's command has an endless loop, or a statement that only keeps the container alive.
pub(super) fn never_exits(service: &Service) -> bool {
    let statements = statements(service);
    let has_endless_loop = service.command_words().any(|word| {
        (word.contains("while true") || word.contains("while :")) && !word.contains("break") && !word.contains("exit")
    });
    has_endless_loop || statements.iter().any(|words| is_wait(words))
}

/// Whether a statement only keeps its container alive.
fn is_wait(words: &[String]) -> bool {
    match &*words[0] {
        "tail" => words.iter().any(|word| word.eq_ignore_ascii_case("-f")),
        "sleep" => words.get(1).is_some_and(|time| {
            time.starts_with("inf") || time.ends_with(['d', 'h']) || time.parse().is_ok_and(|s: u64| s >= 3600)
        }),
        _ => false,
    }
}

/// The statements of a service's command, each as words with the program first.
fn statements(service: &Service) -> Vec<Vec<String>> {
    let mut script = String::new();
    let mut is_script = false;
    for word in service.command_words() {
        // Only the argument of a shell has statements; another one may be JavaScript or SQL.
        script += &if is_script { strip_quoted_text(word) } else { word.replace([';', '\n', '|', '&'], " ") };
        script.push(' ');
        // The word after an option such as `-c` or `-ec` is a shell script.
        is_script = word.starts_with('-') && !word.starts_with("--") && word.contains('c');
    }

    // Leading options belong to the image's entrypoint, whose program is unknown.
    let skipped = if has_options(service) { 1 } else { 0 };
    script.split([';', '\n', '|', '&']).skip(skipped).filter_map(parse_statement).collect()
}

/// The words of a statement from its program on, or `None` if it has no program or is a comment.
fn parse_statement(text: &str) -> Option<Vec<String>> {
    let words = text
        .split_whitespace()
        .skip_while(|word| is_in_list(&program_name(word), PREFIXES) || word.starts_with('-') || word.contains('='));
    let mut words = Vec::from_iter(words.map(str::to_owned));
    let program = words.first_mut()?;
    *program = program_name(program);

    // These products have one binary for the server and its clients, so the subcommand counts as the program.
    if is_in_list(&words[0], "cockroach consul vault clickhouse") && words.len() > 1 {
        words.remove(0);
    }
    if words[0].starts_with('#') { None } else { Some(words) }
}

/// A program's path without its folder and `.sh`.
fn program_name(path: &str) -> String {
    path.rsplit('/').next().unwrap_or(path).trim_end_matches(".sh").to_owned()
}

/// A script without what is in quotes or in a here-document, and with continued lines joined.
fn strip_quoted_text(script: &str) -> String {
    // The `&` of a redirection such as `2>&1` must not split a statement later.
    let script = script.replace("\\\n", " ").replace(">&", ">").replace("&>", ">");
    let mut stripped = String::new();
    let mut quote = None;
    // The line that ends the current here-document.
    let mut heredoc_end = None;
    for line in script.lines() {
        // Skip comments, and a here-document through its last line.
        if heredoc_end.is_some() || (quote.is_none() && line.trim_start().starts_with('#')) {
            heredoc_end.take_if(|heredoc_end| *heredoc_end == line.trim());
            continue;
        }

        for c in line.chars().chain(['\n']) {
            match quote {
                Some(open) if open == c => quote = None,
                Some(_) => {}
                None if "'\"".contains(c) => quote = Some(c),
                None => stripped.push(c),
            }
        }

        // `<<EOF` begins a here-document, but `<<<` does not.
        let marker = line.split_once("<<").and_then(|(_, rest)| rest.split_whitespace().next());
        heredoc_end = marker.map(|word| word.trim_matches(['-', '\'', '"'])).filter(|word| !word.starts_with('<'));
    }
    stripped
}
