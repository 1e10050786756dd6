"""Writes what the programs are made of: a bill of materials (CycloneDX), and the licences of all crates with their notices.

    python3 materials.py CARGO TARGET-TRIPLE BILL.json COPYRIGHT
"""
import json
import pathlib
import re
import subprocess
import sys
from typing import Any

ROOT = "tokligence-node"
NOTICES = re.compile(r"(licen[cs]e|copying|notice|copyright|unlicense)", re.IGNORECASE)


def shipped(cargo: str, triple: str) -> tuple[dict[str, Any], list[dict[str, Any]]]:
    """The program's own package, and those that are linked into it, by name."""
    command = [cargo, "metadata", "--format-version", "1", "--locked", "--filter-platform", triple]
    metadata = json.loads(subprocess.run(command, check=True, capture_output=True).stdout)
    packages = {package["id"]: package for package in metadata["packages"]}
    nodes = {node["id"]: node for node in metadata["resolve"]["nodes"]}
    root = next(package for package in packages.values() if package["name"] == ROOT)
    seen, waiting = set(), [root["id"]]
    while waiting:
        package = waiting.pop()
        if package in seen:
            continue
        seen.add(package)
        # What only tests and build scripts use is not in the programs.
        linked = (dep["pkg"] for dep in nodes[package]["deps"] if any(kind["kind"] is None for kind in dep["dep_kinds"]))
        waiting += [dep for dep in linked if "proc-macro" not in packages[dep]["targets"][0]["kind"]]
    others = [packages[package] for package in seen if packages[package]["source"]]
    return root, sorted(others, key=lambda package: (package["name"], package["version"]))


def component(package: dict[str, Any]) -> dict[str, Any]:
    name, version = package["name"], package["version"]
    entry: dict[str, Any] = {"type": "library", "name": name, "version": version, "purl": f"pkg:cargo/{name}@{version}"}
    if package["license"]:
        # Older crates write `MIT/Apache-2.0` for a choice.
        entry["licenses"] = [{"expression": package["license"].replace("/", " OR ")}]
    return entry


def notices(packages: list[dict[str, Any]]) -> str:
    """Each text once, below the crates that come with it."""
    texts: dict[str, list[str]] = {}
    for package in packages:
        folder = pathlib.Path(package["manifest_path"]).parent
        files = sorted(file for file in folder.iterdir() if file.is_file() and NOTICES.search(file.name))
        for file in files:
            text = file.read_text(encoding="utf-8", errors="replace").strip()
            texts.setdefault(text, []).append(f"{package['name']} {package['version']}")
    listed = "\n".join(f"{package['name']} {package['version']}: {package['license'] or 'see below'}" for package in packages)
    parts = [f"Tokligence Gateway is under the Apache License 2.0. It is made with these crates, under their own licences:\n\n{listed}\n"]
    vocabularies = pathlib.Path("crates/core/tokenizer/data/LICENSE").read_text(encoding="utf-8").strip()
    texts.setdefault(vocabularies, []).append("vocabularies of tokens")
    for text, names in texts.items():
        parts.append(f"{'=' * 80}\n{', '.join(dict.fromkeys(names))}\n{'=' * 80}\n{text}\n")
    return "\n".join(parts)


def main() -> None:
    cargo, triple, bill, copyright_file = sys.argv[1:]
    root, packages = shipped(cargo, triple)
    own = {"type": "application", "name": "tokligence-gateway", "version": root["version"], "licenses": [{"license": {"id": "Apache-2.0"}}]}
    written = {"bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1, "metadata": {"component": own},
               "components": [component(package) for package in packages]}
    pathlib.Path(bill).write_text(json.dumps(written, indent=1) + "\n", encoding="utf-8")
    pathlib.Path(copyright_file).write_text(notices(packages), encoding="utf-8")


main()
