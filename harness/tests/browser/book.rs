//! The manual as a site: `book/build.py` finds broken links, and the site works offline and on a phone.

use std::fs;
use std::process::Command;

use super::here;
use crate::command::{Ended, Temblor};
use crate::runner::Need;

const MDBOOK: Need = Need::Program("mdbook");
const BOOK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/book");

/// Builds the book of a small checkout, whose page `a.md` has this text.
fn build_with(temblor: &Temblor, text: &str, flags: &str) -> Ended {
    temblor.shell(&format!("mkdir -p harness/docs && cp -r '{BOOK}' harness")).expect(0);
    temblor.write("README.md", "# Front\n## Limits\n");
    temblor.write("NOTES.md", "# Notes\n");
    temblor.write("harness/docs/README.md", "# Index\n## Guide\n| Page |\n| --- |\n| [A](a.md) |\n");
    temblor.write("harness/docs/a.md", format!("# A\n{text}\n"));
    temblor.shell(&format!("harness/book/build.py site {flags}"))
}

#[apply(trial!)]
#[needs(MDBOOK, Need::PYTHON, Need::Browser)]
fn the_site_has_search_works_offline_and_fits_a_phone() {
    let temblor = Temblor::new();
    temblor.shell(&format!("'{BOOK}/build.py' site")).expect(0);
    let output = Command::new("node").arg(here().join("book.mjs")).arg(temblor.file("site")).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[apply(trial!)]
#[needs(MDBOOK, Need::PYTHON)]
fn links_to_source_files_lead_to_the_checkout_or_the_repository() {
    let temblor = Temblor::new();
    let text = "[script](../book/build.py), [notes](../../NOTES.md#notes), [limits](../../README.md#limits)";
    let links = |flags: &str| {
        build_with(&temblor, text, flags).expect(0);
        temblor.read("site/harness/docs/a.html")
    };

    let local = links("");
    assert!(local.contains(r#"href="../../../harness/book/build.py""#), "{local}");
    let published = links("--sources https://example.org/blob/v1/");
    for url in ["https://example.org/blob/v1/NOTES.md#notes", "../../README.html#limits"] {
        assert!(published.contains(&format!("href=\"{url}\"")), "{published}");
    }
}

#[apply(trial!)]
#[needs(MDBOOK, Need::PYTHON)]
fn a_broken_page_fails_the_build() {
    for (text, error) in [
        ("[gone](gone.md)", "a.html links to gone.html, which does not exist"),
        ("![gone](gone.png)", "links to gone.png, which does not exist"),
        ("[outside](../../..)", "which does not exist"),
        ("[heading](../../README.md#gone)", "has no such heading"),
        ("![remote](https://example.org/a.png)", "would not work offline"),
        ("a bare <term> is lost", "term"),
    ] {
        let ended = build_with(&Temblor::new(), text, "").expect(1);
        assert!(ended.err_has(error), "{text}: {}", ended.err);
    }
}

#[apply(trial!)]
#[needs(MDBOOK, Need::PYTHON)]
fn a_folder_with_other_files_is_not_overwritten() {
    let temblor = Temblor::new();
    fs::create_dir(temblor.file("site")).unwrap();
    temblor.write("site/mine", "kept");
    assert!(build_with(&temblor, "", "").expect(1).err_has("neither empty nor a built book"));
    assert_eq!(temblor.read("site/mine"), "kept");
}
