"""The names that a configuration change removes, for warnings about whatever still uses them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec

from gateway.core.formatting import first_few, truncate

_NAMES_SHOWN: Final = 10
_CHARACTERS_SHOWN: Final = 200


class Removal(msgspec.Struct, frozen=True, kw_only=True):
    """The tags and devices that a new configuration no longer has. A rename removes the old name."""

    tags: frozenset[str] = frozenset()  # as `device/tag`
    devices: frozenset[str] = frozenset()

    def __bool__(self) -> bool:
        return bool(self.tags or self.devices)


def name_list(names: Iterable[str]) -> str:
    """Format names for a warning of bounded length: the first ten, and the number of the others."""
    return first_few([truncate(name, _CHARACTERS_SHOWN) for name in names], _NAMES_SHOWN)
