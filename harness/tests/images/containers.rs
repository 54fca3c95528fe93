//! Daemons and commands in images, and the faults on them.

use nix::sys::signal::Signal;
use serde_json::json;

use super::{IDLE, QUIET, assert_refuses, assert_says, build, describe, described, running, trial, up};
use crate::command::until;
use crate::runner::{Need, Trial};

/// Counts its lives in its volume, in its writable layer, and in a file of the description.
const COUNTS: &str = "mkdir -p /var/x; for f in /data/n /var/x/n /conf; do echo >>$f; done; echo $$ >/dev/up";
const COUNTED: &str = "process = [{ name = 'd', image = '{here}/d.tar', file = [{ path = '/conf' }] }]
ready = { in = 'd', command = ['cat', '/dev/up'] }
survives = ['wipe', 'power-failure', 'clock']";

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("the settings of an image count, and those of the description replace them", &[], settings),
        trial("a layer survives a crash, a volume is on the disk, and wipe erases both", &[], || layers(""))
            .and([Need::Fuse]),
        trial("the same where the image has to be copied", &[], || layers("TEMBLOR_COPY_IMAGES=1")).and([Need::Fuse]),
        trial("a link in a volume does not lead another one to the host", &[], linked_volume).and([Need::Fuse]),
        trial("a container sees a jump of its clock, and a crash keeps its signal", &[], clock_and_crash)
            .and([Need::Clocks]),
        trial("a run says where the data is, if no disk fault reaches it", &[], data_elsewhere).and([Need::Fuse]),
        trial("commands run beside a daemon, or in images of their own", &[], commands),
        trial("the command that prints a copy runs in the daemon's container", &[], copies),
        trial("an image brings its test commands of Antithesis", &[], antithesis),
        trial("an upgrade takes another image, and keeps only the volumes", &[], upgrade),
        trial("trust and replay notice another image under the same name", &[], pinned),
        trial("after SIGKILL nothing runs, and the owner can delete the run", &["unshare"], killed),
        trial("wrong keys of images are refused with their place", &[], refusals),
    ]
}

fn settings() {
    let temblor = described("ready = { in = 'd', command = ['cat', '/dev/up'] }");
    let entrypoint = format!(
        "set -e; trap 'echo stopped by INT; exit' INT; chown -R 7:7 /data; rm -r /old; mkdir /old\n\
         setpriv --reuid 7 --regid 7 --clear-groups sh -c 'echo \"$0\"' \"pid $$ as $(id -un) in $PWD: $0 $A $B $SECRET $(cat /data/seed)\"\n\
         echo once >/dev/stdout; echo twice >/dev/stdout; echo >/dev/up; {IDLE}"
    );
    let config = json!({
        "Entrypoint": ["sh", "-c", entrypoint], "Cmd": ["usual"], "Env": ["A=a", "B=b"], "WorkingDir": "/new/folder",
        "Volumes": { "/data": {} }, "StopSignal": "SIGINT",
    });
    temblor.write("seed", "seeded");
    build(
        &temblor,
        "d.tar",
        &config,
        "--account db:999:999 --folder /data=999:999 --copy seed=/data/seed --copy seed=/old/f",
    );
    let log = |script: &str| {
        // The node restarts when the script has ended.
        let script = format!("{script}; cp results/latest/nodes/n1.d.log log");
        up(&temblor, "SECRET=leaked", "", &script).expect(0);
        temblor.read("log")
    };
    assert_eq!(
        log("temblor ctl shutdown n1"),
        "pid 1 as db in /new/folder: usual a b  seeded\nonce\ntwice\nstopped by INT\n"
    );
    let keys = "command = ['{name}'], environment.B = 'own', user = '5', folder = '/old/..'";
    describe(&temblor, &format!("process = [{{ name = 'd', image = '{{here}}/d.tar', {keys} }}]"));
    assert!(
        log("temblor ctl exec n1 -- grep seeded d/data/seed").starts_with("pid 1 as temblor in /: n1 a own  seeded\n")
    );
    let own = format!("trap \"echo HUP; exit\" HUP; echo $# $(id -u); echo >/dev/up; {IDLE}");
    let keys = format!("entrypoint = ['sh', '-c', '{own}', 'sh'], user = 'root', stop-signal = 'HUP'");
    describe(&temblor, &format!("process = [{{ name = 'd', image = '{{here}}/d.tar', {keys} }}]"));
    assert_eq!(log("temblor ctl shutdown n1"), "0 0\nHUP\n");
}

