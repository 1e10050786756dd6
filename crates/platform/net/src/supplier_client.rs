//! An HTTP client for marketplace suppliers.
//!
//! Supplier URLs come from untrusted parties, so the client follows no redirects, uses no proxy and connects only to
//! allowed addresses.

use crate::root_cause;
use crate::supplier_addresses::{SupplierAddresses, may_call};
use crate::tls;
use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use ipnet::IpNet;
use reqwest::{ClientBuilder, Url};
use std::sync::Arc;
use std::time::Duration;

/// The maximum size of a supplier's response body, in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// The reason that a supplier could not be called.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SupplierError {
    /// The HTTP client could not be built.
    #[error("{0}")]
    Setup(String),
    /// The URL cannot be parsed.
    #[error("{0}")]
    InvalidUrl(String),
    /// The URL has no host, or its host is an IP address that is not allowed.
    #[error("the supplier's address is not allowed")]
    AddressNotAllowed,
    /// The request failed or timed out.
    #[error("{0}")]
    Request(String),
    /// The response body exceeds the size limit.
    #[error("the supplier's response is larger than 1 MiB")]
    ResponseTooLarge,
}

/// An HTTP client for marketplace suppliers, which connects only to public addresses and to explicitly allowed private
/// networks.
#[derive(Clone, Debug)]
pub struct SupplierClient {
    http: reqwest::Client,
    /// The private networks in which suppliers are allowed.
    networks: Arc<[IpNet]>,
}

impl SupplierClient {
    /// Creates a client that calls marketplace suppliers, for use by programs other than the gateway. Only public
    /// addresses are allowed, unless `is_private` is set, which also allows private networks.
    pub fn new(is_private: bool) -> Result<Self, SupplierError> {
        let all = ["0.0.0.0/0", "::/0"].iter().filter_map(|network| network.parse::<IpNet>().ok());
        let tls = tls::config().map_err(|cause| SupplierError::Setup(cause.to_string()))?;
        let http = reqwest::Client::builder().tls_backend_preconfigured(tls);
        Self::from_builder(http.connect_timeout(Duration::from_secs(5)), all.filter(|_| is_private).collect())
    }

    fn from_builder(http: ClientBuilder, networks: Vec<IpNet>) -> Result<Self, SupplierError> {
        let networks: Arc<[IpNet]> = networks.into();
        let http = http.no_proxy().redirect(reqwest::redirect::Policy::none()).retry(reqwest::retry::never());
        let http = http.referer(false).dns_resolver(SupplierAddresses(networks.clone())).build();
        Ok(Self { http: http.map_err(|cause| SupplierError::Setup(cause.to_string()))?, networks })
    }

    /// Returns the HTTP client for `url`, or `None` if the host is an IP address that is not allowed. Host names are
    /// resolved and checked for each connection.
    fn client_for(&self, url: &Url) -> Option<&reqwest::Client> {
        let host = url.host_str()?.trim_start_matches('[').trim_end_matches(']');
        let may_call = host.parse().map_or(true, |address| may_call(address, &self.networks));
        may_call.then_some(&self.http)
    }

    /// Sends a POST request with a JSON body, and returns the status and body of the response.
    ///
    /// # Errors
    /// Returns an error if the URL is invalid or not allowed, the request fails or times out, or the response is too
    /// large.
    pub async fn post(
        &self,
        url: &str,
        headers: HeaderMap,
        body: Bytes,
        timeout: Duration,
    ) -> Result<(StatusCode, Vec<u8>), SupplierError> {
        let url = Url::parse(url).map_err(|error| SupplierError::InvalidUrl(error.to_string()))?;
        let http = self.client_for(&url).ok_or(SupplierError::AddressNotAllowed)?;
        let request = http.post(url).headers(headers).header(http::header::CONTENT_TYPE, "application/json");
        Self::send_request(request.body(body).timeout(timeout)).await
    }

    /// Sends a GET request, and returns the status and body of the response.
    ///
    /// # Errors
    /// Returns an error if the URL is invalid or not allowed, the request fails or times out, or the response is too
    /// large.
    pub async fn get(
        &self,
        url: &str,
        headers: HeaderMap,
        timeout: Duration,
    ) -> Result<(StatusCode, Vec<u8>), SupplierError> {
        let url = Url::parse(url).map_err(|error| SupplierError::InvalidUrl(error.to_string()))?;
        let http = self.client_for(&url).ok_or(SupplierError::AddressNotAllowed)?;
        Self::send_request(http.get(url).headers(headers).timeout(timeout)).await
    }

    async fn send_request(request: reqwest::RequestBuilder) -> Result<(StatusCode, Vec<u8>), SupplierError> {
        let cause = |error: reqwest::Error| SupplierError::Request(root_cause(&error.without_url()));
        let mut response = request.send().await.map_err(cause)?;
        let status = response.status();
        let mut read = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(cause)? {
            read.extend_from_slice(&chunk);
            if read.len() > RESPONSE_BYTES_MAX {
                return Err(SupplierError::ResponseTooLarge);
            }
        }
        Ok((status, read))
    }
}
