"""Small real models from the model hub, on the processor: Whisper and MiniLM by ONNX Runtime, a voice by Piper, and with NumPy alone a cross-encoder
and GPT-2, which the hub has as plain weights. Each is loaded when it is first asked."""

from __future__ import annotations

import functools
import io

import av
import numpy as np
import onnxruntime
from huggingface_hub import hf_hub_download
from piper import PiperVoice, SynthesisConfig
from safetensors.numpy import load_file
from tokenizers import Tokenizer

WHISPER, EMBEDDER, RANKER, WRITER = (
    "Xenova/whisper-tiny", "Xenova/all-MiniLM-L6-v2", "cross-encoder/ms-marco-MiniLM-L6-v2", "distilbert/distilgpt2",
)
VOICE = ("rhasspy/piper-voices", "en/en_US/ljspeech/medium/en_US-ljspeech-medium.onnx")


@functools.cache
def tokenizer(model: str) -> Tokenizer:
    loaded = Tokenizer.from_file(hf_hub_download(model, "tokenizer.json"))
    loaded.no_padding()
    return loaded


@functools.cache
def session(model: str, name: str) -> onnxruntime.InferenceSession:
    options = onnxruntime.SessionOptions()
    options.log_severity_level, options.intra_op_num_threads = 3, 1
    return onnxruntime.InferenceSession(hf_hub_download(model, f"onnx/{name}.onnx"), options)


@functools.cache
def weights(model: str) -> dict[str, np.ndarray]:
    return load_file(hf_hub_download(model, "model.safetensors"))


@functools.cache
def voice() -> PiperVoice:
    return PiperVoice.load(hf_hub_download(*VOICE), hf_hub_download(VOICE[0], VOICE[1] + ".json"))


def decoded(file: bytes, rate: int) -> np.ndarray:
    """A recording of any form as one channel of 16 bits."""
    resampler = av.AudioResampler("s16", "mono", rate)
    with av.open(io.BytesIO(file)) as recording:
        frames = [part for frame in recording.decode(audio=0) for part in resampler.resample(frame)]
    return np.concatenate([frame.to_ndarray()[0] for frame in frames + resampler.resample(None)])


def encoded(samples: np.ndarray, rate: int, form: str, options: dict[str, str] | None = None) -> bytes:
    codec = {"wav": "pcm_s16le", "mp3": "mp3", "flac": "flac", "ogg": "libopus", "webm": "libopus", "mp4": "aac"}[form]
    file = io.BytesIO()
    with av.open(file, "w", format=form, options=options) as recording:
        stream = recording.add_stream(codec, rate=48_000 if codec == "libopus" else rate, layout="mono")
        frame = av.AudioFrame.from_ndarray(samples[None], "s16", "mono")
        frame.sample_rate, frame.pts = rate, 0
        recording.mux(stream.encode(frame) + stream.encode(None))
    return file.getvalue()


def speak(text: str) -> np.ndarray:
    """Samples at 24 kHz, the same each time."""
    even = SynthesisConfig(noise_scale=0, noise_w_scale=0)
    samples = np.concatenate([chunk.audio_int16_array for chunk in voice().synthesize(text, even)])
    return decoded(encoded(samples, voice().config.sample_rate, "wav"), 24_000)


def spectrum(samples: np.ndarray) -> np.ndarray:
    """What Whisper reads of 30 seconds at 16 kHz: 80 bands on Slaney's scale, by their logarithm."""
    sound = np.pad(np.pad(samples[:480_000] / 32_768, (0, max(0, 480_000 - len(samples)))), 200, "reflect")
    frames = np.lib.stride_tricks.sliding_window_view(sound, 400)[::160][:3_000] * np.hanning(401)[:-1]
    step = np.log(6.4) / 27
    mels = np.linspace(0, 15 + np.log(8) / step, 82)
    edges = np.where(mels < 15, mels * 200 / 3, 1_000 * np.exp((mels - 15) * step))
    bands = [np.interp(np.linspace(0, 8_000, 201), edges[at : at + 3], [0, 2 / (edges[at + 2] - edges[at]), 0]) for at in range(80)]
    logarithm = np.log10(np.maximum(np.array(bands) @ (np.abs(np.fft.rfft(frames)) ** 2).T, 1e-10))
    return ((np.maximum(logarithm, logarithm.max() - 8) + 4) / 4).astype(np.float32)[None]


