//! The memory budget that the requests of clients and the responses of upstreams share.

mod budget;
mod event_scanner;
mod metered_connection;
mod response;

pub(crate) use budget::SMALL_BODY_BYTES_MAX;
pub use budget::{BodyMemory, BufferReservation, MemoryReservation};
pub use event_scanner::EventScanner;
pub use metered_connection::MeteredConnection;
pub use response::{ResponseMemory, read_document};
