"""Files of batches lie in a bucket of moto, which checks each signature. Prints a line for each fact; exits 1 when one fails. Started by run.sh."""

from __future__ import annotations

import argparse
import json
import logging
import pathlib
import sys
import urllib.error
import urllib.request
from collections.abc import Callable
from typing import Any

import boto3
from agents import serving
from clouds import at_loopback
from harness.waiting import WaitTimeout, wait_for
from moto.server import ThreadedMotoServer

TABLES = """
[provider.local.m]
dialect = "loopback"
[batches]
s3_url = "{url}/files/of/batches"
s3_access_key_id = "{key}"
s3_secret_access_key = "{secret}"
"""
LINE = {"body": {"model": "m", "messages": [{"role": "user", "content": "hello"}]}}
# Longer than two pieces.
CONTENT = "".join(json.dumps({"custom_id": str(at)} | LINE) + " " * 900_000 + "\n" for at in range(3)).encode()
FORM = (
    b'--b\r\nContent-Disposition: form-data; name="purpose"\r\n\r\nbatch\r\n'
    b'--b\r\nContent-Disposition: form-data; name="file"; filename="in"\r\n\r\n' + CONTENT + b"\r\n--b--\r\n"
)


def call(gateway: tuple[str, str], method: str, path: str, body: bytes | None = None) -> bytes:
    base, key = gateway
    kind = "multipart/form-data; boundary=b" if body is FORM else "application/json"
    headers = {"authorization": f"Bearer {key}", "content-type": kind}
    try:
        with urllib.request.urlopen(urllib.request.Request(f"{base}/v1{path}", body, headers, method=method)) as reply:
            return bytes(reply.read())
    except urllib.error.HTTPError as refusal:
        return refusal.read()


def comes(is_so: Callable[[], bool]) -> bool:
    try:
        return wait_for("the bucket", is_so, 20)
    except WaitTimeout:
        return False


def facts(gateway: tuple[str, str], names: Callable[[], list[str]]) -> dict[str, bool]:
    file = json.loads(call(gateway, "POST", "/files", FORM))["id"]
    found = {"a file lies in the bucket": names() == [f"of/batches/{file[5:]}/{piece}" for piece in range(3)]}
    found["and is read from there"] = call(gateway, "GET", f"/files/{file}/content") == CONTENT
    wanted = json.dumps({"input_file_id": file, "endpoint": "/v1/chat/completions"}).encode()
    path = "/batches/" + json.loads(call(gateway, "POST", "/batches", wanted))["id"]
    comes(lambda: json.loads(call(gateway, "GET", path))["status"] == "completed")
    output = json.loads(call(gateway, "GET", path))["output_file_id"]
    found["its lines have their answers"] = call(gateway, "GET", f"/files/{output}/content").count(b'"status_code":200') == 3
    call(gateway, "DELETE", f"/files/{file}")
    found["a deleted file leaves the bucket"] = comes(lambda: names() == [f"of/batches/{output[5:]}/0"])
    return found


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=pathlib.Path, required=True, help="folder of gatewayd")
    programs = parser.parse_args().bin
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    moto = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    moto.start()
    address = f"127.0.0.1:{moto.get_host_and_port()[1]}"
    url = f"http://{address}"

    def client(service: str, key: str, secret: str) -> Any:
        return boto3.client(service, "us-east-1", endpoint_url=url, aws_access_key_id=key, aws_secret_access_key=secret)

    iam = client("iam", "first", "first")
    iam.create_user(UserName="gateway")
    policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}
    iam.put_user_policy(UserName="gateway", PolicyName="files", PolicyDocument=json.dumps(policy))
    made = iam.create_access_key(UserName="gateway")["AccessKey"]
    key, secret = made["AccessKeyId"], made["SecretAccessKey"]
    s3 = client("s3", key, secret)
    s3.create_bucket(Bucket="files")
    # From now on every request has to be signed.
    urllib.request.urlopen(urllib.request.Request(f"{url}/moto-api/reset-auth", b"0", {"content-type": "text/plain"})).close()

    with serving(programs, TABLES.format(url=url, key=key, secret=secret), at_loopback(address)) as gateway:
        found = facts(gateway, lambda: [one["Key"] for one in s3.list_objects_v2(Bucket="files").get("Contents", [])])
    with serving(programs, TABLES.format(url=url, key=key, secret="wrong"), at_loopback(address)) as gateway:
        found["with a wrong secret no file is taken"] = b"the storage bucket returned an error" in call(gateway, "POST", "/files", FORM)
    moto.stop()
    for fact, holds in found.items():
        print("ok  " if holds else "FAIL", fact)
    return int(not all(found.values()))


if __name__ == "__main__":
    sys.exit(main())
