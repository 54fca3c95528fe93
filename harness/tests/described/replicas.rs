//! `replicas-agree`, background requests and drawn variants, on a store with planted flaws.

use serde_json::{Value, json};

use super::{assert_says, trial};
use crate::command::{Ended, Temblor, link};
use crate::runner::Trial;

const QUIET: &str = "run store.toml --nemesis none --time-limit 1s --seed 1";

/// Copies that differ only with two nodes and one mode. The command fails unless `{size}` is the number of nodes.
const SIZED: &str = r#"format = 1
about = "a"
model.settle = "500ms"
each.names = "{name}"
process = [{ name = "d", command = ["sleep", "600"] }]
variant.size = { drawn = true, values = [3, 2], nodes = "{size}" }
variant.mode = { drawn = true, values = ["good", "bad"] }
test = [{ name = "write", when = "during", on = "node.all", kinds = ["touch"], command = ["sh", "-c", "touch {data}/f; sleep 9"] }]
replicas.command = ["sh", "-c", """
test $# = {size} || exit 1
state=0
test -e {data}/f && state=1 && test {size}{mode} = 2bad && state={number}
echo '{"state":'$state'}'""", "copy", "{names...}"]
"#;

/// Two roles hold the same data, and a third has none. The copy of `follower1` differs if both variants have set their variables.
const ROLES: &str = r#"format = 1
about = "a"
model.settle = "500ms"
role.primary = { nodes = 1, process = [{ name = "d", command = ["sleep", "600"] }] }
role.follower = { nodes = 1, process = [{ name = "d", command = ["sh", "-c", "echo $A$B >{data}/set; sleep 600"] }] }
role.proxy = { nodes = 1, process = [{ name = "d", command = ["sleep", "600"] }] }
variant.a = { drawn = true, role.follower.process = [{ name = "d", environment.A = "a" }] }
variant.b = { drawn = true, needs = ["a"], role.follower.process = [{ name = "d", environment.B = "b" }] }
variant.c = { drawn = true, not-with = ["a"] }
test = [
  { name = "write", when = "during", on = "primary.all", kinds = ["touch"], command = ["sh", "-c", "touch {data}/f; sleep 9"] },
  { name = "copy", when = "during", on = "follower.all", kinds = ["copy"], command = ["sh", "-c", "touch {data}/f; sleep 9"] },
]
replicas.roles = ["primary", "follower"]
replicas.command = ["sh", "-c", """
state=0
test -e {data}/f && state=1 && grep -qs ab {data}/set && state=2
echo '{"state":'$state'}'"""]
"#;

/// Registers whose copies are folders. A copy's state is its number of keys.
const MIRRORS: &str = r#"format = 1
about = "a"
nodes = 2
model.settle = "3s"
adapter = { command = ["python3", "{here}/mirrors.py", "{here}", "{name}"], asks = ["lin-kv"] }
process = [{ name = "d", command = ["sleep", "600"] }]
promises.lin-kv = ["linearizable"]
replicas.within = "1s"
replicas.command = ["sh", "-c", """
count=$(ls {here}/{name} | wc -l)
echo '{"state":'$count',"position":'POSITION'}'"""]
"#;

pub(super) fn trials() -> Vec<Trial> {
    let mut trials = vec![
        trial("replicas: a follower that lags for longer than the time to agree is correct", slow),
        trial("replicas: copies that differ before any load are a mistake in the set-up", wrong_command),
        trial("replicas: a node that is left down is not compared, and one node compares nothing", not_compared),
        trial("replicas: the plan has the drawn kinds, and no fault for their machine", drawn_kinds),
        trial("replicas: a drawn size is the number of nodes, in runs, replays and shrinking", drawn_size),
        trial("replicas: a search warns of a command that prints nothing", silent_command),
        trial("replicas: a campaign warns of a command that reads from the leader", reads_from_leader),
        trial("replicas: two roles are compared, and drawn variants combine by their rules", roles),
        trial("replicas: a regression whose drawn value is gone is unclear", lost_value),
        trial("replicas: a regression is unclear if its background request no longer succeeds", refused_kind),
        trial("replicas: the final writes hide no lost key, but may wake up a node that lags", final_writes),
        trial("replicas: a search of a correct store avoids a draw that does not start", invalid_draw),
        trial("replicas: a crash at the start is a violation, even with a draw", crashing_draw),
        trial("replicas: a search finds a flaw that needs two kinds, and names them", two_kinds),
        trial("replicas: a search finds a flaw that needs a drawn value, and names it", drawn_value),
    ];
    for flaw in ["none", "diverged", "stuck", "members"] {
        trials.push(trial(format!("replicas: a restart shows the flaw {flaw}"), move || restart(flaw)));
    }
    for flaw in ["diverged", "stuck", "members"] {
        trials.push(trial(format!("replicas: a search finds the flaw {flaw}"), move || {
            assert_eq!(first_failure(&followers(flaw))["shape"], flaw);
        }));
    }
    trials
}

