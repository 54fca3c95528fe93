//! Every complete description in the manual starts. Transcripts and `described/own.rs` run those of their own pages.

pub(crate) mod transcripts;

use std::fs;

use crate::command::Temblor;
use crate::runner::Need;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const QUIET: &str = "--nemesis none --time-limit 2s --seed 1";

/// The first code block of a page that begins with this text.
fn block(page: &str, beginning: &str) -> String {
    let text = fs::read_to_string(format!("{ROOT}/docs/{page}")).unwrap();
    let mut blocks = text.split("```").skip(1).step_by(2).filter_map(|block| Some(block.split_once('\n')?.1));
    blocks.find(|block| block.starts_with(beginning)).unwrap().to_owned()
}

#[apply(trial!)]
fn no_page_has_a_description_without_a_test() {
    for page in crate::readme::pages() {
        let tested =
            ["adapters.md", "images.md", "order-and-leaders.md", "own-workloads.md", "systems.md", "tutorial.md"];
        let count = fs::read_to_string(&page).unwrap().matches("\nformat = 1").count();
        assert_eq!(count, usize::from(tested.iter().any(|name| page.ends_with(name))), "{page:?}");
    }
}

#[apply(trial!)]
#[needs(Need::Program("redis-server"), Need::Module("redis"), Need::Machines)]
fn the_description_with_a_client_library_runs() {
    let temblor = Temblor::new();
    temblor.run("new system redis -- redis-server").expect(0);
    // In place of `pip install`, which needs the network.
    let venv = "python3 -m venv --without-pip redis-test/.venv && cd redis-test/.venv/lib/*/site-packages \
                && python3 -c 'import redis; print(redis.__path__[0] + \"/..\")' | xargs -I{} sh -c 'cp -r {}/redis {}/redis-* .; cp -r {}/async_timeout . || true'";
    temblor.shell(venv).expect(0);
    temblor.write("redis-test/redis.toml", block("adapters.md", "format = 1"));
    temblor.write("redis-test/redis-adapter.py", block("adapters.md", "#!/usr/bin/env python3\nimport os"));
    temblor.run_in_time(&format!("run redis-test/redis.toml {QUIET}"), 0);
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn the_description_with_only_logs_runs() {
    let temblor = Temblor::new();
    fs::copy(format!("{ROOT}/tests/order/chat.py"), temblor.file("chat")).unwrap();
    temblor.write("chat.toml", block("order-and-leaders.md", "format = 1"));
    temblor.run_in_time(&format!("run chat.toml {QUIET}"), 0);
}

/// What the official image does at its first start, in short.
const ENTRYPOINT: &str = "initdb -N -A $POSTGRES_HOST_AUTH_METHOD && echo 'host all all all trust' >>$PGDATA/pg_hba.conf \
    && postgres --single postgres </docker-entrypoint-initdb.d/t.sql && exec postgres -h '*' -k ''";

#[apply(trial!)]
#[needs(Need::Program("/usr/bin/pg_ctlcluster"), Need::Program("initdb"), Need::PYTHON, Need::Machines)]
fn the_description_with_images_runs() {
    let temblor = Temblor::new();
    let installed = fs::read_dir("/usr/lib/postgresql").unwrap().flatten().map(|version| version.path());
    let lib = installed.filter(|path| path.join("bin/initdb").exists()).max().unwrap().display().to_string();
    let programs = |names: &str| {
        String::from_iter(names.split(' ').map(|name| format!(" --program {lib}/bin/{name}={lib}/bin/{name}")))
    };
    let environment = [format!("PATH={lib}/bin:/usr/bin:/bin"), "PGDATA=/data/db".to_owned()];
    let server = serde_json::json!({ "Cmd": ["sh", "-c", ENTRYPOINT], "Env": environment, "User": "postgres", "Volumes": { "/data": {} } });
    let files = format!(
        "--copy {} --copy {lib}/lib/plpgsql.so --copy {lib}/lib/dict_snowball.so --copy /usr/share/zoneinfo/Etc",
        lib.replace("/lib/", "/share/")
    );
    let more =
        format!("{} {files} --account postgres:999:999 --folder /data=999:999", programs("initdb postgres pg_isready"));
    crate::images::build(&temblor, "postgres.tar", &server, &more);
    let suite = serde_json::json!({ "Cmd": ["psql", "-U", "postgres", "-c", "select * from t"], "Env": environment });
    crate::images::build(&temblor, "suite.tar", &suite, &programs("psql"));
    temblor.shell("mkdir schema && echo 'create table t ();' >schema/t.sql").expect(0);
    temblor.write("db.toml", block("images.md", "format = 1").replace("postgres:18", "{here}/postgres.tar"));
    temblor.run_in_time(&format!("run db.toml {QUIET}"), 0);
}
