"""The paths and responses of the routes behind `gateway read` and `gateway write`."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.pipeline.views.source import PlainValue, PointView

VALUES_PATH: Final = "/v1/values"
NAMES_PATH: Final = "/v1/values/names"
WRITES_PATH: Final = "/v1/writes"


class TagValues(msgspec.Struct, frozen=True, kw_only=True):
    """The current values of the requested tags, in the order of the request."""

    points: list[PointView]
    errors: list[str]  # a message for each name or pattern that matches no tag


class WriteResult(msgspec.Struct, frozen=True, kw_only=True):
    """The outcome of a command from the command line."""

    tag: str
    id: str
    outcome: str  # accepted, sent, verified, rejected, expired or unknown
    is_final: bool = True  # false if the command was still in progress when the response was sent
    reason: str = ""
    requested: PlainValue = None  # null if the text is not a value of the tag
    value: PlainValue = None  # the value that was read back
    unit: str = ""
    operation: str | msgspec.UnsetType = msgspec.UNSET  # raise, lower or a pulse; absent for set
