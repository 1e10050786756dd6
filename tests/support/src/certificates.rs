//! Generates node certificates from a temporary, in-memory certificate authority (CA).

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use time::OffsetDateTime;

/// A certificate authority (CA) that signs node certificates.
#[derive(Debug)]
pub struct TestCa {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

/// The paths of a node's certificate, private key and CA certificate.
#[derive(Clone, Debug)]
pub struct CertificateFiles {
    /// The node's certificate.
    pub cert: PathBuf,
    /// The node's private key.
    pub key: PathBuf,
    /// The CA certificate.
    pub ca: PathBuf,
}

impl CertificateFiles {
    /// Returns the paths of the certificate files in `dir`.
    pub fn in_dir(dir: &Path) -> Self {
        Self { cert: dir.join("cert.pem"), key: dir.join("key.pem"), ca: dir.join("ca.pem") }
    }

    fn write(dir: &Path, cert: &str, key: &str, ca: &str) -> anyhow::Result<Self> {
        std::fs::create_dir_all(dir)?;
        let files = Self::in_dir(dir);
        for (path, text) in [(&files.cert, cert), (&files.key, key), (&files.ca, ca)] {
            std::fs::write(path, text)?;
        }
        Ok(files)
    }
}

/// Returns the TLS settings of a client that trusts only the CA certificate in `ca_file`.
///
/// # Errors
/// Returns an error if the file has no valid certificate.
pub fn client_config(ca_file: &Path) -> anyhow::Result<rustls::ClientConfig> {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca_file)?)?;
    Ok(rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth())
}

impl TestCa {
    /// Creates a certificate authority.
    pub fn new() -> anyhow::Result<Self> {
        let key = KeyPair::generate()?;
        let params = Self::params()?;
        let pem = params.self_signed(&key)?.pem();
        Ok(Self { issuer: Issuer::new(params, key), pem })
    }

    fn params() -> anyhow::Result<CertificateParams> {
        let mut params = CertificateParams::new(Vec::new())?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Ok(params)
    }

    /// Returns the CA certificate in PEM format.
    pub fn pem(&self) -> &str {
        &self.pem
    }

    /// Returns the CA's private key in PEM format.
    pub fn key(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Issues a certificate for a node and returns it with its private key.
    pub fn issue_for_node(&self, node: usize) -> anyhow::Result<(String, String)> {
        self.sign(CertificateParams::new(vec![format!("node-{node}")])?)
    }

    fn sign(&self, params: CertificateParams) -> anyhow::Result<(String, String)> {
        let key = KeyPair::generate()?;
        Ok((params.signed_by(&key, &self.issuer)?.pem(), key.serialize_pem()))
    }

    /// Writes a node's certificate files to `dir`, creating the directory if needed.
    ///
    /// # Errors
    /// Returns an error if the files cannot be generated or written.
    pub fn write(&self, dir: &Path, node: usize) -> anyhow::Result<CertificateFiles> {
        let (cert, key) = self.issue_for_node(node)?;
        CertificateFiles::write(dir, &cert, &key, &self.pem)
    }

    /// Writes the certificate files for a server named `name`.
    ///
    /// # Errors
    /// Returns an error if the files cannot be generated or written.
    pub fn write_for(&self, dir: &Path, name: &str) -> anyhow::Result<CertificateFiles> {
        let mut params = CertificateParams::new(vec![name.to_owned()])?;
        // OpenSSL treats a certificate with the same name as its issuer as self-signed.
        params.distinguished_name.push(DnType::CommonName, name);
        let (cert, key) = self.sign(params)?;
        CertificateFiles::write(dir, &cert, &key, &self.pem)
    }

    /// Writes a node's certificate files. Both the node and CA certificates expire after `within`.
    ///
    /// # Errors
    /// Returns an error if the files cannot be generated or written.
    pub fn write_expiring(&self, dir: &Path, node: usize, within: Duration) -> anyhow::Result<CertificateFiles> {
        let ends = Duration::from_micros(crate::clock::wall_us()) + within;
        let ends = OffsetDateTime::from_unix_timestamp(i64::try_from(ends.as_secs())?)?;
        let mut ca_params = Self::params()?;
        let mut node_params = CertificateParams::new(vec![format!("node-{node}")])?;
        (ca_params.not_after, node_params.not_after) = (ends, ends);
        let (cert, key) = self.sign(node_params)?;
        CertificateFiles::write(dir, &cert, &key, &ca_params.self_signed(self.issuer.key())?.pem())
    }
}
