"""Runs a DNP3 session on a stream."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

from drivers.dnp3.wire.channel import Channel, StationEvent
from drivers.dnp3.wire.events import Event
from tests.support.virtual_time import now_ns


class Line:
    """A session's channel with its timer. A new connection replaces the previous one."""

    def __init__(self, session: Any, on_event: Callable[[Event], None], *, local: int, remote: int) -> None:
        self._channel = Channel()
        self._channel.join(session, local=local, remote=remote, now_ns=now_ns())
        self._on_event = on_event
        self._timer: asyncio.TimerHandle | None = None
        self.writer: asyncio.StreamWriter | None = None

    def connect(self, writer: asyncio.StreamWriter) -> None:
        self.writer = None
        self._dispatch(self._channel.lost(now_ns()))
        self.writer = writer
        self._channel.on_connect(now_ns())

    def receive(self, data: bytes) -> None:
        self._dispatch(self._channel.receive(data, now_ns()))

    def flush(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if self.writer is None or self.writer.is_closing():
            return
        if frames := self._channel.to_send(now_ns()):
            self.writer.write(b"".join(frames))
        if (deadline_ns := self._channel.deadline_ns()) is not None:
            self._timer = asyncio.get_running_loop().call_later(
                max(1e-6, (deadline_ns - now_ns()) / 1e9),
                lambda: self._dispatch(self._channel.on_deadline(now_ns())),
            )

    def _dispatch(self, events: list[StationEvent]) -> None:
        for _, event in events:
            self._on_event(event)
        self.flush()
