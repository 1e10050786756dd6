"""Open WebUI as it comes, with the settings of docs/clients/open-webui.md: the routes behind its microphone, its read-aloud button and its pictures. Started by
run.sh with the folder of the gateway's programs, and Open WebUI's own program."""

from __future__ import annotations

import pathlib
import sys
import tempfile

import books
import httpx
import models
from books import check
from harness import processes
from harness.ports import free_port, is_listening

SAID = "Good morning, the weather is very nice today."


def settings(base: str, key: str) -> dict[str, str]:
    chosen = {"AUDIO_STT_ENGINE": "openai", "AUDIO_STT_MODEL": "whisper", "AUDIO_TTS_ENGINE": "openai", "AUDIO_TTS_MODEL": "piper"}
    chosen |= {"ENABLE_IMAGE_GENERATION": "true", "IMAGE_GENERATION_ENGINE": "openai", "IMAGE_GENERATION_MODEL": "painter"}
    chosen |= {"RAG_EMBEDDING_ENGINE": "openai", "RAG_EMBEDDING_MODEL": "minilm"}
    for part in ("", "AUDIO_STT_", "AUDIO_TTS_", "IMAGES_", "RAG_"):
        chosen |= {f"{part}OPENAI_API_BASE_URL": f"{base}/v1", f"{part}OPENAI_API_KEY": key}
    return chosen


def use(page: httpx.Client) -> None:
    person = {"name": "Ann", "email": "ann@example.com", "password": "only-for-this-check"}
    page.headers["authorization"] = f"Bearer {page.post('/api/v1/auths/signup', json=person).json()['token']}"
    spoken = page.post("/api/v1/audio/speech", json={"input": SAID, "voice": "alloy"})
    check("read aloud:", spoken.is_success, f"{len(spoken.content)} bytes")
    recording = models.encoded(models.decoded(spoken.content, 24_000), 24_000, "wav")
    heard = page.post("/api/v1/audio/transcriptions", files={"file": ("Recording.wav", recording, "audio/wav")})
    check("the microphone:", "weather" in heard.text, heard.text)
    drawn = page.post("/api/v1/images/generations", json={"prompt": "a cat"})
    check("a picture:", drawn.is_success and page.get(drawn.json()[0]["url"]).content.startswith(b"\x89PNG"), drawn.text)


def main() -> None:
    with books.gateway(pathlib.Path(sys.argv[1])) as (base, key), tempfile.TemporaryDirectory() as folder:
        port = free_port()
        alone = {"OFFLINE_MODE": "true", "ENABLE_OLLAMA_API": "false", "DATA_DIR": folder}
        start = [sys.argv[2], "serve", "--host", "127.0.0.1", "--port", port]
        with processes.run(start, pathlib.Path(folder, "open-webui.log"), alone | settings(base, key)) as server:
            server.wait_for(lambda: is_listening(port), 300)
            use(httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=120, trust_env=False))
            books.check_rows(base)


if __name__ == "__main__":
    main()
