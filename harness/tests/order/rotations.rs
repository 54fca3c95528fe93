//! Logs that their programs rotate, on the host's disk and on a served one.

use super::{assert_says, describe};
use crate::command::Temblor;
use crate::runner::Need;

/// Leads, and delivers its own messages. A file has room for a few lines, so that some polls find several new ones.
const PROGRAM: &str = r#"import itertools, logging, logging.handlers, shutil, sys, time
story = sys.argv[1]
size = 0 if story == "copies" else 200
logging.basicConfig(level="INFO", handlers=[logging.handlers.RotatingFileHandler("app.log", "a", size, 100)])
logging.info("became active")
for batch in itertools.count():
    messages = [f"{batch}-{number}" for number in range(8)]
    for message in messages:
        logging.info(f"sent {message}")
    for message in messages:
        if (story, message) != ("skips", "5-3"):
            logging.info(f"got {message}")
    if story == "copies" and batch % 4 == 3:
        time.sleep(0.05)
        shutil.copy("app.log", f"app.log.{batch}")
        logging.info(f"got {message}")
        open("app.log", "w").close()
    time.sleep(0.05)
"#;

fn rotating(story: &str, promises: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.write("app.py", PROGRAM);
    describe(
        &temblor,
        &format!(
            "nodes = 1\npromises.logs = [{promises}]\n[[process]]\nname = 'app'\nlog-file = '{{data}}/app.log'\n\
             command = ['python3', '{{here}}/app.py', '{story}']\nflushed = true\n\
             leader = ['became active']\nsteps-down = ['standing by']\nbroadcast = ['sent <id>']\ndeliver = ['got <id>']"
        ),
    );
    temblor
}

const ALL: &str = "'eventual-leadership', 'fifo-order', 'validity', 'no-duplication'";
const RUN: &str = "run my.toml --nemesis none --time-limit 2 --seed 1";

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_rename_loses_no_line_and_excuses_no_loss() {
    rotating("right", ALL).run_in_time(RUN, 0);
    assert_says(&rotating("skips", ALL).run_in_time(RUN, 1), "5-3");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_truncation_may_hide_a_step_down_but_ends_no_claim() {
    let ended = rotating("copies", "'eventual-leadership', 'fifo-order'").run_in_time(RUN, 3);
    assert_says(&ended, "the missing lines of a log may show");
    rotating("copies", "'fifo-order'").run_in_time(RUN, 0);
}
