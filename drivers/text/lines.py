"""Splits a stream of bytes into lines. It does no I/O."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final, NamedTuple

from drivers.text.checksums import verify
from drivers.text.models import TextLink, to_bytes
from gateway.core.session import Address

_QUIET_NS: Final = 200_000_000  # a new connection that is silent for this long is between two lines
# A prompt such as `>` or `scpi> `. It cannot end inside a number, so skipping it never shortens one.
_PROMPT: Final = re.compile(rb"(?:[A-Za-z][\w.-]{0,31} ?|[=-])?[>#$*?]{1,3}")
_PROMPT_QUIET_NS: Final = 50_000_000  # a line that only begins like a prompt continues within this time
_CHECKSUM_BYTES: Final = 4  # enough for a CRC-16 in hexadecimal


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
        self.is_polled = False  # every line is a response, so a prompt may precede the next request
        self.skipped_bytes = 0  # prompts, checksums and declared echoes
        self.next_request_ns = 0  # the earliest time for a request, before which a prompt may become a line
        self._link: Final = link
        self._on_lines: Final = on_lines
        self._on_lost: Final = on_lost
        self._start: Final = to_bytes(link.start)
        delimiter = re.escape(to_bytes(link.delimiter)) or rb"[\r\n]"
        # The group is the checksum that follows the delimiter, if there is one.
        self._end: Final = re.compile(delimiter + (b"(.)" if link.checksum == "toledo" else b"()"), re.DOTALL)
        self._overlap: Final = max(len(to_bytes(link.delimiter)) - 1, 0)
        self._buffer = b""
        self._awaited_echo: list[bytes] = []  # with `echo`: the lines of the request that have not come back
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
        self.is_ready, self.outgoing, self._awaited_echo = False, [], []
        self._on_lost(reason)

    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[Line]:  # noqa: ARG002
        *complete, self._buffer = self._end.split(self._buffer + data)
        lines = []
        for text, trailer in zip(map(self._skip_echo, complete[::2]), complete[1::2], strict=True):
            if text and not self._is_skipping:
                lines += [self._verified(line, trailer) for line in self._checked(self._skip_to_start(text))]
            self._is_skipping = self._may_be_cut = False
        self._buffer = self._skip_echo(self._buffer)
        if len(self._buffer) > self._link.max_line + self._overlap:
            lines += [] if self._is_skipping else self._checked(self._buffer)
            self._is_skipping, self._buffer = True, self._buffer[len(self._buffer) - self._overlap :]
        is_at_prompt = self._is_at_prompt()
        self.next_request_ns = now_ns + _PROMPT_QUIET_NS if is_at_prompt else 0
        is_inside_line = self._is_skipping or (self._buffer.strip(b"\r\n") and not is_at_prompt)
        self.is_ready, self._deadline_ns = True, now_ns + self._link.timeout_ns if is_inside_line else None
        return lines

    def send_request(self, request: bytes) -> None:
        """Queue a request. After a prompt, its response begins a new line."""
        if self._is_at_prompt():
            self._skip(self._buffer)
            self._buffer, self._may_be_cut = b"", False
        if self._link.echo:
            texts = self._end.split(request)[::2]
            self._awaited_echo = [line for text in texts if (line := text.strip(b"\r\n"))]
        self.outgoing.append(request)

    def _skip_echo(self, text: bytes) -> bytes:
        """Return a line without the awaited echo. Without a line end, the response follows it directly."""
        line = text.lstrip(b"\r\n")
        if not self._awaited_echo or not line.startswith(echo := self._awaited_echo[0]):
            return text
        self._skip(self._awaited_echo.pop(0))
        return line.removeprefix(echo)

    def _is_at_prompt(self) -> bool:
        if not self.is_polled or self._start or self._is_skipping:
            return False
        return bool(_PROMPT.fullmatch(self._buffer.strip()))

    def _is_between_lines(self, data: bytes) -> bool:
        """Return whether bytes before a `start` are a checksum or a prompt. A checksum may equal `start`."""
        if not self._start or data.partition(self._start)[2]:
            return False
        return len(data.strip()) <= _CHECKSUM_BYTES or bool(_PROMPT.fullmatch(data.strip()))

    def _skip_to_start(self, text: bytes) -> bytes:
        """Return a line without the checksum or prompt that precedes its `start`."""
        before = text.rpartition(self._start)[0] if self._start else b""
        if not before or not self._is_between_lines(before):
            return text
        self._skip(before)
        return text[len(before) :]

    def _skip(self, data: bytes) -> None:
        self.skipped_bytes += len(data.strip(b"\r\n"))

    def echo_of(self, request: bytes) -> list[bytes]:
        """Return the lines that `receive` passes on if a device or an adapter echoes a request."""
        if self._link.echo:
            return []
        lines = [line for text in self._end.split(request)[::2] for line in self._checked(text)]
        return [self._verified(line, b"").data for line in lines]

    def _verified(self, line: Line, trailer: bytes) -> Line:
        """Return a line without its checksum, or with a fault if that is wrong."""
        if (kind := self._link.checksum) is None or line.fault:
            return line
        framing = self._start + to_bytes(self._link.delimiter)
        try:
            return line._replace(data=verify(kind, line.data, framing=framing, trailer=trailer))
        except ValueError as error:
            return Line(line.data, str(error))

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
        lines = []
        if self._is_at_prompt() or self._is_between_lines(self._buffer):
            self._skip(self._buffer)
        elif self._buffer.strip() and not self._is_skipping:
            lines.append(Line(self._buffer, reason))
        self._buffer, self._is_skipping, self._deadline_ns = b"", False, None
        return lines
