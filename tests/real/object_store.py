"""Stores backups, captured content and batch files in SeaweedFS, an S3 server that checks signatures and checksums."""

import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import boto3
from botocore.config import Config
from harness import client, nodes, ports, processes
from harness.waiting import wait_for

KEY_ID, SECRET, PASSPHRASE = "gateway", "a/secret+with=signs", "a passphrase for this suite"
BUDGET_NANO_USD = 100_000_000
CHAT = {"model": "m", "messages": [{"role": "user", "content": "Remember the word walrus."}]}
TABLES = f"""
[provider.local.m]
dialect = "loopback"
[seal]
key = "{"0123456789abcdef" * 4}"
"""


@contextmanager
def seaweedfs(tools: Path, folder: Path) -> Iterator[str]:
    """Runs the server with one identity, and yields its URL."""
    identity = {"name": KEY_ID, "credentials": [{"accessKey": KEY_ID, "secretKey": SECRET}], "actions": ["Admin"]}
    (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
    names = [f"{part}.port{kind}" for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")]
    port = dict(zip(names, ports.free_ports(len(names)), strict=True))
    options = [f"-{name}={number}" for name, number in port.items()]
    options += ["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3.port.iceberg=0", "-master.telemetry=false"]
    options += ["-s3", "-s3.config=s3.json", f"-dir={folder}", "-master.volumeSizeLimitMB=64", "-volume.max=50"]
    with processes.run([tools / "weed/bin/weed", "server", *options], folder / "weed.log") as server:
        server.wait_for(partial(ports.is_listening, port["s3.port"]))
        yield f"http://127.0.0.1:{port['s3.port']}"


def tables(url: str, secret: str) -> str:
    keys = f's3_access_key_id = "{KEY_ID}"\ns3_secret_access_key = "{secret}"\n'
    buckets = "".join(f'[{name}]\ns3_url = "{url}/{name}/gateway"\n{keys}' for name in ("batches", "capture", "backups"))
    return f'{TABLES}{buckets}passphrase = "{PASSPHRASE}"\n'


def objects(s3: Any, bucket: str) -> list[str]:
    return [one["Key"] for one in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]


def spend_budget(programs: Path, node: nodes.Node) -> tuple[str, int]:
    """Returns a key that has spent a part of its budget, and that amount."""
    price = ["model", "price", "set", "m", "--input-price", "1000", "--output-price", "1000"]
    command = [str(programs / "gateway"), "--endpoint", node.url, "--admin-key", nodes.ADMIN_KEY, *price]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    key = node.create_key("budgeted", budget_nano_usd=BUDGET_NANO_USD)
    assert chat_status(node, key) == 200
    return key, wait_for("the spend", partial(spend, node))


def chat_status(node: nodes.Node, key: str) -> int:
    return client.send(node.address, "POST", "/v1/chat/completions", key, {**CHAT, "max_tokens": 1}).status


def spend(node: nodes.Node) -> int:
    return int(node.admin("GET", "/quotas/key:budgeted")["quotas"][0]["used"])


def check_backup(programs: Path, folder: Path, s3: Any, key: str, spent: int) -> None:
    stored = s3.get_object(Bucket="backups", Key=objects(s3, "backups")[0])
    assert stored["ObjectLockMode"] == "GOVERNANCE"
    folder.mkdir()
    (folder / "backup").write_bytes(stored["Body"].read())
    (folder / "passphrase").write_text(PASSPHRASE, encoding="utf-16")
    config = nodes.write_config(folder, TABLES)
    restore = ["cluster", "restore", f"{folder}/backup", f"--config={config}", f"--passphrase-file={folder}/passphrase"]
    subprocess.run([programs / "gateway", *restore], check=True, stdout=subprocess.DEVNULL)
    with nodes.serve(programs, folder, TABLES) as node:
        assert spend(node) == spent
        statuses = [chat_status(node, key) for _ in range(BUDGET_NANO_USD // spent)]
        assert (statuses[0], statuses[-1]) == (200, 429), statuses
        wait_for("matching usage", lambda: node.admin("GET", "/usage/verify")["agree"])
        assert spend(node) == spent * (1 + statuses.count(200)) <= BUDGET_NANO_USD
    print("ok: a backup in a bucket with Object Lock restores a key with the rest of its budget")


def check_capture(programs: Path, node: nodes.Node, s3: Any) -> None:
    def cli(key: str, *words: str) -> str:
        command = [str(programs / "gateway"), "--endpoint", node.url, "--admin-key", key, *words]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout

    key = node.create_key("recorded")
    node.admin("POST", "/users", {"name": "ada", "role": "auditor"})
    reader = node.create_key("reader", user="ada", scopes=["admin"])
    cli(nodes.ADMIN_KEY, "capture", "on", "--key", "recorded")
    cli(nodes.ADMIN_KEY, "capture", "grant", "key:reader")
    client.call(node.address, "POST", "/v1/chat/completions", key, CHAT)
    name = wait_for("the captured content", lambda: objects(s3, "capture"))[0]
    assert b"walrus" not in s3.get_object(Bucket="capture", Key=name)["Body"].read()
    wait_for("the export", lambda: "walrus" in cli(reader, "capture", "export", "--since", "1h"))
    print("ok: captured content is encrypted in the bucket, and can be exported")


def check_batch(node: nodes.Node, s3: Any) -> None:
    key = node.create_key("batch")
    # The file is stored in several pieces.
    content = "".join(json.dumps({"custom_id": str(at), "body": CHAT}) + " " * 900_000 + "\n" for at in range(3))
    part = "--b\r\nContent-Disposition: form-data; name="
    form = f'{part}"purpose"\r\n\r\nbatch\r\n{part}"file"; filename="in"\r\n\r\n{content}\r\n--b--\r\n'.encode()
    upload = client.send(node.address, "POST", "/v1/files", key, form, {"content-type": "multipart/form-data; boundary=b"})
    file = json.loads(upload.body)["id"]
    call = partial(client.call, node.address, key=key)
    assert len(objects(s3, "batches")) == 3 and call("GET", f"/v1/files/{file}/content") == content.encode()
    batch = json.loads(call("POST", "/v1/batches", body={"input_file_id": file, "endpoint": "/v1/chat/completions"}))
    output = wait_for("the batch", lambda: json.loads(call("GET", f"/v1/batches/{batch['id']}")).get("output_file_id"))
    assert call("GET", f"/v1/files/{output}/content").count(b'"status_code":200') == 3
    call("DELETE", f"/v1/files/{file}")
    wait_for("the deletion", lambda: len(objects(s3, "batches")) == 1)
    print("ok: a batch file is stored, run and deleted")


def main(programs: Path, tools: Path) -> None:
    with tempfile.TemporaryDirectory() as name, seaweedfs(tools, folder := Path(name)) as url:
        keys = {"aws_access_key_id": KEY_ID, "aws_secret_access_key": SECRET}
        s3 = boto3.client("s3", "us-east-1", endpoint_url=url, config=Config(proxies={}), **keys)
        for bucket in ("backups", "capture", "batches"):
            s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=bucket == "backups")
        lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}}
        s3.put_object_lock_configuration(Bucket="backups", ObjectLockConfiguration=lock)
        with nodes.serve(programs, folder, tables(url, "wrong")) as node:
            error = wait_for("the failure", lambda: node.admin("GET", "/cluster/backups").get("last_error"))
            assert "SignatureDoesNotMatch" in error, error
            print("ok: the server rejects a wrong secret, and the backup status has its reason")
            key, spent = spend_budget(programs, node)
        with nodes.serve(programs, folder, tables(url, SECRET)) as node:
            wait_for("the backup", lambda: objects(s3, "backups"))
            check_capture(programs, node, s3)
            check_batch(node, s3)
        check_backup(programs, folder / "restored", s3, key, spent)


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
