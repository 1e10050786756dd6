//! Runs a real PostgreSQL server for one test, with a dedicated port and directory. The server is killed when dropped.

use crate::certificates::CertificateFiles;
use crate::ports::free_port;
use crate::process::{signal, wait_until};
use anyhow::{Context, bail};
use rustix::process::Signal;
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// The name of the user who owns the databases.
const OWNER: &str = "postgres";

/// A PostgreSQL server.
#[derive(Debug)]
pub struct PostgresServer {
    dir: tempfile::TempDir,
    bin: PathBuf,
    port: u16,
    child: Option<Child>,
}

impl PostgresServer {
    /// Initializes a database cluster and starts the server. `make services` installs PostgreSQL.
    pub fn start() -> anyhow::Result<Self> {
        let mut server = Self::empty()?;
        server.initialize()?;
        server.launch()?;
        Ok(server)
    }

    /// Creates the data directory. `initdb` takes ten times as long as a copy, so its result is kept as a template next
    /// to the test program.
    fn initialize(&self) -> anyhow::Result<()> {
        let built_at = self.bin.join("initdb").metadata()?.mtime();
        let name = format!("postgres-{built_at}-{}", rustix::process::geteuid().as_raw());
        let template = std::env::current_exe()?.with_file_name(name);
        let copy = |from: &Path, to: &Path| self.run(Command::new("cp").arg("-a").arg(from).arg(to)).map(drop);
        if template.exists() {
            return copy(&template, &self.data_dir());
        }
        let options = ["-A", "trust", "-U", OWNER, "--no-sync", "-D"];
        self.run(self.command("initdb").args(options).arg(self.data_dir()))?;
        let staging = tempfile::tempdir_in(template.parent().context("the test program has no folder")?)?;
        let complete = staging.path().join("data");
        copy(&self.data_dir(), &complete)?;
        // The rename fails if another test has created the template in the meantime.
        let _ = std::fs::rename(complete, template);
        Ok(())
    }

    /// Starts a standby that replicates this server and is read-only until it is promoted.
    pub fn standby(&self) -> anyhow::Result<Self> {
        let mut standby = Self::empty()?;
        let copy =
            ["-h", "127.0.0.1", "-U", OWNER, "-p", &self.port.to_string(), "-c", "fast", "-R", "--no-sync", "-D"];
        standby.run(standby.command("pg_basebackup").args(copy).arg(standby.data_dir()))?;
        standby.launch()?;
        Ok(standby)
    }

    /// Promotes this standby to primary.
    ///
    /// # Errors
    /// Returns an error if the server is not a standby.
    pub fn promote(&self) -> anyhow::Result<()> {
        self.sql("postgres", "SELECT pg_promote()").map(|_| ())
    }

    fn empty() -> anyhow::Result<Self> {
        let bin = bin_dir().context("no PostgreSQL server is installed: run `make services`")?;
        let dir = tempfile::tempdir()?;
        if is_root() {
            let status = Command::new("chown").arg(OWNER).arg(dir.path()).status()?;
            anyhow::ensure!(status.success(), "cannot change the folder's owner to {OWNER}");
        }
        Ok(Self { dir, bin, port: free_port()?, child: None })
    }

