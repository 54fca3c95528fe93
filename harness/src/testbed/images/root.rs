//! Builds the root file system of a container, and enters it.
//!
//! The root is the unpacked image under a writable layer, with `/proc`, `/dev`, `/sys` and the volumes. The container
//! runs within a machine, whose host names it shares. [`resolve`] follows the image's symbolic links as if `root` were
//! `/`, so that no path leads out of it.
//!
//! `enter` is the entry point. `Container::root` is the unpacked image, whereas `root` here is where the new root is
//! assembled. A layer is a folder with either overlayfs's `UPPER` and `WORK`, or a full `COPY` of the image.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::statvfs::{FsFlags, statvfs};
use nix::unistd::{gethostname, pivot_root};

use super::config::Account;
use super::container::{Container, Mount, MountKind};
use super::layers::{COPY, READY_MARKER, UPPER, WORK};
use super::tree::{copy, grant_owner_access, remove, resolve, resolve_parent};
use super::{top, voidstar};
use crate::host::text::quoted;
use crate::testbed::machines::control::{CONTROL_INSIDE, SOCKET, STOP_FAULTS};
use crate::testbed::machines::{BOOT_ID, RESOLV_CONF};

/// The folder of a container that has `temblor` and `stop-faults`, if it may use the control socket.
pub(crate) const OWN_PROGRAMS: &str = "/dev/temblor";
/// With this variable, images are copied even where overlayfs works.
pub(super) const COPY_VARIABLE: &str = "TEMBLOR_COPY_IMAGES";
/// What a container gets of the machine's `/dev`.
const DEVICES: [&str; 7] = ["null", "zero", "full", "random", "urandom", "tty", "shm"];
/// An omitted argument of `mount(source, target, type, flags, options)`.
const OMITTED: Option<&str> = None;

/// Builds the root, and makes it that of this process.
pub(super) fn enter(container: &Container) -> Result<()> {
    unshare(CloneFlags::CLONE_NEWNS).context("failed to create a mount namespace")?;
    mount(OMITTED, "/", OMITTED, MsFlags::MS_REC | MsFlags::MS_SLAVE, OMITTED)
        .context("failed to make the mounts private")?;

    let scratch = &container.mount_point;
    mount_new("tmpfs", scratch, "mode=700")?;
    let root = &scratch.join("root");
    fs::create_dir(root)?;

    // Without a lasting layer, changes go to the tmpfs. The file `READY_MARKER` marks a layer that has been mounted.
    let layer = container.layer.as_ref().unwrap_or(scratch);
    mount_image(&container.root, layer, root).context("failed to give the image a writable layer")?;
    if !layer.join(READY_MARKER).exists() {
        fs::write(layer.join(READY_MARKER), "")?;
    }

    write_etc(root, &container.account).context("failed to write the container's /etc")?;
    mount_system(root, scratch)?;
    // Move libvoidstar.so, the native library of the Antithesis testing service, away from its usual path. Only then do
    // programs that use its SDKs log their assertions.
    voidstar::hide_from_sdk(container, root).context("failed to move libvoidstar.so")?;

    // Parents come first, so that they don't cover the mounts below them.
    let mut mounts = Vec::from_iter(&container.mounts);
    mounts.sort_by_key(|mount| mount.target.components().count());
    for mount in mounts {
        add_mount(mount, root)?;
    }
    // The control socket lets a test in the container request faults.
    if container.has_control && Path::new(CONTROL_INSIDE).exists() {
        bind(Path::new(CONTROL_INSIDE), root, Path::new(CONTROL_INSIDE))?;
        add_own_programs(root).context("failed to make temblor available in the container")?;
    }

    // Create the command's working directory.
    let folder = resolve(root, Path::new(&container.folder)).and_then(fs::create_dir_all);
    folder.with_context(|| format!("failed to create the directory {}", container.folder))?;
    std::env::set_current_dir(root)?;
    // Pivoting `.` onto itself stacks the old root on the new one, and the unmount then removes the old one.
    pivot_root(".", ".").and_then(|()| umount2(".", MntFlags::MNT_DETACH)).context("failed to enter the image")?;
    Ok(std::env::set_current_dir("/")?)
}

