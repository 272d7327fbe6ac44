"""No event is missed when the link delays and breaks and the journal is slow or crashes.

The station retains unconfirmed events and resends them. The journal keeps committed events and loses the rest
when the gateway crashes. Every failure can be reproduced from its seed.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from functools import cache
from typing import Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.iec104.assemble import LinkParts, make_driver
from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.events import Confirmed, Event, Started, Stopping
from drivers.iec104.wire.session import State
from drivers.iec104.wire.terms import Cause, TypeId
from tests.drivers.iec104.plant import Disk, Peer, PlantClock, Station, compile_parts
from tests.simulation.gateway.threads import LoopEnvironment
from tests.support.seeds import seeds
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]

SEEDS: Final = 200
BLOCKS: Final = 25  # groups of seeds, to keep each test short
RECEIVED_BLOCKS: Final = 4
EVENTS: Final = 120
STORM_S: Final = 120
SITE: Final = """
links: {line: {driver: iec104, host: 10.0.0.5%s, reconnect: {min: 100ms, max: 3s}}}
devices: {rtu: {link: line, common_address: 3, tags: {count: {at: 1, type: bitstring}}}}
"""


class RetainingStation(Station):
    """A station that retains events until they are confirmed and sends them on one connection at a time."""

    def __init__(self) -> None:
        super().__init__()
        self.kept: list[int] = []  # not confirmed, in order
        self.doubtful: set[int] = set()  # sent on a connection that ended before they were confirmed
        self.carrier: Peer | None = None

    def happen(self, number: int) -> None:
        self.kept.append(number)
        carrier = self.carrier
        if carrier is not None and carrier.session.state is State.STARTED:
            self._send(carrier, number)

    def on_event(self, peer: Peer, event: Event) -> None:
        if isinstance(event, Started):
            if self.carrier is not None and self.carrier is not peer:
                self.lose(self.carrier)
            self.carrier = peer
            for number in self.kept:
                self._send(peer, number)
        elif isinstance(event, Stopping):
            peer.session.withdraw()
        elif isinstance(event, Confirmed):
            confirmed = {token for token in event.tokens if isinstance(token, int)}
            self.kept = [number for number in self.kept if number not in confirmed]
        else:
            super().on_event(peer, event)

    def lose(self, peer: Peer) -> None:
        """Handle a connection that was lost or replaced."""
        if self.carrier is peer:
            self.carrier = None
        if peer.session.state is not State.DISCONNECTED:
            unconfirmed = [token for token in peer.session.lost(0)[-1].unconfirmed if isinstance(token, int)]  # type: ignore[union-attr]  # `Lost` comes last
            self.doubtful.update(unconfirmed)

    def _send(self, peer: Peer, number: int) -> None:
        event = Asdu(TypeId.M_BO_NA_1, Cause.SPONTANEOUS, 3, (1,), ((number,), (0,)))
        peer.session.send(event, token=number)
        peer.flush()


async def storm(
    station: RetainingStation, rng: random.Random, start: Callable[[], None], end: Callable[[], None]
) -> None:
    """Generate events while links break, slow down and stall, and the gateway crashes."""
    loop = asyncio.get_running_loop()
    until_s, number = loop.time() + STORM_S, 0
    while number < EVENTS or loop.time() < until_s:
        await asyncio.sleep(rng.expovariate(2))
        for _ in range(rng.choice((1, 1, 3, 20))):
            if number < EVENTS:
                number += 1
                station.happen(number)
        chance = rng.random()
        wires = [wire for wire in station.network.wires if wire.is_open]
        if chance < 0.08 and wires:
            wire = rng.choice(wires)
            if wire.is_stalled or rng.random() < 0.5:
                wire.reset()
            else:
                wire.close_by_peer()
            if wire in station.peers:
                loop.call_later(rng.choice((0, 0.5, 20)), station.lose, station.peers[wire])
        elif chance < 0.10 and wires:
            rng.choice(wires).is_stalled = True  # until t1 expires at either end
        elif chance < 0.13:
            station.network.is_listening = not station.network.is_listening
        elif chance < 0.2:
            station.delay_s = rng.choice((0.0, 0.01, 0.3, 2.0))
        elif chance < 0.23:
            end()
            await asyncio.sleep(rng.uniform(0, 5))
            start()
    station.network.is_listening, station.delay_s = True, 0.01


@seeds(1, of=BLOCKS, name="block")
def test_events_are_committed_in_order_and_only_unconfirmed_ones_repeat(block: int) -> None:
    for seed in range(block, SEEDS, BLOCKS):
        try:
            run_storm(seed)
        except BaseException as failure:
            failure.add_note(f"seed {seed}")
            raise


@pytest.mark.integration
@seeds(1, of=RECEIVED_BLOCKS, name="block")
def test_acknowledge_on_receipt_loses_nothing_without_a_crash(block: int) -> None:
    for seed in range(block, SEEDS, BLOCKS):
        try:
            run_storm(seed, falls=False)
        except BaseException as failure:
            failure.add_note(f"seed {seed}")
            raise


@given(st.integers(min_value=SEEDS, max_value=1 << 32))
@settings(max_examples=5, deadline=None)
def test_random_seeds_lose_no_event(seed: int) -> None:
    run_storm(seed)


@cache
def site(link: str) -> LinkParts:
    return compile_parts(SITE % link)


def run_storm(seed: int, *, falls: bool = True) -> None:
    """Run one simulation.

    With `falls`, the gateway crashes and acknowledges on commit; otherwise it acknowledges on receipt.
    """
    rng = random.Random(seed)
    parts = site(rng.choice(("", ", standby: [10.0.0.6]")) + ("" if falls else ", acknowledge: received"))

    async def main() -> None:
        station, disk = RetainingStation(), Disk(rng)
        station.network.install()
        loop = asyncio.get_running_loop()
        writing = loop.create_task(disk.work())
        running: list[asyncio.Task[None]] = []

        def start() -> None:
            running.append(loop.create_task(make_driver(parts, sink=disk, clock=PlantClock()).run()))

        def end() -> None:
            """Crash the gateway, dropping its links without notice."""
            disk.waiting.clear()
            running.pop().cancel()

        start()
        await storm(station, rng, *((start, end) if falls else (lambda: None, lambda: None)))
        await asyncio.sleep(200)
        assert station.kept == []
        firsts = list(dict.fromkeys(disk.committed))
        assert firsts == list(range(1, EVENTS + 1))
        twice = {number for number in firsts if disk.committed.count(number) > 1}
        assert twice <= station.doubtful
        for task in (*running, writing):
            task.cancel()
        await asyncio.wait([*running, writing])

    with LoopEnvironment(seed=seed).as_current():
        run(main())
