"""The official OpenAI, Anthropic and Google SDKs, unmodified, against upstreams of all dialects through the gateway.

Prints one line per client, upstream and case; exits 1 when one does not hold. Started by run.sh.
"""

import argparse
import contextlib
import json
import pathlib
import sys
import tempfile

import anthropic
import openai
from google import genai
from google.genai import errors, types
from harness import client as http
from harness import nodes, providers

UPSTREAMS = ["openai", "anthropic", "gemini", "responses"]
TEXT = 'zażółć 漢字 🙂 "quoted"\nline'
ARGUMENTS = {"city": "Łódź", "days": [1, 2]}
PIXEL = "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg=="
SCHEMA = {"type": "object", "properties": {"city": {"type": "string"}}}

CONFIG = """
[circuit]
failures = 0
[upstream]
first_byte_timeout_ms = 1000
"""
POOL = """
[provider.local."{name}"]
dialect = "{dialect}"
api = "{api}"
base_url = "{url}"
api_key = "up-key"
"""


def pool(name, url):
    dialect, api = ("openai", "responses") if name == "responses" else (name, "chat")
    return POOL.format(name=name, dialect=dialect, api=api, url=url)


def reply(**more):
    return {"text": TEXT, "output_tokens": 40, "prompt_tokens": 123, **more}


TOOLS = [["call_1", "weather", json.dumps(ARGUMENTS)], ["call_2", "weather", "{}"]]
# The gateway waits out a provider's 429 five times before its client hears of it.
SOON = [["retry-after-ms", "10"]]
SCRIPT = {
    "rules": [
        {"body_contains": "case: tools", "reply": reply(tools=TOOLS)},
        # The first of two fails; every client and upstream has its own two.
        *(
            {
                "body_contains": f"case: flaky {client} {model}",
                "times": 1,
                "reply": {"act": {"status": {"status": status, "body": None}}},
            }
            for client, status in [("openai", 500), ("responses", 429), ("anthropic", 503)]
            for model in UPSTREAMS
        ),
        {"body_contains": "case: too many", "reply": {"act": {"status": {"status": 429, "body": None}}, "headers": SOON}},
        {"body_contains": "case: fails", "reply": {"act": {"status": {"status": 500, "body": None}}}},
        {"body_contains": "case: bad", "reply": {"act": {"status": {"status": 400, "body": None}}}},
        {"body_contains": "case: hangs", "reply": {"act": "hang"}},
        {
            "body_contains": "case: cut",
            "reply": {"act": {"cut_after": {"chunks": 2, "reset": False}}, "output_tokens": 9, "chunk_delay_ms": 5},
        },
    ],
    "otherwise": reply(),
}


class Openai:
    name = "openai"
    stops = {"end": "stop", "tools": "tool_calls"}
    raised = {
        "too many": openai.RateLimitError,
        "fails": openai.InternalServerError,
        "bad": openai.BadRequestError,
        "hangs": openai.InternalServerError,
        "cut": openai.APIError,
    }

    def __init__(self, base, key, retries=0):
        self.patient = lambda retries: type(self)(base, key, retries)
        self.client = openai.OpenAI(base_url=f"{base}/v1", api_key=key, max_retries=retries)

    def ask(self, model, text, stream, image=False, history=()):
        content = text
        if image:
            url = {"url": f"data:image/png;base64,{PIXEL}"}
            content = [{"type": "text", "text": text}, {"type": "image_url", "image_url": url}]
        function = {"name": "weather", "parameters": SCHEMA}
        arguments = dict(
            model=model,
            max_tokens=500,
            messages=[{"role": "system", "content": "s"}, {"role": "user", "content": content}, *history],
            tools=[{"type": "function", "function": function}],
        )
        if not stream:
            return self.client.chat.completions.create(**arguments)
        with self.client.chat.completions.stream(**arguments, stream_options={"include_usage": True}) as events:
            for _ in events:
                pass
            return events.get_final_completion()

    def read(self, answer):
        choice = answer.choices[0]
        calls = [(c.function.name, json.loads(c.function.arguments)) for c in choice.message.tool_calls or []]
        usage = (answer.usage.prompt_tokens, answer.usage.completion_tokens)
        return choice.message.content, calls, choice.finish_reason, usage

    def history(self, answer):
        calls = answer.choices[0].message.tool_calls
        results = [{"role": "tool", "tool_call_id": c.id, "content": f"result of {c.id}"} for c in calls]
        return [answer.choices[0].message, *results]


