//! Support code for tests and benchmarks: a scripted upstream, a gateway launcher, a client and numerical checks.
//!
//! This crate is not part of the product and does not import it. Tests start the gateway as a process and call it over
//! HTTP, as users do.

pub mod arrival_curve;
pub mod balancer;
pub mod certificates;
pub mod client;
pub mod clock;
pub mod clouds;
pub mod cluster;
pub mod config;
pub mod gateway;
mod issuer;
pub mod link;
mod marketplace;
pub mod mcp;
pub mod metrics;
mod nginx;
mod ports;
pub mod postgres;
pub mod preload;
mod prerequisite;
mod process;
pub mod raw;
pub mod redis;
pub mod redis_cluster;
pub mod reply;
mod sqlite_template;
pub mod sse;
mod stored;
pub mod testapp;
pub mod upstream;
mod wall_clock;
mod webhook;

pub use balancer::Balancer;
pub use certificates::{CertificateFiles, TestCa};
pub use client::GatewayClient;
pub use cluster::{Cluster, ClusterBuilder};
pub use config::{Config, Pool};
pub use gateway::{GatewayBuilder, GatewayProcess};
pub use issuer::OpenIdProvider;
pub use link::{Distance, Link};
pub use marketplace::{MarketplaceProcess, RecordingProxy};
pub use metrics::Metrics;
pub use nginx::{HttpVersion, Nginx};
pub use ports::free_addresses;
pub use postgres::PostgresServer;
pub use prerequisite::skip_without;
pub use raw::{RawConn, RawReply};
pub use redis::RedisServer;
pub use redis_cluster::RedisCluster;
pub use reply::{ChatReply, LiveStream, StreamReply};
pub use stored::StorageFixture;
pub use testapp::{TestApp, TestAppBuilder};
pub use upstream::{Call, ProviderLimits, Reply, ReplyAction, Rule, Script, Stats, Upstream, Usage};
pub use wall_clock::WallClock;
pub use webhook::{WebhookReceiver, WebhookRequest};
