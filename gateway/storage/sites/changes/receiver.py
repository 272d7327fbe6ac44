"""Takes what other sites tell: all of a change at once, and never an older version for a newer one."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence
from typing import Final

import msgspec

from gateway.cluster.wire.commands import Put
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.storage.sites.agent_store import AgentStore
from gateway.storage.sites.changes import versions
from gateway.storage.sites.changes.comparison import Compare, Found, Sums
from gateway.storage.sites.changes.keeper import SETS_MAX, Pending, RecordKeeper, packed
from gateway.storage.sites.changes.messages import (
    Changed,
    Greet,
    Greeting,
    Received,
    SentKey,
    Taken,
    Unit,
    decode_units,
)
from gateway.storage.sites.changes.records import HEARD, RUNS_MAX, Heard, Record, Version, digest_of, site_of
from gateway.storage.sites.changes.rules import KeyRules
from gateway.storage.sites.changes.table import Entry
from gateway.storage.sites.changes.versions import Side
from gateway.storage.sites.ports import SiteLines

_log = logging.getLogger("gateway.sites")

TRIES_MAX: Final = 50  # while somebody writes the same keys here
CLOCKS_S: Final = 5.0  # by which clocks may differ
ODD_S: Final = 600.0  # for which people are warned of a stream that cannot be
BESIDE_BYTES_MAX: Final = 1000  # of a value that another site keeps

_encode: Final = msgspec.msgpack.Encoder().encode
_heard: Final = msgspec.msgpack.Decoder(Heard).decode


class Receiver:
    """Its methods answer questions of other sites."""

    def __init__(
        self,
        store: AgentStore,
        lines: SiteLines,
        keeper: RecordKeeper,
        rules: KeyRules,
        *,
        clock: Clock,
        met: Callable[[str], None],
    ) -> None:
        """`met`: is told of each site that has another agent than before, or other rules."""
        self._met: Final = met
        self._store: Final = store
        self._lines: Final = lines
        self._keeper: Final = keeper
        self._rules: Final = rules
        self._clock: Final = clock
        self.ready: Final = asyncio.Event()  # records are loaded
        self._runs: Final[
            dict[str, tuple[str, bytes]]
        ] = {}  # of the agents that have greeted, and their rules
        self._sums: Final[dict[str, Sums]] = {}
        self.timeless: Final[dict[str, str]] = {}  # by site, why nobody can say which change is the newest
        self.refused: Final[dict[str, bytes]] = {}  # by site, a key that may not lie here
        self._odd: Final[dict[str, float]] = {}  # what cannot be, and when it was seen last

    def oddities(self) -> list[str]:
        """What other sites sent lately that cannot be. It has changed nothing."""
        now_s = asyncio.get_running_loop().time()
        return [text for text, seen_s in self._odd.items() if now_s - seen_s < ODD_S]

    def _note(self, text: str) -> None:
        if text not in self.oddities():
            _log.warning("changes of another site are not taken", extra={"reason": text})
        self._odd[text] = asyncio.get_running_loop().time()

    def _check_origin(self, site: str, origin: str) -> None:
        """Raises `GatewayError`."""
        if site_of(origin) != site:
            self._note(f"{site} sends changes in the name of another site")
            raise GatewayError(f"found changes of {origin:.100}, expected those of {site}")

    def heard(self, site: str) -> Heard:
        """What has come from another site."""
        item = self._store.copy.get(HEARD + site.encode())
        return Heard() if item is None else _heard(item.value)

    async def greet(self, site: str, greet: Greet) -> Greeting:
        """A new agent of another site, or one that was cut off."""
        self._check_origin(site, greet.origin)
        await self.ready.wait()
        async with self._keeper.lock:
            heard = self.heard(site)
            rules = self._rules.digest + greet.rules
            known = heard.origin == greet.origin and heard.rules == rules
            streams = heard.streams if known else {}
            runs = {name: place for name, place in heard.runs.items() if name != greet.run}
            latest = {**runs, greet.run: heard.runs.get(greet.run, 0)}
            while len(latest) > RUNS_MAX:
                del latest[next(iter(latest))]
            new = Heard(greet.origin, streams, latest, rules)
            if new != heard:
                await self._store.change([Put(HEARD + site.encode(), _encode(new))])
            if (greet.run, greet.rules) != self._runs.get(site):
                self._runs[site] = greet.run, greet.rules
                self._met(site)
            given_up = tuple(sorted(self._rules.given_up))
            return Greeting(self._keeper.origin, streams, heard.runs, self._rules.digest, given_up)

    async def take(self, site: str, changed: Changed) -> Received:
        """The next changes. They are in the store once this returns."""
        self._check_origin(site, changed.origin)
        await self.ready.wait()
        units = decode_units(changed)
        for _ in range(TRIES_MAX):
            async with self._keeper.lock:
                heard = self.heard(site)
                is_known = changed.to == self._keeper.origin and heard.origin == changed.origin
                is_greeted = changed.run == next(reversed(heard.runs), None)
                if not (is_known and is_greeted and changed.rules == self._rules.digest):
                    return Received(Taken.STRANGER)
                place = heard.streams.get(changed.stream)
                if changed.after is not None and changed.after != place:
                    if place is not None and changed.after > place:
                        self._note(f"{site} sends changes behind a gap: it is asked for what is missing")
                    elif place is not None and (changed.upto or 0) < place:  # else an answer was lost
                        self._note(f"{site} sends old changes again")
                    return Received(Taken.ELSEWHERE, place)
                wanted = self._wanted(units)
                if wanted:
                    return Received(Taken.WANTED, place, wanted)
                if await self._apply(site, changed, heard, units):
                    return Received(Taken.YES, place if changed.upto is None else changed.upto)
        raise GatewayError("the same keys are written here all the time")

    async def compare(self, site: str, compare: Compare) -> Found:
        """What another site finds different here. All of one comparison is about one moment."""
        await self.ready.wait()
        sums = self._sums.get(site)
        if sums is None or compare.is_first:
            sums = Sums()
            await sums.add(
                [
                    (key, entry.record.version)
                    for key, entry in self._keeper.table.items()
                    if (rule := self._rules.shared(key)) and site in rule.at
                ]
            )
            self._sums[site] = sums
        return sums.answer(compare)

    def _wanted(self, units: Iterable[Unit]) -> tuple[bytes, ...]:
        """Of what was only offered."""
        found = []
        for sent in (sent for unit in units for sent in unit if sent.content is None):
            record = self._keeper.record(sent.key)
            here = Version() if record is None else record.version
            is_newer = any(number > here.seen.get(origin, 0) for origin, number in sent.version.seen.items())
            is_settled = here.seen == sent.version.seen and here.paths != sent.version.paths  # at one of them
            if is_newer or is_settled:
                found.append(sent.key)
        return tuple(found)

    async def _apply(self, site: str, changed: Changed, heard: Heard, units: Iterable[Unit]) -> bool:
        """False where a key was written here meanwhile: then some of it may be done."""
        pending = [found for unit in units if (found := self._pending(site, changed.origin, unit))]
        parts = list(packed(pending)) or [[]]
        for number, part in enumerate(parts):
            also = []
            if number == len(parts) - 1 and changed.upto is not None:
                streams = {**heard.streams, changed.stream: changed.upto}
                runs = {**heard.runs, changed.run: max(changed.upto, heard.runs[changed.run])}
                new = msgspec.structs.replace(heard, streams=streams, runs=runs)
                also = [Put(HEARD + site.encode(), _encode(new))]
            if not (part or also):
                continue
            if not await self._keeper.commit(part, also):
                return False
            for one in part:
                self._keeper.table.put(one.key, Entry(one.record, one.content))
        return True

    def _pending(self, site: str, origin: str, unit: Unit) -> Sequence[Pending]:
        """What becomes of keys that show up together: all as the other site has them, or none."""
        sent = [one for one in unit if one.content is not None]
        found = [one for key in sent if (one := self._merged(site, origin, key))]
        if len(unit) > 1 and any(one.record.version.is_open and not one.is_new for one in found):
            return [one for key in sent if (one := self._merged(site, origin, key, is_kept=True))]
        return found

    def _merged(self, site: str, origin: str, sent: SentKey, *, is_kept: bool = False) -> Pending | None:
        """What becomes of a key; None where nothing does.

        `is_kept`: this site keeps what it has of the others that belong to it, until somebody decides.
        """
        rule = self._rules.shared(sent.key)
        if rule is None or site not in rule.at:
            self.refused[site] = sent.key
            return None
        assert sent.content is not None
        mine, record, revision = self._keeper.side(sent.key, rule)
        theirs = Side(sent.version, sent.content)
        has_time = self._has_time(site, sent.version)
        merged = versions.merge(mine, theirs, rule.both_changed, has_time=has_time)
        if is_kept and merged.content != mine.content:
            place = self._keeper.take_place()
            own = versions.write(
                mine, mine.content, rule.both_changed, origin=self._keeper.origin, now_ms=place
            )
            merged = versions.merge(Side(own, mine.content), theirs, rule.both_changed, has_time=has_time)
        is_new = merged.content != mine.content
        if not is_new and record is not None and merged.version == record.version:
            return None
        is_theirs = merged.version.is_same(theirs.version)
        places = {one.site for one in merged.version.changes} if len(merged.version.changes) > 1 else set()
        beside = (
            {} if record is None else {name: one for name, one in record.beside.items() if name in places}
        )
        if places and theirs.content != merged.content:
            told = theirs.version.shown or theirs.version.last.site
            beside[told] = (theirs.content.value or b"")[:BESIDE_BYTES_MAX]
        sets = sent.sets
        if merged.version.is_open:  # a decision is for all that belongs to it at any site
            stored = self._keeper.record(sent.key)
            sets = tuple(sorted({*sets, *(stored.sets if stored else ())}))[-SETS_MAX:]
        new = Record(
            self._keeper.take_place(),
            merged.version,
            digest_of(merged.content),
            urgency=min(sent.urgency, rule.urgency),
            source=origin if is_theirs else "",
            sets=sets,
            beside=beside,
        )
        return Pending(sent.key, new, merged.content, revision, is_new=is_new)

    def _has_time(self, site: str, version: Version) -> bool:
        """Whether the clocks of both sites can say which change is the newest."""
        figures, now_ms = self._lines.figures(site), self._clock.wall_ns() // 1_000_000
        ahead_s = 0.0 if figures is None else figures.clock_ahead_s
        had_time = site not in self.timeless
        if not self._clock.is_synchronised():
            self.timeless[site] = "the clock of this site is not synchronised"
        elif abs(ahead_s) > CLOCKS_S:
            self.timeless[site] = f"its clock is {abs(ahead_s):.0f} s {'ahead' if ahead_s > 0 else 'behind'}"
        elif version.last.number > now_ms + 1000 * CLOCKS_S:
            self.timeless[site] = "it has a change from the future"
        else:
            self.timeless.pop(site, None)
        if had_time and site in self.timeless:
            facts = {"site": site, "reason": self.timeless[site]}
            _log.warning("clocks cannot tell which change is the newest", extra=facts)
        return site not in self.timeless
