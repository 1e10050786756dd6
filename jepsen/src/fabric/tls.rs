//! The certificate authority of a run, and the server certificate for all links outside the cluster.

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The TLS material for a run's external links: a server certificate and its key, the CA that issued it, and matching
/// client and server configurations.
#[derive(Debug)]
pub(crate) struct Certificates {
    /// The CA's certificate.
    pub(crate) ca_file: PathBuf,
    pub(crate) certificate_pem: String,
    pub(crate) key_pem: String,
    pub(crate) client: ClientConfig,
    pub(super) server: Arc<ServerConfig>,
}

impl Certificates {
    /// Generates a CA and a certificate for `ip`, and writes the CA's certificate to `dir`.
    pub(super) fn generate(dir: &Path, ip: IpAddr) -> anyhow::Result<Self> {
        let mut params = CertificateParams::new(Vec::new())?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "tokligence-jepsen");
        let ca_key = KeyPair::generate()?;
        let ca = params.self_signed(&ca_key)?;
        let key = KeyPair::generate()?;
        let certificate = CertificateParams::new([ip.to_string()])?.signed_by(&key, &Issuer::new(params, ca_key))?;
        let ca_file = dir.join("links-ca.pem");
        std::fs::write(&ca_file, ca.pem())?;

        let mut roots = RootCertStore::empty();
        roots.add(ca.der().clone())?;
        let client = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
        let private_key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
        let server = ServerConfig::builder().with_no_client_auth();
        let server = Arc::new(server.with_single_cert(vec![certificate.der().clone()], private_key)?);
        Ok(Self { ca_file, certificate_pem: certificate.pem(), key_pem: key.serialize_pem(), client, server })
    }
}
