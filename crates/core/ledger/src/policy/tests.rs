//! Tests of the leader's policy with real lease holders and a real ledger. They cover the order of service and the
//! contents of rejections.

mod batch_requests;
mod bursts;
mod estimates;
mod fairness;
mod labelled_rig;
mod order;
mod repeats;
