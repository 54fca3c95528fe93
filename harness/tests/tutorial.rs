//! The tutorial works word for word.

use crate::command::Temblor;
use crate::runner::{Need, Trial};

const PAGE: &str = include_str!("../docs/tutorial.md");

pub fn trials() -> Vec<Trial> {
    vec![Trial::needing(
        &[Need::Program("redis-server"), Need::PYTHON, Need::Machines],
        "each command of the tutorial does what it says",
        follow,
    )]
}

/// The commands of the page. One with a here-document has all its lines.
fn commands() -> Vec<String> {
    let blocks = PAGE.split("```sh\n").skip(1).filter_map(|block| block.split("```").next());
    let (mut lines, mut commands) = (blocks.flat_map(str::lines), Vec::new());
    while let Some(line) = lines.next() {
        let document = line.ends_with("<<'EOF'").then(|| Vec::from_iter(lines.by_ref().take_while(|of| *of != "EOF")));
        commands.push(document.map_or(line.to_owned(), |text| format!("{line}\n{}\nEOF", text.join("\n"))));
    }
    commands
}

fn follow() {
    let temblor = Temblor::new();
    let mut said = String::new();
    for command in commands() {
        let code = command.rsplit_once("  # exit ").map_or(0, |(_, code)| code.parse().unwrap());
        let ended = match command.split("  #").next().and_then(|words| words.strip_prefix("temblor ")) {
            Some(words) if !words.contains('\'') => temblor.run_in_time(words, code),
            _ => temblor.shell(&command).expect(code),
        };
        said.push_str(&ended.out.split_whitespace().collect::<Vec<_>>().join(" "));
    }
    for claim in
        ["VIOLATION of reads-complete", "First seen wrong", "returned in 2 of 2", "returned in 1 of 1", "fixed"]
    {
        assert!(said.contains(claim), "{claim}: {said}");
    }
    let report = temblor.read("bug.md");
    assert!(report.contains("temblor replay run.zip --trust") && report.contains("daemon: redis-server"), "{report}");
}
