//! How a test tells the runner that a delay explains its failure. The runner then repeats it once, alone.

const DELAYED: &str = "the host delayed this test: ";
/// How a thread passes on the panic of another one.
const PASSED_ON: [&str; 2] = ["a scoped thread panicked", "Any { .. }"];

/// Fails the test because of this delay.
#[track_caller]
pub(crate) fn fail_as_delayed(delay: &str) -> ! {
    panic!("{DELAYED}{delay}");
}

/// The delay in the output of a failed test, unless any of its threads failed for another reason.
pub(super) fn delay(output: &str) -> Option<String> {
    let messages = output.split(" panicked at ").skip(1).map(|panic| panic.lines().nth(1).unwrap_or_default());
    let own = messages.filter(|message| !PASSED_ON.iter().any(|text| message.ends_with(text)));
    let delays: Vec<&str> = own.map(|message| message.strip_prefix(DELAYED)).collect::<Option<_>>()?;
    delays.first().map(|delay| (*delay).to_owned())
}