/// A folder with `store.toml`, whose followers have this flaw.
fn followers(flaw: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.write("followers.py", include_str!("../stores/followers.py"));
    temblor.shell("chmod +x followers.py").expect(0);
    link(concat!(env!("CARGO_MANIFEST_DIR"), "/systems/replicas.py").as_ref(), &temblor.file("replicas.py"));
    temblor.write("store.toml", include_str!("../stores/followers.toml").replace("FLAW", flaw));
    temblor
}

fn edit(temblor: &Temblor, old: &str, new: &str) {
    let text = temblor.read("store.toml");
    assert!(text.contains(old), "{old}");
    temblor.write("store.toml", text.replace(old, new));
}

fn read(temblor: &Temblor, name: &str) -> Value {
    serde_json::from_str(&temblor.read(&format!("results/latest/{name}"))).unwrap()
}

/// Searches with the defaults. The number of runs bounds it, which `--for` can't.
fn search(temblor: &Temblor, lines: &str, code: i32) -> Ended {
    let scenario = "[[scenario]]\nsystems = ['store.toml']\nfaults = ['kill']\ntime-limit = '2s'";
    temblor.write("search.toml", format!("seed = 1\njobs = 2\ncanary = false\n{lines}\n{scenario}"));
    temblor.run("campaign search.toml").expect(code)
}

fn first_failure(temblor: &Temblor) -> Value {
    search(temblor, "runs = 60\nsearch.fail-fast = true", 1);
    read(temblor, "campaign.json")["failures"][0].clone()
}

/// Shrinks the first failure of a search, and returns the output and the selection of the smallest plan.
fn shrunk(temblor: &Temblor) -> (Ended, Value) {
    // Only random plans draw kinds and values together.
    search(temblor, "runs = 60\nsearch = { fail-fast = true, feedback = false }", 1);
    let failure = read(temblor, "campaign.json")["failures"][0].take();
    assert_eq!(failure["shape"], "diverged");
    let ended = temblor.run("shrink results/latest").expect(1);
    let small = read(temblor, &format!("{}/shrunk.json", failure["folder"].as_str().unwrap()));
    temblor.write("small.json", small.to_string());
    (ended, small["over"].clone())
}

fn restart(flaw: &str) {
    let temblor = followers(flaw);
    let kill =
        json!({ "id": 1, "when": { "at_us": 2_000_000 }, "for_us": 100_000, "fault": { "kill": { "node": "n3" } } });
    temblor.write_plan("store.toml --time-limit 3s --variant background=put", &json!({ "faults": [kill] }));
    let words = "run store.toml --plan plan.json";
    let sentence = match flaw {
        "none" => return assert_says(&temblor.run_in_time(words, 0), "replicas-agree"),
        "diverged" => "n3 has diverged from n1 in changes of keys",
        "stuck" => "n3 is stuck, and differs from n1 in changes of keys",
        _ => "n3 lacks index, although n1 has it and both are members",
    };
    assert_says(&temblor.violate_in_time(words), sentence);
    assert_says(&temblor.run("check results/latest/history.jsonl").expect(1), sentence);
    assert_says(&temblor.run("explain results/latest").expect(0), "reports its copy of");
}

fn slow() {
    let temblor = followers("slow");
    edit(&temblor, "[replicas]", "[replicas]\nwithin = '3s'");
    temblor.run_in_time("run store.toml --nemesis none --time-limit 5s --variant background=put", 0);
    let ops = temblor.json_lines("results/latest/history.jsonl");
    assert!(ops.iter().filter(|op| op["f"] == "compare" && op["value"]["when"] == "end").count() > 2);
}

