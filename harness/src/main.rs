//! `temblor`: the command.

use std::process::ExitCode;

fn main() -> ExitCode {
    temblor::cli::main()
}
