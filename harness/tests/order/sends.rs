//! What `check` makes of log files that show the outcomes of sends.

use super::assert_says;
use super::files::write;

const SENDS: &str = "--text 'broadcast=b <id>' --text 'deliver=d <id>' --text start=up --publishers p1 --settled \
                     --require validity,no-creation,fifo-order --text 'refused=no <id>' --text 'abandoned=lost <id>'";
const ACKNOWLEDGED: &str = "--text 'acknowledged=ok <id>'";

/// The log of a publisher and a receiver after their first two messages; more flags; the exit code; and a part of the output.
const CASES: &[(&str, &str, &str, i32, &str)] = &[
    ("b x,ok x,", "d x,", ACKNOWLEDGED, 0, "OK"),
    ("b x,ok x,", "", ACKNOWLEDGED, 1, "VIOLATION of validity"),
    // An acknowledgement outlives its sender.
    ("b x,ok x,up,", "", ACKNOWLEDGED, 1, "VIOLATION of validity"),
    ("b x,ok x,up,", "", "", 3, "validity is untested"),
    // A send without an outcome.
    ("b x,", "", ACKNOWLEDGED, 0, "OK"),
    ("b x,", "d x,", ACKNOWLEDGED, 0, "OK"),
    ("b x,", "", "", 1, "VIOLATION of validity"),
    // Failures.
    ("b x,no x,", "", "", 0, "OK"),
    ("b x,no x,", "d x,", "", 1, "got a refusal for it"),
    ("b x,lost x,", "", "", 0, "OK"),
    ("b x,lost x,b y,ok y,", "d y,", ACKNOWLEDGED, 0, "OK"),
    ("b x,lost x,b y,ok y,", "d y,d x,", ACKNOWLEDGED, 0, "OK"),
    ("b x,ok x,b y,ok y,", "d y,d x,", ACKNOWLEDGED, 1, "VIOLATION of fifo-order"),
    ("b x,ok x,b y,lost y,", "d y,d x,", ACKNOWLEDGED, 1, "VIOLATION of fifo-order"),
    ("b x,b y,ok x,lost y,", "d y,d x,", ACKNOWLEDGED, 0, "OK"),
    // Retries.
    ("b x,no x,b x,", "d x,", "", 0, "OK"),
    ("b x,no x,b x,", "", "", 1, "VIOLATION of validity"),
    ("b x,no x,b x,no x,", "d x,", "", 1, "got a refusal for it"),
    ("b x,lost x,b x,no x,", "d x,", "", 0, "OK"),
    ("b x,lost x,b x,ok x,", "", ACKNOWLEDGED, 1, "VIOLATION of validity"),
    ("b x,lost x,b y,ok y,b x,ok x,", "d y,d x,", ACKNOWLEDGED, 0, "OK"),
    ("b x,lost x,b y,ok y,b x,ok x,", "d x,d y,", ACKNOWLEDGED, 0, "OK"),
    // An acknowledged message comes before those of the next life.
    ("b x,ok x,up,b y,ok y,", "d y,d x,", ACKNOWLEDGED, 1, "VIOLATION of fifo-order"),
    ("b x,up,b y,ok y,", "d y,d x,", ACKNOWLEDGED, 0, "OK"),
    // Lost lines may have a retry, or an acknowledgement.
    ("b x,no x,up,", "d x,", "", 3, "may lack a retry"),
    ("b x,up,", "", ACKNOWLEDGED, 3, "whose acknowledgement a log may lack"),
    // A pattern that never matches must not excuse every send.
    ("b x,ok x,", "", "--text 'acknowledged=fine <id>'", 3, "matched none of the sends of p1"),
];

#[apply(trial!)]
fn outcomes_mean_ok_fail_and_info() {
    for (publisher, receiver, flags, code, text) in CASES {
        let logs = format!("up,b a,ok a,b c,ok c,{publisher}|up,d a,d c,{receiver}");
        let ended = write(&logs).shell(&format!("temblor check p*.txt {SENDS} {flags}"));
        assert_eq!(ended.code, Some(*code), "{logs} {flags}: {}", ended.said());
        assert_says(&ended, text);
    }
}

#[apply(trial!)]
fn a_failed_send_is_no_gap_in_numbers_that_begin_anew() {
    let texts = "--text 'broadcast=b <number>' --text 'acknowledged=ok <number>' --text 'abandoned=lost <number>' \
                 --text 'deliver=d <number>' --publishers p1 --settled --require validity,fifo-order,no-creation";
    for second in ["b 2,lost 2,", "b 2,"] {
        let logs = format!("b 1,ok 1,{second}b 3,ok 3,b 1,ok 1,b 2,ok 2,b 3,ok 3,b 4,ok 4,|d 1,d 3,d 1,d 2,d 3,d 4,");
        let ended = write(&logs).shell(&format!("temblor check p*.txt {texts}"));
        // Files don't show which life a number is from, so there is no verdict.
        assert_eq!(ended.code, Some(3), "{logs}: {}", ended.said());
    }
}
