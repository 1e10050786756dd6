//! Networking for the gateway and the marketplace: TCP listeners, trusted TLS certificates and restrictions on supplier
//! addresses.

mod cause;
mod listener;
mod supplier_addresses;
mod supplier_client;
pub mod tls;

pub use cause::root_cause;
pub use listener::bind;
pub use supplier_addresses::resolve_supplier;
pub use supplier_client::{SupplierClient, SupplierError};
