//! Volumes, binds, configs and secrets. Each becomes a data path on the node's disk, a copied file, or both.

use std::path::{Path, PathBuf};

use serde_json::Value;

use super::project::{Keys, Project, Service};
use super::remarks::{Level, Remarks};
use super::resolve::Resolved;
use super::sources::{COPIES, Found, Sources};
use super::texts::{Replacements, from_here, has_word, is_in, string, words_of};
use crate::host::sort::SortCold;

/// Words in the paths of what a daemon writes, and of what it only reads.
const WRITTEN: &str = "data datalog db lib log logs store storage wal pgdata mnesia bitnami export backup backups tmp";
const READ: &str = "etc conf config configs configuration script scripts cert certs secret secrets ssl tls initdb init keys bin src sql";

/// Something at a path of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Mount {
    pub target: String,
    pub source: Source,
    pub is_read_only: bool,
}

/// A volume of a daemon in the container of a job or the test.
#[derive(Clone, Debug)]
pub(super) struct Borrowed {
    /// The daemon's service, and its path there.
    pub owner: String,
    pub from: String,
    pub path: String,
}

/// Where the content of a mount comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// A volume, by a name that is the same in all services that share it.
    Volume(String),
    Host(PathBuf),
    /// A config or a secret, and its mode.
    Text(String, Option<String>),
    /// A folder below the copies, which the user has to fill.
    Unfilled(PathBuf),
    /// All mounts of another service. None is left once the file has been read.
    Service(String),
}

/// The `data` paths of a container, and its `file` entries as TOML values.
#[derive(Clone, Debug, Default)]
pub(super) struct Storage {
    pub data: Vec<String>,
    pub files: Vec<String>,
}

/// Translates the mounts of one service.
struct Mounter<'a> {
    service: &'a Service,
    replacements: &'a Replacements,
    sources: &'a mut Sources,
    remarks: &'a mut Remarks,
    storage: Storage,
}

/// Reads all keys that mount something.
pub(super) fn read(service: &mut Service, keys: &mut Keys, resolved: &Resolved) -> Result<(), String> {
    for mut volume in keys.take_each("volumes")? {
        let (kind, name): (String, String) = (volume.take("type")?, volume.take("source")?);
        let target = absolute("/", &volume.take::<String>("target")?);
        let (declared, options) = (&resolved.json["volumes"][&name], volume.take::<Value>("volume")?);
        let device = declared["driver_opts"]["device"].as_str();
        let device = device.filter(|_| declared["driver_opts"]["o"].as_str().is_some_and(|of| of.contains("bind")));
        let source = match (&*kind, device, options["subpath"].as_str()) {
            ("bind", ..) => Source::Host(name.into()),
            ("volume", Some(device), below) => Source::Host(Path::new(device).join(below.unwrap_or_default())),
            ("volume", ..) if name.is_empty() => Source::Volume(format!("{}{target}", service.name)),
            ("volume", _, below) => Source::Volume(below.map_or(name.clone(), |below| format!("{name}/{below}"))),
            ("tmpfs", ..) => {
                service.tmpfs.push(target);
                continue;
            }
            _ => {
                service
                    .remarks
                    .push((Level::Open, format!("the {kind} mount at {target} was not converted. Add it as a `file`")));
                continue;
            }
        };
        if declared["external"] == true {
            service.remarks.push((Level::Guessed, format!("the external volume at {target} starts empty")));
        }
        service.mounts.push(Mount { target, source, is_read_only: volume.take("read_only")? });
    }
    for entry in keys.take::<Vec<String>>("tmpfs")? {
        service.tmpfs.push(absolute("/", entry.split(':').next().unwrap_or_default()));
    }
    for entry in keys.take::<Vec<String>>("volumes_from")? {
        let source = Source::Service(entry.split(':').next().unwrap_or_default().to_owned());
        service.mounts.push(Mount { target: String::new(), source, is_read_only: entry.ends_with(":ro") });
    }
    read_files(service, keys, resolved)
}

/// Resolves `volumes_from`.
pub(super) fn inherit(services: &mut [Service]) {
    let all = services.to_vec();
    for service in services {
        let mut seen = vec![service.name.clone()];
        while let Some(at) = service.mounts.iter().position(|mount| matches!(mount.source, Source::Service(_))) {
            let Mount { source: Source::Service(name), is_read_only, .. } = service.mounts.remove(at) else { continue };
            let Some(giver) = all.iter().find(|other| other.name == name && !seen.contains(&name)) else {
                service.drop_key(&format!("volumes_from {name}"), "it does not refer to another service");
                continue;
            };
            seen.push(name);
            for mount in &giver.mounts {
                if mount.target.is_empty() || service.mounts.iter().all(|own| own.target != mount.target) {
                    service.mounts.push(Mount { is_read_only: is_read_only || mount.is_read_only, ..mount.clone() });
                }
            }
        }
    }
}

