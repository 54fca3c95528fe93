//! Translates the volumes, binds, configs and secrets of a Compose file.
//!
//! Each mount becomes a `data` path (a folder on the node's disk), a `file` entry (content that is put into the
//! container), or both. The host's files are copied to the folder [`COPIES`] next to the description.
//!
//! The import calls [`read`] for each service, then [`inherit`] and [`locate`] once, and finally [`storage`] for each
//! container that it writes.

use std::path::{Path, PathBuf};

use serde_json::Value;

use super::host_files::{COPIES, HostFiles, PathContent};
use super::keys::UnreadKeys;
use super::notes::{Level, Notes};
use super::project::Project;
use super::resolve::Resolved;
use super::service::{Mount, Service, Source};
use super::texts::{
    Replacements, has_listed_word, here_relative_path, is_in_list, literal_string, toml_string, words_of,
};

/// Words that suggest a path to which a daemon writes.
const WRITTEN_WORDS: &str =
    "data datalog db lib log logs store storage wal pgdata mnesia bitnami export backup backups tmp";
/// Words that suggest a path which a daemon only reads.
const READ_WORDS: &str = "etc conf config configs configuration script scripts cert certs secret secrets ssl tls \
    initdb init keys bin src sql";

/// The `data` paths of a container, and its `file` entries as TOML values.
#[derive(Clone, Debug, Default)]
pub(super) struct Storage {
    pub data: Vec<String>,
    pub files: Vec<String>,
}

/// Translates the mounts of one service.
struct MountTranslator<'a> {
    service: &'a Service,
    /// Replaces fixed IP addresses and moved paths in the content of files.
    replacements: &'a Replacements,
    host_files: &'a mut HostFiles,
    notes: &'a mut Notes,
    storage: Storage,
}

