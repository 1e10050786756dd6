//! Builds TLS client configurations that trust the machine's CA certificates, or Mozilla's if the machine has none.

use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, RootCertStore};
use std::sync::{Arc, LazyLock};

/// The machine's CA certificates. They are read once, at startup, so that creating a client later does not block on the
/// disk.
static SYSTEM_ROOTS: LazyLock<Vec<CertificateDer<'static>>> = LazyLock::new(system_roots);

/// The error for a TLS configuration that the cryptography provider does not support.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct TlsConfigError(rustls::Error);

fn system_roots() -> Vec<CertificateDer<'static>> {
    let found = rustls_native_certs::load_native_certs();
    for error in found.errors {
        tracing::warn!(%error, "failed to read CA certificates from SSL_CERT_FILE, SSL_CERT_DIR or the system store; TLS \
            connections may fail");
    }
    found.certs
}

/// Returns the TLS configuration for an HTTP/1.1 client. To use HTTP/2, the caller must offer it through ALPN.
pub fn config() -> Result<ClientConfig, TlsConfigError> {
    config_with(&[])
}

/// Returns a TLS configuration like [`config`] that also trusts the CA certificates in `authorities`.
pub fn config_with(authorities: &[CertificateDer<'static>]) -> Result<ClientConfig, TlsConfigError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities.iter().cloned());
    roots.add_parsable_certificates(SYSTEM_ROOTS.iter().cloned());
    if roots.len() == authorities.len() {
        roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
    }
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    Ok(config.map_err(TlsConfigError)?.with_root_certificates(roots).with_no_client_auth())
}
