"""Gives one configuration to LiteLLM and to `gateway import litellm`, and compares upstream requests, limits and reset
times. Usage: compare.py FOLDER_WITH_BINARIES

All providers are one mock on loopback. The keys for the reset times are in a temporary PostgreSQL database.
"""

import asyncio
import contextlib
import datetime
import hashlib
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Iterator
from typing import Any

from harness import nodes, postgres, providers

MESSAGES = [{"role": "user", "content": "hi"}]
DURATIONS = ["1h", "hourly", "24h", "48h", "1d", "daily", "7d", "1w", "weekly", "30d", "1mo", "monthly", "1y"]
LIMITS = {"rpm": "max_rpm", "tpm": "max_tokens_per_min", "max_parallel_requests": "max_concurrent"}
MODELS = {
    "plain": "model: openai/m, api_base: 'MOCK/v1', api_key: k1, rpm: 600, tpm: 1_000_000, max_parallel_requests: 3",
    "slash": "model: openai/m, api_base: 'MOCK/relay/', api_key: os.environ/KEY, rpm: os.environ/RPM",
    "merged": "<<: *shared, model: openai/org/m, tpm: '90000'",
    "octal": "<<: *shared, model: openai/m, rpm: 0600",
    "variable": "model: openai/m, api_key: os.environ/OPENAI_API_KEY",
    "credential": "model: openai/m, litellm_credential_name: stored",
    "provider": "model: m, custom_llm_provider: hosted_vllm, api_base: 'MOCK/vllm/v1', api_key: k1",
    "vllm-root": "model: hosted_vllm/m, api_base: 'MOCK', api_key: k1",
    "vllm-full": "model: hosted_vllm/m, api_base: 'MOCK/v1/chat/completions', api_key: k1",
    "anthropic": "model: anthropic/m, api_base: 'MOCK/anthropic', api_key: k1",
    "anthropic-full": "model: anthropic/m, api_base: 'MOCK/anthropic/v1/messages', api_key: k1",
    "anthropic-variable": "model: anthropic/m, api_key: os.environ/ANTHROPIC_API_KEY",
    "gemini": "model: gemini/m, api_base: 'MOCK/v1beta', api_key: k1",
    "mistral": "model: mistral/m, api_base: 'MOCK/mistral', api_key: k1",
    "groq": "model: groq/m, api_base: 'MOCK/groq/v1', api_key: k1",
    "deepseek": "model: deepseek/m, api_base: 'MOCK/deepseek', api_key: k1",
    "openrouter": "model: openrouter/org/m, api_base: 'MOCK/api/v1', api_key: k1",
    "xai": "model: xai/m, api_base: 'MOCK/xai/v1', api_key: k1",
    "proxy": "model: litellm_proxy/m, api_base: 'MOCK/proxy', api_key: k1",
}
SETTINGS = """
shared: &shared { api_base: 'MOCK/shared/v1', api_key: k2, rpm: 120 }
credential_list:
  - { credential_name: stored, credential_values: { api_base: 'MOCK/stored/v1', api_key: k3 }, credential_info: {} }
litellm_settings: { timezone: Asia/Tokyo }
model_list:
"""
VARIABLES = {
    "KEY": "k4",
    "RPM": "240",
    "OPENAI_API_BASE": "MOCK/variable/v1",
    "OPENAI_API_KEY": "k5",
    "ANTHROPIC_API_BASE": "MOCK/variable",
    "ANTHROPIC_API_KEY": "k6",
}
received: list[tuple[str, str, str]] = []


class Provider(providers.Handler):
    """Records the path, model and API key of each request. It rejects the request, so that no API format is needed."""

    def do_POST(self) -> None:
        body = json.loads(self.read_body())
        key = next(filter(None, map(self.headers.get, ["x-api-key", "x-goog-api-key", "Authorization"])), "")
        received.append((self.path, body.get("model", ""), key.removeprefix("Bearer ")))
        self.send_error(400)


def allow_only_loopback(event: str, arguments: tuple[Any, ...]) -> None:
    if event == "socket.getaddrinfo" and arguments[0] not in ("127.0.0.1", b"127.0.0.1"):
        raise OSError(f"The comparison does not connect to {arguments[0]}")


