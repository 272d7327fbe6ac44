"""Sends changes to one other site: in order within a class, each class from where that site has it."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from itertools import chain
from typing import Final

import msgspec

from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.storage.engine import NoAnswer
from gateway.storage.sites.changes import identity
from gateway.storage.sites.changes.chunks import ChunkExchange, has_content
from gateway.storage.sites.changes.comparison import differences
from gateway.storage.sites.changes.copy_source import Holds
from gateway.storage.sites.changes.gaps import GapMarker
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
    cut,
    encode_units,
    line_bytes,
)
from gateway.storage.sites.changes.pace import Pace
from gateway.storage.sites.changes.peer import Peer
from gateway.storage.sites.changes.rules import LEVEL, PLAIN, KeyRule, KeyRules
from gateway.storage.sites.changes.stuck import RETRY_S, StuckKeys
from gateway.storage.sites.changes.table import STREAMS, Entry, stream_of
from gateway.storage.sites.ports import Sending, SendPolicy, SiteLines, SiteRefused, SiteSilent, Urgency

WITHIN_S: Final = 30.0
AGAIN_S: Final = 2.0  # until a site that did not answer is asked again
MET_S: Final = 0.1  # until a site is greeted that has just greeted this one
AHEAD_MAX: Final = 1000
RECENT_MAX: Final = 10_000  # acknowledgements that are remembered after their key has changed again
WORD_S: Final = 60.0  # until the other site is told that there was nothing for it


class Stranger(GatewayError):
    """One of the sites has another agent, or another store: they greet anew."""


class Stream(msgspec.Struct):
    """Where one is. `missing`: keys from before `place` that the other site turned out to lack."""

    place: int = 0
    confirmed: int | None = None  # as the other site has it
    told_s: float = 0.0
    is_unsure: bool = False  # more may be missing from before it
    must_compare: bool = False  # the place that the other site has does not tell what it lacks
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
        self.peer = Peer(site, rules)
        self.stuck: Final = StuckKeys(site, clock=clock)
        self._gaps: Final = GapMarker(keeper.store, site)
        self._recent: Final[dict[bytes, int]] = {}  # the place of each key that the site stored last
        self._superseded: dict[bytes, int] = {}  # places of records whose content the site has not kept
        self._streams: Final = {
            number: Stream(streams.get(number, 0), must_compare=self._gaps.is_set) for number in STREAMS
        }
        self._ahead: Final[dict[bytes, int]] = {}  # sent before their turn, with their places
        self._wanted: Final[set[bytes]] = set()  # of what was only offered
        self._origin = ""
        self._greeting = Greeting("", {}, {})
        self._met: Final = asyncio.Event()
        self.is_compared = False  # whether `lacks` is sure: not before the sites have greeted each other
        self.trouble = ""

    # What the site lacks

    @property
    def origin(self) -> str:
        """The name under which the site numbered its changes at its last greeting."""
        return self._origin

    def place(self, stream: int) -> int:
        """Up to which the site has all of a stream."""
        found = self._streams[stream]
        return 0 if found.is_unsure else found.place

    def rule_for(self, key: bytes) -> KeyRule | None:
        """The rule of a key that may go there."""
        return self.peer.rule_for(key)

    def lacks(self, key: bytes, entry: Entry) -> bool:
        """Whether the site does not have what this one knows of a key."""
        record = entry.record
        stream = self._streams[stream_of(record)]
        if self._origin and record.source == self._origin and key not in stream.missing:
            return bool(self.stuck) and self.stuck.is_of(key, record.place)
        is_behind = record.place > stream.place or key in stream.missing or key in self.stuck
        if not is_behind or self._ahead.get(key) == record.place:
            return False
        rule = self.rule_for(key)
        return rule is not None and not rule.stays(entry.content)

    def lacking(self) -> Iterable[tuple[bytes, Entry]]:
        """All of that, to be used before the next `await`."""
        for number, stream in self._streams.items():
            for key, entry in self._missing(number):
                if entry.record.place <= stream.place and self.lacks(key, entry):
                    yield key, entry
            for key, entry in self._table.after(number, stream.place):
                if self.lacks(key, entry):
                    yield key, entry

    def holds(self, key: bytes, entry: Entry) -> bool:
        """Whether the site has stored this content of a key."""
        rule = self.rule_for(key)
        return (
            self.is_compared
            and rule is not None
            and self.peer.stores(key)
            and not (self.lacks(key, entry) or entry.record.version.is_open or rule.stays(entry.content))
            and self._superseded.get(key) != entry.record.place
        )

    def has_stored(self, key: bytes, place: int) -> bool:
        """Whether the site has lately stored a record of a key from this place or a later one."""
        return self.is_compared and self._recent.get(key, -1) >= place and self.peer.stores(key)

    async def tidy(self) -> None:
        """Forget keys that are no longer stuck or superseded. Raises as `AgentStore.change`."""
        self._forget_settled()
        self._superseded = {
            key: place
            for key, place in self._superseded.items()
            if (entry := self._table.get(key)) is not None and entry.record.place == place
        }
        await self._gaps.update(self._has_gaps)

    def _forget_settled(self) -> None:
        for key in list(self.stuck):
            entry = self._table.get(key)
            if entry is None or not self.lacks(key, entry):
                self.stuck.discard(key)

    def _has_gaps(self) -> bool:
        return bool(self.stuck) or any(stream.must_compare for stream in self._streams.values())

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
            await asyncio.sleep(MET_S if self._met.is_set() else AGAIN_S)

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

    def compare_again(self) -> None:
        """Compare all streams, whatever places the other site has."""
        for stream in self._streams.values():
            stream.must_compare = True
        self.meet()

    def resend(self, keys: Iterable[bytes]) -> None:
        """Send keys with their content, even if the site has acknowledged them."""
        for key in keys:
            if (entry := self._table.get(key)) is not None:
                self._streams[stream_of(entry.record)].missing[key] = False
                self._ahead.pop(key, None)
                self.stuck.hurry([key])
        self._table.tell()

    async def _wait_for_stranger(self) -> None:
        await self._met.wait()
        raise Stranger(f"{self.site} has another agent")

    async def _greet(self) -> None:
        self._met.clear()
        self.is_compared = False
        greet = Greet(self._keeper.origin, self._keeper.run, self._rules.digest, LEVEL)
        greeting: Greeting = await self._lines.ask(self.site, greet, within_s=WITHIN_S)
        fork = identity.fork_of(self._keeper.identity, greeting.runs)
        if fork is not None:
            await self._keeper.take_new_name(fork)
            raise Stranger("this site was restored from a backup")
        peer = Peer(self.site, self._rules, greeting)
        if not greeting.level:
            await self._probe(peer)
        # A change gets its place before it is in the table. The lock waits until it can be compared.
        async with self._keeper.lock:
            newest = self._table.place
        self._origin, self._greeting, self.peer = greeting.origin, greeting, peer
        self._ahead.clear()
        self._wanted.clear()
        self._recent.clear()
        self.stuck.hurry(self.stuck)
        for number, stream in self._streams.items():
            stream.missing.clear()
            stream.confirmed = None if stream.must_compare else greeting.streams.get(number)
            stream.is_unsure = stream.confirmed is None
            stream.place = newest if stream.confirmed is None else stream.confirmed
        if any(stream.is_unsure for stream in self._streams.values()):
            await self._compare()
        self.is_compared = not self._met.is_set()
        self._table.note_progress()

    async def _probe(self, peer: Peer) -> None:
        """Ask a site of level 0 which rules it shares: it acknowledges the keys that it discards."""
        for rule in self._rules.all:
            if rule.kind == PLAIN and self._rules.is_shared(rule) and self.site in rule.at:
                try:
                    await self._lines.ask(self.site, Holds(rule.match, ()), within_s=WITHIN_S)
                except SiteRefused:
                    peer.unshared.add(rule.match)

    async def _compare(self) -> None:
        """Find the keys, chunks and files that are missing in streams that begin anew."""
        shared = {
            key: entry
            for key, entry in self._table.items()
            if (rule := self.rule_for(key)) and not rule.stays(entry.content)
        }
        versions = [(key, entry.record.version) for key, entry in shared.items()]
        differing = await differences(self._lines, self.site, versions)
        if self._chunks is not None:
            same = {key: entry.content for key, entry in shared.items() if key not in differing}
            lacking = await self._chunks.without_content(self.site, same, has_files=bool(self.peer.level))
            differing |= dict.fromkeys(lacking, True)
        for key, is_there in differing.items():
            entry = self._table.get(key)
            if entry is not None and (stream := self._streams[stream_of(entry.record)]).is_unsure:
                stream.missing[key] = is_there

    async def _send(self, number: int) -> None:
        stream, loop = self._streams[number], asyncio.get_running_loop()
        while True:
            changed, sent = self._next(number)
            if changed is None:
                await self._table.wait(RETRY_S if self.stuck else AGAIN_S if stream.is_held else WORD_S)
                continue
            _, urgency, _ = self.pace.batch(sent)
            try:
                if await self._bring_chunks(sent, urgency):
                    continue
                if self.stuck and changed.upto is not None:
                    await self._gaps.update(self._has_gaps)
                answer: Received = await self._lines.ask(
                    self.site, changed, urgency=urgency, within_s=WITHIN_S
                )
            except SiteSilent:
                await asyncio.sleep(AGAIN_S)
                continue
            stream.told_s = loop.time()
            if self._is_taken(stream, changed, answer):
                self.pace.sent(self._note(sent, answer))

    async def bring(self, key: bytes) -> None:
        """Send a key, and what must show up with it, whatever the policies say. Raises `GatewayError`."""
        entry = self._table.get(key)
        if entry is None or not self.lacks(key, entry):
            return
        sent = cut(self._table.together_with(key, entry, self.lacks))
        _, urgency, _ = self.pace.batch(sent)
        if reason := await self._bring_chunks(sent, urgency):
            raise GatewayError(reason)
        self._wanted.update(sent)
        number = stream_of(entry.record)
        unit = tuple([self._sent(*one, number) for one in sent.items()])
        changed = self._changed(number, None, None, [unit])
        answer: Received = await self._lines.ask(self.site, changed, urgency=urgency, within_s=WITHIN_S)
        if answer.taken not in {Taken.YES, Taken.PARTLY}:
            raise GatewayError(f"{self.site} has another agent by now: it hears of the change later")
        self._note(sent, answer)
        if key in answer.rejected:
            raise GatewayError(f"{self.site} cannot apply it: {answer.rejected[key]}")

    async def _bring_chunks(self, sent: Mapping[bytes, Entry], urgency: Urgency) -> str:
        """Transfer the content of objects and files before their keys. Returns why one of them is stuck."""
        for key, entry in sent.items():
            if self._chunks is None or not has_content(entry.content):
                continue
            try:
                count = partial(self.pace.sent_chunk, key)
                await self._chunks.bring(
                    self.site, [entry.content], urgency, count=count, has_files=bool(self.peer.level)
                )
            except SiteSilent:
                raise
            except GatewayError as error:
                self._set_aside(key, entry, reason := f"its content cannot be transferred: {error}")
                return reason
        return ""

    def _set_aside(self, key: bytes, entry: Entry, reason: str) -> None:
        self.stuck.add(key, reason, place=entry.record.place, size=entry.content.size)
        self._streams[stream_of(entry.record)].missing.pop(key, None)

    def _is_taken(self, stream: Stream, changed: Changed, answer: Received) -> bool:
        """Whether the site has them. Raises `Stranger`."""
        if answer.taken is Taken.STRANGER:
            raise Stranger(f"{self.site} has another agent")
        if answer.taken is Taken.WANTED:
            self._wanted.update(answer.wanted)
            return False
        if answer.taken is Taken.PARTLY:
            return True
        if changed.upto is not None:
            if answer.place is None:
                raise Stranger(f"{self.site} has forgotten where the stream was")
            stream.place = stream.confirmed = answer.place
            stream.is_unsure = False
            stream.must_compare &= self._met.is_set()
        if answer.taken is Taken.ELSEWHERE:
            self._ahead.clear()  # its store may be from a backup
        return answer.taken is Taken.YES

    def _note(self, sent: Mapping[bytes, Entry], answer: Received) -> Mapping[bytes, Entry]:
        """Note what became of each key. Returns those that have arrived."""
        if answer.taken is Taken.PARTLY:
            for key in answer.rejected.keys() & sent.keys():
                self._set_aside(key, sent[key], answer.rejected[key])
            self._superseded |= {key: sent[key].record.place for key in answer.superseded if key in sent}
            sent = {key: entry for key, entry in sent.items() if key not in answer.rejected}
        if len(self._recent) > RECENT_MAX:
            self._recent.clear()
        for key, entry in sent.items():
            self.stuck.discard(key)
            if self._superseded.get(key) != entry.record.place and not entry.record.version.is_open:
                self._recent[key] = entry.record.place
            stream = self._streams[stream_of(entry.record)]
            stream.missing.pop(key, None)
            self._wanted.discard(key)
            if entry.record.place > stream.place:
                self._ahead[key] = entry.record.place
        if len(self._ahead) > AHEAD_MAX:
            oldest = min(stream.place for stream in self._streams.values())
            for key in [key for key, place in self._ahead.items() if place <= oldest]:
                del self._ahead[key]
        self._table.note_progress()
        return sent

    def _next(self, number: int) -> tuple[Changed | None, dict[bytes, Entry]]:
        """The next changes of a stream, and the keys that are in it; None where nothing is to be told."""
        stream = self._streams[number]
        if self.stuck:
            self._forget_settled()
        if stream.missing or self.stuck:
            newer = self._table.after(number, stream.place) if stream.missing else ()
            units, taken, _ = self._units(chain(self._missing(number), newer), number, stream.place)
            if taken:
                return self._changed(number, None, None, units), taken
            if stream.missing and stream.is_held:
                return None, {}  # what is missing is not due yet
            stream.missing.clear()
        units, taken, upto = self._units(self._table.after(number, stream.place), number, stream.place)
        if not taken and stream.confirmed is not None:
            stream.place = upto
            is_word_due = asyncio.get_running_loop().time() - stream.told_s > WORD_S
            if upto == stream.confirmed or not is_word_due:
                return None, {}
        return self._changed(number, stream.confirmed, upto, units), taken

    def _missing(self, number: int) -> Iterator[tuple[bytes, Entry]]:
        """The keys of a stream that the site lacks whatever its place is."""
        missing = self._streams[number].missing
        for key in [*missing, *[key for key in self.stuck if key not in missing]]:
            entry = self._table.get(key)
            if entry is not None and (key in missing or stream_of(entry.record) == number):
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
            level=LEVEL,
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
                if self.stuck and self._waits(unit):
                    pass  # it is retried apart from the stream
                elif self.pace.is_due(unit, now_ms, is_relayed=number % 2 == 1):
                    unit = cut({key: entry for key, entry in unit.items() if key not in taken})
                    units.append(tuple([self._sent(*pair, number) for pair in unit.items()]))
                    taken |= unit
                    size += sum(line_bytes(*pair) for pair in unit.items())
                    count_max = min(count_max, self.pace.batch(unit)[0])
                else:
                    is_all = False
            if is_all:
                upto = max(upto, entry.record.place)
        self._streams[number].is_held = not is_all
        return units, taken, upto

    def _waits(self, unit: Mapping[bytes, Entry]) -> bool:
        """Whether a unit has a stuck key whose retry is not due. Its other keys are stuck with that one."""
        if any(
            key in self.stuck and self.stuck.is_due(key, entry.record.place) for key, entry in unit.items()
        ):
            return False
        stuck = next((key for key in unit if key in self.stuck), None)
        if stuck is None:
            return False
        for key, entry in unit.items():
            if key not in self.stuck:
                self.stuck.add_beside(key, stuck, place=entry.record.place)
        return True

    def _sent(self, key: bytes, entry: Entry, number: int) -> SentKey:
        record = entry.record
        is_old = number % 2 == 1 or record.is_agreed or self._streams[number].missing.get(key, False)
        is_offer = is_old and key not in self._wanted and entry.content.value is not None
        content = None if is_offer else entry.content
        return SentKey(key, record.version, content, record.urgency, record.sets)
