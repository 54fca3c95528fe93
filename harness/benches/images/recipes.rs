//! The images of the benchmark, which `tests/images/build.py` makes from programs of this host.
//!
//! PostgreSQL and Redis have the users, volumes, working directories and stop signals of their official images.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::{HERE, SCRATCH};

const BUILDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/images/build.py");
/// conda-forge has no later etcd, so Debian's is the new one.
const OLD_ETCD: &str = "3.4.16";
const JARS: &str = "zookeeper zookeeper-jute slf4j-api slf4j-simple metrics-core snappy-java commons-io netty-buffer \
                    netty-common netty-handler netty-transport netty-transport-native-epoll";

/// What an image is made of.
pub(crate) struct Recipe {
    name: &'static str,
    /// The command that installs what it needs.
    install: String,
    /// The arguments of the builder.
    words: Vec<String>,
}

impl Recipe {
    /// Builds it as `docker save` would write it, unless that has been done.
    pub(crate) fn archive(&self, scratch: &Path) -> Result<PathBuf> {
        self.build("none", scratch.join(format!("{}.tar", self.name)))
    }

    /// Builds it as an OCI layout, unless that has been done.
    pub(crate) fn layout(&self, compression: &str, scratch: &Path) -> Result<PathBuf> {
        self.build(compression, scratch.join(format!("{}-{compression}", self.name)))
    }

    fn new(name: &'static str, packages: &str, config: Value) -> Recipe {
        let install = format!("apt-get install {packages}");
        Recipe { name, install, words: vec![format!("--config={config}")] }
    }

    /// Adds a flag of the builder for each value.
    fn with(mut self, flag: &str, values: impl IntoIterator<Item = impl AsRef<str>>) -> Recipe {
        self.words.extend(values.into_iter().map(|value| format!("--{flag}={}", value.as_ref())));
        self
    }

    /// Adds its entrypoint from this folder, the programs that every entrypoint needs, and these.
    fn with_entrypoint(self, programs: &str) -> Recipe {
        let entrypoint = format!("{HERE}/{}-entrypoint.sh=/usr/local/bin/entrypoint", self.name);
        self.with("program", [&entrypoint, "/bin/sh", "/usr/bin/env", "id", "chown"])
            .with("program", programs.split_whitespace())
    }

    fn build(&self, compression: &str, out: PathBuf) -> Result<PathBuf> {
        if !out.exists() {
            let output = Command::new(BUILDER).arg(&out).args(&self.words).args(["--compress", compression]).output();
            let output = output.context("failed to start build.py, which needs Python 3.11")?;
            let said = String::from_utf8_lossy(&output.stderr);
            ensure!(output.status.success(), "{}; try `{}`", said.trim(), self.install);
        }
        Ok(out)
    }
}

/// The newest PostgreSQL of the host, with its extensions and its compiler.
pub(crate) fn postgresql() -> Result<Recipe> {
    let packages = "postgresql gosu libnss-wrapper xz-utils zstd";
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let major = versions.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok()).max();
    let major = major.with_context(|| format!("PostgreSQL is not installed; try `apt-get install {packages}`"))?;
    let (programs, shared) = (format!("/usr/lib/postgresql/{major}"), format!("/usr/share/postgresql/{major}"));
    // The official image changes the sample too, so that a new database listens on the network.
    let sample = Path::new(SCRATCH).join("postgresql.conf.sample");
    let settings = fs::read_to_string(format!("{shared}/postgresql.conf.sample"));
    let settings = settings.with_context(|| format!("{shared} is incomplete; try `apt-get install {packages}`"))?;
    fs::write(&sample, settings + "listen_addresses = '*'\n")?;
    let wrapper = format!("/usr/lib/{}-linux-gnu/libnss_wrapper.so", std::env::consts::ARCH);
    let config = json!({
        "Entrypoint": ["entrypoint"],
        "Cmd": ["postgres"],
        "Env": [
            format!("PATH=/usr/local/bin:/usr/bin:/bin:{programs}/bin"),
            format!("PG_MAJOR={major}"),
            "PGDATA=/var/lib/postgresql/data",
            "LANG=C.utf8",
        ],
        "Volumes": {"/var/lib/postgresql/data": {}},
        "StopSignal": "SIGINT",
    });
    Ok(Recipe::new("postgresql", packages, config)
        .with_entrypoint("bash gosu cat chmod find getent locale ls mkdir mktemp mountpoint rm gzip xz zstd")
        // For `start.toml`, by which the unpacking of this image is measured.
        .with("program", ["mkfifo", "sleep"])
        .with("copy", [&programs, &shared, &wrapper, "/usr/share/zoneinfo", "/usr/lib/locale/C.utf8"])
        .with("copy", [format!("{}={shared}/postgresql.conf.sample", sample.display())])
        .with("account", ["postgres:999:999"])
        .with("folder", ["/tmp", "/docker-entrypoint-initdb.d", "/var/run/postgresql=999:999"])
        .with("folder", ["/var/lib/postgresql=999:999", "/var/lib/postgresql/data=999:999"]))
}

