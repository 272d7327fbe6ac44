"""The configuration field types of a bus: its channel, bit rate and databases."""

from __future__ import annotations

import re
from importlib.util import find_spec
from typing import Annotated, Final

from pydantic import BeforeValidator, PlainValidator, WithJsonSchema

from gateway.config.parsing.scalars import format_value
from gateway.config.values import FileRef, fault

BIT_RATE_MIN: Final = 1000
BIT_RATE_MAX: Final = 8_000_000
# Limit (CAN): Time for an adapter on TCP to receive a command's frames, if its `ttl` is longer.
# Beyond: The connection is reset, and the outcome is `unknown`.
TCP_TIMEOUT_NS: Final = 10_000_000_000  # a partner must know this, and a CAN link has no `timeout`
SOCKETCAN: Final = "socketcan"
INTERFACES: Final = (
    "canalystii",
    "cantact",
    "etas",
    "gs_usb",
    "iscan",
    "ixxat",
    "kvaser",
    "neousys",
    "neovi",
    "nican",
    "nixnet",
    "pcan",
    "robotell",
    "seeedstudio",
    "serial",
    "slcan",
    "socketcan",
    "socketcand",
    "systec",
    "udp_multicast",
    "usb2can",
    "vector",
    "virtual",
)
"""The interfaces built into python-can. Other packages can add more."""

_RATE: Final = re.compile(r"([0-9]{1,7}(?:\.[0-9]{1,3})?)\s*([kM]?)(?:bit/s|bps|bit)?", re.ASCII)
_FACTORS: Final = {"": 1, "k": 1000, "M": 1_000_000}


def _bit_rate(value: object) -> int:
    """Parse a bit rate such as `250000`, `250k`, `250 kbit/s` or `1M`."""
    rate = value if isinstance(value, int) and not isinstance(value, bool) else 0
    if isinstance(value, str) and (match := _RATE.fullmatch(value.strip())):
        rate = round(float(match[1]) * _FACTORS[match[2]])
    if BIT_RATE_MIN <= rate <= BIT_RATE_MAX:
        return rate
    raise fault(format_value(value), "a bit rate in bit/s, such as 250000 or 250k")


def _channel(value: object) -> str:
    """Parse a channel name. Some adapters use numbers as channels."""
    text = str(value) if isinstance(value, int) and not isinstance(value, bool) else value
    if isinstance(text, str) and 0 < len(text.strip()) <= 200:
        return text.strip()
    raise fault(format_value(value), "the name of an interface such as can0, or of an adapter")


def _as_list(value: object) -> object:
    return [value] if isinstance(value, str) else value


def is_interface(name: str) -> bool:
    """Return whether python-can or a plug-in package supports this interface.

    True if python-can is not installed.
    """
    if name in INTERFACES or find_spec("can") is None:
        return True
    # this import takes a second, so it is done only for unknown names
    from can.interfaces import VALID_INTERFACES

    return name in VALID_INTERFACES


BitRate = Annotated[
    int,
    PlainValidator(_bit_rate),
    WithJsonSchema({"type": ["integer", "string"], "minimum": BIT_RATE_MIN, "maximum": BIT_RATE_MAX}),
]
Channel = Annotated[str, PlainValidator(_channel), WithJsonSchema({"type": ["string", "integer"]})]
Files = Annotated[
    list[Annotated[str, FileRef()]],
    BeforeValidator(_as_list),
    WithJsonSchema(
        {"anyOf": [{"type": "string"}, {"type": "array", "items": {"type": "string"}, "maxItems": 64}]}
    ),
]
