"""Claude Code and Codex through the gateway in front of stand-ins of Vertex AI, Azure and Bedrock, which want the token of the machine and refuse
what those refuse beyond their vendors. Prints a line for each pair; exits 1 when one fails. Started by run.sh."""

from __future__ import annotations

import argparse
import base64
import functools
import hashlib
import hmac
import json
import os
import pathlib
import re
import struct
import sys
import urllib.parse
import zlib
from email.message import Message

from agents import run, serving
from harness import providers
from standins import Json, Refused, claude, gemini, qwen, refuse, responses

MODELS = """
[provider.local]
vertex-claude = { auth = "google", upstream_model = "claude-sonnet-5-5" }
vertex-gemini = { auth = "google", upstream_model = "gemini-3.5-pro" }
azure-claude = { auth = "azure", base_url = "URL/azure/anthropic/v1", upstream_model = "claude-sonnet-5-5" }
azure-gpt = { auth = "azure", base_url = "URL/azure/openai/v1", upstream_model = "gpt-5.1", api = "responses" }
bedrock-claude = { auth = "aws", upstream_model = "us.anthropic.claude-sonnet-5-5" }
bedrock-invoke = { auth = "aws", upstream_model = "us.anthropic.claude-sonnet-5-5-v1:0" }
bedrock-open = { auth = "aws", upstream_model = "qwen.qwen3-coder-480b-a35b-v1:0" }
"*" = { auth = "aws", upstream_model = "us.anthropic.claude-sonnet-5-5" }
"""
# Claude Code asks for more where it knows the name.
KNOWN = '[aliases]\n"claude-sonnet-5-5" = "vertex-claude"\n"claude-opus-5-5" = "bedrock-claude"\n'
KEYS = {"AccessKeyId": "ASIAEXAMPLE", "SecretAccessKey": "made-up", "Token": "of-aws", "Expiration": "2100-01-01T00:00:00Z"}
# By their paths: the header that the metadata services want, and what they answer.
METADATA: dict[str, tuple[str, Json | str]] = {
    "/computeMetadata/v1/project/project-id": ("metadata-flavor", "project"),
    "/computeMetadata/v1/instance/service-accounts/default/token": (
        "metadata-flavor",
        {"access_token": "of-google", "expires_in": 3599},
    ),
    "/metadata/identity/oauth2/token": ("metadata", {"access_token": "of-azure", "expires_in": "86399"}),
    "/latest/api/token": ("x-aws-ec2-metadata-token-ttl-seconds", "of-imds"),
    "/latest/meta-data/iam/security-credentials/": ("x-aws-ec2-metadata-token", "role"),
    "/latest/meta-data/iam/security-credentials/role": ("x-aws-ec2-metadata-token", KEYS),
}
# Betas of agents that Vertex and Bedrock answer with 400.
UNKNOWN_BETAS = re.compile("prompt-caching-scope|advisor-tool|advanced-tool-use|redact-thinking|extended-cache-ttl|oauth")
# Members of turns and of tools, and the betas without which Claude refuses them.
NEED_BETAS = (("output_config", "messages", "per-turn-control|conversation-output-config"), ("defer_loading", "tools", "tool-"))


def at_loopback(address: str) -> dict[str, str]:
    """An environment in which every service of a cloud, and the proxy of all that is behind TLS, is at this address."""
    urls = ("GOOGLE_VERTEX_BASE_URL", "AZURE_AUTHORITY_HOST", "AZURE_POD_IDENTITY_AUTHORITY_HOST", "HTTPS_PROXY")
    urls += ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_ENDPOINT_URL", "AZURE_OPENAI_ENDPOINT")
    own = {"PATH": os.environ["PATH"], "GCE_METADATA_HOST": address, "AWS_REGION": "us-east-1"}
    return own | dict.fromkeys(urls, f"http://{address}")


def is_signed(path: str, headers: Message, body: bytes) -> bool:
    said = re.fullmatch(r"\S+ Credential=\w+/(\S+), SignedHeaders=(\S+), Signature=(\w+)", headers["authorization"] or "")
    if not said:
        return False
    scope, names, signature = said.groups()
    lines = "".join(f"{name}:{headers[name]}\n" for name in names.split(";"))
    request = f"POST\n{urllib.parse.quote(path)}\n\n{lines}\n{names}\n{hashlib.sha256(body).hexdigest()}"
    text = f"AWS4-HMAC-SHA256\n{headers['x-amz-date']}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
    key = f"AWS4{KEYS['SecretAccessKey']}".encode()
    made = functools.reduce(lambda key, part: hmac.digest(key, part.encode(), "sha256"), [*scope.split("/"), text], key)
    return made.hex() == signature and headers["x-amz-security-token"] == KEYS["Token"]