/// Mounts one volume, file or tmpfs into the root.
fn add_mount(Mount { source, target, kind }: &Mount, root: &Path) -> Result<()> {
    let source = match kind {
        MountKind::Writable | MountKind::ReadOnly => Some(source.clone()),
        MountKind::Volume => {
            // `source` is the folder of all volumes, in which each lies at its target's path. An upgraded image may
            // have a volume that does not exist yet.
            let created = resolve(source, target).and_then(|folder| fs::create_dir_all(&folder).map(|()| folder));
            Some(created.with_context(|| format!("failed to create the volume {}", target.display()))?)
        }
        // This is `path` on another node's disk, `source`. It is missing if that node was wiped or has not started, and
        // an empty tmpfs then stands in.
        MountKind::Shared(path) => Some(resolve(source, path)?).filter(|resolved| resolved.exists()),
        MountKind::Memory => None,
    };

    let mount_path = match source {
        Some(source) => bind(&source, root, target)?,
        None => {
            mount_tmpfs(root, target).with_context(|| format!("failed to mount {} in the image", target.display()))?
        }
    };
    if matches!(kind, MountKind::ReadOnly | MountKind::Shared(_)) {
        make_read_only(&mount_path).with_context(|| format!("failed to protect {}", target.display()))?;
    }
    Ok(())
}

/// Mounts a tmpfs at a path of the image, with the mode of the folder that it covers. Returns where that lies.
fn mount_tmpfs(root: &Path, target: &Path) -> Result<PathBuf> {
    let mount_path = resolve(root, target)?;
    ensure!(mount_path != root, "it is a link to /");
    if !mount_path.exists() {
        fs::create_dir_all(&mount_path)?;
        fs::set_permissions(&mount_path, Permissions::from_mode(0o1777))?;
    }
    let mode = mount_path.metadata()?.permissions().mode() & 0o7777;
    mount_new("tmpfs", &mount_path, &format!("mode={mode:o}")).map(|()| mount_path)
}

/// Mounts the image writably at `root`: with overlayfs if that works, and otherwise as a copy in the layer. A layer
/// that has been used never changes between the two, since it has the container's earlier writes.
fn mount_image(image: &Path, layer: &Path, root: &Path) -> Result<()> {
    let copied = layer.join(COPY);
    if !copied.exists() {
        if std::env::var_os(COPY_VARIABLE).is_none() {
            let mounted = mount_overlay(image, layer, root);
            if mounted.is_ok() || layer.join(READY_MARKER).exists() {
                return mounted;
            }
        }

        // The rename keeps an interrupted copy from counting as complete.
        let draft = layer.join("draft");
        remove(&draft)?;
        copy(image, &draft)?;
        fs::rename(&draft, &copied)?;
    }
    // Bind-mount the copy at `root`. If the layer has a tmpfs for the top folder, that becomes `/`, so that `/` and the
    // volumes are different devices.
    Ok(top::mount_copy(layer, root)?)
}

/// Mounts `image` at `root`, with its changes in `layer`.
pub(crate) fn mount_overlay(image: &Path, layer: &Path, root: &Path) -> Result<()> {
    let upper = layer.join(UPPER);
    let work = layer.join(WORK);
    // A volatile mount leaves a mark in the work directory, which would make the next mount fail.
    remove(&work)?;
    fs::create_dir_all(&upper)?;
    fs::create_dir_all(&work)?;

    // Name the folders by descriptor, because a path may have a comma or a colon.
    let folders = [File::open(image)?, File::open(&upper)?, File::open(&work)?];
    let [lower, upper, work_folder] = folders.each_ref().map(|file| format!("/proc/self/fd/{}", file.as_raw_fd()));
    // Without `userxattr` nobody can replace a folder. Without `volatile` the end of a container syncs the host's whole
    // file system.
    let options = format!("lowerdir={lower},upperdir={upper},workdir={work_folder},userxattr,volatile,index=off");
    let mounted = mount(Some("overlay"), root, Some("overlay"), MsFlags::empty(), Some(&*options));
    // Restore the permissions that the kernel removes there, or `rm -rf` would fail on a run that was killed.
    grant_owner_access(&work);
    mounted?;

    if statvfs(root)?.flags().contains(FsFlags::ST_RDONLY) {
        umount2(root, MntFlags::MNT_DETACH)?;
        anyhow::bail!("overlayfs can't write to this file system");
    }
    Ok(())
}

