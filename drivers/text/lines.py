"""Splits a stream of bytes into lines. It does no I/O."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final, NamedTuple

from drivers.text.models import TextLink, to_bytes
from gateway.core.session import Address

_QUIET_NS: Final = 200_000_000  # a new connection that is silent for this long is between two lines


class Line(NamedTuple):
    """A line without its start and delimiter, or the beginning of one that was dropped."""

    data: bytes
    fault: str = ""  # why it was dropped
    may_be_cut: bool = False  # its beginning may be missing


class LineSession:
    """The lines of one link. It is a `Session`, and its own `Owner`."""

    def __init__(
        self, link: TextLink, on_lines: Callable[[list[Line]], None], on_lost: Callable[[str], None]
    ) -> None:
        self.session: Final = self
        self.outgoing: list[bytes] = []
        self.is_ready = False  # connected, and past the first moment, so that a response will be whole
        self._link: Final = link
        self._on_lines: Final = on_lines
        self._on_lost: Final = on_lost
        self._start: Final = to_bytes(link.start)
        self._end: Final = re.compile(re.escape(to_bytes(link.delimiter)) or rb"[\r\n]")
        self._overlap: Final = max(len(to_bytes(link.delimiter)) - 1, 0)
        self._buffer = b""
        self._is_skipping = self._may_be_cut = False
        self._deadline_ns: int | None = None

    def link_up(self) -> None:
        self.is_ready = self._link.aligned or bool(self._start)
        self._may_be_cut = not self.is_ready

    def link_events(self, events: list[Line]) -> None:
        self._on_lines(events)

    def link_closing(self) -> None:
        self.outgoing.clear()

    def link_down(self, reason: str) -> None:
        self.is_ready, self.outgoing = False, []
        self._on_lost(reason)

    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[Line]:  # noqa: ARG002
        *complete, self._buffer = self._end.split(self._buffer + data)
        lines = []
        for text in complete:
            if text and not self._is_skipping:
                lines += self._checked(text)
            self._is_skipping = self._may_be_cut = False
        if len(self._buffer) > self._link.max_line + self._overlap:
            lines += [] if self._is_skipping else self._checked(self._buffer)
            self._is_skipping, self._buffer = True, self._buffer[len(self._buffer) - self._overlap :]
        is_inside_line = self._is_skipping or self._buffer.strip(b"\r\n")
        self.is_ready, self._deadline_ns = True, now_ns + self._link.timeout_ns if is_inside_line else None
        return lines

    def echo_of(self, request: bytes) -> list[bytes]:
        """Return the lines that arrive if a device or an adapter echoes a request."""
        return [line.data for text in self._end.split(request) for line in self._checked(text)]

    def _checked(self, text: bytes) -> list[Line]:
        if len(text) > (limit := self._link.max_line):
            return [Line(text[:limit], f"it has more than {limit} bytes (`max_line`); check `delimiter`")]
        before, start, text = text.rpartition(self._start) if self._start else (b"", b"", text)
        if self._start and not start:
            before, text = text, b""
        lines = [Line(before, "it lacks its `start` or `delimiter`")] if before.strip() else []
        if b"\0" in text:  # a serial port delivers NUL for a parity or framing error
            lines.append(Line(text, "it has a NUL byte; check `serial`"))
        elif text := text.strip(b"\r\n"):
            lines.append(Line(text, may_be_cut=self._may_be_cut and not self._start))
        return lines

    def to_send(self, now_ns: int) -> list[bytes]:
        if not self.is_ready and self._deadline_ns is None:
            self._deadline_ns = now_ns + _QUIET_NS + 40 * 10**9 // self._link.serial.baud
        outgoing, self.outgoing = self.outgoing, []
        return outgoing

    def lost(self, now_ns: int) -> list[Line]:  # noqa: ARG002
        return self._abandon("the connection closed before its end")

    def deadline_ns(self) -> int | None:
        return self._deadline_ns

    def on_deadline(self, now_ns: int) -> list[Line]:  # noqa: ARG002
        self.is_ready, self._may_be_cut = True, self._is_skipping or bool(self._buffer)  # the rest may follow
        return self._abandon("it did not end within `timeout`; check `delimiter`")

    def _abandon(self, reason: str) -> list[Line]:
        lines = [Line(self._buffer, reason)] if self._buffer.strip() and not self._is_skipping else []
        self._buffer, self._is_skipping, self._deadline_ns = b"", False, None
        return lines
