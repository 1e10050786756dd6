//! A minimal client for S3-compatible buckets that reads and writes objects in full.
//!
//! Source: Amazon S3 API Reference, `PutObject`, `GetObject` and `DeleteObject`, and "Signature Calculations for the
//! Authorization Header: Transferring Payload in a Single Chunk".

use super::Client;
use crate::routing::cloud::{AuthSecret, CloudIdentity, Signer};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use gateway_config::{BucketSettings, CloudVariables};
use http::header::CONTENT_LENGTH;
use http::{HeaderValue, Method, StatusCode};
use http_body_util::{BodyExt, Limited};
use md5::{Digest as _, Md5};
use reqwest::Url;
use sha2::{Digest as _, Sha256};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Seek};
use std::sync::Arc;
use std::time::Duration;

/// The default timeout for one attempt at a bucket request. A request is attempted up to `ATTEMPTS_MAX` times.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(20);
const ATTEMPTS_MAX: u32 = 3;

/// The maximum number of bytes that are read from one object in the bucket.
const BYTES_MAX: usize = 16 << 20;

/// The maximum length of a bucket's error code and message in a failure, in characters.
const DETAILS_CHARS_MAX: usize = 200;

/// The size above which a body is hashed on the blocking thread pool.
const INLINE_HASH_BYTES_MAX: usize = 1 << 20;

/// The content of an object that is uploaded.
#[derive(Clone, Debug)]
pub enum ObjectBody {
    /// Content in memory.
    Bytes(Bytes),
    /// A file that is positioned at its start. It is never read into memory as a whole.
    File(Arc<File>),
}

/// A request body, with the values that the request's headers need.
struct HashedBody {
    body: reqwest::Body,
    length: u64,
    sha256: String,
    md5: String,
}

impl ObjectBody {
    /// Reads the content to hash it. This blocks for a file.
    fn hash(self) -> io::Result<HashedBody> {
        let mut sha256 = Sha256::new();
        let mut md5 = Md5::new();
        let mut length = 0;
        let mut add = |part: &[u8]| {
            sha256.update(part);
            md5.update(part);
            length += part.len() as u64;
            part.len()
        };
        let body = match self {
            Self::Bytes(bytes) => {
                add(&bytes);
                bytes.into()
            }
            Self::File(file) => {
                let mut reader = BufReader::new(file.try_clone()?);
                reader.rewind()?;
                while let count @ 1.. = add(reader.fill_buf()?) {
                    reader.consume(count);
                }
                reader.rewind()?;
                tokio::fs::File::from_std(reader.into_inner()).into()
            }
        };
        Ok(HashedBody { body, length, sha256: hex::encode(sha256.finalize()), md5: STANDARD.encode(md5.finalize()) })
    }
}

/// A client that reads, writes and deletes objects under one key prefix of an S3-compatible bucket.
#[derive(Debug)]
pub struct Bucket {
    client: Client,
    url: Url,
    region: String,
    keys: Keys,
    timeout: Duration,
}

#[derive(Debug)]
enum Keys {
    Configured(AuthSecret),
    MachineIdentity(Arc<CloudIdentity>),
}

/// The error for a bucket setting that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{section}.{key}: {cause}")]
pub struct BucketConfigError {
    section: &'static str,
    key: &'static str,
    cause: String,
}

/// The reason that a bucket request failed. The message is meant for the log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BucketError {
    /// The bucket does not exist.
    #[error("the bucket does not exist")]
    NotFound,
    /// Every attempt failed. The value describes the last failure.
    #[error("{0}")]
    Request(String),
}

impl Bucket {
    /// Returns the bucket that `settings` describe, if any.
    pub fn from_config(
        settings: BucketSettings<'_>,
        variables: &CloudVariables,
        client: &Client,
    ) -> Result<Option<Self>, BucketConfigError> {
        if settings.url.is_empty() {
            return Ok(None);
        }
        let invalid = |key, cause: String| BucketConfigError { section: settings.section, key, cause };
        let url = Url::parse(settings.url).map_err(|cause| invalid("s3_url", cause.to_string()))?;
        let keys = if settings.access_key_id.is_empty() {
            Keys::MachineIdentity(client.identity_for_s3(settings.region, variables))
        } else {
            let id = settings.access_key_id.reveal().map_err(|cause| invalid("s3_access_key_id", cause.to_string()))?;
            let secret = settings.secret_access_key.reveal();
            let secret = secret.map_err(|cause| invalid("s3_secret_access_key", cause.to_string()))?;
            Keys::Configured(AuthSecret::from_aws_keys(id, secret))
        };
        Ok(Some(Self {
            client: client.clone(),
            url,
            region: settings.region.to_owned(),
            keys,
            timeout: ATTEMPT_TIMEOUT,
        }))
    }

