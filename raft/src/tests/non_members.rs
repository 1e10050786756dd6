//! Tests that the peer listener rejects non-members and invalid requests, logs each reason once, and changes no state.

use std::time::Duration;

use proto::peer;
use proto::peer::members_client::MembersClient;
use proto::peer::raft_client::RaftClient;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::Tape;
use super::cluster::{free_addresses, settings, start};
use crate::group::Group;

const SOON: Duration = Duration::from_secs(20);

/// A single-node cluster with a peer listener, and a node from another cluster.
struct Fixture {
    one: Group<Tape>,
    stranger: Group<Tape>,
    address: String,
    before: (u64, Option<u64>),
    _dir: tempfile::TempDir,
}

impl Fixture {
    async fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let addresses = free_addresses::<2>();
        let one = start(settings(dir.path(), 1, &addresses, &[1])).await;
        let stranger = start(settings(dir.path(), 2, &addresses, &[2])).await;
        one.propose(b"before".to_vec()).await.unwrap();
        let metrics = one.metrics();
        let address = addresses[0].to_string();
        let before = (metrics.term, metrics.last_log);
        Self { one, stranger, address, before, _dir: dir }
    }

    async fn channel(&self) -> Channel {
        Channel::from_shared(format!("http://{}", self.address)).unwrap().connect().await.unwrap()
    }

    /// Builds a request with the credentials of the node from the other cluster, with one metadata field overridden.
    fn signed<T>(&self, message: T, field: &'static str, value: &str) -> Request<T> {
        let mut request = self.stranger.dialer().credentials.add_headers(Request::new(message), 1, None);
        if !field.is_empty() {
            request.metadata_mut().insert(field, value.parse().unwrap());
        }
        request
    }

    /// Returns the listening node's cluster ID in hexadecimal. With this ID, the other node's requests pass as a
    /// member's.
    fn ours(&self) -> String {
        hex::encode(self.one.identity().cluster_id)
    }

    async fn ask(&self, field: &'static str, value: &str) -> Status {
        let mut members = MembersClient::new(self.channel().await);
        members.status(self.signed(peer::StatusRequest::default(), field, value)).await.unwrap_err()
    }

    /// Waits until a rejection reason that contains `part` is logged, and returns the number of matching reasons. Each
    /// reason is one log line.
    async fn noted(&self, part: &str) -> usize {
        let of_it =
            || self.one.dialer().credentials.logged_rejections().iter().filter(|why| why.contains(part)).count();
        let there = async {
            while of_it() == 0 {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        let noted = tokio::time::timeout(SOON, there).await;
        assert!(noted.is_ok(), "nothing of `{part}` in {:?}", self.one.dialer().credentials.logged_rejections());
        of_it()
    }

    async fn end(self) {
        let metrics = self.one.metrics();
        assert_eq!((metrics.term, metrics.last_log), self.before);
        assert_eq!(self.one.members().len(), 1);
        self.one.propose(b"still here".to_vec()).await.unwrap();
        self.one.shutdown().await;
        self.stranger.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn noise_at_the_listener_is_logged_once_and_changes_nothing() {
    let scene = Fixture::new().await;
    for _ in 0..3 {
        let mut huge = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00".to_vec();
        // This is the header of a 16 MiB frame. Nodes neither send nor accept frames larger than 16 KiB.
        huge.extend_from_slice(b"\xff\xff\xff\x00\x00\x00\x00\x00\x01");
        huge.extend_from_slice(&[0; 4096]);
        for noise in [&[0xff; 4096][..], b"GET / HTTP/1.1\r\nhost: node\r\nx: yyyyyyyyyyyyyyyy\r\n\r\n", &huge] {
            let mut socket = TcpStream::connect(&scene.address).await.unwrap();
            let _ = socket.write_all(noise).await;
            // The server rejects the client by closing the connection.
            let _ = tokio::io::AsyncReadExt::read_to_end(&mut socket, &mut Vec::new()).await;
        }
    }
    assert_eq!(scene.noted("127.0.0.1: ").await, scene.one.dialer().credentials.logged_rejections().len());
    let noted = scene.one.dialer().credentials.logged_rejections();
    assert_eq!(noted.len(), 2, "no HTTP/2, and a frame that is too large: {noted:?}");
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_without_a_members_credentials_is_rejected() {
    let scene = Fixture::new().await;
    let ours = scene.ours();
    for _ in 0..3 {
        for (field, value, why) in [
            ("", "", "the peer belongs to cluster"),
            ("tokligence-version", "2", "the peer uses protocol version 2, but this node uses version 1"),
            ("tokligence-to", "7", "this is node 1, not node 7"),
            ("tokligence-from", "x", "the peer's node ID is not a number"),
            ("tokligence-to-store", "00", "node 1 lost its data"),
        ] {
            let refused = scene.ask(field, value).await;
            assert!(refused.message().contains(why), "{refused}");
            assert_eq!(scene.noted(why).await, 1);
        }
        let unsigned =
            MembersClient::new(scene.channel().await).status(peer::StatusRequest::default()).await.unwrap_err();
        assert!(unsigned.message().contains("the request is missing"), "{unsigned}");
    }
    assert_eq!(scene.noted("the request is missing").await, 1);
    // The rejected node remembers the reason until it receives a successful response.
    let dial = scene.stranger.dialer();
    dial.handle_response(1, Err::<(), Status>(scene.ask("tokligence-version", "2").await));
    assert_eq!(dial.rejection(1).unwrap(), "the peer uses protocol version 2, but this node uses version 1");
    dial.handle_response(1, Ok(()));
    assert_eq!(dial.rejection(1), None);
    // The same request succeeds with the correct cluster ID.
    let mut members = MembersClient::new(scene.channel().await);
    let status =
        members.status(scene.signed(peer::StatusRequest::default(), "tokligence-cluster", &ours)).await.unwrap();
    assert_eq!(status.into_inner().leader, Some(1));
    scene.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_term_a_huge_message_and_an_unknown_method_change_nothing() {
    let scene = Fixture::new().await;
    let ours = scene.ours();
    for _ in 0..3 {
        let mut raft = RaftClient::new(scene.channel().await).max_encoding_message_size(64 << 20);
        let old = peer::AppendRequest {
            vote: Some(peer::RaftVote { term: 0, node: 2, committed: true }),
            prev: None,
            entries: Vec::new(),
            commit: None,
        };
        let answer = raft.heartbeat(scene.signed(old.clone(), "tokligence-cluster", &ours)).await.unwrap().into_inner();
        assert!(matches!(answer.result, Some(peer::append_response::Result::Higher(_))), "{answer:?}");
        let normal = peer::raft_entry::Payload::Normal(vec![7; 20 << 20]);
        let entry = peer::RaftEntry { id: Some(peer::LogId { term: 9, index: 9 }), payload: Some(normal) };
        let huge = peer::AppendRequest { entries: vec![entry], ..old };
        raft.heartbeat(scene.signed(huge, "tokligence-cluster", &ours)).await.unwrap_err();
        let mut ledger = proto::peer::ledger_client::LedgerClient::new(scene.channel().await);
        let senseless = peer::Proposal { entry: vec![0xff; 100] };
        ledger.propose(scene.signed(senseless, "tokligence-cluster", &ours)).await.unwrap_err();
    }
    assert_eq!(scene.noted("node 2 claims to be the leader for the outdated term 0").await, 1);
    assert_eq!(scene.noted("message length too large").await, 1);
    scene.end().await;
}
