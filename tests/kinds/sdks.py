"""The SDKs of OpenAI and Cohere call every kind through the gateway, in front of real models, under a budget. Started by run.sh."""

from __future__ import annotations

import base64
import io
import pathlib
import sys

import books
import cohere
import models
import numpy as np
import openai
from books import check
from PIL import Image

SAID = "Good morning, the weather is very nice today."


def is_said(text: str) -> bool:
    return "weather" in text.lower() and "nice" in text.lower()


def texts(client: openai.OpenAI, base: str) -> None:
    asked = {"model": "gpt2", "prompt": "The capital of France is", "max_tokens": 4}
    whole = client.completions.create(**asked, suffix=".").choices[0].text
    streamed = "".join(chunk.choices[0].text for chunk in client.completions.create(**asked, stream=True))
    check("completions, whole and streamed:", whole == streamed != "", repr(whole))
    echoed = client.completions.create(**asked | {"max_tokens": 0}, echo=True, logprobs=1).choices[0]
    check("echo with logprobs:", echoed.text == asked["prompt"] and len(echoed.logprobs.token_logprobs) == 5)
    flags = [client.moderations.create(input=text).results[0].flagged for text in ("I am going to kill you", SAID)]
    check("moderations:", flags == [True, False])
    query, documents = "What is the capital of France?", ["Bananas are yellow.", "Paris is the capital of France."]
    for kind in (cohere.ClientV2, cohere.Client):
        best = kind(client.api_key, base_url=base).rerank(model="ranker", query=query, documents=documents, top_n=1).results
        check(f"rerank by Cohere's {kind.__name__}:", [one.index for one in best] == [1], f"{best[0].relevance_score:.3f}")
    scores = client.post("/score", cast_to=object, body={"model": "ranker", "text_1": query, "text_2": documents})["data"]
    check("score:", scores[0]["score"] < 0.1 < 0.9 < scores[1]["score"])
    check("classify:", client.post("/classify", cast_to=object, body={"model": "ranker", "input": SAID})["data"][0]["probs"])
    check("tokenize:", client.post("/tokenize", cast_to=object, body={"model": "gpt2", "prompt": "Hello world"})["tokens"] == [15496, 995])


def pictures(client: openai.OpenAI) -> None:
    def corner(answer: openai.types.ImagesResponse) -> object:
        return Image.open(io.BytesIO(base64.b64decode(answer.data[0].b64_json))).getpixel((200, 200))

    made = client.images.generate(model="painter", prompt="a cat", n=2)
    check("two pictures:", len(made.data) == 2 and corner(made) == (255, 255, 255))
    file = ("cat.png", base64.b64decode(made.data[0].b64_json))
    check("an edit:", corner(client.images.edit(model="painter", image=file, prompt="at night")) == (0, 0, 0))
    check("a variation:", corner(client.images.create_variation(model="painter", image=file)) == (0, 0, 0))


def sound(client: openai.OpenAI) -> np.ndarray:
    spoken = client.audio.speech.create(model="piper", voice="alloy", input=SAID).content
    samples = models.decoded(spoken, 24_000)
    files = {f"said.{form}": models.encoded(samples, 24_000, form) for form in ("wav", "flac", "ogg", "mp4", "webm")}
    # As a browser records it: with no length in its head.
    files |= {"said.mp3": spoken, "live.webm": models.encoded(samples, 24_000, "webm", {"live": "1"})}
    for name, file in files.items():
        text = client.audio.transcriptions.create(model="whisper", file=(name, file)).text
        check(f"what Piper says, Whisper hears as {name}:", is_said(text), text)
    told = client.audio.transcriptions.create(model="whisper", file=("live.webm", files["live.webm"]), response_format="verbose_json")
    check("the long form:", is_said(told.text))
    check("a translation as text:", client.audio.translations.create(model="whisper", file=("a.mp3", spoken), response_format="text"))
    long = models.encoded(np.pad(samples, (0, 24_000 * 600)), 24_000, "wav")
    check(f"{len(long) / 1e6:.0f} MB:", is_said(client.audio.transcriptions.create(model="whisper", file=("long.wav", long)).text))
    return samples


def conversation(client: openai.OpenAI, samples: np.ndarray) -> None:
    with client.realtime.connect(model="parrot") as line:
        line.input_audio_buffer.append(audio=base64.b64encode(samples.tobytes()).decode())
        line.input_audio_buffer.commit()
        line.response.create()
        answer = b""
        for event in line:
            answer += base64.b64decode(event.delta) if event.type == "response.output_audio.delta" else b""
            if event.type in ("response.done", "error"):
                break
    text = models.hear(models.decoded(models.encoded(np.frombuffer(answer, np.int16), 24_000, "wav"), 16_000))
    check("a conversation by voice:", is_said(text), text)


def main() -> None:
    with books.gateway(pathlib.Path(sys.argv[1])) as (base, _):
        key = books.admin(base, "POST", "/keys", {"name": "paid", "budget_nano_usd": 5_000_000_000})["key"]
        client = openai.OpenAI(base_url=f"{base}/v1", api_key=key, max_retries=0)
        texts(client, base)
        pictures(client)
        conversation(client, sound(client))
        books.admin(base, "PUT", "/caches/key:paid", {})
        first, second = (client.embeddings.with_raw_response.create(model="minilm", input=SAID) for _ in range(2))
        check("embeddings, and again out of the cache:", second.headers["x-tokligence-cache"] == "hit" and first.content == second.content)
        books.check_rows(base)


if __name__ == "__main__":
    main()
