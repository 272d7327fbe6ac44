"""Converts the result of an SDO read into a tag's value and quality."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Final

from drivers.can.canopen.plan import ObjectTag
from drivers.can.wire.canopen.abort_codes import ABSENT
from drivers.can.wire.canopen.sdo_client import SdoResult
from gateway.core import quality as q
from gateway.core.point import Value, ValueType
from gateway.core.quality import Quality


class ObjectValues:
    """Decodes the SDO results of one node, and remembers the raw data and errors."""

    def __init__(self, unreadable: Callable[[str, str], None]) -> None:
        """Create the decoder.

        `unreadable(tag, reason)` is called when a tag's error changes, with "" when it clears.
        """
        self._unreadable: Final = unreadable
        self._errors: dict[int, str] = {}  # last error by column
        self.last: Final[dict[int, bytes]] = {}  # last raw data by column

    def decode_value(self, tag: ObjectTag, result: SdoResult) -> tuple[Value, Quality]:
        """Return the value and quality of a tag for an SDO result."""
        value: Value = None
        quality, reason = q.GOOD, result.reason
        if result.abort:
            self.last.pop(tag.column, None)
            quality = q.BAD | (q.NO_SUCH_ADDRESS if result.abort in ABSENT else q.DEVICE_FAILURE)
        else:
            data = result.data if result.has_size else result.data[: tag.data_type.size or None]
            self.last[tag.column] = data
            try:
                value = tag.decode_value(data)
            except ValueError as error:
                quality, reason = q.BAD | q.CONFIG_FAULT, f"found {error}"
            if isinstance(value, float) and not math.isfinite(value):
                value, quality = None, q.BAD | q.INVALID  # this is how a node reports that it has no value
            elif tag.type is ValueType.FLOAT and isinstance(value, int) and float(value) != value:
                quality = q.UNCERTAIN | q.OVERFLOW  # consumers of a float tag will round it
        if reason != self._errors.get(tag.column, ""):
            self._errors[tag.column] = reason
            self._unreadable(tag.name, f"{tag}: {reason}" if reason else "")
        return value, quality
