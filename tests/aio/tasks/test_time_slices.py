"""Large input is processed in order and does not starve other callbacks."""

from __future__ import annotations

import asyncio
import random
import threading
from itertools import count

import pytest

from gateway.aio.tasks.ordered_parsing import INLINE_BYTES_MAX, OrderedParser
from gateway.aio.transport.pump import Pump, Traffic
from tests.aio.memory import LoopClock, Wire
from tests.aio.scripted_session import RecordingOwner
from tests.support.virtual_time import run

DATA = random.Random(1).randbytes(256 << 10)


class SlowClock(LoopClock):
    """A clock that advances 2 ms with each reading, as if the session were busy in between."""

    def __init__(self) -> None:
        super().__init__()
        self._readings = count()

    def monotonic_ns(self) -> int:
        return next(self._readings) * 2_000_000


class PausableWire(Wire):
    """As with real transports, pausing twice is harmless."""

    def pause_reading(self) -> None:
        self._unread = self._unread or []


@pytest.mark.parametrize("ends_at_once", [False, True])
def test_large_read_is_spread_over_several_iterations(ends_at_once: bool) -> None:
    async def main() -> None:
        owner = RecordingOwner()
        pump = Pump(owner, clock=SlowClock(), loop=asyncio.get_running_loop(), traffic=Traffic())
        wire = PausableWire(pump, lambda _wire, _data: None)
        pump.connection_made(wire)
        pump.data_received(DATA)
        assert 0 < len(b"".join(owner.events[1:])) < len(DATA) // 8
        pump.data_received(b"decrypted")
        if ends_at_once:
            pump.eof_received()
        else:
            wire.feed(b"later")
        await asyncio.sleep(1)
        assert b"".join(owner.events[1:]) == DATA + b"decrypted" + (b"" if ends_at_once else b"later")

    run(main())


def test_a_small_message_does_not_overtake_a_large_one() -> None:
    async def main() -> None:
        parser, parsed = OrderedParser(), []

        async def parse(size: int) -> None:
            parsed.append((size, await parser.parse(threading.get_ident, size) == threading.get_ident()))

        await asyncio.gather(parse(1), parse(INLINE_BYTES_MAX + 1), parse(2))
        assert parsed == [(1, True), (INLINE_BYTES_MAX + 1, False), (2, True)]

    asyncio.run(main())
