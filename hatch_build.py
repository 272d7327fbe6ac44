"""The build hook that adds the manual to the wheel. Hatch's own `shared-data` table accepts no patterns."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class ManualHook(BuildHookInterface):
    """Installs the files and directories that match the patterns of `manual` in pyproject.toml.

    If GATEWAY_MANUAL_SITE names the site that script/manual built, it is added for the console's Help.
    """

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:  # noqa: ARG002 - Hatch's interface
        """Add the matches to the wheel's shared data. Raises `ValueError` if a pattern has none."""
        root = Path(self.root)
        for pattern in self.config["manual"]:
            paths = sorted(path.relative_to(root) for path in root.glob(pattern))
            if not paths:
                raise ValueError(f"pyproject.toml: the pattern {pattern!r} of the manual matches no file")
            build_data["shared_data"] |= {str(path): f"share/doc/edge-gateway/{path}" for path in paths}
        if site := os.environ.get("GATEWAY_MANUAL_SITE"):
            build_data["force_include"][site] = "gateway/share/manual"
