//! The names of machines, for `/etc/hosts` and for DNS (RFC 1035).

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// Docker's DNS server has this address, so configurations name it.
pub(super) const SERVER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
pub(super) const PORT: u16 = 53;
/// The `/etc/resolv.conf` of machines and containers.
pub(crate) const RESOLV_CONF: &str = "nameserver 127.0.0.11\noptions ndots:0\n";

/// The size of a header, of the longest name, and of the longest message that every client takes, in bytes.
const HEADER: usize = 12;
const NAME_MAX: usize = 255;
const MESSAGE_MAX: usize = 512;
const TTL_S: u32 = 600;
/// The types of records, and their class.
const A: u16 = 1;
const PTR: u16 = 12;
const ANY: u16 = 255;
const INTERNET: u16 = 1;
/// The codes of replies.
const MALFORMED: u8 = 1;
const UNKNOWN_NAME: u8 = 3;
const UNSUPPORTED: u8 = 4;
/// The flags in the third byte of a header.
const IS_REPLY: u8 = 0x80;
const OPCODE: u8 = 0x78;
const AUTHORITATIVE: u8 = 0x04;
const RECURSION_DESIRED: u8 = 0x01;
/// A flag in the fourth byte, which also has the code.
const RECURSION_AVAILABLE: u8 = 0x80;

/// Each address with its names, the main one first.
#[derive(Debug, Default)]
pub(crate) struct Zone(Vec<(Ipv4Addr, Vec<String>)>);

struct Question {
    /// The queried name in lower case, without a final dot.
    name: String,
    kind: u16,
    /// The offset of the question's end in its message.
    end: usize,
}

impl Zone {
    /// The zone of these machines, some of which have host names of their own.
    pub(crate) fn new<'a>(
        machines: impl Iterator<Item = (&'a String, Ipv4Addr)>,
        custom_names: &BTreeMap<String, Vec<String>>,
    ) -> Self {
        let entry = |(name, address): (&String, Ipv4Addr)| {
            // A name that the description gives to one machine must not lead to another.
            let default_name = Some(name).filter(|name| custom_names.values().all(|hosts| !hosts.contains(name)));
            (address, custom_names.get(name).into_iter().flatten().chain(default_name).cloned().collect())
        };
        Self([(Ipv4Addr::LOCALHOST, vec!["localhost".to_owned()])].into_iter().chain(machines.map(entry)).collect())
    }

    /// The text of `/etc/hosts`.
    pub(super) fn hosts_file(&self) -> String {
        self.0.iter().map(|(address, names)| format!("{address} {}\n", names.join(" "))).collect()
    }

    /// The reply to a message; `None` if that is no query.
    pub(super) fn answer(&self, query: &[u8]) -> Option<Vec<u8>> {
        let header = query.first_chunk::<HEADER>().filter(|header| header[2] & IS_REPLY == 0)?;
        // An authoritative reply with the query's id and opcode. It offers recursion, or resolvers would try another
        // server.
        let reply_header = |code: u8, questions| {
            let flags = header[2] & (OPCODE | RECURSION_DESIRED) | IS_REPLY | AUTHORITATIVE;
            vec![header[0], header[1], flags, RECURSION_AVAILABLE | code, 0, questions, 0, 0, 0, 0, 0, 0]
        };
        if header[2] & OPCODE != 0 {
            return Some(reply_header(UNSUPPORTED, 0));
        }

        let Some(question) = Question::read(query) else { return Some(reply_header(MALFORMED, 0)) };
        let records = self.records(&question.name);
        let mut reply = reply_header(if records.is_empty() { UNKNOWN_NAME } else { 0 }, 1);
        reply.extend(&query[HEADER..question.end]);

        for (kind, data) in records.iter().filter(|(kind, _)| [*kind, ANY].contains(&question.kind)) {
            // The record's name is a compression pointer to the question's, which follows the header.
            let fixed = [0xC000 | HEADER as u16, *kind, INTERNET].map(u16::to_be_bytes);
            let record =
                [fixed.as_flattened(), &TTL_S.to_be_bytes(), &(data.len() as u16).to_be_bytes(), data].concat();
            if reply.len() + record.len() <= MESSAGE_MAX {
                reply.extend(record);
                // Raise the header's count of answers.
                reply[7] += 1;
            }
        }
        Some(reply)
    }

    /// The type and the data of each record of a name.
    fn records(&self, name: &str) -> Vec<(u16, Vec<u8>)> {
        let reversed = name.strip_suffix(".in-addr.arpa").and_then(|digits| digits.parse::<Ipv4Addr>().ok());
        let record = |(address, names): &(Ipv4Addr, Vec<String>)| {
            if reversed.is_some_and(|reversed| reversed.to_bits().swap_bytes() == address.to_bits()) {
                let labels = names.first()?.split_terminator('.').chain([""]);
                return Some((
                    PTR,
                    labels.flat_map(|label| [label.len() as u8].into_iter().chain(label.bytes())).collect(),
                ));
            }
            names
                .iter()
                .any(|known_name| known_name.trim_end_matches('.').eq_ignore_ascii_case(name))
                .then(|| (A, address.octets().to_vec()))
        };
        self.0.iter().filter_map(record).collect()
    }
}

impl Question {
    /// The only question of a query with a whole header.
    fn read(query: &[u8]) -> Option<Self> {
        let mut labels = Vec::new();
        let mut at = HEADER;
        while let length @ 1..=63 = usize::from(*query.get(at)?) {
            labels.push(String::from_utf8_lossy(query.get(at + 1..=at + length)?).to_ascii_lowercase());
            at += 1 + length;
        }
        // The name ends with a zero. The type and the class follow, with two bytes each.
        let [0, high, low, _, _] = *query[at..].first_chunk()? else { return None };
        let is_valid = query[4..6] == [0, 1] && at - HEADER < NAME_MAX;
        is_valid.then(|| Self { name: labels.join("."), kind: u16::from_be_bytes([high, low]), end: at + 5 })
    }
}

#[cfg(test)]
mod tests {
    use super::{HEADER, MALFORMED, UNKNOWN_NAME, Zone};
    use crate::testbed::machines::address;

    fn query(name: &[u8], kind: u8) -> Vec<u8> {
        [&[0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0], name, &[0, 0, kind, 0, 1]].concat()
    }

    #[test]
    fn a_name_has_the_addresses_of_all_its_machines_and_nothing_else() {
        let names = ["n1", "n2"].map(str::to_owned);
        let custom_names = names.clone().map(|name| (name, vec!["db".to_owned()])).into();
        let zone = Zone::new(names.iter().zip((0..).map(address)), &custom_names);
        let code_and_count = |name, kind| zone.answer(&query(name, kind)).map(|reply| (reply[3] & 15, reply[7]));
        assert_eq!(code_and_count(b"\x02DB", 1), Some((0, 2)));
        assert_eq!(code_and_count(b"\x02n1", 28), Some((0, 0)));
        assert_eq!(code_and_count(b"\x02n3", 1), Some((UNKNOWN_NAME, 0)));
        let reverse = query(b"\x012\x010\x0277\x0210\x07in-addr\x04arpa", 12);
        assert!(zone.answer(&reverse).unwrap().ends_with(b"\x02db\0"));
    }

    #[test]
    fn a_query_that_is_cut_short_is_malformed() {
        let whole = query(b"\x02n1", 1);
        for length in 0..whole.len() {
            let code = Zone::default().answer(&whole[..length]).map(|reply| reply[3] & 15);
            assert_eq!(code, (length >= HEADER).then_some(MALFORMED));
        }
    }
}
