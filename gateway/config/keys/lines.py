"""Configuration types for serial lines: `port: /dev/serial/by-id/…`, `serial: 19200-8E1`, `rs485: {…}`.

Also the checks of a link whose `transport` chooses between such a line and the network.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Annotated, Final, Literal, TypeAlias, get_args

from pydantic import AfterValidator, Field, PlainValidator, ValidationInfo, WithJsonSchema

from gateway.config.model import Model
from gateway.config.parsing.scalars import format_choices, format_value
from gateway.config.values import Duration, duration_text, fault
from gateway.core.errors import Problem
from gateway.core.serial_line import SerialLine

SERIAL_KEYS: Final = ("port", "serial", "rs485")
BAUD_MIN: Final = 50
BAUD_MAX: Final = 4_000_000  # the highest baud rate constant in Linux's termbits.h
LINE_EXPECTED: Final = (
    "the devices' baud rate, data bits, parity (N, E or O) and stop bits, such as 19200-8E1"
)
PORT_EXPECTED: Final = (
    "the path of a serial port, preferably /dev/serial/by-id/…, which does not change when it is replugged"
)
_LINE: Final = re.compile(r"([0-9]{1,8})-([5-8])([NEOMS])([12])", re.ASCII)


def serial_line(value: object) -> SerialLine:
    """Parse serial settings such as `19200-8E1`. Raise a validation error if they are invalid."""
    if isinstance(value, SerialLine):
        return value
    match = _LINE.fullmatch(value) if isinstance(value, str) else None
    if match is None:
        raise fault(format_value(value), LINE_EXPECTED)
    baud = int(match[1])
    if not BAUD_MIN <= baud <= BAUD_MAX:
        raise fault(f"{baud} baud in {format_value(value)}", f"a baud rate from {BAUD_MIN} to {BAUD_MAX}")
    return SerialLine(baud, int(match[2]), match[3], int(match[4]))


def _port(value: object) -> str:
    if isinstance(value, str) and value.startswith("/") and "\0" not in value:
        return value
    raise fault(format_value(value), PORT_EXPECTED)


def canonical_port(port: str) -> str:
    """Return a canonical name for a serial port, resolving symbolic links.

    On a machine without the port, links cannot be resolved, so two names for one port are detected only when
    the second is opened.
    """
    return f"serial {os.path.realpath(port)}"


SerialSettings: TypeAlias = Annotated[
    SerialLine,
    PlainValidator(serial_line),
    WithJsonSchema({"type": "string", "pattern": f"^{_LINE.pattern}$"}),
]
"""The type of a key such as `serial: 19200-8E1`. Its value is a `SerialLine`."""
Port: TypeAlias = Annotated[str, PlainValidator(_port), WithJsonSchema({"type": "string", "pattern": "^/"})]
"""The type of a key with the path of a serial port."""


class Rs485Mode(Model):
    """Direction control of an RS-485 port by its driver, if it supports this."""

    rts_on_send: Literal["high", "low"] = Field("high", description="Level of RTS while sending.")
    delay_before_ns: Annotated[int, Duration("0s", "100ms")] = Field(
        "0s", validate_default=True, alias="delay_before",
        description="Delay between enabling the transmitter and the first bit, in whole milliseconds.",
    )  # fmt: skip
    delay_after_ns: Annotated[int, Duration("0s", "100ms")] = Field(
        "0s", validate_default=True, alias="delay_after",
        description="Delay between the last bit and disabling the transmitter, in whole milliseconds.",
    )  # fmt: skip
    receive_during_send: bool = Field(
        False,
        description="Keep the receiver on while sending. Set echo, too, because the sent bytes are then "
        "received.",
    )
    terminate: bool = Field(False, description="Enable the port's built-in termination resistor.")

    def problems(self) -> Iterable[Problem]:
        for key in ("delay_before", "delay_after"):
            delay_ns = getattr(self, f"{key}_ns")
            if delay_ns % 1_000_000:
                yield Problem(
                    (key,), duration_text(delay_ns), "whole milliseconds, which the kernel requires"
                )


SerialPort: TypeAlias = Annotated[
    Port | None,
    Field(validate_default=True, description="Serial port, preferably as /dev/serial/by-id/…."),
]
Rs485Control: TypeAlias = Annotated[
    Rs485Mode | None,
    Field(
        description="RS-485 direction control by the serial port's driver, if supported; `{}` for the "
        "defaults. Most USB adapters do not need it."
    ),
]


def required_with(transports: Collection[str], expected: str) -> AfterValidator:
    """Require a key with these transports. Its field must follow `transport`, and validate its default."""

    def check(value: object, info: ValidationInfo) -> object:
        if value is None and info.data.get("transport") in transports:
            raise fault(f"no '{info.field_name}'", f"{info.field_name}: {expected}")
        return value

    return AfterValidator(check)


def inapplicable_keys(link: Model, transport: str, keys: Mapping[str, Collection[str]]) -> Iterator[Problem]:
    """Yield a problem for each key that is set without one of the transports that `keys` has for it."""
    fields = type(link).model_fields
    given = {fields[name].alias or name for name in link.model_fields_set}
    for key, transports in keys.items():
        if key in given and transport not in transports:
            choices = [name for name in get_args(fields["transport"].annotation) if name in transports]
            reason = f"it applies only to {format_choices(choices)}"
            if key == "port":
                reason = "this key is for a serial port; give a network port as part of host"
            yield Problem((key,), f"{key} with transport: {transport}", f"no {key}: {reason}")


def rs485_problems(mode: Rs485Mode | None) -> Iterator[Problem]:
    """Yield the problems of a link's `rs485`."""
    for problem in () if mode is None else mode.problems():
        yield Problem(("rs485", *problem.path), problem.found, problem.expected)
