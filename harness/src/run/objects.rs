//! The clients' knowledge of registers and logs, because some requests depend on earlier replies.

use std::collections::BTreeMap;

use serde_json::Value;
use temblor_workloads::chance::mix;
use temblor_workloads::plan::Ask;

use crate::run::client_op::{Asked, Positions, RequestContext};

/// What clients know.
#[derive(Debug, Default)]
pub struct ClientKnowledge {
    nodes: usize,
    principal: Ask,
    /// The last value that each client wrote to a register or read from it.
    registers: BTreeMap<(u32, u64), u64>,
    /// The client that was the last to write or read each register, and the value.
    last_to_see: BTreeMap<u64, (u32, u64)>,
    /// The next offset of each client in each log.
    offsets: BTreeMap<(u32, u64), u64>,
    /// Clients that read a log to its end, with the node and the log.
    finals: BTreeMap<u32, (usize, u64)>,
}

impl ClientKnowledge {
    /// Clients without knowledge, for this number of nodes; `principal` is their most important kind of request.
    pub fn new(nodes: usize, principal: Ask) -> Self {
        Self { nodes, principal, ..Self::default() }
    }

    /// The request of `client`, from the plan's request with this number and key.
    pub fn ask(&self, client: u32, node: usize, ask: Ask, number: u64, key: u64) -> Asked {
        let known = RequestContext {
            value: self.registers.get(&(client, key)).copied(),
            offset: self.offsets.get(&(client, key)).copied().unwrap_or(0),
            delta: ask.delta(number, node, self.nodes),
            principal: self.principal,
        };
        Asked::of(ask, number, key, &known)
    }

    /// The same with the variety of Maelstrom's clients. The request's number decides.
    pub fn ask_strictly(&self, client: u32, node: usize, ask: Ask, number: u64, key: u64) -> Asked {
        let chance = mix(number, &[key]) % 16;
        // Two logs are in use at a time, so the third does not exist yet.
        let logs = |count| self.positions(client, key - key % 2, count);
        let (guess, latest) = (number.saturating_sub(1), self.last_to_see.get(&key).map(|(_, value)| *value));
        match (self.ask(client, node, ask, number, key), chance) {
            (own @ Asked::Cas { .. }, 0..=2) => own,
            (_, 3..=5) if ask == Ask::Cas => Asked::Cas { key, from: guess, to: number },
            _ if ask == Ask::Cas => Asked::Cas { key, from: latest.unwrap_or(guess), to: number },
            (Asked::Count(_), 0..=1) if number > 1 => Asked::Count(0),
            (Asked::Poll { .. }, 0) => Asked::PollSeveral(logs(0)),
            (Asked::Poll { .. }, 1..=2) => Asked::PollSeveral(logs(3)),
            (Asked::Poll { .. }, 3..=10) => Asked::PollSeveral(logs(2)),
            (Asked::Commit { .. }, 0..=10) => Asked::CommitSeveral(logs(2)),
            (Asked::Committed(_), 0..=10) => Asked::CommittedSeveral(logs(3)),
            (plain, _) => plain,
        }
    }

    fn positions(&self, client: u32, first_key: u64, count: u8) -> Positions {
        let offset = |nth| self.offsets.get(&(client, first_key.saturating_add(nth))).copied().unwrap_or(0);
        Positions { first_key, count, offsets: [0, 1, 2].map(offset) }
    }

    /// Records a reply to `client` with this value.
    pub fn learn(&mut self, client: u32, asked: Asked, value: &Value) {
        match asked {
            Asked::Write { key, value } | Asked::Cas { key, to: value, .. } => self.see(client, key, value),
            Asked::Read(key) => value.as_u64().into_iter().for_each(|value| self.see(client, key, value)),
            Asked::Poll { .. } | Asked::PollSeveral(_) => {
                let next = |key| Some(((client, key), last_offset(value, key)?.saturating_add(1)));
                self.offsets.extend(asked.polled().into_iter().filter_map(next));
            }
            Asked::Delete(key) => drop(self.registers.remove(&(client, key))),
            _ => {}
        }
    }

    fn see(&mut self, client: u32, key: u64, value: u64) {
        self.registers.insert((client, key), value);
        self.last_to_see.insert(key, (client, value));
    }

