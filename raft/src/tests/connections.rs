//! Tests that a request on a connection of its own ends when that connection fails, and not before.

use std::future::Future;
use std::net::TcpListener;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use support::Link;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::Tape;
use super::cluster::{free_addresses, settings, start};
use crate::group::Group;
use crate::network::{self, ResponseSource};

const SOON: Duration = Duration::from_secs(20);

/// A store whose response becomes available when the test releases it.
#[derive(Debug, Default)]
struct HeldResponse {
    requested: Notify,
    released: Notify,
}

impl ResponseSource for HeldResponse {
    fn fetch(&self, name: [u8; 16]) -> Pin<Box<dyn Future<Output = Option<Vec<u8>>> + Send + '_>> {
        Box::pin(async move {
            self.requested.notify_one();
            self.released.notified().await;
            Some(name.to_vec())
        })
    }
}

async fn start_node(dir: &tempfile::TempDir) -> Group<Tape> {
    start(settings(dir.path(), 1, &free_addresses::<1>(), &[1])).await
}

/// A proxy closes connections like this while the node behind it is starting. With an ordinary channel, about one in
/// 2,000 of these requests never ends.
#[tokio::test(flavor = "multi_thread")]
async fn every_request_fails_if_its_connection_is_accepted_and_then_closed() {
    const REQUESTS: u64 = 6_000;
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(&dir).await;
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let members = [(2, listener.local_addr().unwrap().to_string())];
    std::thread::spawn(move || {
        for (number, _connection) in (0..REQUESTS).zip(listener.incoming()) {
            std::thread::sleep(Duration::from_micros(number % 2 * (number % 400)));
        }
    });
    let dialer = node.dialer().clone();
    let requests = tokio::spawn(async move {
        for number in 0..REQUESTS {
            let request = network::assign_cluster_id_to_all(&dialer, &members, [1; 16]);
            timeout(SOON, request).await.unwrap_or_else(|_| panic!("request {number} hangs")).unwrap_err();
        }
    });
    requests.await.unwrap();
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_waits_for_a_slow_response_but_not_on_a_dead_connection() {
    let dir = tempfile::tempdir().unwrap();
    let node = start_node(&dir).await;
    let held = Arc::new(HeldResponse::default());
    node.set_response_source(held.clone());
    let link = Link::start(node.peer_address().unwrap()).await.unwrap();
    let address = link.address().to_string();
    let fetch = || timeout(SOON, network::fetch(node.dialer(), 1, &address, [7; 16]));

    let release_late = async {
        held.requested.notified().await;
        // The wait is longer than a keepalive interval plus its timeout.
        sleep(Duration::from_secs(2)).await;
        held.released.notify_one();
    };
    let (response, ()) = tokio::join!(fetch(), release_late);
    assert_eq!(response.unwrap().unwrap(), Some(vec![7; 16]));

    let lose_connection = async {
        held.requested.notified().await;
        link.set_cut(true);
    };
    let (response, ()) = tokio::join!(fetch(), lose_connection);
    response.expect("keepalive PINGs detect the dead connection").unwrap_err();
    node.shutdown().await;
}
