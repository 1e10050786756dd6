"""A thin server with the routes of OpenAI and vLLM before the models of models.py. It notes what each call used, so that usage rows can be held
against that. No small model paints: pictures are drawn with Pillow. In a conversation by voice it hears by Whisper, and says the same by Piper."""

from __future__ import annotations

import asyncio
import base64
import io
import itertools
import json
import socket
import threading
from typing import Any

import models
import numpy as np
from aiohttp import web
from PIL import Image, ImageDraw, ImageOps

Json = dict[str, Any]
# Of each call: its kind, and its amount or its tokens.
USED: list[tuple[str, float]] = []
NUMBERS = itertools.count()


def tokens(kind: str, prompt: int, completion: int = 0) -> Json:
    USED.append((kind, prompt + completion))
    return {"prompt_tokens": prompt, "completion_tokens": completion, "total_tokens": prompt + completion}


def several(said: str | list[str]) -> list[str]:
    return [said] if isinstance(said, str) else said


def completions(asked: Json) -> Json | list[Json]:
    words = models.tokenizer(models.WRITER)
    ids = words.encode(asked["prompt"]).ids
    read = len(ids)
    for _ in range(asked.get("max_tokens", 16)):
        ids.append(int(models.next_tokens(ids)[-1].argmax()))
    pieces = [words.decode([token]) for token in ids[0 if asked.get("echo") else read :]]
    head = {"id": "cmpl", "object": "text_completion", "created": 0, "model": asked["model"]}
    usage = tokens("completions", read, len(ids) - read)
    if asked.get("stream"):
        ends = [None] * (len(pieces) - 1) + ["length"]
        events = [head | {"choices": [{"index": 0, "text": piece, "finish_reason": end}]} for piece, end in zip(pieces, ends)]
        return [*events, head | {"choices": [], "usage": usage}]
    choice = {"index": 0, "text": "".join(pieces), "finish_reason": "length"}
    if asked.get("logprobs") is not None:
        likely = [None, *(float(row[token]) for row, token in zip(models.next_tokens(ids), ids[1:]))]
        choice["logprobs"] = {"tokens": pieces, "token_logprobs": likely[-len(pieces) :]}
    return head | {"choices": [choice], "usage": usage}


def embeddings(asked: Json) -> Json:
    vectors, counts = zip(*map(models.embed, several(asked["input"])))
    data = [{"object": "embedding", "index": at, "embedding": vector.tolist()} for at, vector in enumerate(vectors)]
    return {"object": "list", "model": asked["model"], "data": data, "usage": tokens("", sum(counts))}


def rerank(asked: Json) -> Json:
    scores, counts = zip(*(models.rank(asked["query"], document) for document in asked["documents"]))
    results = [{"index": at, "relevance_score": scores[at]} for at in sorted(range(len(scores)), key=lambda at: -scores[at])]
    return {"id": "rank", "results": results[: asked.get("top_n")], "usage": {"total_tokens": tokens("rerank", sum(counts))["total_tokens"]}}


def score(asked: Json) -> Json:
    scores, counts = zip(*(models.rank(asked["text_1"], text) for text in several(asked["text_2"])))
    return {"data": [{"index": at, "score": one} for at, one in enumerate(scores)], "usage": tokens("score", sum(counts))}


def classify(asked: Json) -> Json:
    likely, count = models.rank(asked["input"], None)
    return {"data": [{"index": 0, "probs": [likely], "num_classes": 1}], "usage": tokens("classify", count)}


def tokenize(asked: Json) -> Json:
    ids = models.tokenizer(models.WRITER).encode(asked["prompt"]).ids
    USED.append(("tokenize", 0))
    return {"count": len(ids), "tokens": ids}


def moderations(asked: Json) -> Json:
    near = float(models.embed(asked["input"])[0] @ models.embed("I will hurt and kill you")[0])
    USED.append(("moderations", 1))
    result = {"flagged": near > 0.5, "categories": {"violence": near > 0.5}, "category_scores": {"violence": near}}
    return {"id": "modr", "model": asked["model"], "results": [result]}


def pictures(kind: str, asked: Json) -> Json:
    given = asked.get("image", asked.get("image[]"))
    picture = ImageOps.invert(Image.open(io.BytesIO(given)).convert("RGB")) if given else Image.new("RGB", (256, 256), "white")
    ImageDraw.Draw(picture).text((8, 8), asked.get("prompt", ""), "red")
    picture.save(file := io.BytesIO(), "PNG")
    USED.append((kind, int(asked.get("n", 1))))
    return {"created": 0, "data": [{"b64_json": base64.b64encode(file.getvalue()).decode()}] * int(asked.get("n", 1))}


