//! Histories of registers that somebody might have recorded: clients call, something takes effect at some moment, and most calls return.

use temblor_checkers::linearizability::operation::{Action, NEVER, TimedOperation};

/// What a history is like.
pub struct HistoryShape {
    pub operations: u32,
    pub keys: u32,
    pub clients: u32,
    /// How many values are written; 0 if each is written once.
    pub values: u32,
    /// How many of a thousand calls never return.
    pub lost: u32,
}

/// A register and what was done to it.
#[derive(Default)]
struct Register {
    value: u32,
    written: u32,
    /// How many calls and returns there were.
    places: u32,
    operations: Vec<TimedOperation>,
}

/// A client's state.
#[derive(Clone, Copy)]
enum Client {
    Idle,
    Called { key: usize, at: usize },
    Done { key: usize, at: usize },
}

/// Random numbers, the same each time.
struct Dice(u64);

impl Dice {
    fn below(&mut self, end: u32) -> u32 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        ((self.0 >> 32) * u64::from(end) >> 32) as u32
    }
}

impl HistoryShape {
    /// The operations on each key.
    pub fn draw(&self) -> Vec<Vec<TimedOperation>> {
        let mut dice = Dice(0x9E37_79B9_7F4A_7C15);
        let mut registers: Vec<Register> = (0..self.keys).map(|_| Register::default()).collect();
        let mut clients = vec![Client::Idle; self.clients as usize];
        let mut called = 0;
        while called < self.operations || clients.iter().any(|client| !matches!(client, Client::Idle)) {
            let client = &mut clients[dice.below(self.clients) as usize];
            *client = match *client {
                Client::Idle if called == self.operations => Client::Idle,
                Client::Idle => {
                    called += 1;
                    let key = dice.below(self.keys) as usize;
                    Client::Called { key, at: registers[key].call(self, &mut dice) }
                }
                Client::Called { key, at } => {
                    let is_lost = dice.below(1000) < self.lost;
                    // Of what never returns half takes effect.
                    if !is_lost || dice.below(2) == 0 {
                        registers[key].take_effect(at);
                    }
                    if is_lost { Client::Idle } else { Client::Done { key, at } }
                }
                Client::Done { key, at } => {
                    registers[key].end(at);
                    Client::Idle
                }
            };
        }
        registers.into_iter().map(|register| register.operations).collect()
    }
}

impl Register {
    /// A read, a write, or a compare-and-set of what is there.
    fn call(&mut self, shape: &HistoryShape, dice: &mut Dice) -> usize {
        self.written += 1;
        let new = if shape.values == 0 { self.written } else { 1 + dice.below(shape.values) };
        let action = match dice.below(4) {
            0 => Action::Write(new),
            1 => Action::Cas(self.value, new),
            _ => Action::Read(0),
        };
        self.operations.push(TimedOperation { action, call: self.places, end: NEVER });
        self.places += 1;
        self.operations.len() - 1
    }

    fn take_effect(&mut self, at: usize) {
        let action = &mut self.operations[at].action;
        match *action {
            Action::Write(new) => self.value = new,
            Action::Cas(from, new) if from == self.value => self.value = new,
            // A refusal reports the actual value.
            _ => *action = Action::Read(self.value),
        }
    }

    fn end(&mut self, at: usize) {
        self.operations[at].end = self.places;
        self.places += 1;
    }
}
