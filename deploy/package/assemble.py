"""Assembles the wheel, tarballs, Debian package, SBOMs and checksums from programs that are already compiled.

The programs are stripped once, so every package contains the same bytes. The same inputs produce the same packages.
"""

import argparse
import gzip
import hashlib
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
import zipfile
from pathlib import Path

from compatibility import GLIBC, Linux, MacOS, output
from materials import ROOT, Materials

HERE = ROOT / "deploy/package"
UNIT = ROOT / "deploy/systemd/tokligence-gateway.service"
PROGRAMS = ("gatewayd", "gateway")
MARKETPLACE = "tokligence-marketplace"
COMPLETIONS = {
    "bash": "bash-completion/completions/gateway",
    "zsh": "zsh/vendor-completions/_gateway",
    "fish": "fish/vendor_completions.d/gateway.fish",
}
# Files that the manual's operations guides use, and that a machine without a clone would otherwise lack.
OPERATOR_FILES = ("config/cluster/certificates.sh", "deploy/monitoring/alerts.yml", "deploy/monitoring/dashboard.json")
PYPI_FILE_LIMIT = 100 * 2**20
CONTROL = """\
Package: tokligence-gateway
Version: {version}
Architecture: {architecture}
Maintainer: Tokligence Gateway maintainers
Installed-Size: {size}
Depends: libc6 (>= {glibc}), passwd
Recommends: ca-certificates
Section: net
Priority: optional
Description: LLM gateway with cluster-wide rate limits and budgets
 Tokligence Gateway provides a single endpoint for OpenAI, Anthropic, Gemini,
 Azure, Bedrock, Vertex AI and self-hosted models. It enforces rate limits,
 budgets and priorities for each API key, user and team.
 .
 This package contains the server (gatewayd), the command-line interface
 (gateway) and a systemd service.
"""


def progress(text: str) -> None:
    print(f"{time.strftime('%H:%M:%S')}  {text}", flush=True)


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, encoding="utf-8")


def commit_time() -> str:
    """Returns the time of the last commit, or the current time outside a Git repository."""
    log = subprocess.run("git log -1 --format=%ct", shell=True, cwd=ROOT, check=False, capture_output=True, text=True)
    return log.stdout.strip() or str(int(time.time()))


