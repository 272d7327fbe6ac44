"""Run the `gateway` command with shorter lists of recent documents.

These limits have no configuration key. The plant would take over four hours to reach the normal ones, and
until then the growing lists could not be distinguished from a leak.
"""

from __future__ import annotations

import runpy
from typing import Final
from unittest.mock import patch

RECENT_MAX: Final = 300  # about eight minutes of the plant's documents

if __name__ == "__main__":
    with (
        patch("gateway.features.documents.storage.repetitions.RECENT_MAX", RECENT_MAX),
        patch("drivers.hl7.receiver.RECENT_IDS_MAX", RECENT_MAX),
    ):
        runpy.run_module("gateway.cli.main", run_name="__main__")