/// Writes the files for resolving host names, and adds the container's user and group if the image lacks them.
fn write_etc(root: &Path, Account { uid, gid, home }: &Account) -> Result<()> {
    replace_file(root, "/etc/hosts", &fs::read_to_string("/etc/hosts").unwrap_or_default())?;
    replace_file(root, "/etc/hostname", &format!("{}\n", gethostname()?.display()))?;
    replace_file(root, "/etc/resolv.conf", RESOLV_CONF)?;

    add_account(root, "/etc/passwd", *uid, &format!("{uid}:{gid}::{home}:/bin/sh"))?;
    add_account(root, "/etc/group", *gid, &format!("{gid}:"))
}

/// Appends a line to `/etc/passwd` or `/etc/group`, unless one has this id. `entry` has the fields from the id on.
fn add_account(root: &Path, file: &str, id: u32, entry: &str) -> Result<()> {
    let text = fs::read_to_string(resolve(root, Path::new(file))?).unwrap_or_default();
    if text.lines().any(|line| line.split(':').nth(2) == Some(&id.to_string())) {
        return Ok(());
    }

    let name = if id == 0 { "root" } else { "temblor" };
    let others = String::from_iter(text.lines().map(|line| format!("{line}\n")));
    replace_file(root, file, &format!("{others}{name}:x:{entry}\n"))
}

/// Writes a file of the container. A link at that path is replaced, not followed.
fn replace_file(root: &Path, file: &str, text: &str) -> Result<()> {
    let path = resolve_parent(root, Path::new(file))?;
    fs::create_dir_all(path.parent().expect("it is in /etc"))?;
    remove(&path)?;
    Ok(fs::write(&path, text)?)
}

/// Creates a folder of the container, and returns its path outside.
fn create_mount_point(root: &Path, name: &str) -> Result<PathBuf> {
    let folder = resolve(root, Path::new(name))?;
    ensure!(folder != root, "{name} of the image is a link to /");
    fs::create_dir_all(&folder).with_context(|| format!("failed to create {name}")).map(|()| folder)
}

/// Mounts `/proc`, `/sys` and `/dev`.
fn mount_system(root: &Path, scratch: &Path) -> Result<()> {
    if mount_new("proc", &create_mount_point(root, "/proc")?, "").is_err() {
        // A host with a masked /proc refuses a new one.
        bind(Path::new("/proc"), root, Path::new("/proc"))?;
    } else if let Ok(id) = fs::read(BOOT_ID) {
        // A new /proc would show the host's boot id instead of the machine's.
        fs::write(scratch.join("boot"), id)?;
        bind(&scratch.join("boot"), root, Path::new(BOOT_ID))?;
    }

    let dev = create_mount_point(root, "/dev")?;
    mount_new("tmpfs", &dev, "mode=755")?;
    let shared = DEVICES.map(|name| Path::new("/dev").join(name)).into_iter().chain(["/sys".into()]);
    for path in shared.filter(|path| path.exists()) {
        bind(&path, root, &path)?;
    }

    for (name, number) in [("fd", ""), ("stdin", "/0"), ("stdout", "/1"), ("stderr", "/2")] {
        symlink(format!("/proc/self/fd{number}"), dev.join(name))?;
    }
    if mount_new("devpts", &create_mount_point(root, "/dev/pts")?, "newinstance,ptmxmode=666").is_ok() {
        symlink("pts/ptmx", dev.join("ptmx"))?;
    }
    Ok(())
}