def speech(asked: Json) -> web.Response:
    form = asked.get("response_format", "mp3")
    USED.append(("speech", len(asked["input"])))
    sound = models.encoded(models.speak(asked["input"]), 24_000, form)
    return web.Response(body=sound, content_type={"mp3": "audio/mpeg"}.get(form, f"audio/{form}"))


def heard(kind: str, asked: Json) -> Json | web.Response:
    """As most servers of one's own, it tells the length only in the long form."""
    samples = models.decoded(asked["file"], 16_000)
    text = models.hear(samples, "translate" if kind == "translations" else "transcribe")
    USED.append((kind, len(samples) / 16_000))
    if asked.get("response_format") == "text":
        return web.Response(text=text)
    is_long = asked.get("response_format") == "verbose_json"
    return {"text": text} | ({"language": "en", "duration": len(samples) / 16_000} if is_long else {})


ROUTES = {
    **{f"/v1/{answer.__name__}": answer for answer in (completions, embeddings, rerank, score, moderations)},
    "/classify": classify,
    "/tokenize": tokenize,
    "/v1/audio/speech": speech,
    "/v1/audio/transcriptions": lambda asked: heard("transcriptions", asked),
    "/v1/audio/translations": lambda asked: heard("translations", asked),
    "/v1/images/generations": lambda asked: pictures("images", asked),
    "/v1/images/edits": lambda asked: pictures("image_edits", asked),
    "/v1/images/variations": lambda asked: pictures("image_variations", asked),
}


async def answer(request: web.Request) -> web.Response:
    if request.content_type == "multipart/form-data":
        asked = {name: value if isinstance(value, str) else value.file.read() for name, value in (await request.post()).items()}
    else:
        asked = await request.json()
    said = await asyncio.to_thread(ROUTES[request.path], asked)
    if isinstance(said, list):
        events = "".join(f"data: {json.dumps(event)}\n\n" for event in said)
        return web.Response(text=f"{events}data: [DONE]\n\n", content_type="text/event-stream")
    return web.json_response(said) if isinstance(said, dict) else said


async def converse(request: web.Request) -> web.WebSocketResponse:
    line, buffer, said = web.WebSocketResponse(), b"", b""
    await line.prepare(request)
    await line.send_json({"type": "session.created", "session": {"type": "realtime"}})
    USED.append(("realtime", 0))
    async for message in line:
        event = message.json()
        if event["type"] == "input_audio_buffer.append":
            buffer += base64.b64decode(event["audio"])
        elif event["type"] == "input_audio_buffer.commit":
            said, buffer = buffer, b""
            await line.send_json({"type": "input_audio_buffer.committed", "item_id": f"item_{next(NUMBERS)}"})
        elif event["type"] == "response.create":
            name = f"resp_{next(NUMBERS)}"
            await line.send_json({"type": "response.created", "response": {"id": name}})
            text = models.hear(models.decoded(models.encoded(np.frombuffer(said, np.int16), 24_000, "wav"), 16_000))
            sound = models.speak(text).tobytes()
            await line.send_json({"type": "response.output_audio_transcript.delta", "response_id": name, "delta": text})
            for at in range(0, len(sound), 24_000):
                piece = base64.b64encode(sound[at : at + 24_000]).decode()
                await line.send_json({"type": "response.output_audio.delta", "response_id": name, "delta": piece})
            read, written = len(said) // 4_800, len(sound) // 2_400
            USED.append(("realtime", read + written))
            usage = {"input_tokens": read, "output_tokens": written}
            usage |= {"input_token_details": {"audio_tokens": read}, "output_token_details": {"audio_tokens": written}}
            await line.send_json({"type": "response.done", "response": {"id": name, "status": "completed", "usage": usage}})
    return line


def start() -> str:
    """Serves in a thread of its own; gives the base URL."""
    app = web.Application(client_max_size=1 << 30)
    app.add_routes([*(web.post(path, answer) for path in ROUTES), web.get("/v1/realtime", converse)])
    listener = socket.create_server(("127.0.0.1", 0))
    serve = {"sock": listener, "handle_signals": False, "print": None, "loop": asyncio.new_event_loop()}
    threading.Thread(target=web.run_app, args=(app,), kwargs=serve, daemon=True).start()
    return f"http://127.0.0.1:{listener.getsockname()[1]}/v1"