fn layers(variables: &str) {
    let temblor = running(&format!("{COUNTS}; {IDLE}"), COUNTED);
    let script = "count() { until inside 'cat /dev/up' >/dev/null 2>&1; do sleep 0.1; done
            echo $1: $(for f in /data/n /var/x/n /conf; do inside \"cat $f 2>&- || :\" | wc -l; done); }
        count first
        for fault in kill 'kill --on node.d' wipe; do temblor ctl $fault n1 >&2; temblor ctl heal >&2; count \"$fault\"; done
        temblor ctl power-failure n1 >&2; temblor ctl heal >&2; count power";
    let ended = up(&temblor, variables, "", script).expect(0);
    assert_says(&ended, "first: 1 1 1 kill: 2 2 2 kill --on node.d: 3 3 3 wipe: 1 1 1 power: 1 2 2");
    assert!(temblor.read("results/latest/history.jsonl").contains(r#"{"file":"d:/var/x","bytes":[3,0]}"#));
    assert!(!temblor.file("results/latest/nodes/n1.layers").exists());
    let doctor = temblor.shell(&format!("{variables} temblor doctor"));
    assert_says(&doctor, if variables.is_empty() { "has 1 image" } else { "each node copies its image" });
}

fn linked_volume() {
    let temblor = described("ready = { in = 'd', command = ['cat', '/data/link/below/f'] }");
    describe(&temblor, "test = [{ name = 't', on = 'first', command = ['test', '-L', '{data}/d/data/link'] }]");
    let outside = temblor.file("outside");
    std::fs::create_dir(&outside).unwrap();
    let volumes = json!({ "/data": {}, "/data/link/below": {} });
    let config = json!({ "Cmd": ["sh", "-c", format!("echo >/data/link/below/f; {IDLE}")], "Volumes": volumes });
    build(&temblor, "d.tar", &config, &format!("--link /data/link={}", outside.display()));
    ["", "--disk ext4"].iter().for_each(|flags| drop(temblor.run_in_time(&format!("{QUIET} {flags}"), 0)));
    assert_eq!(std::fs::read_dir(outside).unwrap().count(), 0);
}

fn clock_and_crash() {
    let script = "echo >/dev/up; end=$(($(date +%s) + 3000)); until [ $(date +%s) -gt $end ]; do sleep 0.05; done";
    let temblor = running(IDLE, COUNTED);
    // Process 1 can't kill itself, but an endless recursion can.
    describe(&temblor, "process = [{ name = 'd', image = '{here}/d.tar', command = ['sh', '{here}/d.sh'] }]");
    temblor.write("d.sh", format!("{script}; echo jumped; ulimit -s 64; f() {{ f; }}; f"));
    let script =
        "temblor ctl clock-jump n1 offset=1h; until temblor ctl status | grep -q 'n1.*down'; do sleep 0.1; done";
    assert_says(&up(&temblor, "", "", script).expect(1), "survives");
    assert_eq!(temblor.read("results/latest/nodes/n1.d.log"), "jumped\n");
    assert!(temblor.read("results/latest/nodes/n1.stderr").contains("after signal 11"));
}

fn data_elsewhere() {
    let temblor = running(&format!("mkdir -p /var/db; cat /bin/sh >/var/db/log; echo >/dev/up; {IDLE}"), COUNTED);
    describe(
        &temblor,
        "test = [{ name = 'l', when = 'during', unseen = true, command = ['sleep', '0.1'] }, { name = 't', command = ['true'] }]",
    );
    let failure = json!({ "id": 1, "when": { "at_us": 300_000 }, "for_us": 100_000, "fault": { "power-failure": { "nodes": ["n1"] } } });
    temblor.write_plan("store.toml --time-limit 1s", &json!({ "faults": [failure] }));
    let run = "run store.toml --plan plan.json";
    assert_says(&temblor.run_in_time(run, 0), "to /var/db, which disk faults don't affect");
    describe(&temblor, "process = [{ name = 'd', image = '{here}/d.tar', data = ['/var/db'] }]");
    describe(&temblor, "ready = ['test', '-s', 'd/var/db/log']");
    let ended = temblor.run_in_time(run, 0);
    assert!(!ended.said().contains("disk faults don't affect"));
}

fn copies() {
    let temblor = running(
        &format!(r#"echo '{{"state":2}}' >/other; echo '{{"state":1}}' >/copy; {IDLE}"#),
        "ready = { in = 'd', command = ['cat', '/copy'] }
replicas = { in = 'd', command = ['cat', '/copy'] }
test = [{ name = 't', on = 'first', in = 'd', command = ['sh', '-c', 'cat /other >/copy'] }]",
    );
    assert_says(&temblor.violate_in_time(&format!("{QUIET} --nodes 2")), "VIOLATION of replicas-agree");
}

fn commands() {
    let temblor = running(
        &format!("cat /data/prepared >/began; {IDLE}"),
        "ready = { in = 'd', command = ['cat', '/began'] }
prepare = [{ image = '{here}/t.tar', data = ['/data'], environment.TO = '/data/prepared' }]
setup = [{ in = 'd', command = ['sh', '-c', '[ -s /began ] && cat /began >/set-up'] }, { image = '{here}/t.tar', environment.TO = '/dev/stdout' }]
action = [{ name = 'look', in = 'd', command = ['cat', '/set-up'] }]
test = [{ name = 'beside', when = 'before', on = 'first', in = 'd', command = ['cat', '/set-up'] }, \
            { name = 'own', image = '{here}/t.tar', command = ['{address}'], environment.TO = '/dev/stdout', \
              file = [{ path = '/suite', source = '{here}/suite' }] }]",
    );
    let script = "[ ! -e /began -a ! -e /again ] && echo >/again && echo $0 $TEMBLOR_NODES $(cat /suite/* 2>&-) >$TO";
    build(&temblor, "t.tar", &json!({ "Entrypoint": ["sh", "-c", script], "Cmd": ["usual"] }), "");
    temblor.shell("mkdir suite; echo copied >suite/f").expect(0);
    temblor.run_in_time(QUIET, 0);
    let log = |name: &str| temblor.read(&format!("results/latest/nodes/{name}.log"));
    assert_eq!(
        ["n1.setup-2", "n1.test-beside", "client1.test-own"].map(log),
        ["usual\n", "usual\n", "10.77.0.1 n1 copied\n"]
    );
    let script = "temblor ctl look n1; echo typed | inside 'cat; cat /set-up; exit 7' || echo code $?
        temblor ctl exec n1 --in e -- true || temblor ctl exec n1 --in d -- none || echo code $?";
    let ended = up(&temblor, "", "--plain", script).expect(0);
    for words in ["typed usual code 7", "e is not a daemon with an image on this node (known: d)", "code 127"] {
        assert_says(&ended, words);
    }
    assert_eq!(log("n1.action-look"), "usual\n");
}

fn antithesis() {
    let temblor = running(IDLE, "antithesis.image = '{here}/t.tar'\ntest = []");
    let assertion = |condition| {
        let location = json!({ "file": "f", "function": "g", "class": "", "begin_line": 1, "begin_column": 1 });
        json!({ "antithesis_assert": { "hit": true, "must_hit": true, "assert_type": "always", "display_type": "Always",
            "message": "it has driven", "id": "it has driven", "condition": condition, "location": location, "details": {} } })
    };
    let say = |json: String| format!("echo '{json}' >>$ANTITHESIS_OUTPUT_DIR/sdk.jsonl");
    let setup = say(json!({ "antithesis_setup": { "status": "complete" } }).to_string());
    temblor.shell("mkdir -p v1/a").expect(0);
    temblor.write(
        "v1/a/parallel_driver_a",
        "#!/bin/sh\ncat /begun && $ANTITHESIS_STOP_FAULTS 1 && echo >/driven; sleep 0.1",
    );
    temblor.write("v1/a/eventually_a", format!("#!/bin/sh\ncat /driven && {}", say(assertion(false).to_string())));
    temblor.shell("chmod +x v1/a/*").expect(0);
    let config = json!({ "Entrypoint": ["sh", "-c", format!("echo >/begun; {setup}")] });
    build(&temblor, "t.tar", &config, "--copy v1=/opt/antithesis/test/v1");
    let ended = temblor.run_in_time(&QUIET.replace("300ms", "2s"), 1);
    ["VIOLATION of assertions-hold.", "it has driven"].iter().for_each(|words| assert_says(&ended, words));
}

fn upgrade() {
    let temblor = described(
        "process = [{ name = 'd', image = 'absent.invalid/d:0' }]\nversion = ['sh', '-c', 'echo version $V']",
    );
    let script = format!("trap exit TERM; echo $V >>/data/n; echo $V >>/n; echo $(cat /data/n) / $(cat /n); {IDLE}");
    for version in ["1", "2"] {
        temblor.write("own", version);
        let config =
            json!({ "Cmd": ["sh", "-c", script], "Env": [format!("V={version}")], "Volumes": { "/data": {} } });
        build(&temblor, &format!("{version}.tar"), &config, "--copy own=/own");
    }
    describe(
        &temblor,
        "test = [{ name = 'l', when = 'during', unseen = true, command = ['sleep', '0.1'] }, { name = 't', command = ['true'] }]",
    );
    temblor.run_in_time("run store.toml --bin 1.tar --upgrade-to d=2.tar --nemesis none --time-limit 3s --seed 1", 0);
    assert_eq!(temblor.read("results/latest/nodes/n1.d.log"), "1 / 1\n1 2 / 2\n");
    assert_eq!(temblor.json_lines("results/latest/history.jsonl")[0]["value"]["versions"]["new"], "version 2");
    assert_says(&temblor.run(&format!("{QUIET} --bin e=1.tar")).expect(2), "e is not a process or role with an image");
    assert_says(&temblor.run("run etcd --bin 1.tar").expect(2), "has no etcd in its PATH");
}

fn pinned() {
    let temblor = running(IDLE, "");
    temblor.run_in_time(QUIET, 0);
    let record: serde_json::Value = serde_json::from_str(&temblor.read("results/latest/run.json")).unwrap();
    let image = &record["system"]["images"]["{here}/d.tar"];
    assert_eq!(
        (image["config"]["layers"].as_array().unwrap().len(), &image["config"]["command"][2]),
        (2, &json!(IDLE))
    );
    temblor.shell("cp -rL results/latest past").expect(0);
    assert!(!temblor.run_in_time("replay past --times 1", 0).said().contains("has changed"));
    build(&temblor, "d.tar", &json!({ "Cmd": ["sleep", "100"] }), "");
    let ended = temblor.run("replay past --times 1").expect(2);
    ["the image {here}/d.tar has changed since the run", "--trust"].iter().for_each(|words| assert_says(&ended, words));
    temblor.run_in_time("replay past --times 1 --trust", 0);
}

fn killed() {
    let temblor = running(&format!("echo begun; {IDLE}"), "");
    let run = temblor.start(&QUIET.replace("300ms", "60s"));
    until("it has begun", || temblor.shell("grep -qs begun results/*/nodes/n1.d.log").code == Some(0));
    assert_says(&temblor.run("prune --images").expect(0), "0 images deleted, 1 left");
    let first = temblor.shell("pgrep -f '^sh -c echo begun; while'").out;
    run.signal(Signal::SIGKILL);
    run.end();
    temblor.nothing_is_left();
    until("its container has ended", || !std::path::Path::new("/proc").join(first.trim()).exists());
    // There the owner has no privilege.
    temblor
        .shell("ls -d results/*/nodes/n1.layers && unshare --map-user=1000 --map-group=1000 rm -rf results cache")
        .expect(0);
}

fn refusals() {
    let temblor = running(IDLE, "");
    let daemon = |keys: &str| format!("process = [{{ name = 'd', image = '{{here}}/d.tar', {keys} }}]");
    for (lines, words) in [
        ("process = [{ name = 'd', image = './d.tar' }]", "is not a valid image"),
        ("process = [{ name = 'd', image = 'd.tar' }]", "write {here}/d.tar"),
        ("process = [{ name = 'd', image = '{here}/e.tar' }]", "e.tar does not exist"),
        ("process = [{ name = '../d', image = '{here}/d.tar' }]", "can contain only letters"),
        ("process = [{ name = 'd' }]", "needs a `command` or an `image`"),
        ("process = [{ name = 'd', command = ['true'], data = ['/d'] }]", "`data` requires `image`"),
        (&daemon("data = ['/a/../..']"), "is not a valid path in an image"),
        (&daemon("stop-signal = 'SIGNO'"), "is not a signal"),
        (&daemon("user = 'nobody'"), "has no user nobody"),
        (&daemon("entrypoint = []"), "has no default command"),
        (&daemon("file = [{ path = '/f', source = '{here}/f' }]"), "the source"),
        ("ready = { in = 'e', command = ['true'] }", "has no process e"),
        ("test = [{ name = 't', in = 'd', command = ['true'] }]", "set `on = "),
    ] {
        assert_refuses(&temblor, lines, words);
    }
}
