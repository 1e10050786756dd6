//! Calls suppliers of the marketplace, whom strangers name: no redirect, no proxy, and only addresses that may be called.

use crate::root_cause;
use crate::supplier_addresses::{SupplierAddresses, may_call};
use crate::tls;
use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use ipnet::IpNet;
use reqwest::{ClientBuilder, Url};
use std::sync::Arc;
use std::time::Duration;

/// Longer answers are not read.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// A client for suppliers.
#[derive(Clone, Debug)]
pub struct SupplierClient {
    http: reqwest::Client,
    /// Private networks in which suppliers may be.
    networks: Arc<[IpNet]>,
}

impl SupplierClient {
    /// For programs that are no gateway. `is_private`: whether suppliers may be in private networks.
    ///
    /// # Errors
    /// When the HTTP client cannot start.
    pub fn new(is_private: bool) -> Result<Self, String> {
        let all = ["0.0.0.0/0", "::/0"].iter().filter_map(|network| network.parse::<IpNet>().ok());
        let http = reqwest::Client::builder().tls_backend_preconfigured(tls::config()?);
        Self::from_builder(http.connect_timeout(Duration::from_secs(5)), all.filter(|_| is_private).collect())
    }

    fn from_builder(http: ClientBuilder, networks: Vec<IpNet>) -> Result<Self, String> {
        let networks: Arc<[IpNet]> = networks.into();
        let http = http.no_proxy().redirect(reqwest::redirect::Policy::none()).retry(reqwest::retry::never());
        let http = http.referer(false).dns_resolver(SupplierAddresses(networks.clone())).build();
        Ok(Self { http: http.map_err(|cause| cause.to_string())?, networks })
    }

    /// The client for a supplier; none where its address may not be called. Names are looked up and checked with each connection.
    fn to(&self, url: &Url) -> Option<&reqwest::Client> {
        let host = url.host_str()?.trim_start_matches('[').trim_end_matches(']');
        let may_call = host.parse().map_or(true, |address| may_call(address, &self.networks));
        may_call.then_some(&self.http)
    }

    /// Sends a body of JSON, and reads the answer.
    ///
    /// # Errors
    /// Why there is none.
    pub async fn post(
        &self,
        url: &str,
        headers: HeaderMap,
        body: Bytes,
        within: Duration,
    ) -> Result<(StatusCode, Vec<u8>), String> {
        let url = Url::parse(url).map_err(|error| error.to_string())?;
        let http = self.to(&url).ok_or("its address may not be called")?;
        let request = http.post(url).headers(headers).header(http::header::CONTENT_TYPE, "application/json");
        Self::answer(request.body(body).timeout(within)).await
    }

    /// Asks for something, and reads the answer.
    ///
    /// # Errors
    /// Why there is none.
    pub async fn get(&self, url: &str, headers: HeaderMap, within: Duration) -> Result<(StatusCode, Vec<u8>), String> {
        let url = Url::parse(url).map_err(|error| error.to_string())?;
        let http = self.to(&url).ok_or("its address may not be called")?;
        Self::answer(http.get(url).headers(headers).timeout(within)).await
    }

    async fn answer(request: reqwest::RequestBuilder) -> Result<(StatusCode, Vec<u8>), String> {
        let cause = |error: reqwest::Error| root_cause(&error.without_url());
        let mut answer = request.send().await.map_err(cause)?;
        let (status, mut read) = (answer.status(), Vec::new());
        while let Some(piece) = answer.chunk().await.map_err(cause)? {
            read.extend_from_slice(&piece);
            if read.len() > ANSWER_BYTES_MAX {
                return Err("its answer is too large".to_owned());
            }
        }
        Ok((status, read))
    }
}
