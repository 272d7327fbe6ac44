"""Clients that use a real cluster during faults and record their calls.

Each key is checked for linearisability.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Callable
from typing import Final

from gateway.cluster.client import ClusterClient, NoAnswer
from gateway.cluster.wire.commands import Check, Put, Transaction
from tests.simulation.history import Call, Verdict, check_key
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import Background, until

CLIENTS: Final = 5
CALLS_OF_KEY: Final = 200  # then the next key is used, because longer histories take too long to check
PAUSE_S: Final = 0.01
BUDGET: Final = 2_000_000


class Workload:
    """Several clients that run on a background event loop."""

    def __init__(
        self, background: Background, connect: Callable[[], ClusterClient], *, seed: int, count: int = CLIENTS
    ) -> None:
        self._background: Final = background
        self._connect: Final = connect
        self._chance: Final = random.Random(seed)
        self._calls: dict[bytes, list[Call]] = {}
        self._is_over = False
        self.asked = 0
        self.answered = 0
        self.unknown = 0
        self.keys = 0
        self.faults: Final[list[str]] = []
        self._lives = [background.launch(self._run_client(number)) for number in range(count)]

    async def _run_client(self, number: int) -> None:
        async with self._connect() as client:
            seen: dict[bytes, bytes | None] = {}
            while not self._is_over:
                key = b"key %d" % (self.asked // CALLS_OF_KEY)
                self.asked += 1
                call = Call(number, key, time.monotonic_ns())
                self._calls.setdefault(key, []).append(call)
                try:
                    await self._do(client, call, seen)
                except NoAnswer:
                    self.unknown += 1
                else:
                    call.ended = time.monotonic_ns()
                    self.answered += 1
                await asyncio.sleep(self._chance.random() * PAUSE_S)

    async def _do(self, client: ClusterClient, call: Call, seen: dict[bytes, bytes | None]) -> None:
        kind = self._chance.random()
        if kind < 0.4:
            call.is_read = True
            item = await client.get(call.key)
            seen[call.key] = call.seen = None if item is None else item.value
            return
        call.written = b"%d.%d" % (call.client, self.asked)
        if kind < 0.7:
            await client.put(call.key, call.written)
            return
        call.is_conditional, call.expected = True, seen.get(call.key)
        check = Check(call.key, revision=0) if call.expected is None else Check(call.key, value=call.expected)
        done = await client.change(Transaction((check,), (Put(call.key, call.written),)))
        call.is_done = done.is_done
        if done.is_done:
            seen[call.key] = call.written

    def await_progress(self, *, within_s: float) -> None:
        """Wait for new requests to succeed. Earlier responses do not show that the cluster has recovered."""
        before = self.answered
        until(
            lambda: self.answered >= before + 2 * CLIENTS or self._check_crashes(),
            "responses after the faults have ended",
            within_s=within_s,
        )

    def _check_crashes(self) -> bool:
        for life in self._lives:
            if life.done():
                life.result()
        return False

    def check_histories(self, *, is_end: bool = False) -> None:
        """Check the histories of the keys that are no longer in use."""

        def pop_finished() -> dict[bytes, list[Call]]:
            newest = self.asked // CALLS_OF_KEY
            ready = [key for key in self._calls if is_end or int(key[4:]) < newest - 1]
            return {key: self._calls.pop(key) for key in ready}

        for key, calls in self._background.do(pop_finished).items():
            calls = [call for call in calls if not (call.is_read and call.ended is None)]
            verdict = check_key(calls, BUDGET)
            self.keys += 1
            if verdict is not Verdict.OK:
                self.faults.append(f"{key.decode()}: {verdict.value} in {len(calls)} calls")

    def end(self) -> None:
        """Stop the clients, read every key once more, and check all histories."""
        self._is_over = True
        for life in self._lives:
            life.result(scaled_timeout(60))
        self._background.call(self._read_all(), within_s=60)
        self.check_histories(is_end=True)

    async def _read_all(self) -> None:
        async with self._connect() as client:
            for key, calls in list(self._calls.items()):
                call = Call(CLIENTS, key, time.monotonic_ns(), is_read=True)
                item = await client.get(key)
                call.seen, call.ended = None if item is None else item.value, time.monotonic_ns()
                calls.append(call)

    def summary(self) -> str:
        """Return a one-line summary."""
        return (
            f"{self.answered} of {self.asked} requests answered, {self.unknown} unknown, "
            f"{self.keys} keys judged, {len(self.faults)} faults"
        )
