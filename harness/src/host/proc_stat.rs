//! Reads the state and the parent of a process or thread from its `stat` file in /proc. See proc_pid_stat(5).

use std::fs;
use std::path::Path;

use nix::unistd::Pid;

/// The fields that follow the name in a `stat` file: `4711 (name) S 4242 ...`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProcStat {
    /// The kernel's letter for the state, such as `R` (runnable), `D` (waiting for a disk) or `Z` (zombie).
    pub state: u8,
    pub parent: Pid,
}

impl ProcStat {
    /// Reads the `stat` file in `folder`, which is `/proc/PID` or `/proc/PID/task/TID`; `None` if the process is gone.
    pub(crate) fn read(folder: impl AsRef<Path>) -> Option<Self> {
        Self::parse(&fs::read(folder.as_ref().join("stat")).ok()?)
    }

    fn parse(stat: &[u8]) -> Option<Self> {
        // A process chooses its name, which may contain any bytes. No later field contains a parenthesis.
        let name_end = stat.iter().rposition(|&byte| byte == b')')?;
        let mut fields = std::str::from_utf8(&stat[name_end + 1..]).ok()?.split_ascii_whitespace();

        let state = fields.next()?.bytes().next()?;
        let parent = Pid::from_raw(fields.next()?.parse().ok()?);
        Some(Self { state, parent })
    }
}

#[cfg(test)]
mod tests {
    use nix::unistd::Pid;

    use super::ProcStat;

    #[test]
    fn a_process_may_have_any_name() {
        let names: [&[u8]; 7] = [b"sh", b"", b"Web Content", b"(sd-pam)", b"a) S 9 (b", b"a\nb", b"a) S 9 (\xff"];
        for name in names {
            let stat = [b"7 (", name, b") Z 3 7 7 0\n"].concat();
            let expected = ProcStat { state: b'Z', parent: Pid::from_raw(3) };
            assert_eq!(ProcStat::parse(&stat), Some(expected), "{}", stat.escape_ascii());
        }
    }

    #[test]
    fn an_incomplete_file_is_rejected() {
        for stat in ["", "7 (sh", "7 (sh)", "7 (sh) S", "7 (sh) S x"] {
            assert_eq!(ProcStat::parse(stat.as_bytes()), None, "{stat}");
        }
    }
}
