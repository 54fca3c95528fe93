//! The configuration of an image: its layers, how it starts, and as whom.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::{Image, is_plain};
use crate::host::files::{RECORD_MAX, read_text};
use crate::host::text::hex;

/// This processor, as images name it.
pub(super) const ARCHITECTURE: &str = match std::env::consts::ARCH.as_bytes() {
    b"x86_64" => "amd64",
    b"aarch64" => "arm64",
    _ => std::env::consts::ARCH,
};
/// What Docker gives an image without a `PATH`.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The most layers. Docker allows 125.
const LAYERS_MAX: usize = 256;
/// Changes when the same layers are unpacked to other files, so that the cache does not offer the old ones.
const UNPACK_VERSION: &str = "2";
/// The user of an image that has only root.
const UNPRIVILEGED_ID: u32 = 1_000;

/// The settings of an image that have an effect here.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Config {
    /// The SHA-256 of each layer without compression, in hexadecimal.
    pub layers: Vec<String>,
    pub entrypoint: Vec<String>,
    pub command: Vec<String>,
    /// The environment, which always has a `PATH`.
    pub environment: BTreeMap<String, String>,
    pub user: String,
    pub folder: String,
    pub volumes: BTreeSet<String>,
    pub stop_signal: String,
    /// The health check. It is no part of the digest, which stored runs have.
    #[serde(skip)]
    pub health: super::health::Health,
}

/// The settings as an image stores them. Each key may be null.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct RawConfig {
    entrypoint: Option<Vec<String>>,
    cmd: Option<Vec<String>>,
    env: Option<Vec<String>>,
    user: Option<String>,
    working_dir: Option<String>,
    volumes: Option<BTreeMap<String, Value>>,
    stop_signal: Option<String>,
}

/// The only user of a container.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Account {
    pub uid: u32,
    pub gid: u32,
    pub home: String,
}

impl Config {
    /// Reads the JSON of an image's configuration, or of `docker image inspect`.
    pub(super) fn of(json: &Value) -> Result<Self> {
        // The two formats spell their keys differently.
        let key = |names: [&str; 2]| names.iter().find_map(|name| json.get(name)).unwrap_or(&Value::Null);
        let platform =
            [key(["os", "Os"]), key(["architecture", "Architecture"])].map(|value| value.as_str().unwrap_or(""));
        ensure!(
            platform.iter().zip(["linux", ARCHITECTURE]).all(|(theirs, ours)| theirs.is_empty() || *theirs == ours),
            "it is for {}, but this host is linux/{ARCHITECTURE}",
            platform.join("/")
        );

        let layers = json["rootfs"]["diff_ids"].as_array().or(json["RootFS"]["Layers"].as_array());
        let layers = layers.context("its configuration lists no layers")?;
        ensure!(layers.len() <= LAYERS_MAX, "it has {} layers; the limit is {LAYERS_MAX}", layers.len());

        let raw = Option::<RawConfig>::deserialize(key(["config", "Config"])).context("its configuration")?;
        let RawConfig { entrypoint, cmd, env, user, working_dir, volumes, stop_signal } = raw.unwrap_or_default();
        let variables = env.iter().flatten().filter_map(|pair| pair.split_once('='));
        let variables = [("PATH", PATH)].into_iter().chain(variables);

        let volumes = volumes.into_iter().flatten().map(|(path, _)| format!("/{}", path.trim_matches('/')));
        let volumes = BTreeSet::from_iter(volumes);
        if let Some(path) = volumes.iter().find(|path| !is_plain(path)) {
            bail!("its volume {path} is not a directory inside the image");
        }

        Ok(Self {
            layers: layers.iter().map(|digest| hexadecimal(digest).map(str::to_owned)).collect::<Result<_>>()?,
            entrypoint: entrypoint.unwrap_or_default(),
            command: cmd.unwrap_or_default(),
            environment: variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            user: user.unwrap_or_default(),
            folder: format!("/{}", working_dir.unwrap_or_default().trim_start_matches('/')),
            volumes,
            stop_signal: stop_signal.unwrap_or_default(),
            health: super::health::Health::of(key(["config", "Config"])),
        })
    }

