"""Configuration models for devices that send lines of text."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Annotated, ClassVar, Final, Literal

from pydantic import AfterValidator, Field

from drivers.text.checksums import Checksum
from gateway.config.form_hints import SERIAL_CHOICES, FormHints
from gateway.config.keys.lines import Port, SerialSettings, canonical_port
from gateway.config.keys.reconnect import Reconnect
from gateway.config.kinds import DriverModels
from gateway.config.model import defaults
from gateway.config.models import Device, Link
from gateway.config.parsing.scalars import format_value
from gateway.config.values import Duration, Host, HostPort, fault
from gateway.core.errors import Problem
from gateway.core.pair.duty import Output
from gateway.kit.messages.models import MessageKeys, MessageTag, format_where

# Limit (Text driver): Bytes in a line.
# Beyond: The line is dropped, counted and reported.
# Key: `max_line`
LINE_BYTES_MAX: Final = 4096
_ESCAPED: Final = re.compile(r"(?:[^\\\u0100-\U0010ffff]|\\[rnt\\]|\\x[0-9a-fA-F]{2})+")


def to_bytes(text: str | None) -> bytes:
    """Return the bytes of a valid `Escaped` text, or none for None."""
    return (text or "").encode("latin-1").decode("unicode_escape").encode("latin-1")


def _escaped(text: str) -> str:
    if not _ESCAPED.fullmatch(text):
        raise fault(format_value(text), r"Latin-1 text, with \r, \n, \t, \\ or \xHH for other bytes")
    return text


Escaped = Annotated[str, Field(max_length=1024), AfterValidator(_escaped)]


class TextLink(Link):
    """A serial port or a TCP connection that carries lines of text."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="Text lines",
        common=("host", "port", "serial", "delimiter"),
        labels={"port": "Or: serial port"},
        examples={"host": "10.0.0.9:4001", "delimiter": "\\r\\n"},
        groups={"Line format": ("start", "checksum", "aligned", "echo", "max_line")},
        shown_if={"serial": ("port",)},
        choices={"serial": SERIAL_CHOICES},
    )

    driver: Literal["text"] = Field(description="The protocol of the link.")
    host: Annotated[HostPort, Host()] | None = Field(None, description="Address and TCP port of the device.")
    port: Port | None = Field(None, description="Serial port, instead of `host`: /dev/serial/by-id/….")
    serial: SerialSettings = Field(
        "9600-8N1", validate_default=True, description="Baud rate, data bits, parity, stop bits."
    )
    delimiter: Escaped | None = Field(
        None, description=r"End of a line, such as `\x03`. Default: CR, LF or both."
    )
    start: Escaped | None = Field(None, description=r"Start of each line, such as `\x02`. It is removed.")
    checksum: Checksum | None = Field(
        None, description="The checksum of each line. It is removed, and a line with a wrong one is dropped."
    )
    aligned: bool = Field(False, description="Whether a new connection always begins with a whole line.")
    echo: bool = Field(False, description="Whether the device or the line echoes every request.")
    max_line: int = Field(LINE_BYTES_MAX, ge=1, le=65_535, description="Maximum bytes in a line.")
    timeout_ns: Annotated[int, Duration("50ms", "5m")] = Field(
        "2s", validate_default=True, alias="timeout", description="Timeout for a response, and within a line."
    )
    reconnect: Reconnect = Field(
        default_factory=defaults(Reconnect), description="Delays between connection attempts."
    )

    def wire(self) -> str | None:
        return canonical_port(self.port) if self.port else None if self.host is None else f"tcp {self.host}"

    def wire_key(self) -> str:
        return "host" if self.port is None else "port"

    def peer(self) -> str:
        return str(self.host) if self.port is None else f"{self.port} {self.serial}"

    def problems(self) -> Iterable[Problem]:
        if (self.host is None) == (self.port is None):
            found = "both host and port" if self.port else "neither host nor port"
            yield Problem((), found, "host: ADDRESS:PORT for TCP, or port: /dev/… for a serial port")
        if any(
            end in to_bytes(self.start) for end in ([to_bytes(self.delimiter)] if self.delimiter else b"\r\n")
        ):
            yield Problem(("start",), "a start that contains the end of a line", "another start or delimiter")
        if self.checksum == "toledo" and (to_bytes(self.start), to_bytes(self.delimiter)) != (b"\2", b"\r"):
            yield Problem(("checksum",), "toledo with another framing", r"start: '\x02' and delimiter: '\r'")
        yield from self.reconnect.problems()

    def exclusive_output(self, devices: Iterable[Device]) -> Output:
        # a host is usually a serial device server, and a response does not identify its request
        is_polled = any(isinstance(device, TextDevice) and device.request is not None for device in devices)
        return Output.BUS if self.port or is_polled else Output.SESSION


class TextDevice(MessageKeys, Device):
    """A device that sends lines, by itself or on request."""

    address_keys: ClassVar[tuple[str, ...]] = ("request",)
    form_hints: ClassVar[FormHints] = FormHints(
        common=("request", "columns", "separator", "pattern", "stale_after"), examples={"request": r"SI\r\n"}
    )

    format: Literal["json", "plain"] | None = Field(
        None, description="Format without `columns` or `pattern`. Default: json, or plain if no tag has `at`."
    )
    request: Escaped | None = Field(
        None, description=r"Text to send at each scan, with its line end: `SI\r\n`."
    )

    def field_address(self) -> str:
        return " ".join(filter(None, [to_bytes(self.request).hex(), self.records, *format_where(self.where)]))


class TextTag(MessageTag):
    """A field of a line."""

    form_hints: ClassVar[FormHints] = FormHints(examples={"at": "weight"})

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.write is not None:
            yield Problem(("write",), "write: on a tag of a text device", "no write: this driver only reads")


MODELS: Final = DriverModels(
    link=TextLink, device=TextDevice, tag=TextTag, transport_keys=frozenset({"request"})
)
