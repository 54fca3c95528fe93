//! Descriptions with variants, roles and mistakes.

use super::Description;
use crate::systems::daemons::bundled;

const TOY: &str = "format = 1\nabout = 'a toy'\n\n[[process]]\nname = 'd'\ncommand = ['d', '-v']\n\n\
    [adapter]\ncommand = ['a']\nasks = ['echo']\n\n[promises]\necho = ['echoes-exact']\n\n\
    [variant.loud]\nprocess = [{ name = 'd', command = ['-vv'] }]\nadapter.ready = '5s'\n";

#[test]
fn a_variant_adds_to_commands_and_replaces_the_rest() {
    let loud = Description::parse(TOY, Some("loud")).unwrap();
    assert_eq!(loud.process[0].command, ["d", "-v", "-vv"]);
    assert_eq!((loud.adapter.ready, loud.adapter.command.as_slice()), (5_000_000, ["a".to_owned()].as_slice()));
    assert_eq!(Description::parse(TOY, None).unwrap().process[0].command, ["d", "-v"]);
    let unknown = Description::parse(TOY, Some("quiet")).unwrap_err();
    assert_eq!(unknown.message, "unknown variant quiet (loud)");
}

#[test]
fn a_mistake_is_shown_where_it_stands() {
    for (old, new, line, words) in [
        ("format = 1", "format = 2", 1, "format 2"),
        ("about", "abuot", 2, "unknown field `abuot`"),
        ("['echo']", "['ecco']", 10, "unknown workload ecco"),
        ("['echoes-exact']", "['echoes']", 13, "unknown property `echoes`"),
        ("['d', '-v']", "['./d', '-v']", 6, "./d is a relative path"),
        ("['d', '-v']", "['d', '${nme} {nobody} {adress}']", 6, "placeholder {adress}; did you mean {address}?"),
    ] {
        let text = TOY.replacen(old, new, 1);
        let shown = Description::parse(&text, None).unwrap_err().show("toy.toml", &text);
        assert!(shown.starts_with(&format!("toy.toml, line {line}:")) && shown.contains(words), "{shown}");
    }
}

#[test]
fn what_is_bundled_can_be_read_with_all_its_variants() {
    for (name, text) in bundled() {
        let plain = Description::parse(text, None).unwrap_or_else(|mistake| panic!("{}", mistake.show(name, text)));
        for (variant, _) in &plain.listed_variants() {
            Description::parse(text, Some(variant)).unwrap_or_else(|mistake| panic!("{}", mistake.show(name, text)));
        }
    }
}

const ROLES: &str = "format = 1\nabout = 'tiers'\npromises.echo = ['echoes-exact']\n\
    [role.s3]\nnodes = 2\neach.urls = 'http://{name}'\nprocess = [{ name = 'store', command = ['store'] }]\n\
    [role.web]\nafter = 's3'\nprocess = [{ name = 'web', command = ['web', '{s3.urls}'] }]\n\
    file = [{ path = 'key', mode = '600' }]\n\
    [role.client]\nadapter = { command = ['a'], asks = ['echo'] }\n\
    [[setup]]\non = 'web.all'\ncommand = ['migrate']\n\
    [variant.big]\nrole.web.nodes = 4\nrole.web.process = [{ name = 'web', command = ['-v'] }]\n";

#[test]
fn the_servers_that_start_last_are_the_main_role_and_a_variant_changes_it() {
    let big = Description::parse(ROLES, Some("big")).unwrap();
    assert_eq!((&*big.roles[0].name, big.roles[0].nodes), ("web", Some(4)));
    assert_eq!(big.node_names(2), ["s3-1", "s3-2", "web1", "web2", "client1"]);
    assert_eq!(big.processes_of(&big.roles[0]).next().unwrap().1.command, ["web", "{s3.urls}", "-v"]);
    let layout =
        big.layout(&temblor_workloads::plan::Plan { nodes: big.node_names(2), ..Default::default() }, &[], &[]);
    assert_eq!(Vec::from_iter(layout.setup.iter().map(|step| step.node)), [2, 3]);
}

#[test]
fn a_mistake_in_a_role_gets_its_line_and_a_suggestion() {
    for (old, new, line, words) in [
        ("nodes = 2", "node = 2", 5, "did you mean `nodes`?"),
        ("nodes = 2", "replicas = 2", 5, "did you mean `nodes`?"),
        ("nodes = 2", "nodes = 0", 5, "1 to 100 nodes"),
        ("after = 's3'", "after = 's2'", 9, "unknown role s2; did you mean s3?"),
        ("after = 's3'", "after = ['s3', 'web']", 9, "form a cycle"),
        ("after = 's3'", "after = 3", 9, "a role name"),
        ("{s3.urls}", "{s3.url}", 10, "did you mean {s3.urls}?"),
        ("{s3.urls}", "{s3.addresses}", 10, "`each.addresses"),
        ("{s3.urls}", "{urls}", 10, "did you mean {s3.urls}?"),
        ("['store']", "'store -v'", 7, "one string per argument"),
        ("{s3.urls}", "{s3s.urls}", 10, "did you mean {s3.urls}?"),
        ("{s3.urls}", "{web1.address}", 10, "did you mean {web.first.address}?"),
        ("nodes = 2", "nodes = '2'", 5, "a whole number; remove the quotes"),
        ("nodes = 2", "faulty = 1", 5, "\"minority\""),
        ("nodes = 2", "ready = '30s'", 5, "`adapter.ready`"),
        ("nodes = 2", "ready = ['ping -c1']", 5, "each argument as a separate string"),
        ("[[setup]]", "[[role.web.setup]]", 14, "[[setup]] at the top level"),
        ("[[setup]]", "[[role.webs.process]]\nname = 'w'\ncommand = ['w']\n[[setup]]", 14, "did you mean web?"),
        ("['store'] }", "['store'] }, { name = 'store', command = ['b'] }", 7, "two processes named store"),
        ("'web', command = ['-v']", "'wev', command = ['-v']", 19, "only to store in role.s3 and web in role.web"),
        ("['store']", "[]", 7, "a command is empty"),
        ("'600'", "600", 11, "an octal string"),
        ("[role.client]", "[role.first]", 12, "not a valid role name"),
        ("[role.client]\n", "[role.client]\nready = ['true']\n", 13, "remove `ready`"),
        ("adapter = { command = ['a'], asks = ['echo'] }", "nodes = 1", 12, "nothing would run on client"),
        ("'web.all'", "'wab.all'", 15, "did you mean web?"),
        ("'web.all'", "'web.each'", 15, "not first, others or all"),
        ("['migrate']", "['./migrate']", 16, "relative path"),
        ("about = 'tiers'", "about = 'tiers'\nnodes = 3", 3, "move it into a role"),
        ("role.web.nodes", "role.web.nods", 18, "variant big: unknown field `nods`; did you mean `nodes`?"),
    ] {
        let text = ROLES.replacen(old, new, 1);
        let shown = Description::parse(&text, Some("big")).unwrap_err().show("a.toml", &text);
        assert!(shown.starts_with(&format!("a.toml, line {line}:")) && shown.contains(words), "{new}: {shown}");
    }
}
