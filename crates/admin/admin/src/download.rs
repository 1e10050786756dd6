//! Downloads a public file over HTTP.

use engine::error::ResponseError;
use engine::resources::memory::read_document;
use futures_util::future::BoxFuture;
use std::time::Duration;

/// Downloads a text file of at most `bytes_max` bytes.
///
/// # Errors
/// Returns an error if the download fails, or if the file is too large or not text. The error omits the URL, which
/// might contain a secret.
pub(crate) fn fetch_text(url: &str, timeout: Duration, bytes_max: usize) -> BoxFuture<'_, Result<String, String>> {
    Box::pin(async move {
        let describe_error = |error: reqwest::Error| error.without_url().to_string();
        let tls = net::tls::config().map_err(|error| error.to_string())?;
        let http = reqwest::Client::builder().tls_backend_preconfigured(tls).timeout(timeout);
        let response = http.build().map_err(describe_error)?.get(url).send().await;
        let response = response.and_then(reqwest::Response::error_for_status).map_err(describe_error)?;
        let text = read_document(response, bytes_max).await.map_err(|cause| match cause {
            ResponseError::TooLarge => format!("the file is larger than {} MB", bytes_max >> 20),
            cause => format!("the response {cause}"),
        })?;
        base::text_file::decode(&text).map_err(|error| error.to_string())
    })
}
