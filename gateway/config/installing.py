"""How a Python package that a configuration needs gets onto this gateway."""

from __future__ import annotations

import sys
from pathlib import Path


def how_to_install(requirement: str) -> str:
    """`requirement`: as it is typed for pip. A release would not start with files that pip added to it."""
    if Path(sys.prefix, "release.json").exists():
        return f"pip wheel {requirement}, and publish the wheels to the fleet as a driver"
    return f"pip --python {sys.executable} install {requirement}"
