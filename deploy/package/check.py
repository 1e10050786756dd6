"""Checks that each installation method gets a new user to a streamed response and the console within a minute.

Each check runs in an empty directory outside the checkout, without Rust on the PATH. The Debian package is installed
only in a temporary chroot, never on this machine.
"""

import argparse
import hashlib
import json
import os
import re
import socket
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from first_use import open_console, sign_in_form, stream_response
from harness.ports import free_port
from machines import TIME_LIMIT_S, CheckError, Machine, Shell, debian, progress, run, this_machine

ROOT = Path(__file__).resolve().parents[2]
CONSOLE_LINK = re.compile(r"(http://127\.0\.0\.1:\d+)/console/enter/\w+(?=\s)")


@dataclass
class Check:
    """The installation methods on one machine. Each method returns its time from installation to the console."""

    machine: Machine
    options: argparse.Namespace

    def package(self, pattern: str) -> str:
        """Verifies a package's checksum, copies the package to the machine, and returns its path there."""
        found = list(self.options.packages.glob(pattern))
        if len(found) != 1:
            raise CheckError(f"Expected one {pattern} in {self.options.packages}, found {len(found)}. Run `make dist`.")
        entry = f"{hashlib.sha256(found[0].read_bytes()).hexdigest()}  {found[0].name}"
        if entry not in (self.options.packages / "SHA256SUMS").read_text().splitlines():
            raise CheckError(f"{found[0]} does not match SHA256SUMS. Run `make dist` again.")
        return self.machine.copy_in(found[0])

    def verify_commit(self, shell: Shell, *programs: list[str]) -> None:
        for program in programs:
            version = shell.run(*program, "--version").strip()
            found = re.search(r"\(([0-9a-f]{7,})\)", version)
            if self.options.commit and not (found and self.options.commit.startswith(found[1])):
                raise CheckError(f'--version printed "{version}", which does not show commit {self.options.commit}.')

    def try_dev_mode(self, shell: Shell, started: float, server: list[str], cli: list[str]) -> float:
        command = [*server, "dev", "--listen", "127.0.0.1:0", "--no-browser"]
        data = self.machine.path(f"{shell.directory}/data/dev")
        with shell.serve(*command, is_ready=lambda output: bool(CONSOLE_LINK.search(output))) as output:
            link = next(CONSOLE_LINK.finditer(output))
            stream_response(link[1], (data / "key").read_text().strip())
            open_console(link[1], link[0])
            elapsed = time.monotonic() - started
            self.verify_commit(shell, server, cli)
            shell.environment["TOKLIGENCE_ENDPOINT"] = link[1]
            shell.environment["TOKLIGENCE_ADMIN_KEY"] = (data / "admin-key").read_text().strip()
            if "loopback" not in shell.run(*cli, "model", "list"):
                raise CheckError("`gateway model list` does not show the built-in model.")
        return elapsed

    def uvx(self) -> float:
        wheel = self.package("tokligence_gateway-*.whl")
        tools = f"{self.machine.work}/uv-tools"
        self.machine.pip("install", "--target", str(self.machine.path(tools)), "uv")
        shell = self.machine.new_shell("uvx")
        shell.add_to_path(f"{tools}/bin")
        shell.environment |= {"UV_OFFLINE": "1", "UV_PYTHON_DOWNLOADS": "never"}
        return self.try_dev_mode(shell, time.monotonic(), ["uvx", wheel], ["uvx", "--from", wheel, "gateway"])

    def pipx(self) -> float:
        wheel = self.package("tokligence_gateway-*.whl")
        tools = f"{self.machine.work}/pipx-tools"
        # pipx needs tomli before Python 3.11, but pip evaluates that condition for its own Python version.
        self.machine.pip("install", "--target", str(self.machine.path(tools)), "pipx", "tomli")
        # pipx installs pip on its first run. With a local copy, the check does not use the network.
        self.machine.pip("download", "--dest", str(self.machine.path(f"{tools}/wheels")), "pip")
        shell = self.machine.new_shell("pipx")
        shell.environment |= {"PYTHONPATH": tools, "PIP_NO_INDEX": "1", "PIP_FIND_LINKS": f"{tools}/wheels"}
        shell.add_to_path(f"{shell.environment['HOME']}/.local/bin")
        started = time.monotonic()
        shell.run("python3", "-m", "pipx", "install", wheel)
        elapsed = self.try_dev_mode(shell, started, ["gatewayd"], ["gateway"])
        self.verify_commit(shell, ["tokligence-gateway"])
        return elapsed

    def tarball(self) -> float:
        tarball = self.package("tokligence-gateway-*.tar.gz")
        shell = self.machine.new_shell("tarball")
        shell.add_to_path(f"{shell.directory}/{Path(tarball).name.removesuffix('.tar.gz')}/bin")
        started = time.monotonic()
        shell.run("tar", "-xzf", tarball)
        return self.try_dev_mode(shell, started, ["gatewayd"], ["gateway"])

    def cargo(self) -> float:
        """Installs the committed code. The time does not include the build."""
        shell = self.machine.new_shell("cargo")
        root = f"{shell.environment['HOME']}/.cargo"
        # In a linked worktree, the commits are in the main repository.
        repository = (ROOT / run(["git", "rev-parse", "--git-common-dir"], ROOT).strip()).resolve()
        command = [os.environ.get("CARGO", "cargo"), "install", "--locked", "--git", repository.as_uri()]
        command += ["--rev", self.options.commit, "--profile", self.options.profile, "--root", root]
        command += ["tokligence-node", "tokligence-cli"]
        if self.options.target_dir:
            command += ["--target-dir", str(self.options.target_dir.resolve())]
        progress(" ".join(command))
        if subprocess.run(command, cwd=shell.directory, check=False).returncode:
            raise CheckError("`cargo install` failed. See its output above.")
        shell.add_to_path(f"{root}/bin")
        return self.try_dev_mode(shell, time.monotonic(), ["gatewayd"], ["gateway"])

    def deb(self) -> float:
        package = self.package("tokligence-gateway_*.deb")
        root = self.machine.root_shell()
        started = time.monotonic()
        root.run("dpkg", "--install", package)
        unit_file = self.machine.path("/usr/lib/systemd/system/tokligence-gateway.service").read_text()
        unit = dict(re.findall(r"^(\w+)=(.*)$", unit_file, re.MULTILINE))
        state = f"/var/lib/{unit['StateDirectory']}"
        root.run("install", "-d", "-m", unit["StateDirectoryMode"], "-o", unit["User"], "-g", unit["Group"], state)
        service = Shell(self.machine, state, {"PATH": "/usr/bin:/bin"}, f"{unit['User']}:{unit['Group']}")
        elapsed = self.try_service(service, unit, started)
        if "gateway-key-create.1.gz" not in root.run("dpkg", "--listfiles", "tokligence-gateway"):
            raise CheckError("The package does not contain the man pages.")
        root.run("dpkg", "--remove", "tokligence-gateway")
        if not self.machine.path(f"{state}/gateway.toml").exists():
            raise CheckError(f"Removing the package deleted the data in {state}.")
        return elapsed

    def try_service(self, shell: Shell, unit: dict[str, str], started: float) -> float:
        """Runs the unit's commands as systemd would, because systemd itself does not run in a chroot."""
        shell.run("sh", "-c", f"umask {unit['UMask']} && {unit['ExecStartPre']}")
        address = f"127.0.0.1:{free_port()}"
        url = f"http://{address}"
        # The chroot shares this machine's network, where the default ports might be in use.
        ports = {"TOKLIGENCE_HTTP__LISTEN": address, "TOKLIGENCE_PEER__LISTEN": f"127.0.0.1:{free_port()}"}
        service = Shell(self.machine, shell.directory, shell.environment | ports, shell.user)
        service.environment["NOTIFY_SOCKET"] = "/run/notify"
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notifications:
            notifications.bind(str(self.machine.path("/run/notify")))
            notifications.setblocking(False)
            self.machine.path("/run/notify").chmod(0o777)

            def is_ready(_output: str) -> bool:
                try:
                    return b"READY=1" in notifications.recv(4096)
                except BlockingIOError:
                    return False

            with service.serve("sh", "-c", f"umask {unit['UMask']} && exec {unit['ExecStart']}", is_ready=is_ready):
                admin_key = self.machine.path(f"{shell.directory}/admin-key").read_text().strip()
                shell.environment |= {"TOKLIGENCE_ENDPOINT": url, "TOKLIGENCE_ADMIN_KEY": admin_key}
                created = json.loads(shell.run("gateway", "key", "create", "first", "--output", "json"))
                stream_response(url, created["key"])
                open_console(url, sign_in_form(url, admin_key))
                elapsed = time.monotonic() - started
        self.verify_commit(shell, ["gatewayd"], ["gateway"])
        return elapsed


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    packages = os.environ.get("TARGET", ROOT / "target/packages")
    add("--packages", type=Path, default=packages, metavar="DIR", help="output directory of `make dist`")
    add("--only", choices=["host", "debian"], help="check only on this machine, or only in the Debian chroot")
    add("--commit", help="Git revision that --version must show (default with --cargo: HEAD)")
    add("--suite", default=os.environ.get("SUITE", "bullseye"), help="Debian release (default: %(default)s)")
    add("--mirror", metavar="URL", help="Debian mirror, e.g. http://archive.debian.org/debian")
    add("--root", type=Path, metavar="DIR", help="directory that keeps a clean Debian chroot between runs")
    add("--cargo", action="store_true", help="check `cargo install --git` instead of the packages")
    add("--profile", default="release", help="Cargo profile for --cargo (default: %(default)s)")
    add("--target-dir", type=Path, metavar="DIR", help="build directory for --cargo (default: a temporary directory)")
    options = parser.parse_args()
    if options.cargo and options.only == "debian":
        parser.error("--cargo runs only on this machine. Remove --only debian.")
    revision = options.commit or ("HEAD" if options.cargo else None)
    if revision and not re.fullmatch(r"[0-9a-f]{40}", revision):
        revision = run(["git", "rev-parse", "--verify", f"{revision}^{{commit}}"], ROOT).strip()
    options.commit = revision
    return options


