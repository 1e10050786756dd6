//! PostgreSQL and Redis at the largest supported distance, with TLS and authentication, as managed services are used.

use crate::rig::{TEST_TIMEOUT, app, wait_until};
use crate::stores::{lookups, new_key, send_chat};
use futures_util::future::join_all;
use reqwest::Method;
use support::{Distance, Link, PostgresServer, RedisServer, TestApp, TestCa};

const FAR: Distance = Distance::ms(100).jitter_ms(5);
const MARKED_UP: &str = "a key store is available";
const MARKED_DOWN: &str = "is unavailable";

/// A PostgreSQL server with TLS and SCRAM, behind a link without delay.
struct ManagedPostgres {
    server: PostgresServer,
    link: Link,
    url: String,
    _certificates: tempfile::TempDir,
}

impl ManagedPostgres {
    async fn start() -> Self {
        let certificates = tempfile::tempdir().unwrap();
        let files = TestCa::new().unwrap().write_for(certificates.path(), "localhost").unwrap();
        let mut server = PostgresServer::start().unwrap();
        server.create_database("gateway").unwrap();
        server.set_owner("gateway", "app", "password").unwrap();
        server.enable_tls(&files).unwrap();
        let link = Link::start(server.address()).await.unwrap();
        let port = link.address().port();
        let ca = files.ca.display();
        let url = format!("postgres://app:password@localhost:{port}/gateway?sslmode=verify-full&sslrootcert={ca}");
        Self { server, link, url, _certificates: certificates }
    }
}

/// Creates keys concurrently, which needs new database connections, and sends a request with each.
async fn create_and_use_keys(app: &TestApp, prefix: &str) {
    let uses = (0..3).map(async |number| send_chat(&new_key(app, &format!("{prefix}{number}")).await).await.status);
    assert_eq!(join_all(uses).await, [200; 3]);
}

async fn list_keys_status(app: &TestApp) -> u16 {
    app.client.admin(Method::GET, "/keys", None).await.unwrap().0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "long"]
async fn a_distant_postgres_is_up_until_it_really_fails() {
    let postgres = ManagedPostgres::start().await;
    // Migrating an empty database at this distance would take half a minute.
    let app = app().pool("m", |pool| pool).set("identity.database_url", postgres.url.as_str());
    let mut app = app.start().await.unwrap();
    app.gateway.kill9().await.unwrap();
    postgres.link.set_distance(FAR);
    let log_start = app.gateway.log().len();
    app.restart().await.unwrap();
    create_and_use_keys(&app, "cold").await;

    // Losing the connection for probes is not an outage while a new one can be opened.
    let probe = "SELECT pid FROM pg_stat_activity WHERE usename = 'app' AND query = 'SELECT 1'";
    let terminate = format!("SELECT count(pg_terminate_backend(pid)) FROM ({probe}) AS probe");
    assert_eq!(postgres.server.sql("postgres", &terminate).unwrap(), "1");
    create_and_use_keys(&app, "reconnected").await;
    let log = app.gateway.log();
    for down in [MARKED_DOWN, "the database connection timed out", "the database did not respond"] {
        assert!(!log[log_start..].contains(down), "{log}");
    }

    // Without the breaker, this request would hang for as long as the link is cut.
    postgres.link.set_cut(true);
    assert_eq!(tokio::time::timeout(TEST_TIMEOUT, list_keys_status(&app)).await, Ok(503));
    assert!(app.gateway.log()[log_start..].contains("no response to a probe"));
    postgres.link.set_cut(false);
    wait_until(async || list_keys_status(&app).await == 200).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_distant_redis_is_up_until_it_really_fails() {
    let certificates = tempfile::tempdir().unwrap();
    let files = TestCa::new().unwrap().write_for(certificates.path(), "localhost").unwrap();
    let redis = RedisServer::start_with(Some(files)).unwrap();
    let link = Link::with_distance(FAR, redis.address()).await.unwrap();
    let url = redis.url().replace(&format!(":{}?", redis.address().port()), &format!(":{}?", link.address().port()));
    let app = app().pool("m", |pool| pool).set("identity.redis_url", url).set("identity.cached_keys", 1);
    let app = app.start().await.unwrap();
    wait_until(async || app.gateway.log().matches(MARKED_UP).count() == 2).await;
    let first = new_key(&app, "first").await;
    assert_eq!(send_chat(&first).await.status, 200);
    create_and_use_keys(&app, "other").await;
    wait_until(async || redis.key_count().unwrap() == 4).await;
    assert_eq!(send_chat(&first).await.status, 200);
    assert_eq!(lookups(&app.client, "redis", "hit").await, 1.0);
    assert!(!app.gateway.log().contains(MARKED_DOWN), "{}", app.gateway.log());
    assert_eq!(link.connections_opened(), 1);

    link.blackhole_open_connections();
    create_and_use_keys(&app, "outage").await;
    assert!(app.gateway.log().contains(MARKED_DOWN));
    wait_until(async || app.gateway.log().rsplit(MARKED_DOWN).next().unwrap().contains(MARKED_UP)).await;
}
