"""What tests with containers share: an engine (docker, or podman), images, and calls to nodes.

Where no registry can be reached, base images are made of the distribution's packages (debootstrap, as root).
"""
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Callable

from harness.waiting import wait_for

ROOT = pathlib.Path(__file__).resolve().parents[2]
IMAGE = "tokligence-gateway:0.3.0"
# What the packages of the distribution stand in for.
BASES = {"debian:bookworm-slim": ["ca-certificates", "openssl"], "postgres:17": ["postgresql"], "redis:8": ["redis-server"]}
POSTGRES = """#!/bin/sh
set -e
data=/var/lib/postgresql/data
bin=$(ls -d /usr/lib/postgresql/*/bin)
mkdir -p $data && chown postgres $data
if [ ! -s $data/PG_VERSION ]; then
    printf %s "$POSTGRES_PASSWORD" > /tmp/password && chown postgres /tmp/password
    runuser -u postgres -- $bin/initdb -D $data -U "$POSTGRES_USER" --pwfile /tmp/password --auth-host=scram-sha-256 >/dev/null
    echo "host all all all scram-sha-256" >> $data/pg_hba.conf
    runuser -u postgres -- $bin/pg_ctl -D $data -w -o "-c listen_addresses=" start >/dev/null
    runuser -u postgres -- $bin/createdb -h /var/run/postgresql -U "$POSTGRES_USER" "$POSTGRES_DB"
    runuser -u postgres -- $bin/pg_ctl -D $data -w stop >/dev/null
fi
exec runuser -u postgres -- $bin/postgres -D $data -c listen_addresses='*'
"""


def say(text: str) -> None:
    print(f"{time.strftime('%H:%M:%S')}  {text}", flush=True)


def quiet(*command: str, **options) -> bool:
    return subprocess.run(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=False, **options).returncode == 0


class Engine:
    """Docker, or podman."""

    def __init__(self, work: pathlib.Path, composes: bool = True) -> None:
        self.work = work
        self.environment = dict(os.environ)
        if shutil.which("docker") and quiet("docker", "info"):
            self.name, self.compose = "docker", ["docker", "compose"]
        elif shutil.which("podman") and (not composes or shutil.which("podman-compose")):
            self.name, self.compose = "podman", ["podman-compose"]
            # Inside a container podman can use neither systemd nor higher limits.
            settings = work / "containers.conf"
            settings.write_text('[network]\nnetwork_backend = "netavark"\n[engine]\nruntime = "runc"\ncgroup_manager = "cgroupfs"\nevents_logger = "file"\n'
                                '[containers]\ndefault_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]\n')
            self.environment["CONTAINERS_CONF"] = str(settings)
        else:
            sys.exit("make containers: neither docker nor podman with podman-compose runs here: "
                     "apt-get install podman podman-compose netavark aardvark-dns iptables catatonit runc debootstrap")

    def run(self, *words: str, **options) -> subprocess.CompletedProcess:
        return subprocess.run([self.name, *words], env=self.environment, check=True, **options)

    def has(self, image: str) -> bool:
        return quiet(self.name, "image", "inspect", image, env=self.environment)

    def up(self, *words: str) -> None:
        subprocess.run([*self.compose, *words], env=self.environment, cwd=ROOT, check=True, stdout=subprocess.DEVNULL)


def bases(engine: Engine) -> bool:
    """Gets the images that ours stand on; says whether packages stand in for them."""
    names = {name: f"docker.io/library/{name}" for name in BASES}
    missing = [name for name, full in names.items() if not engine.has(full)]
    if all(quiet(engine.name, "pull", names[name], env=engine.environment, timeout=120) for name in missing):
        label = engine.run("image", "inspect", "--format", "{{index .Config.Labels \"made-of\"}}", names["debian:bookworm-slim"],
                           capture_output=True, text=True).stdout
        return "openssl" in label
    say("no registry can be reached: base images are made of packages")
    tree = engine.work / "tree"
    for name, packages in BASES.items():
        if not tree.exists():
            subprocess.run(["debootstrap", "--variant=minbase", f"--include={','.join(packages)}", "bookworm", str(tree)],
                           check=True, stdout=subprocess.DEVNULL)
        else:
            subprocess.run(["chroot", str(tree), "apt-get", "install", "--yes", "--no-install-recommends", *packages],
                           check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                           env={**os.environ, "DEBIAN_FRONTEND": "noninteractive", "TMPDIR": "/tmp"})
        options = ["--change", f"LABEL made-of={'+'.join(packages)}"]
        if name.startswith("postgres"):
            start = tree / "usr/local/bin/start-postgres"
            start.write_text(POSTGRES)
            start.chmod(0o755)
            options += ["--change", 'ENTRYPOINT ["start-postgres"]']
        tar = subprocess.Popen(["tar", "--create", "--directory", str(tree), "."], stdout=subprocess.PIPE)
        engine.run("import", *options, "-", names[name], stdin=tar.stdout, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        say(f"  {name}")
    return True


def gateway_image(engine: Engine, is_of_packages: bool) -> None:
    """Builds the image by the Dockerfile, of what `make dist` made, if it did."""
    build_image(engine, is_of_packages, [IMAGE])


def build_image(engine: Engine, is_of_packages: bool, tags: list[str], stage: str = "") -> None:
    """Builds one image of the Dockerfile under its names."""
    text = (ROOT / "Dockerfile").read_text().replace("FROM debian", "FROM docker.io/library/debian")
    if is_of_packages:
        text = re.sub(r"RUN apt-get update(.*\\\n)*.*\n", lambda found: kept(found[0]), text)
    dockerfile = engine.work / "Dockerfile"
    dockerfile.write_text(text)
    programs = "package" if list((ROOT / "target/packages").glob("*.tar.gz")) else "sources"
    names = [word for tag in tags for word in ("--tag", tag)]
    target = ["--target", stage] if stage else []
    engine.run("build", "--build-arg", f"PROGRAMS={programs}", *names, *target, "--file", str(dockerfile), str(ROOT),
               stdout=subprocess.DEVNULL)


def kept(installation: str) -> str:
    """What a step does beside installing packages, which a base image of packages has."""
    user = re.search(r"useradd .*", installation)
    return f"RUN {user[0]}\n" if user else ""


def call(port: int, path: str, key: str = "", body: dict | None = None, host: str = "127.0.0.1") -> tuple[int, dict]:
    """Calls a node; status 0 where nobody answers."""
    request = urllib.request.Request(f"http://{host}:{port}{path}", data=json.dumps(body).encode() if body else None)
    request.add_header("Authorization", f"Bearer {key}")
    request.add_header("Content-Type", "application/json")
    try:
        with urllib.request.urlopen(request, timeout=10) as answer:
            return answer.status, json.loads(answer.read() or b"null")
    except urllib.error.HTTPError as error:
        return error.code, {}
    except (OSError, ValueError):
        return 0, {}


def until(what: str, is_so: Callable[[], bool], within_s: float) -> float:
    began = time.monotonic()
    wait_for(what, is_so, within_s)
    return time.monotonic() - began