def answer(path: str, headers: Message, sent: bytes) -> Json | list[str]:
    body = json.loads(sent)
    cloud = "google" if "/projects/" in path else "azure" if path.startswith("/azure/") else "aws"
    is_known = is_signed(path, headers, sent) if cloud == "aws" else headers["authorization"] == f"Bearer of-{cloud}"
    refuse(not is_known, "the token is wrong")
    betas = f"{headers['anthropic-beta']} {body.get('anthropic_beta')}"
    refuse(cloud != "azure" and UNKNOWN_BETAS.search(betas), f"Unexpected value(s) for the `anthropic-beta` header: {betas}")
    refuse(re.search(r'"cache_control": {[^}]*"scope"', json.dumps(body)), "cache_control.scope: Extra inputs")
    refuse("x-anthropic-billing-header" in json.dumps(body), "x-anthropic-billing-header is a reserved keyword")
    refuse(cloud == "aws" and "per-turn-control" in betas, "invalid beta flag")
    for name, list_of, beta in NEED_BETAS if "max_tokens" in body else ():
        refuse(any(name in one for one in body.get(list_of, [])) and not re.search(beta, betas), f"{name}: Extra inputs")
    if path.endswith("awPredict") or path.startswith("/model/"):
        version = "vertex-2023-10-16" if cloud == "google" else "bedrock-2023-05-31"
        refuse("model" in body or body.get("anthropic_version") != version, "model, or anthropic_version")
        refuse(cloud == "aws" and "stream" in body, "stream: Extra inputs are not permitted")
        return claude(path, {**body, "model": "claude", "stream": "stream" in path})
    if "/publishers/google/" in path:
        parts = [part for turn in body["contents"] for part in turn["parts"]]
        refuse(any("id" in part.get(name, {}) for part in parts for name in ("functionCall", "functionResponse")), "id")
        return gemini(path, body)
    return {"messages": claude, "responses": responses, "completions": qwen}[path.rsplit("/", 1)[1]](path, body)


def framed(event: str) -> bytes:
    """An event as a message of Bedrock's binary stream."""
    payload = json.dumps({"bytes": base64.b64encode(event.split("data: ", 1)[1].encode()).decode()}).encode()
    pairs = ((b":event-type", b"chunk"), (b":message-type", b"event"))
    headers = b"".join(bytes([len(name)]) + name + struct.pack(">BH", 7, len(value)) + value for name, value in pairs)
    prelude = struct.pack(">II", 16 + len(headers) + len(payload), len(headers))
    message = prelude + struct.pack(">I", zlib.crc32(prelude)) + headers + payload
    return message + struct.pack(">I", zlib.crc32(message))


REFUSALS: list[str] = []


class Clouds(providers.Handler):
    def do_GET(self) -> None:
        header, said = METADATA.get(self.path.split("?")[0], ("", ""))
        if header not in self.headers:
            REFUSALS.append(f"{self.command} {self.path}")
            return self.reply(b"", 404, "text/plain")
        return self.reply((said if isinstance(said, str) else json.dumps(said)).encode(), 200, "text/plain")

    do_PUT = do_CONNECT = do_GET

    def do_POST(self) -> None:
        try:
            told = answer(self.path, self.headers, self.read_body())
        except Refused as refusal:
            REFUSALS.append(str(refusal))
            return self.reply(json.dumps({"message": str(refusal)}).encode(), 400, "application/json")
        if not isinstance(told, list):
            return self.reply(json.dumps(told).encode(), 200, "application/json")
        if self.path.startswith("/model/"):
            return self.reply(b"".join(map(framed, told)), 200, "application/vnd.amazon.eventstream")
        return self.reply("".join(told).encode(), 200, "text/event-stream")


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--bin", type=pathlib.Path, required=True, help="folder of gatewayd")
    parser.add_argument("--agents", type=pathlib.Path, required=True, help="folder of the agents' programs")
    given = parser.parse_args()
    address, failed = providers.Server(Clouds).address, 0
    models = re.findall(r"^(\w+-\w+) = ", MODELS, re.MULTILINE)
    pairs = [("claude", model) for model in (*models, "claude-sonnet-5-5", "claude-opus-5-5")]
    with serving(given.bin, MODELS.replace("URL", f"http://{address}") + KNOWN, at_loopback(address)) as (base, key):
        for agent, model in (*pairs, *(("codex", model) for model in models)):
            wrong = run(given.agents / agent, model, base, key) or (f"refused: {REFUSALS}" if REFUSALS else None)
            REFUSALS.clear()
            failed += wrong is not None
            print(f"{'ok  ' if wrong is None else 'FAIL'} {agent} in front of {model} {wrong or ''}", flush=True)
    print("all pairs hold at the clouds" if failed == 0 else f"{failed} pairs fail at the clouds")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