/// Adds the commands `temblor` and `stop-faults` to the container. They use the host's libraries, since the image's may
/// be older or missing.
fn add_own_programs(root: &Path) -> Result<()> {
    let programs = Path::new(OWN_PROGRAMS);
    let program = std::env::current_exe()?;

    // The files that this process has mapped include its dynamic loader and all its libraries.
    let maps = fs::read_to_string("/proc/self/maps")?;
    let mapped = maps.lines().filter_map(|line| Some(PathBuf::from(&line[line.find('/')?..])));
    let libraries = BTreeSet::from_iter(mapped.filter(|file| *file != program && file.is_file()));
    let mut loader = None;
    let mut preloaded = Vec::new();
    for library in &libraries {
        let name = library.file_name().unwrap_or_default().to_string_lossy();
        let mount_path = format!("{OWN_PROGRAMS}/lib/{name}");
        bind(library, root, Path::new(&mount_path))?;
        if name.starts_with("ld-") {
            loader = Some(mount_path);
        } else if name.contains(".so") {
            preloaded.push(mount_path);
        }
    }

    bind(&program, root, &programs.join("lib/temblor"))?;

    // Both commands are scripts that start temblor through that loader. The libraries are preloaded by path, since
    // their file names may differ from the names that the loader looks for.
    let options = format!("--library-path {OWN_PROGRAMS}/lib --preload {}", quoted(&preloaded.join(":")));
    let temblor_command =
        loader.map(|loader| format!("{loader} {options} ")).unwrap_or_default() + OWN_PROGRAMS + "/lib/temblor";
    // `stop-faults` sends the request `quiet_arguments`, which heals all faults and begins no planned one for the time
    // `$1`.
    let quiet_arguments = format!("ctl --socket {CONTROL_INSIDE}/{SOCKET} quiet \"$1\" >/dev/null");
    for (name, arguments) in [("temblor", "\"$@\""), (STOP_FAULTS, &quiet_arguments)] {
        let script = resolve(root, &programs.join(name))?;
        fs::write(&script, format!("#!/bin/sh\nexec {temblor_command} {arguments}\n"))?;
        fs::set_permissions(&script, Permissions::from_mode(0o755))?;
    }
    Ok(())
}

/// Mounts a new file system of this type.
fn mount_new(kind: &str, folder: &Path, options: &str) -> Result<()> {
    let flags = if kind == "proc" { MsFlags::MS_NODEV | MsFlags::MS_NOEXEC } else { MsFlags::empty() };
    let mounted = mount(Some(kind), folder, Some(kind), flags | MsFlags::MS_NOSUID, Some(options));
    mounted.with_context(|| format!("failed to mount a {kind}"))
}

/// Bind-mounts a file or a folder at a path of the image. Returns the mount point's path outside the container.
fn bind(source: &Path, root: &Path, target: &Path) -> Result<PathBuf> {
    create_and_bind(source, root, target).with_context(|| format!("failed to mount {} in the image", target.display()))
}

fn create_and_bind(source: &Path, root: &Path, target: &Path) -> Result<PathBuf> {
    let mount_path = resolve(root, target)?;
    ensure!(mount_path != root, "it is a link to /");
    if source.is_dir() {
        fs::create_dir_all(&mount_path)?;
    } else if !mount_path.exists() {
        fs::create_dir_all(mount_path.parent().expect("it lies below the root"))?;
        File::create_new(&mount_path)?;
    }

    ensure!(source.is_dir() == mount_path.is_dir(), "that path is a directory in the image");
    mount(Some(source), &mount_path, OMITTED, MsFlags::MS_BIND | MsFlags::MS_REC, OMITTED)?;
    Ok(mount_path)
}

/// Makes a mount read-only. It has to keep the flags that it came with.
fn make_read_only(mount_path: &Path) -> nix::Result<()> {
    let current = statvfs(mount_path)?.flags();
    let inherited_flags = [
        (FsFlags::ST_NOSUID, MsFlags::MS_NOSUID),
        (FsFlags::ST_NODEV, MsFlags::MS_NODEV),
        (FsFlags::ST_NOEXEC, MsFlags::MS_NOEXEC),
    ];
    let retained = inherited_flags.into_iter().filter(|(flag, _)| current.contains(*flag)).map(|(_, flag)| flag);
    mount(
        OMITTED,
        mount_path,
        OMITTED,
        MsFlags::from_iter(retained) | MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY,
        OMITTED,
    )
}