    /// Returns the server's `HOST:PORT` for use in a URL.
    pub fn host(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Returns the socket address, for use with a [`crate::Link`].
    pub fn address(&self) -> SocketAddr {
        ([127, 0, 0, 1], self.port).into()
    }

    /// Restarts the server with TLS enabled.
    pub fn enable_tls(&mut self, files: &CertificateFiles) -> anyhow::Result<()> {
        let owner = std::fs::metadata(self.data_dir())?;
        for (source, name) in [(&files.cert, "server.crt"), (&files.key, "server.key")] {
            let path = self.data_dir().join(name);
            std::fs::copy(source, &path)?;
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))?;
            std::os::unix::fs::chown(&path, Some(owner.uid()), None)?;
        }
        self.sql("postgres", "ALTER SYSTEM SET ssl = on")?;
        self.restart()
    }

    /// Returns the connection URL of a database.
    pub fn url(&self, database: &str) -> String {
        format!("postgres://{OWNER}@127.0.0.1:{}/{database}", self.port)
    }

    /// Creates an empty database and returns its connection URL.
    pub fn create_database(&self, database: &str) -> anyhow::Result<String> {
        self.run(self.client("createdb").arg(database))?;
        Ok(self.url(database))
    }

    /// Runs SQL statements in a database and returns their unformatted output.
    pub fn sql(&self, database: &str, statements: &str) -> anyhow::Result<String> {
        let text = self.run(
            self.client("psql")
                .args(["-X", "-A", "-t", "-q", "-v", "ON_ERROR_STOP=1"])
                .args(["-d", database, "-c", statements]),
        )?;
        Ok(text.trim().to_owned())
    }

    /// Gives a database a new owner who must authenticate with a password. Returns a URL with these credentials.
    pub fn set_owner(&self, database: &str, owner: &str, password: &str) -> anyhow::Result<String> {
        let create_role =
            format!("CREATE ROLE {owner} LOGIN PASSWORD '{password}'; ALTER DATABASE {database} OWNER TO {owner}");
        self.sql("postgres", &create_role)?;
        let hba = self.data_dir().join("pg_hba.conf");
        let trusts = std::fs::read_to_string(&hba)?;
        std::fs::write(&hba, format!("host all {owner} 127.0.0.1/32 scram-sha-256\n{trusts}"))?;
        self.sql("postgres", "SELECT pg_reload_conf()")?;
        Ok(self.url(database).replace(&format!("{OWNER}@"), &format!("{owner}:{password}@")))
    }

    /// Returns an SQL dump of a database.
    pub fn dump(&self, database: &str) -> anyhow::Result<String> {
        self.run(self.client("pg_dump").args(["--clean", "--if-exists", database]))
    }

    /// Replaces the contents of a database with a dump.
    pub fn restore(&self, database: &str, dump: &str) -> anyhow::Result<()> {
        let file = self.dir.path().join("dump.sql");
        std::fs::write(&file, dump)?;
        self.run(self.client("psql").args(["-X", "-q", "-v", "ON_ERROR_STOP=1", "-d", database, "-f"]).arg(file))?;
        Ok(())
    }

    /// Kills the server to simulate a crash.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        // SIGQUIT stops all server processes immediately, without a checkpoint.
        signal(self.postmaster_pid()?, Signal::QUIT)?;
        self.child.take().context("PostgreSQL is not running")?.wait()?;
        Ok(())
    }

    /// Restarts the server with the same data and port.
    pub fn restart(&mut self) -> anyhow::Result<()> {
        if self.child.is_some() {
            self.kill()?;
        }
        self.launch()
    }

    /// Suspends all server processes.
    pub fn pause(&self) -> anyhow::Result<()> {
        self.signal_all(Signal::STOP)
    }

    /// Resumes all server processes.
    pub fn resume(&self) -> anyhow::Result<()> {
        self.signal_all(Signal::CONT)
    }

    fn signal_all(&self, signal_kind: Signal) -> anyhow::Result<()> {
        let postmaster = self.postmaster_pid()?;
        signal(postmaster, signal_kind)?;
        let children = std::fs::read_to_string(format!("/proc/{postmaster}/task/{postmaster}/children"))?;
        for child in children.split_whitespace() {
            // Ignore the error for a child that has just exited.
            let _ = signal(child.parse()?, signal_kind);
        }
        Ok(())
    }

    fn launch(&mut self) -> anyhow::Result<()> {
        let log = std::fs::File::create(self.dir.path().join("log"))?;
        let mut command = self.command("postgres");
        command.arg("-D").arg(self.data_dir()).arg("-p").arg(self.port.to_string());
        for setting in ["listen_addresses=127.0.0.1", "unix_socket_directories=", "fsync=off", "shared_buffers=16MB"] {
            command.args(["-c", setting]);
        }
        // Keep shared memory in the data directory. A killed server would otherwise leave it behind in `/dev/shm`.
        command.args(["-c", "dynamic_shared_memory_type=mmap"]);
        self.child = Some(command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?);
        let ready = || self.client("pg_isready").stdout(Stdio::null()).status().is_ok_and(|status| status.success());
        wait_until("PostgreSQL", ready)
    }

    fn postmaster_pid(&self) -> anyhow::Result<i32> {
        let file =
            std::fs::read_to_string(self.data_dir().join("postmaster.pid")).context("PostgreSQL is not running")?;
        Ok(file.lines().next().context("no process id")?.parse()?)
    }

    fn data_dir(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Builds a command for a server program. These programs cannot run as root, so root switches to `OWNER`.
    fn command(&self, program: &str) -> Command {
        if !is_root() {
            return Command::new(self.bin.join(program));
        }
        let mut command = Command::new("runuser");
        command.args(["-u", OWNER, "--"]).arg(self.bin.join(program)).current_dir("/");
        command
    }

    fn client(&self, program: &str) -> Command {
        let mut command = Command::new(self.bin.join(program));
        command.args(["-h", "127.0.0.1", "-U", OWNER, "-p"]).arg(self.port.to_string());
        command
    }

    fn run(&self, command: &mut Command) -> anyhow::Result<String> {
        let output = command.stdin(Stdio::null()).output().with_context(|| format!("cannot run {command:?}"))?;
        if !output.status.success() {
            bail!("{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

impl Drop for PostgresServer {
    fn drop(&mut self) {
        let Some(mut child) = self.child.take() else { return };
        if let Ok(postmaster) = self.postmaster_pid() {
            // Suspended processes respond only to SIGKILL.
            let _ = self.signal_all(Signal::KILL);
            let _ = signal(postmaster, Signal::KILL);
        }
        let _ = child.kill();
        let _ = child.wait();
    }
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Finds the directory with the server programs, which Debian installs outside `PATH`.
fn bin_dir() -> Option<PathBuf> {
    let of_debian = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let mut found: Vec<PathBuf> = of_debian.map(|version| version.path().join("bin")).collect();
    found.sort();
    found.reverse();
    let path = std::env::var_os("PATH").unwrap_or_default();
    found.extend(std::env::split_paths(&path).map(|dir| dir.to_path_buf()));
    found.into_iter().find(|dir: &PathBuf| file_exists(&dir.join("initdb")) && file_exists(&dir.join("postgres")))
}

fn file_exists(path: &Path) -> bool {
    path.is_file()
}
