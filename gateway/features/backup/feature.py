"""The parts of the backup feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import Feature

FEATURE: Final = Feature(
    contract=1,
    pages=("pages:PAGES",),
)
