//! Tests of the lease holder with the production policy and state. They cover local admission, reports, and lost,
//! duplicated or delayed replies.

mod callers;
mod canceled;
mod estimates;
mod leases;
mod many_callers;
mod many_pools;
mod messages;
mod own_shares;
mod provisional;
mod refunds;
mod slices;
mod sudden_load;