    /// The client that was the last to write or read this register.
    pub fn last_to_see(&self, key: u64) -> Option<u32> {
        self.last_to_see.get(&key).map(|(client, _)| *client)
    }

    /// Records a refusal: a client whose cas failed reads the register again before the next one.
    pub fn refused(&mut self, client: u32, asked: Asked) {
        if let Asked::Cas { key, .. } = asked {
            self.registers.remove(&(client, key));
        }
    }

    /// `client` begins to read this log to its end.
    pub fn begin_final(&mut self, client: u32, node: usize, key: u64) {
        self.finals.insert(client, (node, key));
    }

    /// The next poll of `client` if it reads a log to its end, after this reply; `None` if there was nothing new.
    pub fn next_final(&mut self, client: u32, value: &Value) -> Option<(usize, Asked)> {
        let (node, key) = *self.finals.get(&client)?;
        match last_offset(value, key) {
            Some(last) => Some((node, Asked::Poll { key, from: last + 1 })),
            None => {
                self.finals.remove(&client);
                None
            }
        }
    }

    /// Ends this client's reading.
    pub fn abandon(&mut self, client: u32) {
        self.finals.remove(&client);
    }
}

/// The last offset in a poll's reply for a log.
fn last_offset(value: &Value, key: u64) -> Option<u64> {
    pairs(value, key).filter_map(|pair| pair.get(0)?.as_u64()).max()
}

/// The messages in a poll's reply for a log.
pub fn messages(value: &Value, key: u64) -> impl Iterator<Item = u64> {
    pairs(value, key).filter_map(|pair| pair.get(1)?.as_u64())
}

/// Offsets with their messages.
fn pairs(value: &Value, key: u64) -> impl Iterator<Item = &Value> {
    value.get(key.to_string()).and_then(Value::as_array).into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use temblor_workloads::plan::Ask;

    use super::ClientKnowledge;
    use crate::run::client_op::Asked;

    fn asked(objects: &ClientKnowledge, client: u32, ask: Ask) -> Asked {
        objects.ask(client, 0, ask, 17, 4)
    }

    #[test]
    fn a_cas_expects_what_its_own_client_saw_last() {
        let mut objects = ClientKnowledge::default();
        objects.learn(1, Asked::Read(4), &json!(9));
        objects.learn(2, Asked::Write { key: 4, value: 10 }, &json!(null));
        let cas = Asked::Cas { key: 4, from: 9, to: 17 };
        assert_eq!(asked(&objects, 1, Ask::Cas), cas);
        objects.refused(1, cas);
        assert_eq!(asked(&objects, 1, Ask::Cas), Asked::Read(4));
        assert_eq!(asked(&objects, 2, Ask::Cas), Asked::Cas { key: 4, from: 10, to: 17 });
    }

    #[test]
    fn a_client_polls_on_from_where_it_is() {
        let mut objects = ClientKnowledge::default();
        let messages = json!({ "4": [[7, 70], [9, 90]], "5": [[30, 1]] });
        objects.learn(1, Asked::Poll { key: 4, from: 0 }, &messages);
        assert_eq!(asked(&objects, 1, Ask::Poll), Asked::Poll { key: 4, from: 10 });
        assert_eq!(asked(&objects, 2, Ask::Poll), Asked::Poll { key: 4, from: 0 });
    }

    #[test]
    fn a_client_commits_what_it_has_read() {
        let mut objects = ClientKnowledge::default();
        assert_eq!(asked(&objects, 1, Ask::Commit), Asked::Poll { key: 4, from: 0 });
        objects.learn(1, Asked::Poll { key: 4, from: 0 }, &json!({ "4": [[7, 70]] }));
        assert_eq!(asked(&objects, 1, Ask::Commit), Asked::Commit { key: 4, offset: 7 });
    }

    #[test]
    fn a_log_is_read_to_its_end() {
        let mut objects = ClientKnowledge::default();
        objects.begin_final(1, 2, 4);
        assert_eq!(objects.next_final(1, &json!({ "4": [[7, 70]] })), Some((2, Asked::Poll { key: 4, from: 8 })));
        assert_eq!(objects.next_final(1, &json!({ "4": [] })), None);
        assert_eq!(objects.next_final(1, &json!({ "4": [[9, 1]] })), None);
    }
}
