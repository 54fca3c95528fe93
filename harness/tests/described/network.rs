//! What a machine finds on its network: servers' ports on localhost, DNS and a default route.

use super::{assert_says, describe, trial};
use crate::command::Temblor;
use crate::runner::{Need, Trial};

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("localhost_behaves_as_the_link_and_the_gateway_answers_only_dns", behaves_as_the_link),
        trial("localhost_with_wrong_entries_is_refused", refusals),
        trial("localhost_that_is_shared_has_every_fault_between_its_servers", shared).and([Need::Ipv6]),
        trial("localhost_that_is_shared_is_the_hint_for_a_refused_peer", hint),
    ]
}

fn server() -> Temblor {
    let temblor = Temblor::new();
    temblor.write("network.py", include_str!("network.py"));
    temblor.write(
        "store.toml",
        "format = 1\nabout = ''\nnodes = 1\nmodel.settle = '200ms'\nready = ['test', '-e', '/tmp/up']\n\
         process = [{ name = 'd', command = ['python3', '{here}/network.py', 'serve'] }]\ntest = [{ name = 't', command = ['true'] }]",
    );
    temblor
}

fn behaves_as_the_link() {
    let temblor = server();
    let ports = "7000, { port = 17000, node = 'n1', to = 7000 }, { port = 17000, to = 53, protocol = 'udp' }";
    describe(&temblor, &format!("variant.published.localhost = [{ports}]"));
    temblor.run_in_time("up store.toml --variant published --plain -- python3 network.py check", 0);
}

fn shared() {
    let temblor = Temblor::new();
    temblor.write("peer.py", include_str!("shared_localhost.py"));
    temblor.write(
        "store.toml",
        "format = 1\nabout = ''\nlocalhost = 'shared'\nmodel.settle = '200ms'\nready = ['test', '-e', '/tmp/up']\n\
         process = [{ name = 'd', command = ['python3', '{here}/peer.py', 'serve', '{name}'] }]\n\
         test = [{ name = 't', command = ['true'] }]",
    );
    temblor.run_in_time("up store.toml --plain -- python3 peer.py check", 0);
}

fn hint() {
    let temblor = server();
    let hint = "set `localhost = \"shared\"`";
    describe(&temblor, "localhost = [7000]\ntest = [{ name = 't', command = ['sh', '-c', 'echo refused; false'] }]");
    assert_says(&temblor.run("run store.toml --nemesis none").expect(4), hint);

    describe(
        &temblor,
        "localhost = []\nprocess = [{ name = 'd', command = ['bash', '-c', ': </dev/tcp/127.0.0.1/7001'] }]",
    );
    assert_says(&temblor.run("run store.toml --nemesis none").expect(4), hint);
}

fn refusals() {
    let temblor = server();
    for (entries, words) in [
        ("0", "0 is not a valid port"),
        ("{ port = 1, to = 70000 }", "70000 is not a valid port"),
        ("'80:80'", "a port, or a table"),
        ("80, { port = 80, to = 81 }", "port 80 twice"),
        ("{ port = 80, node = 'client1' }", "unknown server client1"),
    ] {
        describe(&temblor, &format!("localhost = [{entries}]"));
        assert_says(&temblor.run("run store.toml").expect(2), words);
    }
}
