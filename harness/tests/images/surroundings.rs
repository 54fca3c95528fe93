//! What a program finds around it in a container.

use serde_json::json;

use super::{IDLE, QUIET, assert_refuses, assert_says, build, describe, described, running, trial, up};
use crate::runner::{Need, Trial};

const READY: &str = "ready = { in = 'd', command = ['cat', '/dev/up'] }";

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("a tmpfs is empty after a restart, and init passes on signals and a crash", &[], tmpfs_and_init),
        trial("a copied image has the home and the key of root, and a volume on another device", &["stat"], of_root),
        trial("a daemon that needs root is told of the key", &[], needs_root),
        trial("tests read the live volume of a node", &[], || shared("")),
        trial("tests read the live volume on a served disk", &[], || shared("--disk ext4")).and([Need::Fuse]),
        trial("libvoidstar is there for the loader, but not for an SDK", &["cc"], voidstar),
        trial("wrong volumes and folders in memory are refused", &[], refusals),
    ]
}

fn daemon(keys: &str) -> String {
    format!("process = [{{ name = 'd', image = '{{here}}/d.tar', {keys} }}]")
}

fn tmpfs_and_init() {
    let script = "mkdir /tmp/lock /data/lock && echo $$ >/dev/up && exec sleep 600";
    let temblor = running(script, &format!("{READY}\n{}", daemon("tmpfs = ['/tmp', '/data'], init = true")));
    let script = "temblor ctl shutdown n1; temblor ctl heal; inside 'kill -SEGV $(cat /dev/up)' || :
        until temblor ctl status | grep -q 'n1.*down'; do sleep 0.1; done";
    assert_says(&up(&temblor, "", "--plain", script).expect(1), "survives");
    assert!(temblor.read("results/latest/history.jsonl").contains("signal 15"));
    assert!(temblor.read("results/latest/nodes/n1.stderr").contains("after signal 11"));
}

fn of_root() {
    let temblor = described(READY);
    temblor.shell("echo >key; chmod 640 key; truncate -s 5M large").expect(0);
    let script = format!("echo $HOME $(stat -c %a /key) >>/lives; echo >>/opt/large; echo >/dev/up; {IDLE}");
    let config = json!({ "Cmd": ["sh", "-c", script], "Volumes": { "/data": {} } });
    build(&temblor, "d.tar", &config, "--program stat --account db:9:9 --copy key=/key --copy large=/opt/large");
    let script = "temblor ctl kill n1; temblor ctl heal
        inside '[ $(stat -c %d /) != $(stat -c %d /data) ]; cat /lives; stat -c %s /opt/large; cat /etc/resolv.conf'";
    let ended = up(&temblor, "TEMBLOR_COPY_IMAGES=1", "--plain", script).expect(0);
    assert_says(&ended, "/root 600 /root 600 5242882 nameserver 127.0.0.11");
    assert!(!temblor.file("results/latest/nodes/n1.layers").exists());
}

fn needs_root() {
    let temblor = running("echo must start as root; exit 1", "ready = ['false']");
    assert_says(&temblor.run(QUIET).expect(4), "set user = \"root\"");
}

fn shared(flags: &str) {
    let temblor = running("while :; do echo $((n += 1)) >>/data/n; echo >/dev/up; sleep 0.05; done", READY);
    let grows = "ls $V; old=$(cat $V/n); while [ \"$old\" = \"$(cat $V/n)\" ]; do sleep 0.05; done";
    let volume = "node = 'n1', from = '/data', variable = 'V'";
    let in_image = format!(
        "image = '{{here}}/d.tar', command = ['sh', '-ec', '{grows}; ! mkdir /in/d'], volumes = [{{ {volume}, path = '/in' }}]"
    );
    let on_host = format!("command = ['sh', '-ec', '{grows}'], volumes = [{{ {volume} }}]");
    describe(
        &temblor,
        &format!("setup = [{{ {in_image} }}]\ntest = [{{ name = 'a', {in_image} }}, {{ name = 'b', {on_host} }}]"),
    );
    temblor.run_in_time(&format!("{QUIET} {flags}"), 0);
    assert_eq!(temblor.read("results/latest/nodes/client1.test-b.log"), "n\n");
}

fn voidstar() {
    let temblor = described(&format!("{READY}\nantithesis = true"));
    temblor.write("library.c", "void fuzz_flush(void) {}");
    let main = "#include <dlfcn.h>\nvoid fuzz_flush(void);\n\
        int main(void) { fuzz_flush(); return dlopen(\"/usr/lib/libvoidstar.so\", RTLD_NOW) != 0; }";
    temblor.write("main.c", main);
    temblor.shell("cc -shared -fPIC -o libvoidstar.so library.c && cc -o linked main.c -L. -lvoidstar -ldl").expect(0);
    let assertion = json!({ "antithesis_assert": { "hit": true, "must_hit": true, "assert_type": "always", "display_type": "Always",
        "message": "it is heard", "id": "it is heard", "condition": false, "location": {}, "details": {} } });
    let script = format!(
        "/linked; [ ! -e /usr/lib/libvoidstar.so ]; echo '{assertion}' >$ANTITHESIS_SDK_LOCAL_OUTPUT; echo >/dev/up; {IDLE}"
    );
    let files = "--copy linked=/linked --copy libvoidstar.so=/usr/lib/libvoidstar.so";
    build(&temblor, "d.tar", &json!({ "Cmd": ["sh", "-ec", script] }), files);
    assert_says(&temblor.run_in_time(QUIET, 1), "it is heard");
}

fn refusals() {
    let temblor = running(IDLE, "");
    let test = |keys: &str| format!("test = [{{ name = 't', command = ['true'], volumes = [{{ {keys} }}] }}]");
    for (lines, words) in [
        ("process = [{ name = 'd', command = ['true'], init = true }]", "`init` requires `image`"),
        (&daemon("tmpfs = ['tmp']"), "is not a valid path in an image"),
        (&daemon("tmpfs = ['/tmp:size=1m']"), "no mount options"),
        (&test("node = 'n2', variable = 'V'"), "unknown server n2"),
        (&test("node = 'n1', from = '../n2', variable = 'V'"), "without .. or placeholders"),
        (&test("node = 'n1', from = '/etc', variable = 'V'"), "/etc is not in any volume of n1"),
        (&test("node = 'n1', path = '/data'"), "in an environment variable"),
    ] {
        assert_refuses(&temblor, lines, words);
    }
}
