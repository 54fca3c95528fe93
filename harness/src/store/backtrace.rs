//! Finds the function that crashed in the backtrace that a native program's signal handler has logged.

/// Parts of the names of the frames that deliver a signal. Those above them are the handler's own.
const TRAMPOLINES: [&str; 4] = ["__sigaction", "__restore_rt", "sigreturn", "<signal handler called>"];

/// The function below the signal handler in the first backtrace of a log, whose frames look like `#3 0x597d80 in wake+0`.
pub(super) fn crashed_function(log: &str) -> Option<&str> {
    let lines = log.lines().map(str::trim_start).skip_while(|line| !line.starts_with("#0 "));
    let mut frames = lines.take_while(|line| line.starts_with('#'));
    frames.find(|frame| TRAMPOLINES.iter().any(|name| frame.contains(name)))?;
    frames.next()?.split_once(" in ")?.1.split(['+', ' ', '(']).next().filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::crashed_function;

    #[test]
    fn the_frames_of_the_handler_are_skipped() {
        let log = "up\n#0  0x1 in report+9\n#1  0x2 in __sigaction+40\n#2  0x3 in wake+0\n#3  0x4 in ack+114\nup\n";
        assert_eq!(crashed_function(&(log.to_owned() + &log.replace("wake", "later"))), Some("wake"));
        assert_eq!(crashed_function(&log.replace("__sigaction", "other")), None);
    }
}
