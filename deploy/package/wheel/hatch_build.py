"""Hatchling hooks that set the wheel's version, links and platform tag from environment variables."""

import os
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface
from hatchling.metadata.plugin.interface import MetadataHookInterface


class MetadataHook(MetadataHookInterface):  # type: ignore[misc]
    def update(self, metadata: dict[str, Any]) -> None:
        metadata["version"] = os.environ["WHEEL_VERSION"]
        metadata["urls"] = {}
        # GitHub Actions sets these variables, so a published wheel links to the repository that built it.
        if "GITHUB_REPOSITORY" in os.environ:
            repository = f"{os.environ['GITHUB_SERVER_URL']}/{os.environ['GITHUB_REPOSITORY']}"
            manual = f"{repository}/blob/{os.environ['GITHUB_SHA']}/docs"
            metadata["urls"] = {
                "Source": repository,
                "Issues": f"{repository}/issues",
                "Documentation": f"{manual}/README.md",
                "Release notes": f"{repository}/blob/{os.environ['GITHUB_SHA']}/CHANGELOG.md",
            }


class BuildHook(BuildHookInterface):  # type: ignore[misc]
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        build_data["pure_python"] = False
        build_data["tag"] = f"py3-none-{os.environ['WHEEL_PLATFORM']}"
