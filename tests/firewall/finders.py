"""Those that are measured: each looks at texts, and gives its findings for each and the processor time that it took, its start aside."""

import contextlib
import json
import os
import pathlib
import resource
import subprocess
import time
import urllib.request

# Threads of PyTorch that wait for each other would count as work. It reads this when it is imported.
os.environ["OMP_WAIT_POLICY"] = "PASSIVE"
os.environ["KMP_BLOCKTIME"] = "0"

import presidio_findings
from presidio_analyzer import AnalyzerEngine, RecognizerRegistry

# Findings of Presidio with a lower score do not count.
SCORE_MIN = 0.4
ROUNDS = 500
# Presidio's kinds that are numbers of documents have one of these in their name.
DOCUMENTS = ("PASSPORT", "DRIVER", "DRIVING", "FUEHRERSCHEIN", "ID_CARD", "IDENTITY_CARD", "HEALTH_INSURANCE", "MEDICARE")


def built_in(program, texts):
    """The gateway's own rules, by `crates/core/firewall/examples/findings.rs`."""

    def run(rounds):
        before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
        said = subprocess.run([program, str(rounds)], input=json.dumps(texts).encode(), capture_output=True, check=True)
        return json.loads(said.stdout), sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before

    (found, once), (_, often) = run(1), run(ROUNDS + 1)
    for one in (one for own in found for one in own):
        one["rule"] = one["rule"].removesuffix("_digits").removesuffix("_named")
    return found, (often - once) / ROUNDS


@contextlib.contextmanager
def names(program, *arguments):
    """A new `tokligence-names` on two cores, which has seen no text: its address and its process."""
    start = [program, "--listen", "127.0.0.1:0", "--threads", "2", *arguments]
    with subprocess.Popen(start, stdout=subprocess.PIPE, text=True) as process:
        try:
            line = process.stdout.readline()
            if not line:
                raise SystemExit("tokligence-names did not start")
            yield line.split()[2], process.pid
        finally:
            process.terminate()


def ask_names(served, texts):
    url, pid = served

    def used():
        return sum(map(int, pathlib.Path(f"/proc/{pid}/stat").read_text().split()[13:15])) / os.sysconf("SC_CLK_TCK")

    def ask(text):
        request = urllib.request.Request(f"{url}/analyze", json.dumps({"text": text}).encode(), {"content-type": "application/json"})
        with urllib.request.urlopen(request) as answer:
            return [{**one, "rule": one["entity_type"].lower()} for one in json.load(answer)]

    before = used()
    return [ask(text) for text in texts], used() - before


def presidio(recognizers, kinds, words=None):
    """Presidio's analyzer with these recognizers, as a function of texts; `kinds` has our name for each of its kinds that counts."""
    registry = RecognizerRegistry(recognizers=recognizers, supported_languages=["en"])
    engine = AnalyzerEngine(registry=registry, nlp_engine=words or presidio_findings.Words(), supported_languages=["en"])
    engine.analyze("It begins with Ann Lee, ann@example.com.", language="en")

    def find(texts):
        before = time.process_time()
        found = [engine.analyze(text, language="en", score_threshold=SCORE_MIN) for text in texts]
        took = time.process_time() - before
        shown = [[{"rule": kinds[one.entity_type], "start": one.start, "end": one.end} for one in own if one.entity_type in kinds] for own in found]
        return shown, took

    return find


def presidio_patterns():
    return presidio(list(presidio_findings.recognizers()), presidio_findings.KINDS)


def presidio_forms():
    """What it has of dates and of numbers of documents."""
    every = list(presidio_findings.recognizers(lambda kind: kind == "DATE_TIME" or any(word in kind for word in DOCUMENTS)))
    kinds = {kind: "document_number" for one in every for kind in one.supported_entities}
    return presidio(every, kinds | {"DATE_TIME": "birth_date"})


def presidio_with(model):
    """With a model of the hub, or the one of spaCy that is installed under this name."""
    kinds = {"PERSON": "person", "LOCATION": "location"}
    if "/" in model:
        import torch
        from presidio_analyzer.predefined_recognizers.ner import HuggingFaceNerRecognizer

        torch.set_num_threads(2)
        return presidio([HuggingFaceNerRecognizer(model_name=model, aggregation_strategy="first", device="cpu")], kinds)
    from presidio_analyzer.nlp_engine import SpacyNlpEngine
    from presidio_analyzer.predefined_recognizers import SpacyRecognizer

    words = SpacyNlpEngine(models=[{"lang_code": "en", "model_name": model}])
    words.load()
    return presidio([SpacyRecognizer()], kinds, words)
