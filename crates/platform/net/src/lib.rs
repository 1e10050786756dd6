//! Networking for the gateway and the marketplace: TCP listeners, trusted TLS certificates and restrictions on supplier
//! addresses.

mod listener;
mod root_cause;
mod supplier_addresses;
mod supplier_client;
pub mod tls;

pub use listener::bind;
pub use root_cause::root_cause;
pub use supplier_addresses::resolve_supplier;
pub use supplier_client::{SupplierClient, SupplierError};
