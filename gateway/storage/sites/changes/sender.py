"""Sends changes to one other site: in order within a class, each class from where that site has it."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import chain
from typing import Final

import msgspec

from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.storage.engine import NoAnswer
from gateway.storage.sites.changes import identity
from gateway.storage.sites.changes.chunks import ChunkExchange, LostChunk
from gateway.storage.sites.changes.comparison import RANGES_MAX, Compare, Sums
from gateway.storage.sites.changes.keeper import RecordKeeper
from gateway.storage.sites.changes.messages import (
    BATCH_BYTES,
    Changed,
    Greet,
    Greeting,
    Received,
    SentKey,
    Taken,
    Unit,
    encode_units,
)
from gateway.storage.sites.changes.pace import Pace, size_of
from gateway.storage.sites.changes.rules import KeyRule, KeyRules
from gateway.storage.sites.changes.table import STREAMS, Entry, stream_of
from gateway.storage.sites.ports import Sending, SendPolicy, SiteLines, SiteRefused, SiteSilent, Urgency

_log = logging.getLogger("gateway.sites")

WITHIN_S: Final = 30.0
AGAIN_S: Final = 2.0  # until a site that did not answer is asked again
AHEAD_MAX: Final = 1000
LOST_MS: Final = 60_000  # until an object is tried again whose content is nowhere
WORD_S: Final = 60.0  # until the other site is told that there was nothing for it


class Stranger(GatewayError):
    """One of the sites has another agent, or another store: they greet anew."""


class Stream(msgspec.Struct):
    """Where one is. `missing`: keys from before `place` that the other site turned out to lack."""

    place: int = 0
    confirmed: int | None = None  # as the other site has it
    told_s: float = 0.0
    is_unsure: bool = False  # more may be missing from before it
    is_held: bool = False  # something there is not due yet
    missing: dict[bytes, bool] = {}  # whether it has another version of the key


class SiteSender:
    """`run` it."""

    def __init__(
        self,
        site: str,
        lines: SiteLines,
        keeper: RecordKeeper,
        rules: KeyRules,
        *,
        clock: Clock,
        send_policy: SendPolicy | None,
        chunks: ChunkExchange | None,
        streams: Mapping[int, int],
    ) -> None:
        """`streams`: up to which place the site had each when that was last noted."""
        self.site: Final = site
        self._lines: Final = lines
        self._keeper: Final = keeper
        self._table: Final = keeper.table
        self._rules: Final = rules
        self._clock: Final = clock
        self._chunks: Final = chunks
        self.pace: Final = Pace(site, self.lacking, self.rule_for, clock=clock, send_policy=send_policy)
        self._lost: Final[dict[bytes, int]] = {}  # objects without content, and when they are tried again
        self._streams: Final = {stream: Stream(streams.get(stream, 0)) for stream in STREAMS}
        self._ahead: Final[dict[bytes, int]] = {}  # sent before their turn, with their places
        self._wanted: Final[set[bytes]] = set()  # of what was only offered
        self._origin = ""
        self._greeting = Greeting("", {}, {})
        self._met: Final = asyncio.Event()
        self.is_compared = False  # whether `lacks` is sure: not before the sites have greeted each other
        self.trouble = ""

    # What the site lacks

    def place(self, stream: int) -> int:
        """Up to which the site has all of a stream."""
        found = self._streams[stream]
        return 0 if found.is_unsure else found.place

    def rule_for(self, key: bytes) -> KeyRule | None:
        """The rule of a key that may go there."""
        rule = self._rules.shared(key)
        is_wanted = rule is not None and self.site in rule.at and rule.prefix not in self._greeting.given_up
        return rule if is_wanted else None

    def lacks(self, key: bytes, entry: Entry) -> bool:
        """Whether the site does not have what this one knows of a key."""
        record = entry.record
        stream = self._streams[stream_of(record)]
        if self._origin and record.source == self._origin and key not in stream.missing:
            return False
        is_behind = record.place > stream.place or key in stream.missing
        if not is_behind or self._ahead.get(key) == record.place:
            return False
        rule = self.rule_for(key)
        return rule is not None and not rule.stays(entry.content)

    def lacking(self) -> Iterable[tuple[bytes, Entry]]:
        """All of that, to be used before the next `await`."""
        for number, stream in self._streams.items():
            for key, entry in self._missing(stream):
                if entry.record.place <= stream.place and self.lacks(key, entry):
                    yield key, entry
            for key, entry in self._table.after(number, stream.place):
                if self.lacks(key, entry):
                    yield key, entry

    # Sending

    async def run(self) -> None:
        """Until cancelled."""
        while True:
            try:
                # Python 3.11 forgets time limits in a task whose group was cut off: each gets its own.
                await asyncio.create_task(self._speak(), name=f"changes for {self.site}")
            except* (SiteSilent, Stranger, NoAnswer):
                pass
            except* SiteRefused as refused:
                self.trouble = str(refused.exceptions[0])
            await asyncio.sleep(AGAIN_S)

    async def _speak(self) -> None:
        """Until the line fails, or one of the sites has another agent."""
        await self._greet()
        self.trouble = ""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._wait_for_stranger())
            for stream in STREAMS:
                tasks.create_task(self._send(stream))

    def meet(self) -> None:
        """The other site has another agent, and maybe an older store: ask where the streams are there."""
        self.is_compared = False
        self._met.set()

    async def _wait_for_stranger(self) -> None:
        await self._met.wait()
        raise Stranger(f"{self.site} has another agent")

    async def _greet(self) -> None:
        self._met.clear()
        self.is_compared = False
        greet = Greet(self._keeper.origin, self._keeper.run, self._rules.digest)
        greeting: Greeting = await self._lines.ask(self.site, greet, within_s=WITHIN_S)
        fork = identity.fork_of(self._keeper.identity, greeting.runs)
        if fork is not None:
            await self._keeper.take_new_name(fork)
            raise Stranger("this site was restored from a backup")
        # A change gets its place before it is in the table. The lock waits until it can be compared.
        async with self._keeper.lock:
            newest = self._table.place
        self._origin, self._greeting = greeting.origin, greeting
        self._ahead.clear()
        self._wanted.clear()
        for number, stream in self._streams.items():
            stream.missing.clear()
            stream.confirmed = greeting.streams.get(number)
            stream.is_unsure = stream.confirmed is None
            stream.place = newest if stream.confirmed is None else stream.confirmed
        unsure = [number for number, stream in self._streams.items() if stream.confirmed is None]
        if unsure:
            await self._compare(unsure)
        self.is_compared = not self._met.is_set()

    async def _compare(self, unsure: Collection[int]) -> None:
        """Find what is missing in streams that must begin anew."""
        sums = Sums()
        shared = [(key, entry.record.version) for key, entry in self._table.items() if self.rule_for(key)]
        await sums.add(shared)
        asked, is_first = sums.begin(), True
        while asked:
            some, asked = asked[:RANGES_MAX], asked[RANGES_MAX:]
            found = await self._lines.ask(self.site, Compare(tuple(some), is_first), within_s=WITHIN_S)
            is_first = False
            again, differing = sums.judge(some, found)
            asked += again
            for key, is_there in differing.items():
                entry = self._table.get(key)
                if entry is not None and stream_of(entry.record) in unsure:
                    self._streams[stream_of(entry.record)].missing[key] = is_there

    async def _send(self, number: int) -> None:
        stream, loop = self._streams[number], asyncio.get_running_loop()
        while True:
            changed, sent = self._next(number)
            if changed is None:
                await self._table.wait(AGAIN_S if stream.is_held else WORD_S)
                continue
            _, urgency, _ = self.pace.batch(sent)
            try:
                if self._chunks is not None and not await self._bring_chunks(self._chunks, sent, urgency):
                    continue
                answer: Received = await self._lines.ask(
                    self.site, changed, urgency=urgency, within_s=WITHIN_S
                )
            except SiteSilent:
                await asyncio.sleep(AGAIN_S)
                continue
            stream.told_s = loop.time()
            if self._is_taken(stream, changed, answer):
                self._note(sent)
                self.pace.sent(sent)

    async def bring(self, key: bytes) -> None:
        """Send a key, and what must show up with it, whatever the policies say. Raises `GatewayError`."""
        entry = self._table.get(key)
        if entry is None or not self.lacks(key, entry):
            return
        sent = self._table.together_with(key, entry, self.lacks)
        _, urgency, _ = self.pace.batch(sent)
        if self._chunks is not None and not await self._bring_chunks(self._chunks, sent, urgency):
            raise GatewayError(f"the content of an object is missing that {self.site} needs")
        self._wanted.update(sent)
        number = stream_of(entry.record)
        unit = tuple([self._sent(*one, number) for one in sent.items()])
        changed = self._changed(number, None, None, [unit])
        answer: Received = await self._lines.ask(self.site, changed, urgency=urgency, within_s=WITHIN_S)
        if answer.taken is not Taken.YES:
            raise GatewayError(f"{self.site} has another agent by now: it hears of the change later")
        self._note(sent)

    async def _bring_chunks(
        self, chunks: ChunkExchange, sent: Mapping[bytes, Entry], urgency: Urgency
    ) -> bool:
        """Before the keys of their objects. False where one cannot be had: then its key waits."""
        for key, entry in sent.items():
            try:
                await chunks.bring(self.site, [entry.content], urgency)
            except LostChunk as error:
                _log.warning(
                    "an object does not go to another site", extra={"key": str(key), "reason": str(error)}
                )
                self._lost[key] = self._clock.wall_ns() // 1_000_000 + LOST_MS
                return False
        return True

    def _is_taken(self, stream: Stream, changed: Changed, answer: Received) -> bool:
        """Whether the site has them. Raises `Stranger`."""
        if answer.taken is Taken.STRANGER:
            raise Stranger(f"{self.site} has another agent")
        if answer.taken is Taken.WANTED:
            self._wanted.update(answer.wanted)
            return False
        if changed.upto is not None:
            if answer.place is None:
                raise Stranger(f"{self.site} has forgotten where the stream was")
            stream.place = stream.confirmed = answer.place
            stream.is_unsure = False
        if answer.taken is Taken.ELSEWHERE:
            self._ahead.clear()  # its store may be from a backup
        return answer.taken is Taken.YES

    def _note(self, sent: Mapping[bytes, Entry]) -> None:
        """These have arrived."""
        for key, entry in sent.items():
            stream = self._streams[stream_of(entry.record)]
            stream.missing.pop(key, None)
            self._wanted.discard(key)
            if entry.record.place > stream.place:
                self._ahead[key] = entry.record.place
        if len(self._ahead) > AHEAD_MAX:
            oldest = min(stream.place for stream in self._streams.values())
            for key in [key for key, place in self._ahead.items() if place <= oldest]:
                del self._ahead[key]

    def _next(self, number: int) -> tuple[Changed | None, dict[bytes, Entry]]:
        """The next changes of a stream, and the keys that are in it; None where nothing is to be told."""
        stream = self._streams[number]
        if stream.missing:
            newer = self._table.after(number, stream.place)  # what is missing may have to wait
            units, taken, _ = self._units(chain(self._missing(stream), newer), number, stream.place)
            if taken:
                return self._changed(number, None, None, units), taken
            if any(self.lacks(key, entry) for key, entry in self._missing(stream)):
                return None, {}  # they are not due
            stream.missing.clear()
        units, taken, upto = self._units(self._table.after(number, stream.place), number, stream.place)
        if not taken and stream.confirmed is not None:
            stream.place = upto
            is_word_due = asyncio.get_running_loop().time() - stream.told_s > WORD_S
            if upto == stream.confirmed or not is_word_due:
                return None, {}
        return self._changed(number, stream.confirmed, upto, units), taken

    def _missing(self, stream: Stream) -> Iterator[tuple[bytes, Entry]]:
        for key in stream.missing:
            entry = self._table.get(key)
            if entry is not None:
                yield key, entry

    def _changed(self, number: int, after: int | None, upto: int | None, units: list[Unit]) -> Changed:
        _, _, is_compressed = self.pace.batch([one.key for unit in units for one in unit])
        data = encode_units(units, is_compressed=is_compressed) if units else b""
        return Changed(
            self._keeper.origin,
            self._keeper.run,
            self._origin,
            number,
            after,
            upto,
            data,
            is_compressed=is_compressed and bool(units),
            rules=self._greeting.rules,
        )

    def _units(
        self, entries: Iterable[tuple[bytes, Entry]], number: int, upto: int
    ) -> tuple[list[Unit], dict[bytes, Entry], int]:
        """What goes next; the keys in it; up to which place nothing is left then."""
        now_ms = self._clock.wall_ns() // 1_000_000
        units, taken, size = list[Unit](), dict[bytes, Entry](), 0
        count_max = Sending().batch
        is_all = True
        for key, entry in entries:
            if key not in taken and self.lacks(key, entry):
                unit = self._table.together_with(key, entry, self.lacks)
                if size >= BATCH_BYTES or len(taken) >= count_max:
                    break
                if not self._is_due(number, unit, now_ms):
                    is_all = False
                    continue
                units.append(tuple([self._sent(*one, number) for one in unit.items()]))
                taken |= unit
                size += sum(size_of(*one) for one in unit.items())
                count_max = min(count_max, self.pace.batch(unit)[0])
            if is_all:
                upto = max(upto, entry.record.place)
        self._streams[number].is_held = not is_all
        return units, taken, upto

    def _is_due(self, number: int, unit: Mapping[bytes, Entry], now_ms: int) -> bool:
        if self._lost and any(self._lost.get(key, 0) > now_ms for key in unit):
            return False
        return self.pace.is_due(unit, now_ms, is_relayed=number % 2 == 1)

    def _sent(self, key: bytes, entry: Entry, number: int) -> SentKey:
        record = entry.record
        is_old = number % 2 == 1 or self._streams[number].missing.get(key, False)
        is_offer = is_old and key not in self._wanted and entry.content.value is not None
        content = None if is_offer else entry.content
        return SentKey(key, record.version, content, record.urgency, record.sets)