    /// A hash that identifies the image's files.
    pub(super) fn key(&self) -> String {
        hex(&Sha256::digest(self.layers.concat() + UNPACK_VERSION))[..32].to_owned()
    }

    /// A digest that identifies the image's files and all these settings.
    pub(crate) fn digest(&self) -> String {
        format!("sha256:{}", hex(&Sha256::digest(serde_json::to_vec(self).expect("it is plain data"))))
    }
}

/// The digits of a digest. They become a part of paths, so nothing else may pass.
pub(super) fn hexadecimal(digest: &Value) -> Result<&str> {
    let digits = digest.as_str().and_then(|digest| digest.strip_prefix("sha256:"));
    digits.filter(|digits| is_sha256(digits)).with_context(|| format!("{digest} is not a SHA-256 digest"))
}

pub(super) fn is_sha256(digits: &str) -> bool {
    digits.len() == 64 && digits.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
}

/// The signal that is written `SIGINT`, `INT` or `2`.
pub(crate) fn stop_signal(text: &str) -> Option<Signal> {
    let name = format!("SIG{}", text.to_uppercase().trim_start_matches("SIG"));
    text.parse::<i32>().map_or(name.parse(), Signal::try_from).ok()
}

impl Image {
    /// The account as which a container runs: the `requested` one, or else the image's. If the image's is root, the
    /// owner of one of the data paths replaces it, or else a new user.
    pub(crate) fn account<'a>(
        &self,
        requested: Option<&str>,
        data_paths: impl Iterator<Item = &'a String>,
    ) -> Result<Account> {
        let spec = requested.unwrap_or(&self.config.user);
        let (mut user, mut group) = spec.split_once(':').unwrap_or((spec, ""));
        // The user that replaces root gets root's home.
        let home = self.account_fields("/etc/passwd", if user.is_empty() { "0" } else { user }).into_iter().nth(5);

        // Replace root, unless the user has asked for it.
        let ids: [String; 2];
        if requested.is_none() && matches!(user, "" | "0" | "root") {
            let owner = data_paths.filter_map(|path| self.find(path)).find_map(|folder| self.entry.owner(&folder));
            ids = owner.unwrap_or([UNPRIVILEGED_ID; 2]).map(|id| id.to_string());
            (user, group) = (&ids[0], &ids[1]);
        }

        // Resolve the user and the group. Each is a number, or a name in the image's files.
        let parse_id = |text: &str| text.parse::<u32>().ok().filter(|id| *id < u32::MAX);
        let passwd = self.account_fields("/etc/passwd", user);
        let uid = parse_id(user).or_else(|| parse_id(passwd.get(2)?)).or((user == "root").then_some(0));
        let gid = match group {
            "" => Some(passwd.get(3).and_then(|gid| parse_id(gid)).unwrap_or(0)),
            _ => parse_id(group)
                .or_else(|| parse_id(self.account_fields("/etc/group", group).get(2)?))
                .or((group == "root").then_some(0)),
        };

        Ok(Account {
            uid: uid.with_context(|| format!("the image {} has no user {user}", self.name))?,
            gid: gid.with_context(|| format!("the image {} has no group {group}", self.name))?,
            home: home.filter(|home| !home.is_empty()).unwrap_or_else(|| "/".to_owned()),
        })
    }

    /// The fields of the line with this name or id in `/etc/passwd` or `/etc/group`; empty if there is none. The id is
    /// field 2. In `/etc/passwd`, the group is field 3 and the home field 5.
    fn account_fields(&self, file: &str, key: &str) -> Vec<String> {
        let text = self.find(file).and_then(|file| read_text(&file, RECORD_MAX).ok()).unwrap_or_default();
        let mut rows = text.lines().map(|line| Vec::from_iter(line.split(':').map(str::to_owned)));
        rows.find(|row| row[0] == key || row.get(2).is_some_and(|id| id == key)).unwrap_or_default()
    }
}