/// Makes the paths of the host comparable, and takes out those that belong to the host itself.
pub(super) fn locate(project: &mut Project, sources: &Sources) {
    for service in &mut project.services {
        for mut mount in std::mem::take(&mut service.mounts) {
            if let Source::Host(path) = &mut mount.source {
                *path = sources.located(path);
                let is_below = |folders: &str| folders.split(' ').any(|folder| path.starts_with(folder));
                if is_below(
                    "/etc/localtime /etc/timezone /usr/share/zoneinfo /etc/passwd /etc/group /dev/shm /dev/urandom",
                ) {
                    service.drop_key(&format!("the host's {}", path.display()), "the image's own is used");
                    continue;
                }
                if is_below("/dev /proc /sys /var/lib/docker") || path.extension().is_some_and(|kind| kind == "sock") {
                    service.refused.push(format!("volumes includes {}", path.display()));
                    continue;
                }
            }
            service.mounts.push(mount);
        }
    }
}

/// Translates the mounts of a service, and plans the copies.
pub(super) fn storage(
    service: &Service,
    replacements: &Replacements,
    sources: &mut Sources,
    remarks: &mut Remarks,
) -> Result<Storage, String> {
    let mut mounter = Mounter { service, replacements, sources, remarks, storage: Storage::default() };
    let mut mounts = Vec::from_iter(&service.mounts);
    // A folder has to be there before what is mounted in it.
    mounts.sort_cold_by_key(|mount| &mount.target);
    for mount in mounts {
        mounter.add(mount).map_err(|why| format!("services.{}, at {}: {why}", service.name, mount.target))?;
    }
    // The container of a job is in memory anyway, so it only needs the folder.
    for path in service.tmpfs.iter().filter(|path| !service.kind.is_node() && !is_in(path, "/tmp /run /dev/shm")) {
        mounter.text(&format!("{path}/.keep"), "", None);
    }
    Ok(mounter.storage)
}

impl Mount {
    /// Whether it is a folder that has nothing until a container writes to it.
    pub fn is_blank(&self, sources: &Sources) -> bool {
        match &self.source {
            Source::Volume(_) => true,
            Source::Host(path) if self.is_like_file(path) || has_word(&self.target, "script scripts initdb") => false,
            Source::Host(path) => sources.look(path) != Found::Something,
            _ => false,
        }
    }

    fn is_like_file(&self, source: &Path) -> bool {
        let has_ending =
            |path: &Path| path.extension().and_then(|of| of.to_str()).is_some_and(|of| !is_in(of, "d data etcd db"));
        has_ending(Path::new(&self.target)) || (has_ending(source) && !has_word(&self.target, WRITTEN))
    }

    /// Whether its container writes to it, by the last word of its path that says anything.
    pub fn is_written(&self) -> Option<bool> {
        let mut words = words_of(&self.target);
        // There `db` and the like are the names of programs.
        words.retain(|word| !self.target.starts_with("/etc/") || is_in(word, "etc data"));
        let last = words.iter().rev().find(|word| is_in(word, WRITTEN) || is_in(word, READ) || word.ends_with("data"));
        if self.is_read_only { Some(false) } else { last.map(|word| !is_in(word, READ)) }
    }
}

impl Source {
    /// Its name in the compose file.
    pub fn shown(&self) -> String {
        match self {
            Source::Host(path) if Sources::is_inside(path) => format!("./{}", path.display()),
            Source::Host(path) | Source::Unfilled(path) => path.display().to_string(),
            Source::Volume(name) | Source::Service(name) => format!("the volume {name}"),
            Source::Text(..) => "a text".to_owned(),
        }
    }

    /// Its place below the copies.
    pub fn place(&self) -> PathBuf {
        match self {
            Source::Host(path) if Sources::is_inside(path) => path.clone(),
            Source::Host(path) => Path::new("outside").join(path.file_name().unwrap_or_default()),
            Source::Volume(name) => {
                Path::new("volumes").join(name.replace(|c: char| !c.is_alphanumeric() && c != '_', "-"))
            }
            Source::Unfilled(path) => path.clone(),
            Source::Text(..) | Source::Service(_) => PathBuf::new(),
        }
    }
}

