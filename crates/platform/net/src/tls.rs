//! TLS towards servers: by the machine's certificates, or by Mozilla's where the machine has none.

use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, RootCertStore};
use std::sync::{Arc, LazyLock};

/// The machine's CA certificates. They are read once, at startup, so that creating a client later does not block on the disk.
static SYSTEM_ROOTS: LazyLock<Vec<CertificateDer<'static>>> = LazyLock::new(system_roots);

fn system_roots() -> Vec<CertificateDer<'static>> {
    let found = rustls_native_certs::load_native_certs();
    for error in found.errors {
        tracing::warn!(%error, "certificates that SSL_CERT_FILE, SSL_CERT_DIR or the machine names cannot be read; servers may be refused");
    }
    found.certs
}

/// What a client goes by that speaks HTTP/1.1; for HTTP/2 it has to offer that.
///
/// # Errors
/// When the versions of TLS do not fit the provider of cryptography.
pub fn config() -> Result<ClientConfig, String> {
    config_with(&[])
}

/// The same, where servers may have certificates of these authorities, too.
///
/// # Errors
/// As [`config`].
pub fn config_with(authorities: &[CertificateDer<'static>]) -> Result<ClientConfig, String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities.iter().cloned());
    roots.add_parsable_certificates(SYSTEM_ROOTS.iter().cloned());
    if roots.len() == authorities.len() {
        roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
    }
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    Ok(config.map_err(|cause| cause.to_string())?.with_root_certificates(roots).with_no_client_auth())
}
