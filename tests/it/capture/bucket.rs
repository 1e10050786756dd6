//! An in-memory S3 bucket that checks signatures and checksums as Amazon S3 does, and can disappear or stall.

use crate::aws_signature::{SignedRequest, sha256};
use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use support::TestAppBuilder;
use tokio::sync::watch;

/// The secret access key of the access key `id`.
pub(crate) const SECRET: &str = "a secret for the bucket";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Health {
    Working,
    /// The bucket does not exist.
    Missing,
    /// Requests wait until the health changes.
    Stalled,
}

#[derive(Clone)]
pub(crate) struct Bucket {
    objects: Arc<Mutex<BTreeMap<String, Bytes>>>,
    pub(crate) health: watch::Sender<Health>,
    url: String,
}

impl Bucket {
    pub(crate) async fn start(health: Health) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/bucket", listener.local_addr().unwrap());
        let bucket = Self { objects: Arc::default(), health: watch::Sender::new(health), url };
        tokio::spawn(axum::serve(listener, Router::new().fallback(respond).with_state(bucket.clone())).into_future());
        bucket
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    /// Returns the objects by path.
    pub(crate) fn objects(&self) -> BTreeMap<String, Bytes> {
        self.objects.lock().unwrap().clone()
    }

    /// Returns the settings with which a node uses this bucket.
    pub(super) fn settings(&self) -> [(&'static str, &str); 3] {
        [("capture.s3_url", &self.url), ("capture.s3_access_key_id", "id"), ("capture.s3_secret_access_key", SECRET)]
    }

    pub(super) fn configure(&self, app: TestAppBuilder) -> TestAppBuilder {
        self.settings().into_iter().fold(app, |app, (name, value)| app.set(name, value))
    }

    /// Returns the IDs of the requests that have an object.
    pub(super) fn requests(&self) -> Vec<String> {
        self.objects.lock().unwrap().keys().map(|path| format!("req_{}", path.rsplit('/').next().unwrap())).collect()
    }
}

/// Returns the reason why a bucket with Object Lock would reject the request.
fn check(request: &SignedRequest<'_>) -> Result<(), String> {
    request.verify("s3", SECRET)?;
    let has_checksum = request.header("content-md5") == STANDARD.encode(Md5::digest(request.body));
    if request.key_id() != "id" {
        Err("the access key does not exist".to_owned())
    } else if request.header("x-amz-content-sha256") != sha256(request.body) {
        Err("x-amz-content-sha256 does not match the body".to_owned())
    } else if request.method == "PUT" && !(has_checksum && request.headers.contains_key("content-length")) {
        Err("an upload needs a matching Content-MD5 and a Content-Length".to_owned())
    } else {
        Ok(())
    }
}

async fn respond(
    State(bucket): State<Bucket>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> (StatusCode, Bytes) {
    let headers = headers.iter().map(|(name, value)| (name.to_string(), value.to_str().unwrap().to_owned())).collect();
    if let Err(reason) =
        check(&SignedRequest { method: method.as_str(), path: uri.path(), headers: &headers, body: &body })
    {
        return (StatusCode::FORBIDDEN, format!("<Code>AccessDenied</Code><Message>{reason}</Message>").into());
    }
    let health = *bucket.health.subscribe().wait_for(|health| *health != Health::Stalled).await.unwrap();
    let mut objects = bucket.objects.lock().unwrap();
    let found = match method {
        _ if health == Health::Missing => None,
        Method::PUT => {
            objects.insert(uri.path().to_owned(), body);
            Some(Bytes::new())
        }
        Method::DELETE => objects.remove(uri.path()).map(|_| Bytes::new()),
        _ => objects.get(uri.path()).cloned(),
    };
    found.map_or((StatusCode::NOT_FOUND, Bytes::new()), |body| (StatusCode::OK, body))
}
