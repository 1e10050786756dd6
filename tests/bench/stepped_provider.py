"""A mock provider whose stream advances only on demand, so that no two chunks arrive together on a busy machine."""

import json
import queue

from harness import providers
from programs import ANTHROPIC_MODEL, OPENAI_MODEL, Json

# The end of the names of this provider's models.
SUFFIX = "-stepped"


def chat_event(delta: Json) -> bytes:
    """Returns a chunk with the fields that OpenAI sends if the request asks for usage."""
    head = {"id": "chatcmpl-1", "object": "chat.completion.chunk", "created": 1, "model": OPENAI_MODEL}
    choice = {"index": 0, "delta": delta, "logprobs": None, "finish_reason": None}
    event = {**head, "service_tier": "default", "system_fingerprint": "fp_1", "choices": [choice], "usage": None}
    return f"data: {json.dumps(event, separators=(',', ':'))}\n\n".encode()


def messages_event(kind: str, **fields: object) -> bytes:
    return f"event: {kind}\ndata: {json.dumps({'type': kind, **fields}, separators=(',', ':'))}\n\n".encode()


MESSAGE = {"id": "msg_1", "role": "assistant", "model": ANTHROPIC_MODEL, "content": [], "usage": {"input_tokens": 9}}
OPENINGS = {
    OPENAI_MODEL: chat_event({"role": "assistant", "content": ""}),
    ANTHROPIC_MODEL: messages_event("message_start", message=MESSAGE)
    + messages_event("content_block_start", index=0, content_block={"type": "text", "text": ""}),
}
TOKENS = {
    OPENAI_MODEL: chat_event({"content": " word"}),
    ANTHROPIC_MODEL: messages_event("content_block_delta", index=0, delta={"type": "text_delta", "text": " word"}),
}


class SteppedProvider(providers.Server):
    """Starts each stream with one token. Every call of `send_token` adds another to the newest stream."""

    def __init__(self) -> None:
        self.steps: queue.SimpleQueue[None] = queue.SimpleQueue()
        provider = self

        class Stream(providers.Handler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def do_POST(self) -> None:
                model = json.loads(self.read_body())["model"].removesuffix(SUFFIX)
                steps: queue.SimpleQueue[None] = queue.SimpleQueue()
                provider.steps = steps
                self.send_response(200)
                self.send_header("Content-Type", "text/event-stream")
                self.send_header("Transfer-Encoding", "chunked")
                self.end_headers()
                chunk = OPENINGS[model] + TOKENS[model]
                while True:
                    self.wfile.write(b"%x\r\n%s\r\n" % (len(chunk), chunk))
                    steps.get()
                    chunk = TOKENS[model]

        super().__init__(Stream)

    def send_token(self) -> None:
        self.steps.put(None)
