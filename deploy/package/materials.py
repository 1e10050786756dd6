"""Describes what a program is built from: a CycloneDX software bill of materials (SBOM) and third-party notices."""

import json
import os
import re
import uuid
from pathlib import Path
from typing import Any

from compatibility import output

Json = dict[str, Any]

ROOT = Path(__file__).resolve().parents[2]
LICENSE_FILE = re.compile(r"(licen[cs]e|copying|notice|copyright|unlicense)(?!.*\.(rs|py|c|h)$)", re.IGNORECASE)
# Third-party material whose license is not in a downloaded crate, by the crate that includes the material.
EMBEDDED = {
    "icondata_lu": ("Lucide icons", "deploy/package/notices/lucide.txt"),
    "tokligence-config": ("LiteLLM model price catalog", "deploy/package/notices/litellm.txt"),
    "tokligence-tokenizer": ("tiktoken vocabularies", "crates/core/tokenizer/data/LICENSE"),
}


def cargo(*arguments: str) -> str:
    return output(os.environ.get("CARGO", "cargo"), *arguments, "--locked", cwd=ROOT)


def component(crate: Json) -> Json:
    name, version = crate["name"], crate["version"]
    entry: Json = {"type": "library", "name": name, "version": version, "purl": f"pkg:cargo/{name}@{version}"}
    if crate["license"]:
        # Older crates write a choice as `MIT/Apache-2.0`.
        entry["licenses"] = [{"expression": re.sub(r"\s*/\s*", " OR ", crate["license"])}]
    return entry


class Materials:
    """The crates that are linked into the programs of some Cargo packages."""

    def __init__(self, packages: list[str], triple: str) -> None:
        # `cargo metadata` merges the features of the whole workspace, so only `cargo tree` lists exactly these crates.
        selection = [f"--package={package}" for package in packages]
        tree = cargo("tree", *selection, "--target", triple, "--edges", "normal,no-proc-macro", "--prefix", "none")
        linked = set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE))
        known = json.loads(cargo("metadata", "--format-version", "1", "--filter-platform", triple))["packages"]
        crates = {(crate["name"], crate["version"]): crate for crate in known}
        self.triple = triple
        self.crates: list[Json] = [crates[key] for key in sorted(linked)]
        self.third_party = [crate for crate in self.crates if crate["source"]]
        self.version: str = next(crate["version"] for crate in self.crates if crate["name"] == packages[0])

    def sbom(self, name: str) -> str:
        application = {
            "type": "application",
            "name": name,
            "version": self.version,
            "licenses": [{"license": {"id": "Apache-2.0"}}],
            "properties": [{"name": "cdx:rustc:sbom:target:triple", "value": self.triple}],
        }
        content = {"metadata": {"component": application}, "components": [component(c) for c in self.third_party]}
        # GitHub attests only an SBOM that has a serial number. Deriving it from the content keeps builds reproducible.
        serial = uuid.uuid5(uuid.NAMESPACE_URL, json.dumps(content))
        header = {"bomFormat": "CycloneDX", "specVersion": "1.5", "serialNumber": serial.urn, "version": 1}
        return json.dumps(header | content, indent=1) + "\n"

    def notices(self) -> str:
        """Lists the crates, and then each distinct license text below the names that it applies to."""
        files = [(name, ROOT / path) for crate, (name, path) in EMBEDDED.items() if self.includes(crate)]
        for crate in self.third_party:
            # Subdirectories have the licenses of bundled C libraries.
            paths = sorted(Path(crate["manifest_path"]).parent.rglob("*"))
            name = f"{crate['name']} {crate['version']}"
            files += [(name, path) for path in paths if LICENSE_FILE.match(path.name) and path.is_file()]
        texts: dict[str, dict[str, None]] = {}
        for name, path in files:
            texts.setdefault(path.read_text(encoding="utf-8", errors="replace").strip(), {})[name] = None
        lines = [
            "This software is licensed under the Apache License 2.0. It includes the following third-party software.",
            "",
            "Rust standard library: MIT OR Apache-2.0",
            *(f"{c['name']} {c['version']}: {c['license'] or 'see below'}" for c in self.third_party),
        ]
        for text, names in texts.items():
            lines += ["", "=" * 80, ", ".join(names), "=" * 80, text]
        return "\n".join(lines) + "\n"

    def includes(self, name: str) -> bool:
        return any(crate["name"] == name for crate in self.crates)
