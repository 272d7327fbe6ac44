"""The starter configuration. This module imports nothing heavy, as a container's first process uses it."""

from __future__ import annotations

from pathlib import Path
from typing import Final

MAIN_FILE: Final = "gateway.yaml"
STARTER_NAME: Final = "gw1"  # the name of the gateway in the starter configuration
STARTER: Final = Path(__file__).with_name("starter.yaml")
CARD_SCAN: Final = "10s"
CARD_COMMIT: Final = "5s"
CARD_COST: Final = (
    f"Tags are read every {CARD_SCAN} unless they have their own scan, and a power cut loses the polled "
    f"values of the last {CARD_COMMIT}."
)
_CARD_SETTINGS: Final = f"""
# The state is on an SD card or eMMC. `scan` and `commit` cut the writes to it to about a quarter.
scan:
  normal: {CARD_SCAN}     # instead of 1s; give a tag `scan: 1s` if its changes or alarms cannot wait

journal:
  commit: {CARD_COMMIT}      # instead of 100ms; a power cut loses the polled values of this time
"""


def starter(listen: str = "", *, is_on_card: bool = False) -> bytes:
    """Return the starter configuration, with a `console` section if `listen` is a valid `ADDRESS:PORT`.

    With `is_on_card`, it has the settings that reduce the wear of an SD card.
    """
    text = STARTER.read_text(encoding="utf-8")
    if is_on_card:
        text = text.replace("\njournal:\n", _CARD_SETTINGS, 1)
    if listen:
        text = text.replace("\njournal:\n", f'\nconsole:\n  listen: "{listen}"\n\njournal:\n', 1)
    return text.encode()