@contextlib.contextmanager
def database() -> Iterator[str]:
    """Starts PostgreSQL with one key for each budget duration, and yields its URL."""
    table = '"LiteLLM_VerificationToken"'
    hashes = {name: hashlib.sha256(f"sk-test-{name}".encode()).hexdigest() for name in DURATIONS}
    rows = [f"('{token}', '{name}', 5, '{name}')" for name, token in hashes.items()]
    columns = "token text, key_alias text, max_budget float, budget_duration text"
    statements = f"CREATE TABLE {table} ({columns}); INSERT INTO {table} VALUES {', '.join(rows)}"
    with postgres.running() as url:
        subprocess.run([postgres.program("psql"), "--quiet", url, "-c", statements], check=True)
        yield url


def litellm_results(file: pathlib.Path) -> dict[str, object]:
    """Loads the file with the code of LiteLLM's proxy, and calls each model."""
    import litellm
    from litellm.proxy.common_utils.timezone_utils import get_budget_reset_time
    from litellm.proxy.proxy_server import ProxyConfig

    litellm.suppress_debug_info = True
    router, _, _ = asyncio.run(ProxyConfig().load_config(router=None, config_file_path=str(file)))
    results: dict[str, object] = {}
    for name in MODELS:
        received.clear()
        with contextlib.suppress(litellm.BadRequestError, litellm.APIError):
            router.completion(model=name, messages=MESSAGES, num_retries=0)
        params = router.get_deployment_by_model_group_name(name).litellm_params
        results[f"{name}: request"] = received[0]
        results[f"{name}: limits"] = [getattr(params, limit, None) for limit in LIMITS]
    return results | {f"{name}: reset time": get_budget_reset_time(name) for name in DURATIONS}


def gateway_results(binaries: pathlib.Path, file: pathlib.Path, mock: str) -> dict[str, object]:
    results: dict[str, object] = {}
    with database() as database_url, nodes.serve(binaries, file.parent, "") as node:
        url = node.url

        def command(*arguments: str) -> Any:
            options = ["--endpoint", url, "--admin-key", nodes.ADMIN_KEY, "--output", "json"]
            return json.loads(subprocess.check_output([binaries / "gateway", *arguments, *options]))

        changes = command("import", "litellm", str(file), "--database", database_url)["models"]["changes"]
        headers = {"Authorization": f"Bearer sk-test-{DURATIONS[0]}", "Content-Type": "application/json"}
        for name, settings in ((change["model"], change["after"]) for change in changes):
            received.clear()
            if settings["base_url"].startswith(mock):
                body = json.dumps({"model": name, "messages": MESSAGES, "max_tokens": 5}).encode()
                with contextlib.suppress(OSError):
                    urllib.request.urlopen(urllib.request.Request(f"{url}/v1/chat/completions", body, headers))
            results[f"{name}: request"] = received[0] if received else f"nothing was sent to {settings['base_url']}"
            results[f"{name}: limits"] = [settings.get(setting) for setting in LIMITS.values()]
        for name in DURATIONS:
            resets_at = command("budget", "show", f"key:{name}")["quotas"][0]["resets_at"]
            results[f"{name}: reset time"] = datetime.datetime.fromisoformat(resets_at).replace(microsecond=0)
    return results


def main() -> int:
    sys.addaudithook(allow_only_loopback)
    mock = providers.Server(Provider).url
    os.environ.update({name: value.replace("MOCK", mock) for name, value in VARIABLES.items()})
    with tempfile.TemporaryDirectory() as folder:
        file = pathlib.Path(folder) / "config.yaml"
        models = [f"  - {{ model_name: {name}, litellm_params: {{ {params} }} }}\n" for name, params in MODELS.items()]
        file.write_text((SETTINGS + "".join(models)).replace("MOCK", mock))
        expected = litellm_results(file)
        actual = gateway_results(pathlib.Path(sys.argv[1]).resolve(), file, mock)
    differences = [name for name in expected if expected[name] != actual.get(name)]
    for name in differences:
        print(f"{name}: LiteLLM {expected[name]}, gateway {actual.get(name)}")
    print(f"{len(expected) - len(differences)} of {len(expected)} results agree")
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())
