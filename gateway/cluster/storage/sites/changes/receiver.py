"""Takes what other sites tell: all of a change at once, and never an older version for a newer one."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence
from typing import Final

import msgspec

from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgent
from gateway.cluster.storage.sites.changes.comparison import Compare, Found, Sums
from gateway.cluster.storage.sites.changes.keeper import RecordKeeper
from gateway.cluster.storage.sites.changes.merger import Merger
from gateway.cluster.storage.sites.changes.messages import (
    Changed,
    Greet,
    Greeting,
    Received,
    Taken,
    Unit,
    decode_units,
)
from gateway.cluster.storage.sites.changes.records import HEARD, RUNS_MAX, Heard, site_of
from gateway.cluster.storage.sites.changes.rules import LEVEL, PLAIN, KeyRules
from gateway.cluster.storage.sites.changes.stuck import StuckKeys
from gateway.cluster.storage.sites.changes.transactions import Pending, packed
from gateway.cluster.storage.sites.ports import SiteLines
from gateway.cluster.wire.commands import Put
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

TRIES_MAX: Final = 50  # while somebody writes the same keys here
ODD_S: Final = 600.0  # for which people are warned of a stream that cannot be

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
        self.merger: Final = Merger(lines, keeper, rules, clock=clock)
        self._keeper: Final = keeper
        self._rules: Final = rules
        self._clock: Final = clock
        self.ready: Final = asyncio.Event()  # records are loaded
        self._runs: Final[
            dict[str, tuple[str, bytes]]
        ] = {}  # of the agents that have greeted, and their rules
        self._sums: Final[dict[str, Sums]] = {}
        self.unapplied: Final[dict[str, StuckKeys]] = {}  # by site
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

    def run_of(self, site: str) -> str:
        """The agent of a site that has greeted this one; empty for none."""
        return self._runs.get(site, ("", b""))[0]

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
                self.refused.pop(site, None)
                self.unapplied.pop(site, None)  # its next comparison brings them again
            given_up = tuple(sorted(self._rules.given_up))
            digest, shared = self._rules.digest, self._rules.summaries()
            return Greeting(self._keeper.origin, streams, heard.runs, digest, given_up, LEVEL, shared)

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
                if wanted := self.merger.wanted(units):
                    return Received(Taken.WANTED, place, wanted)
                if (received := await self._apply(site, changed, heard, units)) is not None:
                    return received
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

    async def _apply(
        self, site: str, changed: Changed, heard: Heard, units: Sequence[Unit]
    ) -> Received | None:
        """None if a key was written here meanwhile; some of the units may be applied then."""
        if not changed.level:
            units = [self._known_part(site, unit) for unit in units]
        pending, rejected = list[Sequence[Pending]](), dict[bytes, str]()
        for unit in units:
            found, reasons = self.merger.merge(site, changed.origin, unit)
            pending.append(found)
            rejected |= reasons
        superseded = self.merger.superseded(units, pending, rejected) if changed.level else ()
        parts = list(packed(pending)) or [[]]
        for part in parts:
            is_whole = not (rejected or superseded)
            also = self._noting(site, changed, heard, is_whole=is_whole) if part is parts[-1] else []
            try:
                if (part or also) and not await self._keeper.commit(part, also):
                    return None
                self._keeper.enter(part)
            except (NoAnswer, NotAgent):
                raise
            except GatewayError:
                if not part:
                    raise
                if not await self._apply_singly(part, units, rejected):
                    return None
                if also:
                    await self._store.change(
                        self._noting(site, changed, heard, is_whole=is_whole and not rejected)
                    )
        self._note_unapplied(site, units, rejected)
        place = heard.streams.get(changed.stream)
        if rejected and not changed.level:
            raise GatewayError(next(iter(rejected.values())))
        if rejected or superseded:
            return Received(Taken.PARTLY, place, rejected=rejected, superseded=superseded)
        return Received(Taken.YES, place if changed.upto is None else changed.upto)

    async def _apply_singly(
        self, part: Sequence[Pending], units: Iterable[Unit], rejected: dict[bytes, str]
    ) -> bool:
        """Find the units for which the store has refused a transaction, and apply the others."""
        by_key = {pending.key: pending for pending in part}
        for unit in units:
            pending = [by_key[sent.key] for sent in unit if sent.key in by_key]
            try:
                if pending and not await self._keeper.commit(pending):
                    return False
                self._keeper.enter(pending)
            except (NoAnswer, NotAgent):
                raise
            except GatewayError as error:
                rejected |= dict.fromkeys([sent.key for sent in unit], f"the store refuses it: {error}")
        return True

    def _known_part(self, site: str, unit: Unit) -> Unit:
        """Drop the keys that a sender of level 0 may not send. A change of rules brings them again."""
        known = []
        for sent in unit:
            rule = self._rules.shared(sent.key)
            if rule is not None and site in rule.at and rule.kind == PLAIN:
                known.append(sent)
            else:
                self.refused[site] = sent.key
        return tuple(known)

    def _noting(self, site: str, changed: Changed, heard: Heard, *, is_whole: bool) -> list[Put]:
        """Stores how far a run has come and, if all keys are acknowledged, the place of the stream."""
        if changed.upto is None:
            return []
        streams = {**heard.streams, changed.stream: changed.upto} if is_whole else heard.streams
        runs = {**heard.runs, changed.run: max(changed.upto, heard.runs[changed.run])}
        return [
            Put(HEARD + site.encode(), _encode(msgspec.structs.replace(heard, streams=streams, runs=runs)))
        ]

    def _note_unapplied(self, site: str, units: Iterable[Unit], rejected: dict[bytes, str]) -> None:
        if rejected and site not in self.unapplied:
            self.unapplied[site] = StuckKeys(site, clock=self._clock, is_incoming=True)
        if (unapplied := self.unapplied.get(site)) is None:
            return
        for sent in [sent for unit in units for sent in unit]:
            if sent.key in rejected:
                unapplied.add(sent.key, rejected[sent.key], size=sent.content.size if sent.content else 0)
            else:
                unapplied.discard(sent.key)