impl Mounter<'_> {
    fn add(&mut self, mount: &Mount) -> Result<(), String> {
        match &mount.source {
            Source::Volume(_) => self.data(&mount.target),
            Source::Host(path) => return self.bind(mount, path),
            Source::Text(text, mode) => self.text(&mount.target, text, mode.as_deref()),
            Source::Unfilled(path) => self.file(&mount.target, path),
            Source::Service(_) => {}
        }
        Ok(())
    }

    fn bind(&mut self, mount: &Mount, path: &Path) -> Result<(), String> {
        let (target, shown, is_inside) = (&mount.target, mount.source.shown(), Sources::is_inside(path));
        let found = self.sources.look(path);
        let is_folder = self.sources.is_folder(path) || (found == Found::Nothing && !mount.is_like_file(path));
        let is_written = if is_folder { mount.is_written() } else { Some(false) };
        let starts_empty = format!("{target} starts empty, and the host's directory is not used");
        match found {
            Found::Something if !is_inside && is_written != Some(true) => {
                return Err(format!(
                    "{shown} is outside the Compose file's directory, so it can't be copied. Move it inside, or save \
                     the output of `docker compose config --format json` in a common parent directory and pass that \
                     file to --from"
                ));
            }
            Found::Nothing if is_written == Some(false) => {
                let place = mount.source.place();
                self.remark(
                    Level::Open,
                    format!("{shown} was not found. Put it at {COPIES}/{} next to the description", place.display()),
                );
                self.file(target, &place);
            }
            Found::Something if is_inside => match self.sources.plan(path) {
                Ok(()) => self.copied(mount, path, is_written),
                // It is probably what an earlier `docker compose up` left.
                Err(why) if is_written == Some(true) => {
                    self.remark(Level::Guessed, format!("{starts_empty}: {why}"));
                    self.data(target);
                }
                Err(why) => return Err(why),
            },
            _ => {
                self.remark(Level::Guessed, starts_empty);
                self.data(target);
            }
        }
        Ok(())
    }

    fn copied(&mut self, mount: &Mount, path: &Path, is_written: Option<bool>) {
        let target = &mount.target;
        if is_written != Some(false) && self.service.kind.is_node() {
            self.remark(
                Level::Guessed,
                format!("{target} is on the node's disk, and starts as a copy of the host's directory"),
            );
            self.data(target);
        }
        let texts = self.sources.texts(path).filter(|(_, text, _)| self.replacements.apply_to(text));
        let texts = Vec::from_iter(texts.map(|(rest, text, mode)| (rest.display().to_string(), text, mode)));
        if texts.iter().all(|(rest, ..)| !rest.is_empty()) {
            self.file(target, path);
        }
        for (rest, text, mode) in texts {
            let place = absolute(target, &rest);
            self.remark(
                Level::Guessed,
                format!("{place} contains hard-coded addresses or paths, so it is inlined in the description"),
            );
            self.text(&place, &text, Some(&format!("{mode:o}")));
        }
    }

    fn data(&mut self, target: &str) {
        self.storage.data.push(target.to_owned());
    }

    fn file(&mut self, target: &str, place: &Path) {
        let source = from_here(&Path::new(COPIES).join(place));
        self.storage.files.push(format!("{{ path = {}, source = {source} }}", Replacements::default().text(target)));
    }

    fn text(&mut self, target: &str, text: &str, mode: Option<&str>) {
        let mode = mode.map(|mode| format!(", mode = {}", string(mode))).unwrap_or_default();
        let (path, text) = (Replacements::default().text(target), self.replacements.text(text));
        self.storage.files.push(format!("{{ path = {path}{mode}, text = {text} }}"));
    }

    fn remark(&mut self, level: Level, text: String) {
        self.remarks.add(level, &self.service.name, text);
    }
}

fn read_files(service: &mut Service, keys: &mut Keys, resolved: &Resolved) -> Result<(), String> {
    for (key, folder) in [("configs", "/"), ("secrets", "/run/secrets")] {
        for mut entry in keys.take_each(key)? {
            let name: String = entry.take("source")?;
            let target = absolute(folder, &entry.take::<Option<String>>("target")?.unwrap_or(name.clone()));
            let mode = match entry.take::<Value>("mode")? {
                Value::String(digits) => u64::from_str_radix(&digits, 8).ok(),
                number => number.as_u64(),
            };
            let declared = &resolved.json[key][&name];
            let variable = declared["environment"].as_str().and_then(|name| resolved.variables.get(name));
            let source =
                match (declared["file"].as_str(), declared["content"].as_str().or(variable.map(|text| &**text))) {
                    (Some(file), _) => Source::Host(file.into()),
                    (_, Some(text)) => Source::Text(text.to_owned(), mode.map(|mode| format!("{:o}", mode & 0o777))),
                    _ => {
                        let place = Path::new(key).join(name.replace(['/', '.'], "-"));
                        let text = format!(
                            "the contents of {key}.{name} are not available. Put them at {COPIES}/{} next to the \
                             description",
                            place.display()
                        );
                        service.remarks.push((Level::Open, text));
                        Source::Unfilled(place)
                    }
                };
            if key == "secrets" && !matches!(source, Source::Unfilled(_)) {
                service.remarks.push((
                    Level::Open,
                    format!("the secret {name} was copied into the new directory. Review it before you commit"),
                ));
            }
            service.mounts.push(Mount { target, source, is_read_only: true });
        }
    }
    Ok(())
}

/// A path of a container, which may be relative to a folder, in its shortest form.
fn absolute(folder: &str, path: &str) -> String {
    let mut parts = Vec::new();
    for part in folder.split('/').filter(|_| !path.starts_with('/')).chain(path.split('/')) {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}
