"""The laws of a cache, and a seeded simulation with outages, restarts, restores and rejected writes.

To run more seeds: `.venv/bin/python -m tests.cluster.cache.cache_laws FIRST COUNT`
"""

import asyncio
import logging
import random
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

from gateway.cluster.cache.store import StoreUnreachableError
from gateway.cluster.keyvalue.guards import guard_key
from gateway.cluster.keyvalue.rejections import WriteDeniedError
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.wire.commands import Delete
from tests.cluster.cache.simulated_line import Line, SimulatedMember, within
from tests.support.virtual_time import now_ns, run


class Laws:
    """Checks a cache against the values that its member had for `keys`."""

    def __init__(self, member, keys):
        self._member, self._keys = member, keys
        self._last_seen_ns = {}
        member.on_reply = self._observe

    def _observe(self):
        at_ns = now_ns()
        self._last_seen_ns.update({(key, self._member.value(key)): at_ns for key in self._keys})

    async def check_age(self, cache, key):
        """A value was in the store no longer ago than its age, or than 5 s if it has none."""
        with suppress(StoreUnreachableError):
            result = await cache.get(key)
            true_age_s = (now_ns() - self._last_seen_ns[key, result.copy.value]) / 1e9
            assert true_age_s <= (result.age_s or 5) + 0.01, f"{key}: age {result.age_s}, not {true_age_s}"

    async def check_convergence(self, cache, line, prefix):
        """Over a working line, all cached and pinned keys become the store's, without being read."""
        await asyncio.sleep(6)
        await within(
            300,
            lambda: cache.is_fresh and not (cache.waiting or cache.copies.outdated or cache.copies.read_ns),
        )
        line.cut()
        listing = await cache.find(prefix)
        expected = {key: self._member.value(key) for key in self._keys}
        pinned = {
            key: value for key, value in expected.items() if key.startswith(prefix) and value is not None
        }
        assert listing.is_all
        assert {copy.key: copy.value for copy in listing.copies if copy.key in expected} == pinned
        for key in [key for key in self._keys if cache.sieve.get(key) or key.startswith(prefix)]:
            assert (await cache.get(key)).copy.value == expected[key], key


class CacheSimulation:
    """One seed. Other clients write `KEYS`, and the cache writes keys of its own."""

    KEYS = tuple(b"%s/%d" % (prefix, number) for prefix in (b"pin", b"read") for number in range(4))

    def __init__(self, seed):
        self.chance = random.Random(seed)
        self.member = SimulatedMember()
        self.member.put(guard_key(b"own/0"), b"kept until 2040")
        self.line, self.laws = Line(self.member), Laws(self.member, self.KEYS)
        self.backup = self.member.store.encode()
        self.accepted = {}

    async def play(self, folder):
        bytes_max = self.chance.choice((60_000, 10**7))
        for is_last in (False, False, True):
            is_back = self.chance.random() < 0.6
            pinned = (b"pin/",) if is_last else self.chance.choice(((b"pin/",), (b"pin/1", b"read/")))
            async with self.line.cache(folder, pinned=pinned, bytes_max=bytes_max, is_back=is_back) as cache:
                await self._write(cache, next(reversed(cache.waiting), b"own/1"), after_s=4)
                async with asyncio.TaskGroup() as reads:
                    for _ in range(40):
                        await self._act(cache)
                        reads.create_task(self.laws.check_age(cache, self.chance.choice(self.KEYS)))
                        await asyncio.sleep(self.chance.choice((0.01, 0.4, 1, 5)))
                if is_last:
                    self.line.is_up = True
                    await self.laws.check_convergence(cache, self.line, b"pin/")
                    self._check_outcomes(cache)
                elif is_back:  # leave a queue for the next configuration
                    for number in range(5):
                        await self._write(cache, b"own/%d" % number)

    def _check_outcomes(self, cache):
        """Each accepted write is stored, or is set aside because the store rejects it."""
        set_aside = {key: change.value for key, change in cache.queue.set_aside.items()}
        assert set_aside.keys() <= {b"own/0"}
        for key, value in self.accepted.items():
            assert set_aside.get(key, self.member.value(key)) == value, key

    def _value(self):
        return self.chance.randbytes(self.chance.choice((8, 8, 8, 3000, 20_000)))

    async def _write(self, cache, key, after_s=0):
        """A read returns the write that was accepted last."""
        await asyncio.sleep(after_s)
        value = self._value()
        try:
            await cache.change(key, value)
        except (StoreUnreachableError, WriteDeniedError):
            if not cache.settings.is_back:  # the outcome may be unknown
                self.accepted.pop(key, None)
            return
        self.accepted[key] = value
        with suppress(StoreUnreachableError):
            assert (await cache.get(key)).copy.value == value, f"{key}: an older write is read"

    async def _act(self, cache):
        chance, member = self.chance, self.member
        weights = {"put": 12, "delete": 3, "write": 6, "cut": 1, "heal": 4, "backup": 1, "restore": 1}
        weights["sweep"] = 2
        match chance.choices(list(weights), list(weights.values()))[0]:
            case "put":
                member.put(chance.choice(self.KEYS), self._value())
            case "delete":
                member.apply(Delete(chance.choice(self.KEYS)))
            case "write":
                await self._write(cache, b"own/%d" % chance.randrange(5))
            case "sweep":
                await cache.copies.evict_unused(30)
            case "cut":
                self.line.cut()
            case "heal":
                self.line.is_up = True
            case "backup":
                self.backup = member.store.encode()
            case "restore":
                self.accepted = {
                    key: value for key, value in self.accepted.items() if member.value(key) != value
                }
                member.restart(Store.decode(self.backup))
                for _ in range(chance.choice((0, 100))):  # the store overtakes the cache's revision
                    member.put(b"other", b"")


def simulate(seed):
    async def play(folder):
        await CacheSimulation(seed).play(folder)

    with tempfile.TemporaryDirectory() as folder:
        run(play(Path(folder)))


if __name__ == "__main__":
    logging.disable(logging.WARNING)
    for number in range(int(sys.argv[1]), int(sys.argv[1]) + int(sys.argv[2])):
        print(f"seed {number}")
        simulate(number)