fn wrong_command() {
    let ended = followers("own-name").run_in_time(QUIET, 4);
    assert_says(
        &ended,
        "the replicas did not agree before any load, so the set-up is wrong: the copies of keys differ in host",
    );
    let temblor = followers("none");
    edit(&temblor, r#""bash", "-c""#, r#""echo""#);
    assert_says(&temblor.run_in_time(QUIET, 4), "the command failed on n1: line 1 of its output is invalid");
}

fn not_compared() {
    let temblor = followers("none");
    let kill = json!({ "id": 1, "when": { "at_us": 500_000 }, "fault": { "kill": { "node": "n3" } } });
    edit(&temblor, "settle = ", "crashes = 'stop', faulty = 'minority', settle = ");
    temblor.write_plan("store.toml --time-limit 2s --variant background=put", &json!({ "faults": [kill] }));
    temblor.run_in_time("run store.toml --plan plan.json", 0);
    let ops = temblor.json_lines("results/latest/history.jsonl");
    assert_eq!(ops.iter().rfind(|op| op["f"] == "compare").unwrap()["value"]["answered"], json!(["n1", "n2"]));

    edit(&temblor, "[replicas]", "[[test]]\nname = 'passes'\ncommand = ['true']\n[replicas]");
    temblor.run_in_time(&format!("{QUIET} --nodes 1"), 0);
    assert!(!temblor.read("results/latest/history.jsonl").contains("replicas-agree"));
}

fn drawn_kinds() {
    let temblor = followers("none");
    let plan =
        |seed| temblor.run(&format!("plan store.toml --nemesis partition,kill,pause --seed {seed}")).expect(0).out;
    let plans = Vec::from_iter((1..=20).map(|seed| serde_json::from_str::<Value>(&plan(seed)).unwrap()));
    assert!(plans.iter().all(|plan| !plan.to_string().contains("client1")));
    let kinds: usize = plans.iter().map(|plan| plan["over"].as_str().unwrap().split(',').count()).sum();
    assert!((45..=75).contains(&kinds), "{kinds} of 120");

    let ended = temblor.run_in_time("run store.toml --nemesis none --time-limit 2s --variant background=put,rename", 0);
    assert_says(&ended, "background requests that never succeeded: rename");
    assert_eq!(read(&temblor, "plan.json")["over"], "background=put,rename");
    assert_says(&temblor.run(&format!("{QUIET} --variant background=putt")).expect(2), "has no kind \"putt\"");
}

fn invalid_draw() {
    let temblor = followers("none");
    // A follower that lags can't catch up if the heal leaves the leader out.
    edit(&temblor, "format = 1", "format = 1\nneeds-all-nodes = true");
    edit(&temblor, "values = [64, 1]", "values = [64, 0]");
    edit(&temblor, "values = [50, 1]", "values = [50, 1]\nretired = true");
    assert_says(&temblor.run_in_time(&format!("{QUIET} --variant cache=0"), 4), "the cache can't be empty");
    let ended = search(&temblor, "runs = 8\n[search]", 0);
    assert_says(&ended, "does not start with cache=0, so the search avoided that draw");
    let draws = &read(&temblor, "search.json")["invalid_draws"];
    assert_eq!(draws[0]["choices"], json!({ "cache": "0" }));
    assert!(draws[0]["error"].as_str().unwrap().contains("the cache can't be empty"), "{draws}");
}

fn crashing_draw() {
    let temblor = followers("tiny-cache");
    assert_says(&temblor.violate_in_time(&format!("{QUIET} --variant cache=1")), "VIOLATION of survives");
    assert_eq!(first_failure(&temblor)["property"], "survives");
    assert_eq!(read(&temblor, "search.json")["invalid_draws"], Value::Null);
}

fn two_kinds() {
    let (ended, over) = shrunk(&followers("resurrects"));
    assert_says(&ended, "it needs background=delete,compact");
    assert_eq!(over, "background=delete,compact");
}

fn drawn_value() {
    let temblor = followers("batch");
    let (ended, over) = shrunk(&temblor);
    assert_says(&ended, "and batch=1");
    assert!(over.as_str().unwrap().ends_with("+batch=1"), "{over}");

    edit(&temblor, "[replicas]", "[[expected]]\nshape = 'diverged'\nvariant = 'batch=1'\n[replicas]");
    temblor.run_in_time("run store.toml --plan small.json --runs 2", 0);
}

fn drawn_size() {
    let temblor = Temblor::new();
    temblor.write("store.toml", SIZED);
    temblor.run_in_time(&format!("{QUIET} --nodes 4"), 0);
    assert_says(
        &temblor.run(&format!("{QUIET} --nodes 4 --variant size=2")).expect(2),
        "size=2 sets the number of nodes",
    );
    temblor.violate_in_time(&format!("{QUIET} --variant size=2+mode=bad"));
    temblor.shell("cp -rL results/latest failed").expect(0);
    temblor.run_in_time("replay failed --times 1 --variant mode=good", 0);
    temblor.run("replay failed --times 1 --variant size=3").expect(2);
    assert_says(&temblor.run("shrink failed").expect(1), "it needs mode=bad, size=2 and write=touch");
}

fn silent_command() {
    let temblor = followers("none");
    edit(&temblor, r#""bash", "-c""#, r#""true""#);
    assert_says(&search(&temblor, "runs = 2\n[search]", 4), "replicas-agree checked nothing");
}

fn reads_from_leader() {
    let temblor = followers("diverged");
    edit(&temblor, "/dev/tcp/{address}", "/dev/tcp/{first.address}");
    // Such a command has no answer if the heal leaves the leader out.
    edit(&temblor, "format = 1", "format = 1\nneeds-all-nodes = true");
    // It does answer under this fault, which lasts until the heal in most plans.
    let scenario = "[[scenario]]\nsystems = ['store.toml']\nfaults = ['duplicate']\ntime-limit = '1s'";
    temblor.write("night.toml", format!("seed = 1\njobs = 2\nruns = 16\ncanary = false\n{scenario}"));
    let ended = temblor.run_in_time("campaign night.toml", 0);
    assert_says(&ended, "reads each node's own copy, not the leader's");
    assert!(!ended.out.contains("faults by role"), "the machine of background requests is no role: {}", ended.out);
}

fn roles() {
    let temblor = Temblor::new();
    temblor.write("store.toml", ROLES);
    assert_says(&temblor.run(&format!("{QUIET} --variant b")).expect(2), "the variant b needs a");
    assert_says(&temblor.run(&format!("{QUIET} --variant a+c")).expect(2), "the variant c can't be combined with a");
    temblor.run_in_time(&format!("{QUIET} --variant a"), 0);
    let ops = temblor.json_lines("results/latest/history.jsonl");
    let answered = &ops.iter().rfind(|op| op["f"] == "compare").unwrap()["value"]["answered"];
    assert_eq!(answered.as_array().unwrap().len(), 2, "{answered}");
    assert_says(&temblor.violate_in_time(&format!("{QUIET} --variant a+b")), "VIOLATION of replicas-agree");
}

fn lost_value() {
    let temblor = Temblor::new();
    temblor.write("store.toml", SIZED);
    temblor.violate_in_time(&format!("{QUIET} --variant size=2+mode=bad"));
    temblor.run("regressions add results/latest").expect(0);
    edit(&temblor, r#""good", "bad""#, r#""good", "worse""#);
    assert_says(&temblor.run("regressions verify --close").expect(3), "unclear");
    assert_says(&temblor.run("regressions list").expect(0), "replicas-agree");
}

fn refused_kind() {
    let temblor = Temblor::new();
    temblor.write("store.toml", SIZED.replace("sleep 9", "echo ok touch; sleep 9"));
    temblor.violate_in_time(&format!("{QUIET} --variant size=2+mode=bad"));
    temblor.run("regressions add results/latest").expect(0);
    edit(&temblor, "state={number}", "state=1");
    edit(&temblor, "echo ok", "echo failed");
    let verify = "regressions verify --trust --new-plans 1";
    assert_says(&temblor.run(verify).expect(3), "the background request `touch` no longer succeeds");
    edit(&temblor, "echo failed", "echo ok");
    assert_says(&temblor.run(verify).expect(0), "fixed");
}

fn final_writes() {
    let check = "test = [{ name = 't', when = 'after', unseen = true, command = ['sh', '-c', ':'] }]";
    let repair = &check.replace(':', "cp {here}/n1/* {here}/n2");
    for (position, more, code, said) in [
        ("1", check, 1, "n2 has diverged from n1"),
        ("null", "", 1, "is stuck"),
        ("null", check, 1, "is stuck"),
        ("null", repair, 0, "replicas-agree held (1 check)"),
        ("$count", "", 0, "replicas-agree held (1 check)"),
    ] {
        let temblor = Temblor::new();
        temblor.write("mirrors.py", include_str!("../stores/mirrors.py"));
        link(concat!(env!("CARGO_MANIFEST_DIR"), "/systems/adapter.py").as_ref(), &temblor.file("adapter.py"));
        temblor.write("store.toml", MIRRORS.replace("POSITION", position) + more);
        let write = json!({ "when": { "at_us": 0 }, "node": "n1", "write": 1, "key": 0 });
        let kill =
            json!({ "id": 1, "when": { "at_us": 1_000_000 }, "fault": { "kill": { "node": "n2" } }, "for_us": 1_000 });
        temblor.write_plan("store.toml --time-limit 2s", &json!({ "operations": [write], "faults": [kill] }));
        let words = "run store.toml --plan plan.json";
        assert_says(&if code == 1 { temblor.violate_in_time(words) } else { temblor.run_in_time(words, 0) }, said);
    }
}
