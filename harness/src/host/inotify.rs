//! Creates inotify(7) instances. All processes of a user share a limit on them, 128 by default, which a large host soon
//! reaches.

use std::io;
use std::path::Path;
use std::sync::Once;

use nix::errno::Errno;
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};

use super::terminal::note;
use super::text::wrap;

const WARNING: &str = "warning: the kernel refused to watch a file, so some runs can't aim a fault at a write, tell a batch \
    from a buffered log, or check that --bin was used; the notes in their run.json say which. Use fewer --jobs, or raise fs.inotify.max_user_instances and \
    fs.inotify.max_user_watches.";

/// Begins to watch a file or a folder. If a limit of the kernel prevents that, prints a warning, once per process.
pub(crate) fn watch(path: &Path, events: AddWatchFlags) -> io::Result<Inotify> {
    static WARNED: Once = Once::new();

    let instance = Inotify::init(InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC);
    let watching = instance.and_then(|inotify| inotify.add_watch(path, events).map(|_| inotify));
    if let Err(Errno::EMFILE | Errno::ENFILE | Errno::ENOSPC | Errno::ENOMEM | Errno::ENOSYS) = watching {
        WARNED.call_once(|| note(&wrap(WARNING, 0)));
    }
    Ok(watching?)
}