class Responses:
    name = "responses"
    stops = {"end": "completed", "tools": "completed"}
    raised = Openai.raised

    def __init__(self, base, key, retries=0):
        self.patient = lambda retries: type(self)(base, key, retries)
        self.client = openai.OpenAI(base_url=f"{base}/v1", api_key=key, max_retries=retries)
        self.steps = []

    def ask(self, model, text, stream, image=False, history=(), **more):
        content = [{"type": "input_text", "text": text}]
        if image:
            url = f"data:image/png;base64,{PIXEL}"
            content.append({"type": "input_image", "detail": "auto", "image_url": url})
        arguments = dict(
            model=model,
            max_output_tokens=500,
            instructions="s",
            input=[{"role": "user", "content": content}, *history],
            tools=[{"type": "function", "name": "weather", "parameters": SCHEMA, "strict": False}],
            **more,
        )
        if not stream:
            return self.client.responses.create(**arguments)
        with self.client.responses.stream(**arguments) as events:
            self.steps = [event.sequence_number for event in events]
            return events.get_final_response()

    def read(self, answer):
        calls = [(item.name, json.loads(item.arguments)) for item in answer.output if item.type == "function_call"]
        return answer.output_text, calls, answer.status, (answer.usage.input_tokens, answer.usage.output_tokens)

    def history(self, answer):
        calls = [item for item in answer.output if item.type == "function_call"]
        results = [
            {"type": "function_call_output", "call_id": c.call_id, "output": f"result of {c.call_id}"} for c in calls
        ]
        return [*answer.output, *results]

    def more(self, model, upstream_calls):
        """What only this API has: conversations, and events with numbers."""
        for stream in [False, True]:
            first = self.ask(model, "case: results", stream)
            if stream:
                yield "event numbers", self.steps, list(range(len(self.steps)))
            second = self.ask(model, "case: text", stream, previous_response_id=first.id)
            sent = upstream_calls()[-1]["body"]
            held = ["case: results" in sent, "漢字" in sent]
            yield "previous_response_id", (second.output_text, held), (TEXT, [True, True])
            yield "retrieve", self.client.responses.retrieve(second.id).output_text, TEXT
            items = list(self.client.responses.input_items.list(second.id))
            yield "input_items", [item.role for item in items], ["user", "assistant", "user"]
            self.client.responses.delete(second.id)
            try:
                self.client.responses.retrieve(second.id)
                yield "deleted", "found", "NotFoundError"
            except openai.NotFoundError:
                yield "deleted", "NotFoundError", "NotFoundError"
        counted = self.client.responses.input_tokens.count(model=model, input="hello world").input_tokens
        yield "input_tokens", counted > 2, True


class Anthropic:
    name = "anthropic"
    stops = {"end": "end_turn", "tools": "tool_use"}
    raised = {
        "too many": anthropic.RateLimitError,
        "fails": anthropic.InternalServerError,
        "bad": anthropic.BadRequestError,
        "hangs": anthropic.APIStatusError,
        "cut": anthropic.APIError,
    }

    def __init__(self, base, key, retries=0):
        self.patient = lambda retries: type(self)(base, key, retries)
        self.client = anthropic.Anthropic(base_url=f"{base}/anthropic", api_key=key, max_retries=retries)

    def ask(self, model, text, stream, image=False, history=()):
        content = text
        if image:
            source = {"type": "base64", "media_type": "image/png", "data": PIXEL}
            content = [{"type": "text", "text": text}, {"type": "image", "source": source}]
        arguments = dict(
            model=model,
            max_tokens=500,
            system="s",
            messages=[{"role": "user", "content": content}, *history],
            tools=[{"name": "weather", "input_schema": SCHEMA}],
        )
        if not stream:
            return self.client.messages.create(**arguments)
        with self.client.messages.stream(**arguments) as events:
            for _ in events:
                pass
            return events.get_final_message()

    def read(self, answer):
        text = "".join(block.text for block in answer.content if block.type == "text")
        calls = [(block.name, block.input) for block in answer.content if block.type == "tool_use"]
        return text, calls, answer.stop_reason, (answer.usage.input_tokens, answer.usage.output_tokens)

    def history(self, answer):
        calls = [block for block in answer.content if block.type == "tool_use"]
        results = [{"type": "tool_result", "tool_use_id": c.id, "content": f"result of {c.id}"} for c in calls]
        return [{"role": "assistant", "content": answer.content}, {"role": "user", "content": results}]


