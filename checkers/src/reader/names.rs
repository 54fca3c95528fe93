//! Finds the node with a given name, fast enough for canonical lines.
//!
//! Nearly all names have at most eight bytes, so they fit into a 64-bit number, which we look up in a table with open
//! addressing. Longer names are in a separate map. A history without a header may name 65,536 nodes, so the table can
//! grow.

use std::collections::BTreeMap;

use crate::op::Node;

/// Names up to this length are packed into numbers.
const PACKED_BYTES_MAX: usize = 8;

/// The initial size of the table; a power of two.
const SLOTS: usize = 256;
/// Marks a free slot. No name is packed to this, because UTF-8 has no byte 0xff.
const EMPTY: u64 = u64::MAX;

/// Nodes by their names.
pub(super) struct NameTable {
    /// The slots: a power of two, at most half of them in use.
    slots: Vec<(u64, Node)>,
    /// How many slots are in use.
    count: usize,
    /// Names that do not fit into a number.
    long_names: BTreeMap<String, Node>,
}

impl Default for NameTable {
    fn default() -> Self {
        Self { slots: vec![(EMPTY, Node(0)); SLOTS], count: 0, long_names: BTreeMap::new() }
    }
}

impl NameTable {
    /// Adds a node with a new name.
    pub(super) fn insert(&mut self, name: &str, node: Node) {
        assert!(self.find(name).is_none(), "a name belongs to one node");
        let Some(key) = packed(name.as_bytes()) else {
            self.long_names.insert(name.to_owned(), node);
            return;
        };
        if 2 * (self.count + 1) > self.slots.len() {
            self.grow();
        }
        self.put_packed(key, node);
        self.count += 1;
    }

    /// The node with this name.
    pub(super) fn find(&self, name: &str) -> Option<Node> {
        match packed(name.as_bytes()) {
            Some(key) => self.find_packed(key),
            None => self.long_names.get(name).copied(),
        }
    }

    /// The node whose packed name is this number: the bytes of the name, the first one lowest, then the closing
    /// quotation mark if there is room.
    #[inline]
    pub(super) fn find_packed(&self, key: u64) -> Option<Node> {
        let mut slot = self.slot(key);
        loop {
            let (other, node) = self.slots[slot];
            if other == EMPTY {
                return None;
            }
            if other == key {
                return Some(node);
            }
            slot = (slot + 1) & (self.slots.len() - 1);
        }
    }

    fn put_packed(&mut self, key: u64, node: Node) {
        let mut slot = self.slot(key);
        while self.slots[slot].0 != EMPTY {
            slot = (slot + 1) & (self.slots.len() - 1);
        }
        self.slots[slot] = (key, node);
    }

    fn grow(&mut self) {
        let larger = vec![(EMPTY, Node(0)); 2 * self.slots.len()];
        for (key, node) in std::mem::replace(&mut self.slots, larger) {
            if key != EMPTY {
                self.put_packed(key, node);
            }
        }
    }

    /// Multiplicative hashing: the high bits of the product depend on every byte of the name.
    #[inline]
    fn slot(&self, key: u64) -> usize {
        (key.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) as usize & (self.slots.len() - 1)
    }
}

/// A short name as a number; `None` if JSON would escape it.
fn packed(name: &[u8]) -> Option<u64> {
    if name.len() > PACKED_BYTES_MAX || name.iter().any(|byte| *byte < b' ' || matches!(byte, b'"' | b'\\')) {
        return None;
    }
    let mut bytes = [0; PACKED_BYTES_MAX];
    bytes[..name.len()].copy_from_slice(name);
    if name.len() < PACKED_BYTES_MAX {
        bytes[name.len()] = b'"';
    }
    Some(u64::from_le_bytes(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_of_65536_names_long_or_short_finds_its_node() {
        let mut table = NameTable::default();
        let names = (0..=u16::MAX).map(|n| if n % 7 == 0 { format!("a-longer-name-{n}") } else { format!("n{n}") });
        let names: Vec<String> = names.collect();
        for (n, name) in names.iter().enumerate() {
            table.insert(name, Node(n as u16));
        }
        for (n, name) in names.iter().enumerate() {
            assert_eq!(table.find(name), Some(Node(n as u16)), "{name}");
        }
        assert_eq!(table.find("n"), None);
        assert_eq!(table.find("a-longer-name"), None);
    }

    #[test]
    fn a_nul_makes_another_name() {
        let mut table = NameTable::default();
        table.insert("n", Node(0));
        assert_eq!(table.find("n\0"), None);
        table.insert("n\0", Node(1));
        assert_eq!(table.find("n\0"), Some(Node(1)));
        assert_eq!(table.find("n"), Some(Node(0)));
        assert_eq!(table.find_packed(u64::from_le_bytes(*b"n\"\0\0\0\0\0\0")), Some(Node(0)));
        assert_eq!(table.find_packed(u64::from_le_bytes(*b"n\0\"\0\0\0\0\0")), None);
    }

    #[test]
    fn the_number_of_no_name_finds_nothing() {
        assert_eq!(NameTable::default().find_packed(EMPTY), None);
    }
}
