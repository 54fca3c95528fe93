//! Repeats what the harness's suite ignored. The tests of the other packages have pushed it off the screen by now.

use std::io::{self, Write};
use std::{env, fs};

fn main() -> io::Result<()> {
    let report = concat!(env!("CARGO_TARGET_TMPDIR"), "/ignored.txt");
    match fs::read(report) {
        Ok(text) if env::args().all(|word| word != "--list") => {
            io::stdout().write_all(&text).and_then(|()| fs::remove_file(report))
        }
        _ => Ok(()),
    }
}