/// Redis, which is also Sentinel.
pub(crate) fn redis() -> Result<Recipe> {
    let config =
        json!({"Entrypoint": ["entrypoint"], "Cmd": ["redis-server"], "Volumes": {"/data": {}}, "WorkingDir": "/data"});
    Ok(Recipe::new("redis", "redis-server", config)
        .with_entrypoint("bash setpriv basename chmod dirname find grep test redis-server redis-cli")
        .with("account", ["redis:999:999"])
        .with("folder", ["/tmp", "/data=999:999"]))
}

/// ZooKeeper with the host's default JVM.
pub(crate) fn zookeeper() -> Result<Recipe> {
    let java = fs::canonicalize("/usr/bin/java").context("Java is not installed; try `apt-get install zookeeper`")?;
    let home = java.ancestors().nth(2).context("java is in no folder bin")?.display();
    let config = json!({
        "Entrypoint": ["entrypoint"],
        "Cmd": [
            "java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", "/opt/zookeeper/*",
            "org.apache.zookeeper.server.quorum.QuorumPeerMain", "/conf/zoo.cfg",
        ],
        "Env": ["PATH=/opt/java/bin:/usr/local/bin:/usr/bin:/bin"],
        "Volumes": {"/data": {}, "/datalog": {}},
    });
    Ok(Recipe::new("zookeeper", "zookeeper gosu", config)
        .with_entrypoint("gosu")
        .with("copy", ["bin/java", "conf", "lib"].map(|part| format!("{home}/{part}=/opt/java/{part}")))
        .with("copy", JARS.split_whitespace().map(|jar| format!("/usr/share/java/{jar}.jar=/opt/zookeeper/{jar}.jar")))
        .with("account", ["zookeeper:1000:1000"])
        .with("folder", ["/tmp", "/conf=1000:1000", "/data=1000:1000", "/datalog=1000:1000"]))
}

/// conda-forge's etcd, in the place where the benchmark `clusters` installs it.
pub(crate) fn old_etcd() -> Result<Recipe> {
    let prefix = format!("{}/clusters/etcd-{OLD_ETCD}", env!("CARGO_TARGET_TMPDIR"));
    let install = format!("micromamba create -y -c conda-forge etcd={OLD_ETCD} -p {prefix}");
    Ok(Recipe { install, ..etcd("old-etcd", &format!("{prefix}/bin/etcd")) })
}

/// Debian's etcd.
pub(crate) fn new_etcd() -> Result<Recipe> {
    Ok(etcd("new-etcd", "/usr/bin/etcd"))
}

/// An image with nothing but etcd, not even a shell or a user.
fn etcd(name: &'static str, program: &str) -> Recipe {
    Recipe::new(name, "etcd-server", json!({"Cmd": ["/usr/local/bin/etcd"]})).with("program", [program])
}

/// The programs of `start.toml`, and a volume as most images have one.
pub(crate) fn idle() -> Result<Recipe> {
    Ok(Recipe::new("start", "coreutils", json!({"Volumes": {"/data": {}}}))
        .with("program", ["/bin/sh", "mkfifo", "sleep"])
        .with("folder", ["/data"]))
}
