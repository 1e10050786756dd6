//! The key stores that a run can start: PostgreSQL, which keeps its data across restarts, and Redis, which always
//! starts empty.

use super::process::{ProcessSpec, die_with_harness, signal};
use super::{AddressBlock, READY_TIMEOUT, temporary_dir};
use crate::clock;
use crate::fabric::{Certificates, ExternalLinks};
use anyhow::{Context, ensure};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::OpenOptions;
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, chown};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::process::Child;
use tokio::sync::Mutex;

/// The operating system user and database role under which PostgreSQL runs. A separate user is needed because
/// PostgreSQL refuses to run as root.
const OWNER: &str = "postgres";

/// The password of [`OWNER`] in runs with TLS. It is valid only inside a run.
const PASSWORD: &str = "jepsen-only";

/// Returns the URL at which nodes reach PostgreSQL.
pub(super) fn postgres_url(external: &ExternalLinks, tls: bool) -> String {
    let address = external.postgres.address();
    let ca = external.certificates.ca_file.display();
    match tls {
        true => format!("postgres://{OWNER}:{PASSWORD}@{address}/postgres?sslmode=verify-full&sslrootcert={ca}"),
        false => format!("postgres://{OWNER}@{address}/postgres"),
    }
}

/// Returns the URL at which nodes reach Redis.
pub(super) fn redis_url(external: &ExternalLinks, tls: bool) -> String {
    let address = external.redis.address();
    let ca = external.certificates.ca_file.display();
    if tls { format!("rediss://{address}?ssl_ca_certs={ca}") } else { format!("redis://{address}") }
}

/// Makes a new database accept only TLS connections with SCRAM authentication, as managed databases do.
fn require_tls(data: &Path, certificates: &Certificates) -> anyhow::Result<()> {
    let owner = std::fs::metadata(data)?.uid();
    for (name, pem) in [("server.crt", &certificates.certificate_pem), ("server.key", &certificates.key_pem)] {
        let path = data.join(name);
        OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?.write_all(pem.as_bytes())?;
        chown(&path, Some(owner), None)?;
    }
    std::fs::write(data.join("pg_hba.conf"), "hostssl all all 0.0.0.0/0 scram-sha-256\n")?;
    Ok(writeln!(OpenOptions::new().append(true).open(data.join("postgresql.conf"))?, "ssl = on")?)
}

/// Returns the reason why Redis cannot run on this machine, if any.
pub(crate) fn redis_skip_reason() -> Option<String> {
    (!can_run("redis-server")).then(|| "redis-server is not installed".to_owned())
}

/// Returns the reason why PostgreSQL cannot run on this machine, if any.
pub(crate) fn postgres_skip_reason() -> Option<String> {
    if !can_run("postgres") || !can_run("initdb") {
        return Some("postgres and initdb are not in PATH".to_owned());
    }
    (rustix::process::geteuid().is_root() && !can_run("setpriv"))
        .then(|| "PostgreSQL needs setpriv when run as root".to_owned())
}

fn can_run(program: &str) -> bool {
    let asked = Command::new(program).arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
    asked.is_ok_and(|status| status.success())
}

/// A PostgreSQL or Redis server.
#[derive(Debug)]
pub(crate) struct Server {
    launch: ProcessSpec,
    address: SocketAddr,
    child: Mutex<Option<Child>>,
}

impl Server {
    /// Starts Redis.
    pub(super) async fn redis(dir: &Path, addresses: &AddressBlock) -> anyhow::Result<Self> {
        let address = addresses.redis();
        let args =
            ["--save", "", "--appendonly", "no", "--protected-mode", "no", "--bind"].map(str::to_owned).into_iter();
        let args = args.chain([address.ip().to_string(), "--port".to_owned(), address.port().to_string()]);
        let launch = ProcessSpec {
            program: "redis-server".into(),
            args: args.map(Into::into).collect(),
            log: dir.join("redis.log"),
            ..ProcessSpec::default()
        };
        let server = Self { launch, address, child: Mutex::new(None) };
        server.start().await?;
        Ok(server)
    }

