"""Line number lookup for database files."""

from __future__ import annotations

import re
from bisect import bisect_left
from typing import Final


class Lines:
    """Maps offsets in a text to line numbers."""

    def __init__(self, text: str) -> None:
        self._ends: Final = [newline.start() for newline in re.finditer("\n", text)]

    def number(self, at: int) -> int:
        """Return the 1-based number of the line that contains offset `at`."""
        return bisect_left(self._ends, at) + 1