class Assembly:
    """Builds packages in `work/packages`."""

    def __init__(self, programs: Path, system: Linux | MacOS, work: Path) -> None:
        self.programs = programs
        self.system = system
        self.work = work
        self.packages = work / "packages"
        self.packages.mkdir()

    def stage(self, name: str, materials: Materials, programs: tuple[str, ...]) -> Path:
        """Writes the SBOM, and returns a directory with the stripped programs and their licenses."""
        tree = self.work / f"{name}-{materials.version}-{self.system.name}"
        (tree / "bin").mkdir(parents=True)
        builds = set()
        for program in programs:
            self.system.verify_program(self.programs / program)
            stripped = tree / "bin" / program
            output("strip", "-o", stripped, self.programs / program)
            stripped.chmod(0o755)
            builds.add(output(stripped, "--version").strip().partition(" ")[2])
        if len(builds) > 1 or min(builds).split()[0] != materials.version:
            sys.exit(
                f"The programs in {self.programs} report version {' and '.join(sorted(builds))}, but they must all "
                f"come from one build of version {materials.version}. Rebuild them from this checkout."
            )
        shutil.copyfile(ROOT / "LICENSE", tree / "LICENSE")
        write(tree / "THIRD-PARTY-NOTICES", materials.notices())
        write(self.packages / f"{tree.name}.cdx.json", materials.sbom(name))
        return tree

    def add_documentation(self, tree: Path) -> None:
        pages = tree / "share/man/man1"
        pages.mkdir(parents=True)
        for program in PROGRAMS:
            output(tree / "bin" / program, "man", pages)
        for page in list(pages.iterdir()):
            Path(f"{page}.gz").write_bytes(gzip.compress(page.read_bytes(), mtime=0))
            page.unlink()
        for shell, path in COMPLETIONS.items():
            write(tree / "share" / path, output(tree / "bin/gateway", "completions", shell))
        for path in OPERATOR_FILES:
            write(tree / "share/tokligence-gateway" / Path(path).name, (ROOT / path).read_text(encoding="utf-8"))
        for path in ("config/default.toml", "README.md"):
            shutil.copyfile(ROOT / path, tree / Path(path).name)

    def build_tarball(self, tree: Path) -> None:
        def normalize(entry: tarfile.TarInfo) -> tarfile.TarInfo:
            entry.uid = entry.gid = 0
            entry.uname = entry.gname = ""
            entry.mtime = int(os.environ["SOURCE_DATE_EPOCH"])
            return entry

        progress(f"Building {tree.name}.tar.gz")
        with (
            gzip.GzipFile(self.packages / f"{tree.name}.tar.gz", "wb", compresslevel=6, mtime=0) as compressed,
            tarfile.open(fileobj=compressed, mode="w") as archive,
        ):
            archive.add(tree, tree.name, filter=normalize)

    def build_wheel(self, tree: Path, version: str) -> None:
        progress(f"Building the wheel for {self.system.wheel_tag}")
        project = self.work / "wheel"
        shutil.copytree(HERE / "wheel", project)
        shutil.copytree(tree, project, dirs_exist_ok=True, ignore=shutil.ignore_patterns("share", "README.md"))
        shutil.copyfile(self.packages / f"{tree.name}.cdx.json", project / "tokligence-gateway.cdx.json")
        hatchling = ["env", f"WHEEL_VERSION={version}", f"WHEEL_PLATFORM={self.system.wheel_tag}", sys.executable]
        output(*hatchling, "-m", "hatchling", "build", "--target", "wheel", "--directory", self.packages, cwd=project)
        (wheel,) = self.packages.glob("*.whl")
        with zipfile.ZipFile(wheel) as archive:
            scripts = {Path(name).name: name for name in archive.namelist() if ".data/scripts/" in name}
            for program in PROGRAMS:
                if program not in scripts or archive.read(scripts[program]) != (tree / "bin" / program).read_bytes():
                    sys.exit(f"{wheel.name} does not contain the same {program} as the tarball. Check pyproject.toml.")
        if isinstance(self.system, Linux):
            self.system.verify_wheel(wheel)
        if wheel.stat().st_size > PYPI_FILE_LIMIT:
            progress(f"Warning: {wheel.name} exceeds PyPI's default file size limit of 100 MiB.")

    def build_deb(self, tree: Path, version: str, glibc: str) -> None:
        architecture = output("dpkg", "--print-architecture").strip()
        name = f"tokligence-gateway_{version}_{architecture}.deb"
        progress(f"Building {name}")
        root = self.work / "deb"
        for folder in ("bin", "share"):
            shutil.copytree(tree / folder, root / "usr" / folder)
        write(root / "usr/lib/systemd/system" / UNIT.name, UNIT.read_text().replace("/usr/local/bin/", "/usr/bin/"))
        licenses = [(tree / file).read_text(encoding="utf-8") for file in ("THIRD-PARTY-NOTICES", "LICENSE")]
        write(root / "usr/share/doc/tokligence-gateway/copyright", f"\n{'=' * 80}\n".join(licenses))
        size = sum(path.stat().st_size // 1024 + 1 if path.is_file() else 1 for path in root.rglob("*"))
        # Debian sorts `1.0.0~rc.1` before `1.0.0`, but `1.0.0-rc.1` after it.
        control = CONTROL.format(version=version.replace("-", "~"), architecture=architecture, size=size, glibc=glibc)
        write(root / "DEBIAN/control", control)
        for script in ("postinst", "prerm"):
            shutil.copyfile(HERE / script, root / "DEBIAN" / script).chmod(0o755)
        # The dpkg in Debian 11 cannot read zstd, which is Ubuntu's default.
        output("dpkg-deb", "--root-owner-group", "-Zxz", "--build", root, self.packages / name)

    def build_gateway(self) -> None:
        materials = Materials(["tokligence-node", "tokligence-cli"], self.system.triple)
        tree = self.stage("tokligence-gateway", materials, PROGRAMS)
        self.add_documentation(tree)
        self.build_wheel(tree, materials.version)
        if isinstance(self.system, Linux):
            write(tree / "systemd" / UNIT.name, UNIT.read_text())
            self.build_deb(tree, materials.version, self.system.glibc)
        self.build_tarball(tree)

    def build_marketplace(self) -> None:
        if not (self.programs / MARKETPLACE).exists():
            progress(f"Skipping the marketplace tarball, because {self.programs} does not contain {MARKETPLACE}")
            return
        tree = self.stage(MARKETPLACE, Materials([MARKETPLACE], self.system.triple), (MARKETPLACE,))
        shutil.copyfile(ROOT / "docs/routing/marketplace.md", tree / "marketplace.md")
        self.build_tarball(tree)

    def move_to(self, destination: Path) -> None:
        """Replaces the packages in `destination`, and keeps any other files."""
        destination.mkdir(parents=True, exist_ok=True)
        for old in destination.glob("tokligence[-_]*"):
            if old.name.endswith((".whl", ".tar.gz", ".deb", ".cdx.json")):
                old.unlink()
        checksums = ""
        for package in sorted(self.packages.iterdir()):
            checksums += f"{hashlib.sha256(package.read_bytes()).hexdigest()}  {package.name}\n"
            print(f"{package.stat().st_size / 1e6:7.1f} MB  {destination / package.name}")
            shutil.move(package, destination / package.name)
        write(destination / "SHA256SUMS", checksums)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="directory that contains gatewayd and gateway")
    parser.add_argument("destination", type=Path, help="directory for the packages")
    parser.add_argument("--glibc", default=GLIBC, help="minimum glibc version to declare (default: %(default)s)")
    options = parser.parse_args()
    if not re.fullmatch(r"2\.\d+", options.glibc):
        sys.exit(f'"{options.glibc}" is not a glibc version. Set GLIBC to a version such as {GLIBC}.')
    for program in PROGRAMS:
        if not (options.programs / program).is_file():
            sys.exit(f"{options.programs} does not contain {program}. Set BIN to a directory with both programs.")
    os.umask(0o022)
    os.environ.setdefault("SOURCE_DATE_EPOCH", commit_time())
    with tempfile.TemporaryDirectory(prefix="tokligence-packages-") as work:
        system = MacOS() if sys.platform == "darwin" else Linux(options.glibc)
        assembly = Assembly(options.programs, system, Path(work))
        assembly.build_gateway()
        assembly.build_marketplace()
        assembly.move_to(options.destination)


if __name__ == "__main__":
    main()