    /// Sets the timeout for one attempt at a request.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Writes an object. `name` must contain only letters, digits and `-./`.
    pub async fn put(&self, name: &str, bytes: Bytes) -> Result<(), BucketError> {
        self.upload(name, ObjectBody::Bytes(bytes)).await
    }

    /// Writes an object like [`Self::put`], from memory or from a file.
    pub async fn upload(&self, name: &str, payload: ObjectBody) -> Result<(), BucketError> {
        self.send(Method::PUT, name, payload).await?.map(drop).ok_or(BucketError::NotFound)
    }

    /// Reads an object. Returns `None` if it does not exist.
    pub async fn get(&self, name: &str) -> Result<Option<Bytes>, BucketError> {
        self.send(Method::GET, name, ObjectBody::Bytes(Bytes::new())).await
    }

    /// Deletes an object if it exists.
    pub async fn delete(&self, name: &str) -> Result<(), BucketError> {
        self.send(Method::DELETE, name, ObjectBody::Bytes(Bytes::new())).await.map(drop)
    }

    async fn send(&self, method: Method, name: &str, body: ObjectBody) -> Result<Option<Bytes>, BucketError> {
        let mut failure = String::new();
        for tried in 0..ATTEMPTS_MAX {
            tokio::time::sleep(Duration::from_millis(200) * tried).await;
            failure = match tokio::time::timeout(self.timeout, self.send_once(method.clone(), name, body.clone())).await
            {
                Ok(Ok((status, body))) if status.is_success() => return Ok(Some(body)),
                Ok(Ok((StatusCode::NOT_FOUND, _))) => return Ok(None),
                Ok(Ok((status, body))) => {
                    let text = String::from_utf8_lossy(&body);
                    let element = |tag: &str| Some(text.split_once(tag)?.1.split_once('<')?.0);
                    let details =
                        ["<Code>", "<Message>"].into_iter().filter_map(element).collect::<Vec<_>>().join(": ");
                    let details: String =
                        details.chars().filter(|it| !it.is_control()).take(DETAILS_CHARS_MAX).collect();
                    format!("the bucket returned HTTP status {status} {}", details.trim_end_matches('.'))
                }
                Ok(Err(failure)) => failure,
                Err(_) => "the request to the bucket timed out".to_owned(),
            };
        }
        Err(BucketError::Request(failure))
    }

    async fn send_once(&self, method: Method, name: &str, payload: ObjectBody) -> Result<(StatusCode, Bytes), String> {
        let url = super::join_url(&self.url, &format!("/{name}"));
        let is_small = matches!(&payload, ObjectBody::Bytes(bytes) if bytes.len() <= INLINE_HASH_BYTES_MAX);
        let hashed = if is_small { payload.hash() } else { jobs::blocking::run(move || payload.hash()).await };
        let HashedBody { body, length, sha256, md5 } = hashed.map_err(|cause| cause.to_string())?;
        let token;
        let secret = match &self.keys {
            Keys::Configured(secret) => secret,
            Keys::MachineIdentity(identity) => {
                token = identity.token().await.ok_or("no AWS credentials are available on this machine")?;
                &token.secret
            }
        };
        let signer = Signer { secret, region: &self.region, service: "s3", body_hash: sha256 };
        let mut request = reqwest::Request::new(method.clone(), url);
        let headers = request.headers_mut();
        if method == Method::PUT {
            headers.insert(CONTENT_LENGTH, HeaderValue::from(length));
            // A bucket with Object Lock requires a checksum, and some compatible services know only this one.
            headers.insert("content-md5", HeaderValue::from_str(&md5).map_err(|cause| cause.to_string())?);
            *request.body_mut() = Some(body);
        }
        let response =
            self.client.send_signed_request(request, Some(&signer)).await.map_err(|cause| cause.to_string())?;
        let (head, body) = response.into_parts();
        let body = Limited::new(body, BYTES_MAX).collect().await.map_err(|cause| cause.to_string())?;
        Ok((head.status, body.to_bytes()))
    }
}
