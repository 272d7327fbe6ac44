"""Fixtures: a background event loop and a small disk."""

from __future__ import annotations

from tests.system.conftest import background
from tests.system.small_disks import small_disk

__all__ = ["background", "small_disk"]
