"""Installs the Helm chart on a real Kubernetes API server: check.py BIN CRDS. Started by run.sh.

Kubernetes creates and admits the pods, but no kubelet runs them. A gateway process stands in for a pod, with the
token of that pod and the configuration from the chart's ConfigMap.
"""

import json
import os
import pathlib
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request
from typing import Any

from control_plane import API_URL, NETWORK, background, control_plane, get, run
from harness.waiting import wait_for

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parent.parent
CHART = str(ROOT / "deploy/kubernetes/chart")
BIN, CRDS = pathlib.Path(sys.argv[1]).resolve(), sys.argv[2]
# The commit of the last release of the chart.
RELEASED = "8aec84b"
ADMIN_KEY = "adm_" + "k" * 32
GATEWAY_URL = "http://127.0.0.1:8081"
TOKEN_PATH = "/var/run/secrets/kubernetes.io/serviceaccount"


def install(namespace: str, *options: str, chart: str = CHART) -> Any:
    """Installs the chart under the strictest pod security level, and returns its first pod."""
    run("kubectl", "create", "namespace", namespace)
    run("kubectl", "label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
    wait_for("the default service account", lambda: get(namespace, "serviceaccount", "default"))
    run("helm", "install", "gateway", chart, "-n", namespace, *options)
    wait_for(f"the pods in {namespace}", lambda: get(namespace, "pod", "gateway-3"))
    return get(namespace, "pod", "gateway-1")


def has_token(pod: Any) -> bool:
    return any(mount["mountPath"] == TOKEN_PATH for mount in pod["spec"]["containers"][0]["volumeMounts"])


def check_defaults_and_examples() -> None:
    pod = install("plain")
    assert (pod["spec"]["serviceAccountName"], has_token(pod)) == ("default", False)
    assert has_token(install("issuer", "--set", "serviceAccount.create=true,serviceAccount.mountToken=true"))
    for cloud, annotation in [
        ("eks", "eks.amazonaws.com/role-arn"),
        ("gke", "iam.gke.io/gcp-service-account"),
        ("aks", "azure.workload.identity/client-id"),
    ]:
        pod = install(cloud, "-f", str(ROOT / f"deploy/kubernetes/examples/{cloud}.yaml"))
        assert annotation in get(cloud, "serviceaccount", pod["spec"]["serviceAccountName"])["metadata"]["annotations"]
        assert pod["spec"]["topologySpreadConstraints"][1]["whenUnsatisfiable"] == "DoNotSchedule"
    assert pod["metadata"]["labels"]["azure.workload.identity/use"] == "true"


def check_every_value() -> None:
    run("kubectl", "create", "priorityclass", "gateways", "--value=1000")
    pod = install("everything", "-f", str(HERE / "everything.yaml"))
    assert [container["name"] for container in pod["spec"]["containers"]] == ["gateway", "database-proxy"]
    assert {"team": "platform", "tier": "edge"}.items() <= pod["metadata"]["labels"].items()
    ingress = get("everything", "ingress", "gateway")
    settings = {name.split("/")[1]: value for name, value in ingress["metadata"]["annotations"].items()}
    assert {"proxy-read-timeout": "1800", "proxy-body-size": "64m"}.items() <= settings.items(), settings
    rules = get("everything", "httproute", "gateway")["spec"]["rules"]
    assert {rule["timeouts"]["request"] for rule in rules} == {"1800s"}
    paths = [(path["path"], path["pathType"] == "Exact") for path in ingress["spec"]["rules"][0]["http"]["paths"]]
    matches = [match["path"] for rule in rules for match in rule["matches"]]
    assert paths == [(match["value"], match["type"] == "Exact") for match in matches]
    prefixes = tuple(path for path, is_exact in paths if not is_exact)
    assert "/v1/messages".startswith(prefixes) and not "/metrics".startswith(prefixes), paths
    labels = get("everything", "servicemonitor", "gateway")["spec"]["selector"]["matchLabels"]
    scraped = get("everything", "services", "-l", ",".join(f"{name}={value}" for name, value in labels.items()))
    assert [service["metadata"]["name"] for service in scraped["items"]] == ["gateway-nodes"]
    assert get("everything", "networkpolicy", "gateway")["spec"]["policyTypes"] == ["Ingress", "Egress"]


def check_mistakes() -> None:
    for values, message in [
        ("replicaDiscovery.namespaces={models}", "needs its own service account"),
        ("serviceAccount.annotations.a=b", "requires serviceAccount.create=true"),
        ("ingress.enabled=true", "Set ingress.host"),
        ("ingress.enabled=true,ingress.host=llm.example.com", "Set ingress.tlsSecret"),
        ("httpRoute.enabled=true", "Set httpRoute.parentRefs"),
        (r"podLabels.app\.kubernetes\.io/name=other", "The chart sets the label"),
        ("ingress.hosts=a", "hosts"),
    ]:
        command = ["helm", "template", "gateway", CHART, "--set", values]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        assert result.returncode != 0 and message in result.stderr, f"{values}: {result.stderr}"


def check_upgrade(work: pathlib.Path) -> None:
    """An upgrade that reuses the released chart's values must not change the pods."""
    archive = work / "released.tar"
    run("git", "-C", str(ROOT), "archive", f"--output={archive}", RELEASED, "deploy/kubernetes/chart")
    run("tar", "-xf", str(archive), "-C", str(work))
    install("upgrade", chart=str(work / "deploy/kubernetes/chart"))
    before = get("upgrade", "statefulset", "gateway")["spec"]
    upgrade = ("helm", "upgrade", "gateway", CHART, "-n", "upgrade", "--reuse-values")
    run(*upgrade)
    assert get("upgrade", "statefulset", "gateway")["spec"] == before
    assert get("upgrade", "networkpolicy", "gateway")
    ingress = "ingress.enabled=true,ingress.host=llm.example.com,ingress.tlsOffloaded=true"
    run(*upgrade, "--set", f"{ingress},serviceAccount.create=true")
    assert "tls" not in get("upgrade", "ingress", "gateway")["spec"]


def call(path: str, key: str = ADMIN_KEY, body: Any = None) -> Any:
    """Returns the JSON response of the gateway, or None if the request fails."""
    headers = {"authorization": f"Bearer {key}", "content-type": "application/json"}
    request = urllib.request.Request(GATEWAY_URL + path, body and json.dumps(body).encode(), headers)
    try:
        return json.load(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request))
    except (urllib.error.URLError, ConnectionError):
        return None


