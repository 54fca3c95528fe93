//! Crashes differ by their errors, and a search remembers them.

use crate::command::Temblor;
use crate::described::assert_says;

/// A node that crashes at its first broadcast, with the error in the file beside it.
const NODE: &str = r#"field() { echo "$line" | sed "s/.*\"$1\":\"*\([^\",}]*\).*/\1/"; }
while read -r line && [ "$(field type)" != broadcast ]; do
    node=$(field dest)
    echo '{"src":"'$node'","dest":"'$(field src)'","body":{"type":"'$(field type)'_ok","in_reply_to":'$(field msg_id)'}}'
done
echo "panic:  $(cat "$(dirname "$0")/error")" >&2
echo "ERROR exiting" >&2
exit 2
"#;

#[apply(trial!)]
fn a_search_knows_the_crash_of_an_earlier_one_by_its_error() {
    let temblor = Temblor::new();
    temblor.write("node.sh", NODE);
    let search = |error: &str| {
        temblor.write("error", error);
        let flags = "--nodes 2 --nemesis none --time-limit 0.3 --settle 10 --for 1h --fail-fast --jobs 1 --seed 1";
        temblor.run(&format!("run eager {flags} --bin sh -- {}", temblor.file("node.sh").display())).expect(1)
    };
    assert_says(&search("page 7 is torn"), "1 new failure;");
    assert_says(&search("page 1234 is torn"), "1 known failure;");
    assert_says(&search("page 7 is stale"), "1 new failure,");
    for file in ["matrix.txt", "FAILURES.md", "index.html"] {
        assert!(temblor.read(&format!("results/latest/{file}")).contains("is stale"), "{file}");
    }
    assert_says(&temblor.run("explain results/latest/runs/000000"), "own error: \"panic: page");
}
