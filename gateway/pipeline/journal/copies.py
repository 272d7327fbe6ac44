"""Values that are stored for a receiver, and that the history takes from another stream."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TypeAlias

from gateway.core.point import Layout

Copies: TypeAlias = Mapping[tuple[str, Layout], frozenset[int]]
"""The columns that the history ignores, by stream and layout."""
