"""The gateway gets its credentials of moto's STS and metadata service, and botocore checks each signature that it makes with them. Prints a line
for each way; exits 1 when one fails. Started by run.sh."""

from __future__ import annotations

import argparse
import json
import logging
import pathlib
import sys
import tempfile
import urllib.error
import urllib.request

from agents import serving
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from clouds import at_loopback
from harness import providers
from moto.server import ThreadedMotoServer
from moto.sts.models import sts_backends
from standins import claude

ACCOUNT = "123456789012"
MODEL = '[provider.local.m]\nauth = "aws"\nupstream_model = "arn:aws:bedrock:us-east-1:1:inference-profile/us.claude-v1:0"\n'
# Who has signed each request that was taken.
SIGNERS: list[str] = []


def known() -> dict[str, tuple[str, Credentials]]:
    """Whom moto has given which keys."""
    roles = sts_backends[ACCOUNT]["aws"].assumed_roles
    keys = {r.access_key_id: (r.role_arn, Credentials(r.access_key_id, r.secret_access_key, r.session_token)) for r in roles}
    return keys | {"test-key": ("machine", Credentials("test-key", "test-secret-key", "test-session-token"))}


class Bedrock(providers.Handler):
    def do_POST(self) -> None:
        body, said = self.read_body(), self.headers["authorization"]
        who, keys = known()[said.split("Credential=")[1].split("/")[0]]
        headers = {name: self.headers[name] for name in said.split("SignedHeaders=")[1].split(",")[0].split(";")}
        request = AWSRequest("POST", f"http://{self.headers['host']}{self.path}", headers, body)
        request.context["timestamp"] = self.headers["x-amz-date"]
        signer = SigV4Auth(keys, "bedrock", "us-east-1")
        signature = signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request)
        is_right = said.endswith(signature) and headers["x-amz-security-token"] == keys.token
        SIGNERS.append(who if is_right else "a wrong signature")
        self.reply(claude(self.path, {**json.loads(body), "model": "m"}))


def ask(base: str, key: str) -> str:
    """Who has signed a request that goes through the gateway, or why none was sent."""
    body = json.dumps({"model": "m", "messages": [{"role": "user", "content": "hello"}]}).encode()
    request = urllib.request.Request(f"{base}/v1/chat/completions", body, {"authorization": f"Bearer {key}"})
    try:
        with urllib.request.urlopen(request):
            return SIGNERS.pop()
    except urllib.error.HTTPError as refusal:
        return refusal.read().decode()


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=pathlib.Path, required=True, help="folder of gatewayd")
    programs = parser.parse_args().bin
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    moto = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    moto.start()
    environment = at_loopback(f"127.0.0.1:{moto.get_host_and_port()[1]}")
    environment["AWS_ENDPOINT_URL_BEDROCK_RUNTIME"] = providers.Server(Bedrock).url
    of_pod, other = (f"arn:aws:iam::{ACCOUNT}:role/{name}" for name in ("pod", "other"))
    failed = 0
    with tempfile.NamedTemporaryFile("w") as token:
        print("made.up.token", file=token, flush=True)
        pod = {"AWS_ROLE_ARN": of_pod, "AWS_WEB_IDENTITY_TOKEN_FILE": token.name}
        for more, role, expected in (({}, "", "machine"), (pod, "", of_pod), (pod, other, other)):
            with serving(programs, f'{MODEL}role = "{role}"\n', environment | more) as (base, key):
                signer = ask(base, key)
            failed += signer != expected
            print(f"ok   signed as {expected}" if signer == expected else f"FAIL {expected}: {signer}")
    moto.stop()
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
