"""The response of the route, which the command reads too."""

from typing import Any

import msgspec


class WatchedTag(msgspec.Struct, frozen=True):
    """The last value of a tag."""

    name: str
    value: Any
    quality: str
