//! Images by reference: from a registry on loopback with the real skopeo, and from stand-ins for the engines.

use serde_json::json;

use super::{HERE, IDLE, QUIET, assert_says, build, described, trial};
use crate::command::Temblor;
use crate::runner::Trial;

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("skopeo fetches a reference once for many runs", &["skopeo"], registry),
        trial("the engines are tried in turn, and pull only what they lack", &["unshare"], engines),
    ]
}

/// Puts scripts in place of these tools. Each notes its calls.
fn stand_ins(temblor: &Temblor, tools: &[(&str, &str)]) {
    for (tool, script) in tools {
        temblor.write(tool, format!("#!/bin/sh\necho {tool} $1 >>{}\n{script}\n", temblor.file("calls").display()));
        temblor.shell(&format!("chmod +x {tool}")).expect(0);
    }
}

fn registry() {
    let temblor = described("");
    build(&temblor, "layout", &json!({ "Cmd": ["sh", "-c", IDLE] }), "--compress gzip");
    stand_ins(&temblor, &[("docker", "exit 1"), ("podman", "exit 1")]);
    let ended = temblor.shell(&format!(
        "{HERE}/registry.py layout >requests 2>&1 & trap 'kill $!' EXIT; until [ -s requests ]; do sleep 0.05; done
         image=127.0.0.1:$(head -1 requests)/store
         temblor {QUIET} --bin $image:1 --runs 3; grep -c manifests requests; temblor {QUIET} --bin $image:1
         temblor {QUIET} --bin $image:2; echo code $?"
    ));
    assert_eq!(ended.err.matches("fetching 127.0.0.1:").count(), 1, "{}", ended.err);
    // One request to inspect it, and one to copy it.
    assert!(ended.out.lines().any(|line| line == "2"), "{}", ended.out);
    ["OK: every", "no tool could fetch it", "code 2"].iter().for_each(|words| assert_says(&ended, words));
}

fn engines() {
    let temblor = described("process = [{ name = 'd', image = 'store' }]");
    build(&temblor, "d.tar", &json!({ "Cmd": ["sh", "-c", IDLE] }), "");
    let engine = "case $1 in pull) touch pulled;; save) [ $2 = store:latest ] && cat ${0%/*}/d.tar;; \
        image) [ -e pulled ] && echo \"[$(tar -xOf d.tar $(tar -xOf d.tar manifest.json | grep -o 'blobs[^\"]*' | head -1))]\";; esac";
    stand_ins(&temblor, &[("docker", "echo no engine >&2; exit 1"), ("podman", engine), ("skopeo", "exit 3")]);
    let calls = || {
        let ended = temblor.shell(&format!("rm -f calls; temblor {QUIET}"));
        (temblor.read("calls").replace("docker image\ndocker version\n", "").replace('\n', ", "), ended)
    };
    let (first, ended) = calls();
    assert_eq!(first, "podman image, podman version, podman pull, podman image, podman save, ");
    assert_says(&ended.expect(0), "pulling store with podman");
    assert_eq!(calls().0, "podman image, ");
    // For an ordinary user, the engine has to run outside of the run's namespace.
    stand_ins(&temblor, &[("docker", "readlink /proc/self/ns/pid >&2; exit 1"), ("podman", "exit 1")]);
    let ended =
        temblor.shell(&format!("readlink /proc/self/ns/pid; unshare --map-user=1000 --map-group=1000 temblor {QUIET}"));
    assert_says(&ended, &format!("docker: {}", ended.out.trim()));
    stand_ins(&temblor, &[("docker", "echo no engine >&2; exit 1")]);
    let ended = calls().1.expect(2);
    ["docker: no engine", "skopeo: it exited with code 3", "docker save -o"]
        .iter()
        .for_each(|words| assert_says(&ended, words));
}
