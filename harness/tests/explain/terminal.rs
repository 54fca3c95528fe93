//! What `explain` prints besides the picture, and how it treats odd terminals and files.

use super::*;

/// Two messages that one node delivers twice each.
fn duplicates() -> Story {
    let ops = "10000 n1 broadcast 1\n11000 n2 deliver 1\n12000 n2 deliver 1\n20000 n1 broadcast 2\n\
               21000 n2 deliver 2\n22000 n2 deliver 2\n900000 ! drained {}";
    Story { nodes: 2, property: "no-duplication", history: ops.to_owned(), trace: "" }
}

#[apply(trial!)]
fn the_first_violation_is_in_full_and_the_others_are_folded_unless_all_are_wanted() {
    let (first, all) = (duplicates().explained(&[]), duplicates().explained(&["--all"]));
    assert_eq!((first.matches("  who  ").count(), all.matches("  who  ").count()), (1, 2));
    assert!(
        first.ends_with(
            "1 more violation (--all shows it in full):\n  no-duplication: n2 delivered m2 more than once\n"
        )
    );
    assert!(!all.contains("more violation"));
}

#[apply(trial!)]
fn the_locale_decides_about_unicode() {
    let folder = tempfile::tempdir().unwrap();
    duplicates().write_to(folder.path());
    let shown = |locale: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_temblor"));
        command.arg("explain").arg(folder.path()).env("LC_ALL", locale).output().unwrap().stdout
    };
    assert!(shown("C").is_ascii() && shown("POSIX").is_ascii());
    assert!(!shown("en_US.UTF-8").is_ascii());
}

#[apply(trial!)]
fn names_that_a_terminal_would_obey_do_no_harm() {
    let folder = tempfile::tempdir().unwrap();
    duplicates().write_to(folder.path());
    let path = folder.path().join("history.jsonl");
    for name in
        ["\\u001b[2J", "\\u202e", "\u{6f22}\u{5b57}\u{6f22}\u{5b57}\u{6f22}\u{5b57}\u{6f22}\u{5b57}", &"x".repeat(250)]
    {
        duplicates().write_to(folder.path());
        let history = fs::read_to_string(&path).unwrap().replace("\"n2\"", &format!("\"{name}\""));
        fs::write(&path, history).unwrap();
        for style in [&[][..], &["--ascii"][..]] {
            let text = explain(folder.path(), style);
            assert!(text.chars().all(|c| c == '\n' || !c.is_control()) && !text.contains('\u{202e}'), "{text}");
        }
    }
}

#[apply(trial!)]
fn a_trace_that_is_damaged_is_read_as_far_as_it_goes() {
    let folder = tempfile::tempdir().unwrap();
    duplicates().write_to(folder.path());
    let without = explain(folder.path(), &[]);
    fs::write(folder.path().join("messages.jsonl"), b"{\"in\":\n\xff\xfe\n{\"in\":1,\"key\":\"send/1\"}").unwrap();
    assert_eq!(explain(folder.path(), &[]), without);
}
