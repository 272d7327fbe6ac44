"""Asks a running gateway about tags that people hold by hand, and words its answers."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from urllib.parse import quote

import msgspec

from gateway.api.operators import PATH, InterventionList
from gateway.terminal.control_client import call


def ask(method: str, tag: str | None, state: Path | None, fields: Mapping[str, str]) -> list[str]:
    """What holds then, a line each. Raises `GatewayError` with what the gateway says, or why it does not."""
    target = PATH if tag is None else f"{PATH}/{quote(tag)}"
    held = msgspec.json.decode(call(method, target, state, fields), type=InterventionList).interventions
    if not held:
        return ["nothing is held" if tag in {None, "*/*"} else f"{tag} is free"]
    return [one.said() for one in held]
