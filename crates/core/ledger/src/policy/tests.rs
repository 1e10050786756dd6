//! Tests of the leader's choice, through lease holders and ledger: who is served when, and what refusals name.

mod estimates;
mod fairness;
mod gaps;
mod labelled_rig;
mod order;
mod repeats;