def hear(samples: np.ndarray, task: str = "transcribe") -> str:
    words, decoder = tokenizer(WHISPER), session(WHISPER, "decoder_model_merged_quantized")
    heard = session(WHISPER, "encoder_model_quantized").run(None, {"input_features": spectrum(samples)})[0]
    given = {one.name: np.zeros((1, 6, 0, 64), np.float32) for one in decoder.get_inputs() if one.name.startswith("past")}
    given |= {"encoder_hidden_states": heard, "use_cache_branch": np.array([False])}
    tokens = [words.token_to_id(f"<|{name}|>") for name in ("startoftranscript", "en", task, "notimestamps")]
    while len(tokens) < 48 and tokens[-1] != words.token_to_id("<|endoftext|>"):
        tokens.append(int(decoder.run(["logits"], given | {"input_ids": np.array([tokens])})[0][0, -1].argmax()))
    return words.decode(tokens).strip()


def embed(text: str) -> tuple[np.ndarray, int]:
    ids = np.array([tokenizer(EMBEDDER).encode(text).ids])
    given = {"input_ids": ids, "attention_mask": np.ones_like(ids), "token_type_ids": np.zeros_like(ids)}
    mean = session(EMBEDDER, "model_quantized").run(None, given)[0][0].mean(0)
    return mean / np.linalg.norm(mean), ids.size


def normal(x: np.ndarray, of: dict[str, np.ndarray], name: str) -> np.ndarray:
    return (x - x.mean(-1, keepdims=True)) / np.sqrt(x.var(-1, keepdims=True) + 1e-5) * of[f"{name}.weight"] + of[f"{name}.bias"]


def gelu(x: np.ndarray) -> np.ndarray:
    return x / 2 * (1 + np.tanh(0.79788456 * (x + 0.044715 * x**3)))


def attend(parts: list[np.ndarray], looks_ahead: bool) -> np.ndarray:
    """Both models have twelve heads."""
    query, key, value = (part.reshape(len(part), 12, -1).swapaxes(0, 1) for part in parts)
    scores = query @ key.swapaxes(1, 2) / key.shape[-1] ** 0.5
    scores = scores if looks_ahead else scores + np.triu(np.full(scores.shape[1:], -1e9, np.float32), 1)
    shares = np.exp(scores - scores.max(-1, keepdims=True))
    return (shares / shares.sum(-1, keepdims=True) @ value).swapaxes(0, 1).reshape(len(parts[0]), -1)


def rank(query: str, document: str | None) -> tuple[float, int]:
    """How well they go together, from 0 to 1, and their tokens."""
    of, pair = weights(RANKER), tokenizer(RANKER).encode(query, document)

    def dense(x: np.ndarray, name: str) -> np.ndarray:
        return x @ of[f"{name}.weight"].T + of[f"{name}.bias"]

    places = {"word": pair.ids, "token_type": pair.type_ids, "position": list(range(len(pair.ids)))}
    x = normal(sum(of[f"bert.embeddings.{name}_embeddings.weight"][ids] for name, ids in places.items()), of, "bert.embeddings.LayerNorm")
    for layer in (f"bert.encoder.layer.{number}" for number in range(6)):
        seen = attend([dense(x, f"{layer}.attention.self.{part}") for part in ("query", "key", "value")], True)
        x = normal(x + dense(seen, f"{layer}.attention.output.dense"), of, f"{layer}.attention.output.LayerNorm")
        x = normal(x + dense(gelu(dense(x, f"{layer}.intermediate.dense")), f"{layer}.output.dense"), of, f"{layer}.output.LayerNorm")
    return float(1 / (1 + np.exp(-dense(np.tanh(dense(x[0], "bert.pooler.dense")), "classifier")[0]))), len(pair.ids)


def next_tokens(ids: list[int]) -> np.ndarray:
    """Behind each token, the logarithm of how likely every other is."""
    of = {name.removeprefix("transformer."): values for name, values in weights(WRITER).items()}

    def dense(x: np.ndarray, name: str) -> np.ndarray:
        return x @ of[f"{name}.weight"] + of[f"{name}.bias"]

    x = of["wte.weight"][ids] + of["wpe.weight"][: len(ids)]
    for layer in (f"h.{number}" for number in range(6)):
        parts = np.split(dense(normal(x, of, f"{layer}.ln_1"), f"{layer}.attn.c_attn"), 3, -1)
        x = x + dense(attend(parts, False), f"{layer}.attn.c_proj")
        x = x + dense(gelu(dense(normal(x, of, f"{layer}.ln_2"), f"{layer}.mlp.c_fc")), f"{layer}.mlp.c_proj")
    logits = normal(x, of, "ln_f") @ of["wte.weight"].T
    logits -= logits.max(-1, keepdims=True)
    return logits - np.log(np.exp(logits).sum(-1, keepdims=True))
