//! Tests of the lease holder, beside the shipped policy and state: what it admits from memory, what it reports, and what becomes
//! of replies that are lost, repeated or late.

mod begins;
mod callers;
mod estimates;
mod leases;
mod many;
mod messages;
mod own_shares;
mod refunds;
mod slices;
