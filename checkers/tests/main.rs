//! Histories as files and by hand, and the verdict on each. `cargo test -p temblor-checkers --test judge fifo` runs the tests of one
//! module. They are one program since linking it takes longer than most of them.

mod bad_input;
mod corpus;
mod damage;
mod foreign;
mod isolation;
mod judge;
mod linearizability;
mod reading;
mod schema;
mod streams;
mod timeline;
