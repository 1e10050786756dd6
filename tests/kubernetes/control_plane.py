"""Runs a Kubernetes control plane without a kubelet. The caller must be in its own network namespace."""

import contextlib
import json
import os
import pathlib
import secrets
import subprocess
from collections.abc import Iterator
from typing import Any

from harness.waiting import wait_for

# Kubernetes rejects loopback addresses in endpoints, so the namespace's loopback interface also has this network.
NETWORK = "10.77.0"
API_URL = f"https://{NETWORK}.1:6443"


def run(*command: str, stdin: str | None = None) -> str:
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
    assert result.returncode == 0, f"{' '.join(command)} failed:\n{result.stderr}"
    return result.stdout


def get(namespace: str, *what: str) -> Any:
    """Returns an object or a list of objects, or None if the object does not exist."""
    return json.loads(run("kubectl", "-n", namespace, "get", *what, "--ignore-not-found", "-o", "json") or "null")


@contextlib.contextmanager
def background(log: pathlib.Path, *command: str) -> Iterator[None]:
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            yield
        finally:
            if process.poll() is not None:
                print(f"{command[0]} exited:\n{log.read_text()[-2000:]}")
            process.kill()


@contextlib.contextmanager
def control_plane(work: pathlib.Path) -> Iterator[pathlib.Path]:
    """Starts etcd, the API server and the controllers, points kubectl and Helm at them, and yields the CA's path."""
    run("ip", "link", "set", "lo", "up")
    run("ip", "address", "add", f"{NETWORK}.1/24", "dev", "lo")
    key, authority, token = work / "accounts.key", work / "certs/apiserver.crt", secrets.token_hex(16)
    run("openssl", "genrsa", "-out", str(key), "2048")
    (work / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
    kubeconfig = work / "kubeconfig"
    kubeconfig.write_text(json.dumps({
        "clusters": [{"name": "test", "cluster": {"server": API_URL, "certificate-authority": str(authority)}}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "current-context": "test",
    }))
    kubeconfig.chmod(0o600)
    os.environ.update(KUBECONFIG=str(kubeconfig), KUBECACHEDIR=str(work / "cache"))
    api_server = (
        *("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--advertise-address={NETWORK}.1"),
        *(f"--cert-dir={work}/certs", f"--token-auth-file={work}/tokens.csv", "--authorization-mode=RBAC"),
        *(f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}"),
        *("--service-account-issuer=https://kubernetes.default.svc", "--service-cluster-ip-range=10.96.0.0/16"),
    )
    controllers = (
        *("kube-controller-manager", f"--kubeconfig={kubeconfig}", f"--root-ca-file={authority}"),
        *("--leader-elect=false", "--controllers=statefulset,serviceaccount,endpointslice,root-ca-cert-publisher"),
    )
    with contextlib.ExitStack() as stack:
        stack.enter_context(background(work / "etcd.log", "etcd", f"--data-dir={work}/etcd"))
        stack.enter_context(background(work / "api.log", *api_server))
        ready = ("kubectl", "get", "--raw", "/readyz")
        wait_for("the API server", lambda: subprocess.run(ready, capture_output=True, check=False).returncode == 0)
        stack.enter_context(background(work / "controllers.log", *controllers))
        yield authority