class Gemini:
    name = "gemini"
    stops = {"end": "STOP", "tools": "STOP"}
    raised = {
        "too many": errors.ClientError,
        "fails": errors.ServerError,
        "bad": errors.ClientError,
        "hangs": errors.ServerError,
        "cut": errors.APIError,
    }

    def __init__(self, base, key):
        self.client = genai.Client(api_key=key, http_options=types.HttpOptions(base_url=base))

    def ask(self, model, text, stream, image=False, history=()):
        import base64

        parts = [types.Part(text=text)]
        if image:
            parts.append(types.Part.from_bytes(data=base64.b64decode(PIXEL), mime_type="image/png"))
        function = types.FunctionDeclaration(name="weather", parameters_json_schema=SCHEMA)
        arguments = dict(
            model=model,
            contents=[types.Content(role="user", parts=parts), *history],
            config=types.GenerateContentConfig(
                system_instruction="s", max_output_tokens=500, tools=[types.Tool(function_declarations=[function])]
            ),
        )
        if not stream:
            return [self.client.models.generate_content(**arguments)]
        return list(self.client.models.generate_content_stream(**arguments))

    def parts(self, answer):
        for chunk in answer:
            for candidate in chunk.candidates or []:
                yield from (candidate.content.parts if candidate.content else None) or []

    def read(self, answer):
        text = "".join(part.text or "" for part in self.parts(answer))
        calls = [(p.function_call.name, p.function_call.args or {}) for p in self.parts(answer) if p.function_call]
        usage = answer[-1].usage_metadata
        stop = answer[-1].candidates[0].finish_reason.value
        return text, calls, stop, (usage.prompt_token_count, usage.candidates_token_count)

    def history(self, answer):
        said = [part for part in self.parts(answer) if part.text or part.function_call]
        results = [
            types.Part(
                function_response=types.FunctionResponse(
                    id=p.function_call.id, name=p.function_call.name, response={"output": f"result of {p.function_call.id}"}
                )
            )
            for p in said
            if p.function_call
        ]
        return [types.Content(role="model", parts=said), types.Content(role="user", parts=results)]


def check(client, model, upstream_calls):
    """Yields what does not hold, by case."""
    if hasattr(client, "patient"):
        # The SDK's own retries: google-genai makes none unless told to.
        got = client.read(client.patient(2).ask(model, f"case: flaky {client.name} {model}", False))
        yield "tried again", got[0], TEXT
        keyed = client.patient(0)
        keyed.client = keyed.client.with_options(default_headers={"Idempotency-Key": f"{client.name} {model}"})
        ids = [keyed.ask(model, "case: text", False).id for _ in range(2)]
        yield "asked again under a key", ids[0] == ids[1], True
    for stream in [False, True]:
        kind = "streamed" if stream else "plain"
        got = client.read(client.ask(model, "case: text", stream))
        yield f"{kind} text", got, (TEXT, [], client.stops["end"], (123, 40))
        answer = client.ask(model, "case: tools", stream)
        expected = [("weather", ARGUMENTS), ("weather", {})]
        yield f"{kind} two calls", client.read(answer), (TEXT, expected, client.stops["tools"], (123, 40))
        history = client.history(answer)
        # The script answers with calls to whatever says so; the second turn says something else.
        got = client.read(client.ask(model, "case: results", stream, history=history))
        sent = upstream_calls()[-1]["body"]
        results = [f"result of call_{n}" in sent for n in (1, 2)]
        yield f"{kind} results", (got[0], results), (TEXT, [True, True])
        got = client.read(client.ask(model, "case: image", stream, image=True))
        sent = upstream_calls()[-1]["body"].replace("-", "+").replace("_", "/")
        yield f"{kind} image", (got[0], PIXEL in sent), (TEXT, True)
        for case, error in client.raised.items():
            if case == "cut" and not stream:
                continue
            try:
                client.ask(model, f"case: {case}", stream)
                yield f"{kind} {case}", "no error", error.__name__
            except Exception as raised:
                yield f"{kind} {case}", error.__name__ if isinstance(raised, error) else repr(raised), error.__name__


def everything(client, model, upstream_calls):
    yield from check(client, model, upstream_calls)
    if hasattr(client, "more"):
        yield from client.more(model, upstream_calls)


@contextlib.contextmanager
def gateway(binaries, folder, script=None):
    """Yields a node with a model of each dialect, and a function that returns the requests that the upstream received."""
    with providers.scripted_upstream(binaries, script=script) as upstream:
        pools = "".join(pool(name, f"http://{upstream}/v1") for name in UPSTREAMS)
        with nodes.serve(binaries, folder, CONFIG + pools) as node:
            yield node, lambda: json.loads(http.call(upstream, "GET", "/_control/record"))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", default="target/debug", help="where gatewayd and scripted-upstream are")
    binaries = pathlib.Path(parser.parse_args().bin)
    print(f"openai {openai.__version__}, anthropic {anthropic.__version__}, google-genai {genai.__version__}")
    failed = total = 0
    with tempfile.TemporaryDirectory() as folder, gateway(binaries, pathlib.Path(folder), SCRIPT) as (node, record):
        base, key = node.url, node.create_key("sdk")
        for client in [Openai(base, key), Responses(base, key), Anthropic(base, key), Gemini(base, key)]:
            for model in UPSTREAMS:
                for case, got, expected in everything(client, model, record):
                    total += 1
                    if got != expected:
                        failed += 1
                        print(f"FAILS  {client.name} client, {model} upstream, {case}: {got!r}, not {expected!r}")
        if failed:
            print(node.log_end())
    print(f"{total} cases of 3 SDKs (4 APIs) and 4 upstreams: " + ("all hold" if not failed else f"{failed} do not hold"))
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
