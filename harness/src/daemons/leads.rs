//! Finds the leader in the daemons' logs. Requests for their status would be late, and some daemons return an older term.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::PathBuf;

/// The placeholder for the number of a term.
const TERM: &str = "<term>";
/// The size of a read, in bytes.
const PIECE: u64 = 1 << 20;

/// A daemon's log that shows when it leads.
#[derive(Debug)]
pub struct Claims {
    path: PathBuf,
    patterns: Vec<String>,
    /// The position of the reading, in bytes.
    at: u64,
}

/// A claim to lead, with the term if known.
pub type Claim = Option<u64>;

impl Claims {
    /// Begins at the current end of the log.
    pub fn new(path: PathBuf, patterns: Vec<String>) -> Self {
        let at = path.metadata().map_or(0, |facts| facts.len());
        Self { path, patterns, at }
    }

    /// The new claims since the last call. An incomplete line is read next time.
    pub fn read(&mut self) -> Vec<Claim> {
        let mut bytes = Vec::new();
        let Ok(mut file) = File::open(&self.path) else { return Vec::new() };
        if file.seek(SeekFrom::Start(self.at)).is_err() || file.take(PIECE).read_to_end(&mut bytes).is_err() {
            return Vec::new();
        }
        let whole = memchr::memrchr(b'\n', &bytes).map_or(0, |at| at + 1);
        // A line that is longer than one read is skipped.
        let heard = if whole == 0 && bytes.len() as u64 == PIECE { bytes.len() } else { whole };
        self.at += heard as u64;
        let text = String::from_utf8_lossy(&bytes[..whole]);
        text.lines().filter_map(|line| self.patterns.iter().find_map(|pattern| claim(pattern, line))).collect()
    }
}

/// The claim in a line with this pattern, if any.
fn claim(pattern: &str, line: &str) -> Option<Claim> {
    let Some((before, after)) = pattern.split_once(TERM) else { return line.contains(pattern).then_some(None) };
    let rest = &line[line.find(before)? + before.len()..];
    let end = rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len());
    (end > 0 && rest[end..].starts_with(after)).then(|| rest[..end].parse().ok())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::{Claims, claim};

    #[test]
    fn a_term_is_the_number_in_its_place() {
        assert_eq!(claim("became leader at term <term>", "x: n1 became leader at term 17"), Some(Some(17)));
        assert_eq!(claim("leads <term>!", "leads 4 leads 5!"), None);
        assert_eq!(claim("MASTER MODE", "MASTER MODE enabled"), Some(None));
        assert_eq!(claim("term <term>", "term x"), None);
    }

    #[test]
    fn a_log_is_read_line_by_line_from_where_it_was() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("d.log");
        std::fs::write(&path, "leads 1\n").unwrap();
        let mut claims = Claims::new(path.clone(), vec!["leads <term>".to_owned()]);
        let mut file = std::fs::File::options().append(true).open(&path).unwrap();
        file.write_all(b"leads 2\nlea").unwrap();
        assert_eq!(claims.read(), [Some(2)]);
        file.write_all(b"ds 3\n").unwrap();
        assert_eq!(claims.read(), [Some(3)]);
        assert_eq!(claims.read(), []);
    }
}
