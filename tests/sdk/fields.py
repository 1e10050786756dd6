"""Prints every field of the request types of the three SDKs, one per line after a line with the SDKs' versions: `api field` of
the request itself, `api Type.field` of what is in it. `fields.py > tests/sdk/fields.txt`.

Run it in an environment that has the SDKs. docs/reference/translated-fields.md must have a row for every line.
"""

import inspect
import typing

import anthropic
import anthropic.types.message_create_params as anthropic_params
import openai
import openai.types.chat.completion_create_params as chat_params
import openai.types.embedding_create_params as embedding_params
import openai.types.responses.response_create_params as response_params
import pydantic
import typing_extensions
from google import genai
from google.genai import types


def parts(kind):
    """The types that an annotation is made of."""
    inner = typing.get_args(kind)
    if inner:
        for one in inner:
            yield from parts(one)
    elif inspect.isclass(kind):
        yield kind


def fields(kind):
    """Names and annotations of a type's fields."""
    if typing_extensions.is_typeddict(kind):
        return typing_extensions.get_type_hints(kind, include_extras=True)
    if inspect.isclass(kind) and issubclass(kind, pydantic.BaseModel):
        return {name: field.annotation for name, field in kind.model_fields.items()}
    return {}


def walk(sdk, roots, skipped=()):
    """Every field that can be reached, once; `skipped` types have no meaning on the wire."""
    found, left = {}, list(roots)
    while left:
        kind = left.pop()
        name = kind.__name__
        if name in found or name in skipped or not fields(kind):
            continue
        found[name] = fields(kind)
        for annotation in found[name].values():
            left.extend(parts(annotation))
    top = roots[0].__name__
    for name in sorted(found):
        for field in sorted(found[name]):
            print(sdk, field if name == top else f"{name}.{field}")


print(f"# openai {openai.__version__}, anthropic {anthropic.__version__}, google-genai {genai.__version__}")
walk("chat", [chat_params.CompletionCreateParamsStreaming])
walk("responses", [response_params.ResponseCreateParamsStreaming])
walk("embeddings", [embedding_params.EmbeddingCreateParams])
walk("anthropic", [anthropic_params.MessageCreateParamsStreaming])
# What the SDK does itself is in these; the wire never sees it.
genai_roots = [types.GenerateContentConfig, types.Content, types.EmbedContentConfig, types.Tool, types.FunctionDeclaration]
walk("google-genai", genai_roots, ["HttpOptions", "HttpRetryOptions"])
print("google-genai contents")
print("google-genai model")
