//! A real nginx that puts TLS, and optionally HTTP/2, in front of a plain HTTP server. It is killed when dropped.

use crate::certificates::{CertificateFiles, TestCa};
use crate::ports::free_addresses;
use crate::process::wait_until;
use anyhow::Context;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// The newest HTTP version that a server offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpVersion {
    /// HTTP/1.1 only.
    Http1,
    /// HTTP/2 and HTTP/1.1.
    Http2,
}

/// An nginx process whose certificate is valid for 127.0.0.1.
#[derive(Debug)]
pub struct Nginx {
    address: SocketAddr,
    certificates: CertificateFiles,
    child: Child,
    _dir: tempfile::TempDir,
}

impl Nginx {
    /// Starts nginx in front of `backend`. `directives` are added to its `server` block. `make services` installs
    /// nginx.
    pub fn start(backend: SocketAddr, version: HttpVersion, directives: &str) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let certificates = TestCa::new()?.write_for(dir.path(), "127.0.0.1")?;
        let address = free_addresses(1)?[0];
        let http2 = if version == HttpVersion::Http2 { "http2" } else { "" };
        let temp_paths =
            ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|name| format!("{name}_temp_path {name};"));
        let config = format!(
            "daemon off; master_process off; pid nginx.pid; worker_rlimit_nofile 8192;
            events {{ worker_connections 4096; }}
            http {{
                access_log off; client_max_body_size 0; {temp_paths}
                server {{
                    listen {address} ssl {http2} backlog=4096;
                    ssl_protocols TLSv1.3; ssl_certificate {cert}; ssl_certificate_key {key};
                    {directives}
                    location / {{ proxy_pass http://{backend}; proxy_http_version 1.1; proxy_buffering off; }}
                }}
            }}",
            temp_paths = temp_paths.join(" "),
            cert = certificates.cert.display(),
            key = certificates.key.display(),
        );
        std::fs::write(dir.path().join("nginx.conf"), config)?;
        // Debian installs nginx outside the `PATH` of ordinary users.
        let program = if Path::new("/usr/sbin/nginx").exists() { "/usr/sbin/nginx" } else { "nginx" };
        let mut command = Command::new(program);
        command.arg("-p").arg(dir.path()).args(["-c", "nginx.conf", "-e", "error.log"]).stdin(Stdio::null());
        let child = command.spawn().context("nginx is not installed; run `make services`")?;
        let nginx = Self { address, certificates, child, _dir: dir };
        wait_until("nginx", || TcpStream::connect(address).is_ok())?;
        Ok(nginx)
    }

    /// Returns the address that nginx listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the path of the CA certificate that clients must trust.
    pub fn ca_file(&self) -> &Path {
        &self.certificates.ca
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