    /// Creates a database and starts PostgreSQL on it.
    pub(super) async fn postgres(
        dir: &Path,
        addresses: &AddressBlock,
        tls: Option<&Certificates>,
    ) -> anyhow::Result<Self> {
        let address = addresses.postgres();
        let folder = temporary_dir();
        std::fs::create_dir_all(&folder)?;
        let data = folder.join("data");
        let is_root = rustix::process::geteuid().is_root();
        if is_root {
            let given = Command::new("chown").arg(OWNER).arg(&folder).status()?;
            ensure!(given.success(), "cannot change the folder's owner to {OWNER}");
        }
        // Drop root privileges, because PostgreSQL does not run with them. Changing the user clears the parent-death
        // signal, so it is requested again.
        let drop_rights = ["setpriv", "--reuid", OWNER, "--regid", OWNER, "--clear-groups"].map(str::to_owned);
        let prefix = if is_root { [&drop_rights[..], &die_with_harness()].concat() } else { vec!["env".to_owned()] };
        let mut initdb = Command::new(&prefix[0]);
        initdb.args(&prefix[1..]).args(["initdb", "-A", "trust", "-U", OWNER, "--no-sync", "-D"]).arg(&data);
        if tls.is_some() {
            std::fs::write(folder.join("password"), PASSWORD)?;
            initdb.arg("--pwfile").arg(folder.join("password"));
        }
        let initdb = initdb.current_dir(&folder).stdout(Stdio::null()).stderr(Stdio::null()).status()?;
        ensure!(initdb.success(), "initdb failed");
        // Nodes in network namespaces connect from non-loopback addresses. No other host can reach the server.
        let mut allowed = OpenOptions::new().append(true).open(data.join("pg_hba.conf"))?;
        writeln!(allowed, "host all all 0.0.0.0/0 trust")?;
        if let Some(certificates) = tls {
            require_tls(&data, certificates)?;
        }
        let empty = folder.join("empty");
        let copied = Command::new("cp").arg("-a").args([&data, &empty]).status()?;
        ensure!(copied.success(), "the new database cannot be copied");
        let mut args: Vec<String> = prefix[1..].to_vec();
        args.extend(["postgres".to_owned(), "-D".to_owned(), data.display().to_string()]);
        args.extend(["-p".to_owned(), address.port().to_string()]);
        let listen = format!("listen_addresses={}", address.ip());
        for setting in [&listen, "unix_socket_directories=", "fsync=off", "shared_buffers=16MB"] {
            args.extend(["-c".to_owned(), setting.to_owned()]);
        }
        let launch = ProcessSpec {
            program: prefix[0].clone().into(),
            args: args.into_iter().map(Into::into).collect(),
            log: dir.join("postgres.log"),
            ..ProcessSpec::default()
        };
        let server = Self { launch, address, child: Mutex::new(None) };
        server.start().await?;
        Ok(server)
    }

    /// Replaces the PostgreSQL database with an empty one if `is_empty` is `true`, and restores the original database
    /// otherwise. The server must not be running.
    pub(crate) fn set_empty(&self, is_empty: bool) -> anyhow::Result<()> {
        let [data, empty, original] = ["data", "empty", "own"].map(|name| temporary_dir().join(name));
        let renames =
            if is_empty { [(&data, &original), (&empty, &data)] } else { [(&data, &empty), (&original, &data)] };
        ensure!(original.exists() != is_empty, "the database is already in the requested state");
        for (from, to) in renames {
            std::fs::rename(from, to)?;
        }
        Ok(())
    }

    /// Starts the server if it is not running, and waits until it accepts connections.
    pub(crate) async fn start(&self) -> anyhow::Result<()> {
        let mut child = self.child.lock().await;
        if let Some(running) = child.as_mut()
            && running.try_wait()?.is_none()
        {
            return Ok(());
        }
        *child = Some(self.launch.spawn()?);
        let started_us = clock::boot_us();
        while TcpStream::connect(self.address).await.is_err() {
            ensure!(clock::elapsed_since(started_us) < READY_TIMEOUT, "{} is not listening", self.launch.log.display());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    /// Terminates the server and its children, as a crash would.
    pub(crate) async fn kill(&self) -> anyhow::Result<()> {
        let mut child = self.child.lock().await;
        let mut child = child.take().context("the server is not running")?;
        // On SIGQUIT, all PostgreSQL processes exit immediately without a checkpoint. Redis also exits.
        signal(&child, Signal::QUIT)?;
        if tokio::time::timeout(Duration::from_secs(2), child.wait()).await.is_err() {
            child.kill().await?;
        }
        Ok(())
    }

    /// Sends a signal to the server and its children, to pause or resume them.
    pub(crate) async fn signal(&self, number: Signal) -> anyhow::Result<()> {
        let child = self.child.lock().await;
        let child = child.as_ref().context("the server is not running")?;
        signal(child, number)?;
        let id = child.id().context("the server has exited")?;
        let below = std::fs::read_to_string(format!("/proc/{id}/task/{id}/children")).unwrap_or_default();
        for below in below.split_whitespace().filter_map(|id| Pid::from_raw(id.parse().ok()?)) {
            // A child that has just exited needs no signal.
            let _ = kill_process(below, number);
        }
        Ok(())
    }

    /// Resumes or restarts the server as needed.
    ///
    /// # Errors
    /// Returns an error if the server does not start, as for [`Server::start`].
    pub(super) async fn heal(&self) -> anyhow::Result<()> {
        // The signal fails if the server is not running, in which case it is started below.
        let _ = self.signal(Signal::CONT).await;
        self.start().await
    }

    /// Terminates the server at the end of the run.
    pub(super) async fn teardown(&self) {
        // Resume first, because a paused process would not handle the signal. The process may have exited already.
        let _ = self.signal(Signal::CONT).await;
        let _ = self.kill().await;
    }
}
