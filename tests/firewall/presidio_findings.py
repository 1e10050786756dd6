"""Prints what Presidio's pattern rules find in sample.jsonl, as JSON: a list for each text.

Without a language model: words are parted by spaCy's rules, which is enough for Presidio to see the words near a match. Each recognizer looks
at every text, whatever language it was made for, since the gateway does not know the language either.
"""

import importlib.metadata
import inspect
import json
import pathlib
import sys

import spacy
import tldextract
from presidio_analyzer import AnalyzerEngine, RecognizerRegistry, predefined_recognizers
from presidio_analyzer.nlp_engine import NlpArtifacts, NlpEngine

# Presidio's kinds by ours. It has none for the others.
KINDS = {
    "EMAIL_ADDRESS": "email", "PHONE_NUMBER": "phone", "IP_ADDRESS": "ip_address", "CREDIT_CARD": "card", "IBAN_CODE": "iban",
    "US_SSN": "ssn", "AU_TFN": "au_tfn", "CA_SIN": "ca_sin", "IN_AADHAAR": "in_aadhaar", "KR_RRN": "kr_rrn", "SG_NRIC_FIN": "sg_nric",
    "DE_TAX_ID": "de_tax_id", "ES_NIF": "es_dni", "ES_NIE": "es_dni", "IT_FISCAL_CODE": "it_codice_fiscale", "PL_PESEL": "pl_pesel",
    "SE_PERSONNUMMER": "se_personnummer", "UK_NHS": "uk_nhs", "UK_NINO": "uk_nino",
}  # fmt: skip


# The ends of addresses come with the package; it would look for newer ones on the internet.
tldextract.extract = tldextract.TLDExtract(suffix_list_urls=(), cache_dir=None)


class Words(NlpEngine):
    """Parts texts into words, and knows nothing else of them."""

    def __init__(self):
        self.parts = spacy.blank("en")

    def load(self):
        pass

    def is_loaded(self):
        return True

    def process_text(self, text, language):
        words = self.parts(text)
        return NlpArtifacts([], words, [word.idx for word in words], [word.text.lower() for word in words], self, language)

    def process_batch(self, texts, language, **_):
        return ((text, self.process_text(text, language)) for text in texts)

    def is_stopword(self, word, language):
        return self.parts.vocab[word].is_stop

    def is_punct(self, word, language):
        return self.parts.vocab[word].is_punct

    def get_supported_entities(self):
        return []

    def get_supported_languages(self):
        return ["en"]


def recognizers(is_wanted=KINDS.__contains__):
    for name, kind in inspect.getmembers(predefined_recognizers, inspect.isclass):
        if "supported_language" not in inspect.signature(kind).parameters or ".ner" in kind.__module__ or ".third" in kind.__module__:
            continue
        made = kind(supported_language="en")
        if any(map(is_wanted, made.supported_entities)):
            yield made


def main():
    registry = RecognizerRegistry(recognizers=list(recognizers()), supported_languages=["en"])
    engine = AnalyzerEngine(registry=registry, nlp_engine=Words(), supported_languages=["en"])
    lines = pathlib.Path(__file__).with_name("sample.jsonl").read_text(encoding="utf-8").splitlines()
    found = [
        [
            {"rule": KINDS[one.entity_type], "start": one.start, "end": one.end, "score": one.score}
            for one in engine.analyze(json.loads(line)["text"], language="en", entities=list(KINDS))
        ]
        for line in lines
    ]
    print("presidio-analyzer", importlib.metadata.version("presidio-analyzer"), file=sys.stderr)
    json.dump(found, sys.stdout)


if __name__ == "__main__":
    main()
