//! Communication between members: the gRPC clients that openraft uses, and the server that passes requests to openraft.
//!
//! Each node keeps one connection per purpose open to every member (`dialer::Lane`), so that a vote never waits for a
//! handshake or behind log entries. Every request identifies its sender, the sender's cluster and store, and its
//! recipient (`peer_credentials`).

mod accept;
mod cert_validity;
mod client;
mod commit_updates;
mod connector;
mod dialer;
mod leader_stream;
mod members;
mod peer_credentials;
mod pre_votes;
mod quorum_check;
mod round_trips;
mod server;
mod settings_exchange;
mod single_use;
mod stored_responses;
mod tls;
mod wire;

pub(crate) use cert_validity::format_time;
pub(crate) use client::Network;
pub(crate) use dialer::{Dialer, Lane};
pub(crate) use leader_stream::{LeaderConnection, ReplyRoutes, propose, read_index};
pub(crate) use members::{ChangeResult, assign_cluster_id_to_all, ping, request_status, send_change};
pub(crate) use peer_credentials::PeerCredentials;
pub(crate) use server::{PeerListener, PeerService, listen, serve};
pub use settings_exchange::{ExchangeError, KnownSetting, MergeError, Setting, Settings, SettingsMessage, Version};
pub(crate) use stored_responses::fetch;
pub use stored_responses::{FetchError, ResponseSource};
pub use tls::{CertExpiry, TlsFiles, certificate_node_id, check_files};
pub(crate) use tls::{Pem, RENEWAL_HINT, Tls};

/// The maximum size of a message between nodes, in bytes. It leaves some headroom above the largest batch of log
/// entries and above the usage report of a node with thousands of pools.
const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// The size, in bytes, of the chunks in which a snapshot is sent to another node.
const CHUNK_BYTES: usize = 1 << 20;
