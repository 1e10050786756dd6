"""Uploads files with the official OpenAI, Anthropic and Google SDKs, and uses them with upstreams of every API format.

Exits with an error at the first check that fails. Started by run.sh.
"""

import argparse
import base64
import io
import json
import pathlib
import tempfile
from collections.abc import Callable
from typing import Any

import anthropic
import openai
from dialects import PIXEL, UPSTREAMS, gateway
from google import genai
from google.genai import errors, types

PDF = b"%PDF-1.4\n\xff tides"
NOTE = "High tide is at six."
CONTENTS = {"tides.pdf": PDF, "pixel.png": base64.b64decode(PIXEL), "note.txt": NOTE.encode()}

Json = dict[str, Any]
Recording = Callable[[], list[Json]]


def user(parts: list[Json]) -> list[Json]:
    return [{"role": "user", "content": parts}]


def block(kind: str, id: str) -> Json:
    return {"type": kind, "source": {"type": "file", "file_id": id}}


def check_prompts(
    gpt: openai.OpenAI, claude: anthropic.Anthropic, gemini: genai.Client, ids: list[str], record: Recording
) -> None:
    """Attaches the files `ids` (a PDF, an image and a text) in each client API, for each upstream."""
    pdf, png, text = ids
    parts = [{"type": "file", "file": {"file_id": id}} for id in ids]
    inputs = [{"type": "input_file", "file_id": id} for id in (pdf, text)]
    inputs.append({"type": "input_image", "file_id": png, "detail": "auto"})
    blocks = [block("document", pdf), block("image", png), block("document", text)]
    files = [gemini.files.get(name=id) for id in ids]
    senders: list[Callable[[str], object]] = [
        lambda model: gpt.chat.completions.create(model=model, messages=user(parts)),
        lambda model: gpt.responses.create(model=model, input=user(inputs)),
        lambda model: claude.messages.create(model=model, max_tokens=50, messages=user(blocks)),
        lambda model: gemini.models.generate_content(model=model, contents=files),
    ]
    for model in UPSTREAMS:
        for send in senders:
            send(model)
            sent = json.dumps(record()[-1])
            assert all(part in sent for part in (base64.b64encode(PDF).decode(), PIXEL, NOTE)), (model, sent)


def check_all(base: str, key: str, folder: pathlib.Path, record: Recording) -> None:
    gpt = openai.OpenAI(base_url=f"{base}/v1", api_key=key, max_retries=0)
    claude = anthropic.Anthropic(base_url=base, api_key=key, max_retries=0)
    gemini = genai.Client(api_key=key, http_options=types.HttpOptions(base_url=base))
    gpt_files = openai.OpenAI(base_url=f"{base}/v1", api_key=key, _strict_response_validation=True).files
    strict_claude = anthropic.Anthropic(base_url=base, api_key=key, _strict_response_validation=True)
    paths = [folder / name for name in CONTENTS]
    for path in paths:
        path.write_bytes(CONTENTS[path.name])
    uploaders: dict[str, Callable[[pathlib.Path], str]] = {
        "OpenAI": lambda path: gpt_files.create(file=path, purpose="user_data").id,
        "Anthropic": lambda path: strict_claude.files.upload(file=path, expires_in_seconds=3600).id,
        "Anthropic beta": lambda path: strict_claude.beta.files.upload(file=io.BytesIO(path.read_bytes())).id,
        "Gemini": lambda path: gemini.files.upload(file=path).name,
    }
    for name, upload in uploaders.items():
        check_prompts(gpt, claude, gemini, [upload(path) for path in paths], record)
        print(f"ok  files uploaded through {name} work in 4 APIs with {len(UPSTREAMS)} upstreams")

    lists = [gpt_files.list(limit=5), strict_claude.files.list(limit=5), gemini.files.list(config={"page_size": 5})]
    by_gpt, by_claude, by_gemini = (list(pages) for pages in lists)
    assert len(by_gpt) == len(by_claude) == len(by_gemini) == 12
    assert [file.id for file in strict_claude.files.list(ids=[by_claude[3].id])] == [by_claude[3].id]
    assert gpt_files.content(by_gpt[-1].id).content == strict_claude.files.download(by_claude[-1].id).read() == PDF
    assert gpt_files.delete(by_gpt[0].id).deleted
    assert strict_claude.files.delete(by_claude[1].id).type == "file_deleted"
    gemini.files.delete(name=by_gemini[2].name)
    assert len(list(gpt_files.list())) == 9
    try:
        gemini.models.generate_content(model="gemini", contents=[by_gemini[2]])
        raise AssertionError("a deleted file was used")
    except errors.ClientError as error:
        assert error.code == 404, error
    print("ok  all SDKs list, download and delete the same files")

    # The SDK sends 8 MiB per request.
    large = PDF + bytes(range(251)) * 40_000
    file = gemini.files.upload(file=io.BytesIO(large), config={"mime_type": "application/pdf", "display_name": "large"})
    assert (file.size_bytes, file.display_name, file.state) == (len(large), "large", types.FileState.ACTIVE)
    assert gemini.files.download(file=file) == large
    print("ok  Gemini's SDK uploads a file in several requests")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", default="target/debug", help="where gatewayd and scripted-upstream are")
    binaries = pathlib.Path(parser.parse_args().bin)
    with tempfile.TemporaryDirectory() as folder, gateway(binaries, pathlib.Path(folder)) as (node, record):
        check_all(node.url, node.create_key("sdk"), pathlib.Path(folder), record)


if __name__ == "__main__":
    main()