/// Reads all keys that mount something.
pub(super) fn read(service: &mut Service, keys: &mut UnreadKeys, resolved: &Resolved) -> Result<(), String> {
    for volume in keys.take_each("volumes")? {
        read_volume(service, volume, resolved)?;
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

/// Reads one entry of a service's `volumes`, such as `{"type": "volume", "source": "db", "target": "/data"}`.
/// `resolved` has the whole output of `docker compose config`.
fn read_volume(service: &mut Service, mut volume: UnreadKeys, resolved: &Resolved) -> Result<(), String> {
    let kind: String = volume.take("type")?;
    let name: String = volume.take("source")?;
    let target = absolute("/", &volume.take::<String>("target")?);
    let options: Value = volume.take("volume")?;

    // The top-level declaration of a named volume can bind it to a folder of the host.
    let declared = &resolved.json["volumes"][&name];
    let is_bind = declared["driver_opts"]["o"].as_str().is_some_and(|flags| flags.contains("bind"));
    let device = if is_bind { declared["driver_opts"]["device"].as_str() } else { None };

    let source = match (&*kind, device, options["subpath"].as_str()) {
        ("bind", ..) => Source::Host(name.into()),
        ("volume", Some(device), subpath) => Source::Host(Path::new(device).join(subpath.unwrap_or_default())),
        ("volume", ..) if name.is_empty() => Source::Volume(format!("{}{target}", service.name)),
        ("volume", _, Some(subpath)) => Source::Volume(format!("{name}/{subpath}")),
        ("volume", _, None) => Source::Volume(name),
        ("tmpfs", ..) => {
            service.tmpfs.push(target);
            return Ok(());
        }
        _ => {
            let text = format!("the {kind} mount at {target} was not converted. Add it as a `file`");
            service.notes.push((Level::ToDo, text));
            return Ok(());
        }
    };

    if declared["external"] == true {
        service.notes.push((Level::Guessed, format!("the external volume at {target} starts empty")));
    }
    service.mounts.push(Mount { target, source, is_read_only: volume.take("read_only")? });
    Ok(())
}

/// Replaces each `volumes_from` with the mounts of the service that it names.
pub(super) fn inherit(services: &mut [Service]) {
    let originals = services.to_vec();
    for service in services {
        let mut visited = vec![service.name.clone()];
        while let Some(position) = service.mounts.iter().position(|mount| matches!(mount.source, Source::Service(_))) {
            let Mount { source: Source::Service(name), is_read_only, .. } = service.mounts.remove(position) else {
                continue;
            };
            let Some(origin) = originals.iter().find(|other| other.name == name && !visited.contains(&name)) else {
                service.drop_key(&format!("volumes_from {name}"), "it does not refer to another service");
                continue;
            };
            visited.push(name);

            // The service's own mounts win. An empty target is another `volumes_from`, which a later round resolves.
            for mount in &origin.mounts {
                if mount.target.is_empty() || service.mounts.iter().all(|existing| existing.target != mount.target) {
                    service.mounts.push(Mount { is_read_only: is_read_only || mount.is_read_only, ..mount.clone() });
                }
            }
        }
    }
}

/// Makes host paths relative to the Compose file where possible, so that they can be compared. Mounts of the host's
/// system files are dropped, and those of its devices and sockets are marked as refused, which fails the import.
pub(super) fn locate(project: &mut Project, host_files: &HostFiles) {
    for service in &mut project.services {
        for mut mount in std::mem::take(&mut service.mounts) {
            if let Source::Host(path) = &mut mount.source {
                *path = host_files.located(path);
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
    host_files: &mut HostFiles,
    notes: &mut Notes,
) -> Result<Storage, String> {
    let mut translator = MountTranslator { service, replacements, host_files, notes, storage: Storage::default() };
    let mut mounts = Vec::from_iter(&service.mounts);
    // A folder has to be there before what is mounted in it.
    mounts.sort_by_key(|mount| &mount.target);
    for mount in mounts {
        translator.add(mount).map_err(|why| format!("services.{}, at {}: {why}", service.name, mount.target))?;
    }

    // The container of a task is in memory anyway, so it only needs the folder.
    for path in service.tmpfs.iter().filter(|path| !service.kind.is_node() && !is_in_list(path, "/tmp /run /dev/shm")) {
        translator.add_inline_file(&format!("{path}/.keep"), "", None);
    }
    Ok(translator.storage)
}

impl Mount {
    /// Whether the mount is a folder that has nothing until a container writes to it.
    pub(crate) fn starts_empty(&self, host_files: &HostFiles) -> bool {
        match &self.source {
            Source::Volume(_) => true,
            Source::Host(path) if self.is_like_file(path) || has_listed_word(&self.target, "script scripts initdb") => {
                false
            }
            Source::Host(path) => host_files.content_at(path) != PathContent::Present,
            _ => false,
        }
    }

    /// Guesses from its two paths whether the mount is a file rather than a folder.
    fn is_like_file(&self, source: &Path) -> bool {
        has_file_extension(Path::new(&self.target))
            || (has_file_extension(source) && !has_listed_word(&self.target, WRITTEN_WORDS))
    }

    /// Guesses whether the container writes to the mount, from the last known word of its path. `None` if it has none.
    pub(crate) fn is_written(&self) -> Option<bool> {
        if self.is_read_only {
            return Some(false);
        }

        let mut words = words_of(&self.target);
        // Below /etc, `db` and the like are the names of programs.
        if self.target.starts_with("/etc/") {
            words.retain(|word| is_in_list(word, "etc data"));
        }
        let last = words
            .iter()
            .rfind(|word| is_in_list(word, WRITTEN_WORDS) || is_in_list(word, READ_WORDS) || word.ends_with("data"))?;
        Some(!is_in_list(last, READ_WORDS))
    }
}

impl Source {
    /// The name of the source in messages.
    pub(super) fn shown(&self) -> String {
        match self {
            Source::Host(path) if HostFiles::is_inside(path) => format!("./{}", path.display()),
            Source::Host(path) | Source::Unfilled(path) => path.display().to_string(),
            Source::Volume(name) | Source::Service(name) => format!("the volume {name}"),
            Source::Text(..) => "a text".to_owned(),
        }
    }

    /// The path of the source's copy below [`COPIES`].
    pub(crate) fn copy_path(&self) -> PathBuf {
        match self {
            Source::Host(path) if HostFiles::is_inside(path) => path.clone(),
            Source::Host(path) => Path::new("outside").join(path.file_name().unwrap_or_default()),
            Source::Volume(name) => {
                Path::new("volumes").join(name.replace(|c: char| !c.is_alphanumeric() && c != '_', "-"))
            }
            Source::Unfilled(path) => path.clone(),
            Source::Text(..) | Source::Service(_) => PathBuf::new(),
        }
    }
}

impl MountTranslator<'_> {
    fn add(&mut self, mount: &Mount) -> Result<(), String> {
        match &mount.source {
            Source::Volume(_) => self.add_data_path(&mount.target),
            Source::Host(path) => return self.bind(mount, path),
            Source::Text(text, mode) => self.add_inline_file(&mount.target, text, mode.as_deref()),
            Source::Unfilled(path) => self.add_copied_file(&mount.target, path),
            Source::Service(_) => {}
        }
        Ok(())
    }

    /// Adds a bind mount of the host's `path`. Only what is inside the Compose file's folder can be copied. A folder
    /// that the container writes to can start empty instead.
    fn bind(&mut self, mount: &Mount, path: &Path) -> Result<(), String> {
        let target = &mount.target;
        let source_name = mount.source.shown();
        let is_inside = HostFiles::is_inside(path);
        let content = self.host_files.content_at(path);
        let is_folder =
            self.host_files.is_folder(path) || (content == PathContent::Missing && !mount.is_like_file(path));
        let is_written = if is_folder { mount.is_written() } else { Some(false) };

        let empty_note = format!("{target} starts empty, and the host's directory is not used");
        match content {
            PathContent::Present if !is_inside && is_written != Some(true) => {
                return Err(format!(
                    "{source_name} is outside the Compose file's directory, so it can't be copied. Move it inside, \
                     or save the output of `docker compose config --format json` in a common parent directory and \
                     pass that file to --from"
                ));
            }
            PathContent::Missing if is_written == Some(false) => {
                let copy_path = mount.source.copy_path();
                self.note(
                    Level::ToDo,
                    format!(
                        "{source_name} was not found. Put it at {COPIES}/{} next to the description",
                        copy_path.display()
                    ),
                );
                self.add_copied_file(target, &copy_path);
            }
            PathContent::Present if is_inside => match self.host_files.plan(path) {
                Ok(()) => self.bind_copy(mount, path, is_written),
                // Data that can't be copied is probably what an earlier `docker compose up` left.
                Err(why) if is_written == Some(true) => {
                    self.note(Level::Guessed, format!("{empty_note}: {why}"));
                    self.add_data_path(target);
                }
                Err(why) => return Err(why),
            },
            // The folder is empty, or it is a missing or outside one to which the container may write.
            _ => {
                self.note(Level::Guessed, empty_note);
                self.add_data_path(target);
            }
        }
        Ok(())
    }

    /// Adds a bind mount whose content is copied from the host's `path`.
    fn bind_copy(&mut self, mount: &Mount, path: &Path, is_written: Option<bool>) {
        let target = &mount.target;
        if is_written != Some(false) && self.service.kind.is_node() {
            self.note(
                Level::Guessed,
                format!("{target} is on the node's disk, and starts as a copy of the host's directory"),
            );
            self.add_data_path(target);
        }

        // Text files that need replacements are inlined. An empty `relative_path` means that the mount itself is such a
        // file, and then the copy is not used.
        let texts = self.host_files.texts(path).filter(|(_, text, _)| self.replacements.affects(text));
        let texts =
            Vec::from_iter(texts.map(|(relative_path, text, mode)| (relative_path.display().to_string(), text, mode)));
        if texts.iter().all(|(relative_path, ..)| !relative_path.is_empty()) {
            self.add_copied_file(target, path);
        }
        for (relative_path, text, mode) in texts {
            let container_path = absolute(target, &relative_path);
            self.note(
                Level::Guessed,
                format!("{container_path} contains hard-coded addresses or paths, so it is inlined in the description"),
            );
            self.add_inline_file(&container_path, &text, Some(&format!("{mode:o}")));
        }
    }

    fn add_data_path(&mut self, target: &str) {
        self.storage.data.push(target.to_owned());
    }

    /// Adds a `file` entry for the copy at `copy_path`.
    fn add_copied_file(&mut self, target: &str, copy_path: &Path) {
        let source = here_relative_path(&Path::new(COPIES).join(copy_path));
        self.storage.files.push(format!("{{ path = {}, source = {source} }}", literal_string(target)));
    }

    /// Adds a `file` entry that contains its text. `mode` is octal; `None` leaves that key out.
    fn add_inline_file(&mut self, target: &str, text: &str, mode: Option<&str>) {
        let mode = mode.map(|mode| format!(", mode = {}", toml_string(mode))).unwrap_or_default();
        let path = literal_string(target);
        let text = self.replacements.text(text);
        self.storage.files.push(format!("{{ path = {path}{mode}, text = {text} }}"));
    }

    fn note(&mut self, level: Level, text: String) {
        self.notes.add(level, &self.service.name, text);
    }
}

/// Reads a service's `configs` and `secrets` as read-only mounts.
fn read_files(service: &mut Service, keys: &mut UnreadKeys, resolved: &Resolved) -> Result<(), String> {
    for (key, folder) in [("configs", "/"), ("secrets", "/run/secrets")] {
        for mut entry in keys.take_each(key)? {
            let name: String = entry.take("source")?;
            let target = absolute(folder, &entry.take::<Option<String>>("target")?.unwrap_or(name.clone()));
            let mode = match entry.take::<Value>("mode")? {
                Value::String(digits) => u64::from_str_radix(&digits, 8).ok(),
                number => number.as_u64(),
            };

            let source = declared_source(&resolved.json[key][&name], mode, resolved)
                .unwrap_or_else(|| request_content(service, key, &name));
            if key == "secrets" && !matches!(source, Source::Unfilled(_)) {
                service.notes.push((
                    Level::ToDo,
                    format!("the secret {name} was copied into the new directory. Review it before you commit"),
                ));
            }
            service.mounts.push(Mount { target, source, is_read_only: true });
        }
    }
    Ok(())
}

/// The content of a config or a secret, if its declaration has a file, a text or a variable that is set.
fn declared_source(declared: &Value, mode: Option<u64>, resolved: &Resolved) -> Option<Source> {
    if let Some(file) = declared["file"].as_str() {
        return Some(Source::Host(file.into()));
    }

    let variable = declared["environment"].as_str().and_then(|name| resolved.variables.get(name));
    let text = declared["content"].as_str().or(variable.map(|text| &**text))?;
    Some(Source::Text(text.to_owned(), mode.map(|mode| format!("{:o}", mode & 0o777))))
}

/// Asks the user to supply a config or a secret, and returns where it is expected.
fn request_content(service: &mut Service, key: &str, name: &str) -> Source {
    let copy_path = Path::new(key).join(name.replace(['/', '.'], "-"));
    let text = format!(
        "the contents of {key}.{name} are not available. Put them at {COPIES}/{} next to the description",
        copy_path.display()
    );
    service.notes.push((Level::ToDo, text));
    Source::Unfilled(copy_path)
}

/// Whether a path has an extension other than those that folders often have, as in `conf.d`.
fn has_file_extension(path: &Path) -> bool {
    let extension = path.extension().and_then(|extension| extension.to_str());
    extension.is_some_and(|extension| !is_in_list(extension, "d data etcd db"))
}

/// Normalizes a path in a container. A relative path starts at `folder`.
fn absolute(folder: &str, path: &str) -> String {
    let mut parts = Vec::new();
    let base = if path.starts_with('/') { "" } else { folder };
    for part in base.split('/').chain(path.split('/')) {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}