def create_replicas() -> list[str]:
    """Creates a Service with several ports and two ready pods, and returns the addresses of the pods."""
    ports = [{"name": "metrics", "port": 9999}, {"name": "http", "port": 80, "targetPort": 8000}]
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "llama"}}
    spec = {"selector": {"app": "llama"}, "ports": ports}
    run("kubectl", "-n", "models", "create", "-f-", stdin=json.dumps({**service, "spec": spec}))
    run("kubectl", "create", "-f-", stdin=json.dumps({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "gpu"}}))
    hosts = [f"{NETWORK}.11", f"{NETWORK}.12"]
    for number, host in enumerate(hosts):
        pod = ("kubectl", "-n", "models")
        run(*pod, "run", f"llama-{number}", "--image=vllm", "-l=app=llama", '--overrides={"spec":{"nodeName":"gpu"}}')
        status = {"podIP": host, "podIPs": [{"ip": host}], "conditions": [{"type": "Ready", "status": "True"}]}
        run(*pod, "patch", "pod", f"llama-{number}", "--subresource=status", "-p", json.dumps({"status": status}))
    return [f"{host}:8000" for host in hosts]


def check_discovery(work: pathlib.Path) -> None:
    account = work / "account"
    account.mkdir()
    (work / "values.toml").write_text(
        '[provider.local.llama]\nbase_url = "http://llama.models.svc/v1"\n[provider.local.llama.replicas]\n'
        f'find = "kubernetes"\nservice = "models/llama"\nkubernetes_url = "{API_URL}"\nkubernetes_dir = "{account}"\n'
    )
    options = ("--set-file", f"config={work}/values.toml", "--set", "serviceAccount.create=true")
    pod = install("llm", *options, "--set", "replicaDiscovery.namespaces={models}")
    assert has_token(pod)
    name = pod["spec"]["serviceAccountName"]
    binding = ("--bound-object-kind=Pod", "--bound-object-name=gateway-1")
    (account / "token").write_text(run("kubectl", "-n", "llm", "create", "token", name, *binding))
    (account / "ca.crt").write_text(get("llm", "configmap", "kube-root-ca.crt")["data"]["ca.crt"])
    (work / "gateway.toml").write_text(get("llm", "configmap", "gateway")["data"]["gateway.toml"])
    for denied in ["list secrets -n models", "list pods -n models", "list endpointslices -n llm"]:
        question = ["kubectl", "auth", "can-i", *denied.split(), f"--as=system:serviceaccount:llm:{name}"]
        assert subprocess.run(question, capture_output=True, text=True, check=False).stdout.strip() == "no", denied
    addresses = create_replicas()
    os.environ.update(TOKLIGENCE_IDENTITY__ADMIN_KEY="env:ADMIN_KEY", ADMIN_KEY=ADMIN_KEY)
    gateway = (f"{BIN}/gatewayd", "dev", "--no-browser", "--config", f"{work}/gateway.toml", "--data-dir", f"{work}/n1")
    with (
        background(work / "replicas.log", f"{BIN}/scripted-upstream", "--listen", "0.0.0.0:8000"),
        background(work / "gateway.log", *gateway),
    ):

        def replicas() -> str:
            return json.dumps(call("/api/v1/admin/replicas"))

        wait_for("both replicas", lambda: all(address in replicas() for address in addresses))
        key = call("/api/v1/admin/keys", body={"name": "app"})["key"]
        chat = {"model": "llama", "messages": [{"role": "user", "content": "Hello"}]}
        assert wait_for("a response", lambda: call("/v1/chat/completions", key, chat))["choices"]
        run("helm", "upgrade", "gateway", CHART, "-n", "llm", *options)
        wait_for("the denial without the Role", lambda: "denied access" in replicas())


def main() -> None:
    with tempfile.TemporaryDirectory() as folder, control_plane(pathlib.Path(folder)):
        work = pathlib.Path(folder)
        run("kubectl", "create", "-f", CRDS)
        run("kubectl", "wait", "--for=condition=Established", "crd", "--all")
        run("kubectl", "create", "namespace", "models")
        print(run("kubectl", "version").strip())
        for subject, check in [
            ("the defaults and the cloud examples", check_defaults_and_examples),
            ("every value", check_every_value),
            ("mistakes in the values", check_mistakes),
            ("an upgrade from the released chart", lambda: check_upgrade(work)),
            ("replica discovery", lambda: check_discovery(work)),
        ]:
            check()
            print(f"ok   {subject}", flush=True)


main()