def plan(options: argparse.Namespace, work: Path) -> list[tuple[Machine, str]]:
    if options.cargo:
        return [(this_machine(work), "cargo")]
    methods = ["uvx", "pipx", "tarball"]
    checks = []
    if options.only != "debian":
        host = this_machine(work)
        checks += [(host, method) for method in methods]
    if options.only == "debian" or (not options.only and sys.platform == "linux"):
        chroot = debian(work, options.suite, options.mirror, options.root)
        checks += [(chroot, method) for method in [*methods, "deb"]]
    return checks


def main() -> None:
    options = parse_options()
    os.umask(0o022)
    failures = 0
    with tempfile.TemporaryDirectory(prefix="install-check-") as work:
        checks = plan(options, Path(work).resolve())
        for machine, method in checks:
            try:
                elapsed = getattr(Check(machine, options), method)()
                if elapsed > TIME_LIMIT_S:
                    raise CheckError(f"It took {elapsed:.1f} s, but the limit is {TIME_LIMIT_S} s.")
                progress(f"ok      {method} on {machine.name}: {elapsed:.1f} s")
            except CheckError as error:
                failures += 1
                progress(f"FAILED  {method} on {machine.name}: {error}")
    if failures:
        sys.exit(f"{failures} of {len(checks)} install checks failed.")


if __name__ == "__main__":
    try:
        main()
    except CheckError as error:
        sys.exit(str(error))
