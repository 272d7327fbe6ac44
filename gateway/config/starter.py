"""The starter configuration. This module imports nothing heavy, as a container's first process uses it."""

from __future__ import annotations

from pathlib import Path
from typing import Final

MAIN_FILE: Final = "gateway.yaml"
STARTER_NAME: Final = "gw1"  # the name of the gateway in the starter configuration
STARTER: Final = Path(__file__).with_name("starter.yaml")


def starter(listen: str = "") -> bytes:
    """Return the starter configuration, with a `console` section if `listen` is a valid `ADDRESS:PORT`."""
    text = STARTER.read_text(encoding="utf-8")
    if listen:
        text = text.replace("\njournal:\n", f'\nconsole:\n  listen: "{listen}"\n\njournal:\n', 1)
    return text.encode()
