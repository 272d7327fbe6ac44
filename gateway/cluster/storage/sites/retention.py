"""The part of a site's agent that keeps data as long as rules demand, removes it in time, and proves both."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import aclosing
from typing import Any, ClassVar, Final

import msgspec

from gateway.cluster.guards import guard_of
from gateway.cluster.refusals import KEPT
from gateway.cluster.replication.compliance import Compliance, Entry, Law, Violation
from gateway.cluster.storage.copy import LAST
from gateway.cluster.storage.engine import Compacted
from gateway.cluster.storage.entries import DETAILS, Details, versions_prefix
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgent
from gateway.cluster.storage.sites.config import SiteRule
from gateway.cluster.storage.sites.ports import SITES, AgentAnswer, Handler, SiteLines, SiteRequest
from gateway.cluster.storage.sites.sizes import stored_size
from gateway.cluster.wire.changes import Item, end_of
from gateway.cluster.wire.commands import Check, Delete, Put
from gateway.cluster.write_rules import Changes, WriteRules, keep_lock
from gateway.core.clock import Clock
from gateway.core.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

SINCE: Final = SITES + b"since/"  # and a key that has to stay, or go
FIRST: Final = b"\x01"  # what is below are keys of our own
LOOK_S: Final = 60.0  # between two looks at what has come of age
LATE_S: Final = 600.0  # how long a removal may take
AT_ONCE: Final = 100  # keys in one transaction
EXAMPLES_MAX: Final = 10
REPORT_S: Final = 20.0
_details: Final = msgspec.msgpack.Decoder(Details).decode
_encode: Final = msgspec.msgpack.Encoder().encode


class Since(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """Of a key: since when it is as it is."""

    ms: int  # since 1970
    revision: int  # of the key
    removed_ms: int = 0  # before its time


_since: Final = msgspec.msgpack.Decoder(Since).decode


class RuleReport(msgspec.Struct, frozen=True, kw_only=True):
    """What a site has of one rule."""

    match: str
    keys: int
    size: int  # bytes of the values
    violations: int
    examples: tuple[Violation, ...] = ()


class SiteReport(msgspec.Struct, frozen=True, kw_only=True):
    """What a site has, judged by the rules of who asks."""

    site: str
    revision: int
    rules: tuple[RuleReport, ...]


class AskReport(SiteRequest, frozen=True, array_like=True):
    """What is at your site?"""

    answer: ClassVar = SiteReport
    laws: list[Law]


class Report(msgspec.Struct, frozen=True, kw_only=True):
    """Of all sites."""

    sites: tuple[SiteReport, ...]
    silent: dict[str, str]  # sites that did not answer, and why


class Retention:
    """A `Part`."""

    def __init__(
        self, store: AgentStore, lines: SiteLines, rules: Sequence[SiteRule], *, clock: Clock
    ) -> None:
        self._store: Final = store
        self._lines: Final = lines
        self._clock: Final = clock
        self._laws: Final = [law_of(rule) for rule in rules]
        self._compliance: Final = Compliance(self._laws)
        self._is_needed: Final = any(law.keep_s or law.delete_after_s for law in self._laws)
        self._writes: Final = WriteRules(rules, lines.own)
        if any(law.keep_s for law in self._laws):
            store.with_locks = self._with_locks

    def _with_locks(self, changes: Changes) -> Changes:
        """Lock the kept keys that the agent writes, counting from their write at whichever site."""
        now_ms = self._clock.wall_ns() // 1_000_000
        values = {change.key: change.value for change in changes if isinstance(change, Put)}

        def written_ms(key: bytes) -> int:
            try:
                return min(_details(values[DETAILS + key]).written_ms or now_ms, now_ms)
            except (KeyError, *DECODE_ERRORS):
                return now_ms

        return self._writes.with_locks(changes, now_ms, written_ms)

    @property
    def handlers(self) -> Mapping[type[SiteRequest], Handler]:
        """As `Part.handlers`."""
        return {AskReport: self._hear}

    @property
    def answers(self) -> Mapping[str, Callable[[str, bytes, str], Awaitable[AgentAnswer]]]:
        """As `Part.answers`."""
        return {"report": self._answer}

    def troubles(self) -> Collection[str]:
        """As `Part.troubles`."""
        return ()

    async def run(self) -> None:
        """As `Part.run`."""
        copy = self._store.copy
        await copy.reach(0)
        while self._is_needed:
            try:
                revision = copy.revision
                await self._look([key for key, _ in copy.range(FIRST)])
                await self._follow(revision)
            except NotAgent:
                raise
            except (GatewayError, Compacted) as error:
                _log.info("how long keys stay is looked at later", extra={"reason": str(error)})
                await asyncio.sleep(1)

    async def _follow(self, revision: int) -> None:
        loop = asyncio.get_running_loop()
        looked_s = loop.time()
        changes = self._store.copy.subscribe(FIRST, LAST, from_revision=revision + 1)
        async with aclosing(changes) as updates:
            async for update in updates:
                await self._look([change.key for change in update.changes])
                if loop.time() - looked_s >= LOOK_S:
                    looked_s = loop.time()
                    first = self._store.copy.range(SINCE, end_of(SINCE))
                    await self._look([key[len(SINCE) :] for key, _ in first])

    async def _look(self, keys: Sequence[bytes]) -> None:
        """Write down since when they are there, lock them, free them, or remove them."""
        now_ms = self._clock.wall_ns() // 1_000_000
        steps = [step for key in keys if (step := self._step(key, now_ms))]
        for at in range(0, len(steps), AT_ONCE):
            some = steps[at : at + AT_ONCE]
            then = sorted((one for step in some for one in step[1]), key=lambda one: one.key)
            done = await self._store.change(then, checks=[check for step in some for check in step[0]])
            if done is None:  # somebody was quicker: the next look sees it
                for checks, changes in some:
                    await self._store.change(changes, checks=checks)

    def _step(self, key: bytes, now_ms: int) -> tuple[list[Check], list[Put | Delete]] | None:
        """What is to be done about one key now."""
        law = self._compliance.law(key)
        if law is None or not (law.keep_s or law.delete_after_s):
            return None
        copy = self._store.copy
        item, known = copy.get(key), copy.get(SINCE + key)
        since = None if known is None else _since(known.value)
        if item is None:
            return None if since is None or since.removed_ms else self._gone(key, law, since, now_ms)
        checks = [Check(key, revision=item.changed)]
        if item.lease and (step := self._without_lease(key, item, law, since, now_ms)):
            return step
        if since is None or since.revision != item.changed:
            since = Since(self._written_ms(key, item, now_ms), item.changed)
            new: list[Put | Delete] = [Put(SINCE + key, _encode(since))]
            if now_ms - since.ms < 1000 * law.keep_s and copy.get(guard_of(key)) is None:
                new.append(keep_lock(key, law.match, until_s=since.ms / 1000 + law.keep_s))
                checks.append(Check(guard_of(key), revision=0))
            return checks, new
        if not self._clock.is_synchronised():
            return None  # nothing is removed by a clock that may be wrong
        age_s, guard = (now_ms - since.ms) / 1000, copy.get(guard_of(key))
        is_ours = guard is not None and guard.value.startswith(KEPT)
        then: list[Put | Delete] = []
        if guard is not None and is_ours and self._compliance.may_change(key, age_s):
            checks.append(Check(guard_of(key), revision=guard.changed))
            then.append(Delete(guard_of(key)))
        if self._compliance.must_go(key, age_s) and (guard is None or then):
            versions = versions_prefix(key)
            then += [Delete(key), Delete(DETAILS + key), Delete(SINCE + key)]
            then.append(Delete(versions, end_of(versions)))
        return (checks, then) if then else None

    def _without_lease(
        self, key: bytes, item: Item, law: Law, since: Since | None, now_ms: int
    ) -> tuple[list[Check], list[Put | Delete]] | None:
        """Detach a kept key from a lease that it got before the rule, so that the lease can end."""
        is_known = since is not None and since.revision == item.changed
        written_ms = since.ms if since is not None and is_known else self._written_ms(key, item, now_ms)
        if now_ms - written_ms >= 1000 * law.keep_s:
            return None
        guard, details = self._store.copy.get(guard_of(key)), self._store.copy.get(DETAILS + key)
        if guard is not None and not guard.value.startswith(KEPT):
            return None  # a write of several sites is open; the next look retries
        then: list[Put | Delete] = [Put(key, item.value)]
        if details is not None and details.changed == item.changed:
            then.append(Put(DETAILS + key, details.value))
        guard_revision = 0 if guard is None else guard.changed
        return [Check(key, revision=item.changed), Check(guard_of(key), revision=guard_revision)], then

    def _gone(
        self, key: bytes, law: Law, since: Since, now_ms: int
    ) -> tuple[list[Check], list[Put | Delete]]:
        """A key that is not there any more: what went before its time is remembered."""
        is_early = now_ms - since.ms < 1000 * law.keep_s
        there = msgspec.structs.replace(since, removed_ms=now_ms)
        step = Put(SINCE + key, _encode(there)) if is_early else Delete(SINCE + key)
        return [Check(key, revision=0)], [step]

    def _written_ms(self, key: bytes, item: Item, now_ms: int) -> int:
        details = self._store.copy.details(key, item)
        return min(details.written_ms, now_ms) if details is not None and details.written_ms else now_ms

    # Reports

    def report(self, laws: Sequence[Law]) -> SiteReport:
        """What the store of this site has, judged by rules."""
        compliance, copy = Compliance(laws), self._store.copy
        counts: dict[str, list[int]] = {law.match: [0, 0, 0] for law in laws}
        examples: dict[str, list[Violation]] = {law.match: [] for law in laws}
        for key, item in copy.range(FIRST):
            law = compliance.law(key)
            if law is not None:
                counts[law.match][0] += 1
                counts[law.match][1] += stored_size(copy, key, item)
        for one in compliance.violations(self._lines.own, self._entries(), late_s=LATE_S):
            counts[one.match][2] += 1
            if len(examples[one.match]) < EXAMPLES_MAX:
                examples[one.match].append(one)
        rules = [
            RuleReport(match=match, keys=keys, size=size, violations=wrong, examples=tuple(examples[match]))
            for match, (keys, size, wrong) in counts.items()
        ]
        return SiteReport(site=self._lines.own, revision=copy.revision, rules=tuple(rules))

    def _entries(self) -> Iterator[Entry]:
        """All keys that are there, and those that went before their time."""
        copy, now_ms = self._store.copy, self._clock.wall_ns() // 1_000_000
        for key, item in copy.range(FIRST):
            known = copy.get(SINCE + key)
            since_ms = self._written_ms(key, item, now_ms) if known is None else _since(known.value).ms
            yield Entry(key, (now_ms - since_ms) / 1000)
        for name, item in copy.range(SINCE, end_of(SINCE)):
            since = _since(item.value)
            if since.removed_ms:
                age_s = (since.removed_ms - since.ms) / 1000
                yield Entry(name[len(SINCE) :], age_s, is_removed=True)

    async def _hear(self, _site: str, asked: Any) -> SiteReport:
        await self._store.copy.catch_up()
        return self.report(asked.laws)

    async def _answer(self, _method: str, _body: bytes, _who: str) -> AgentAnswer:
        """Of all sites."""
        own, silent = await self._hear("", AskReport(self._laws)), dict[str, str]()
        found = [own]

        async def ask(site: str) -> None:
            try:
                found.append(await self._lines.ask(site, AskReport(self._laws), within_s=REPORT_S))
            except GatewayError as error:
                silent[site] = str(error)

        async with asyncio.TaskGroup() as tasks:
            for site in self._lines.others:
                tasks.create_task(ask(site))
        report = Report(sites=tuple(sorted(found, key=lambda one: one.site)), silent=silent)
        return AgentAnswer(msgspec.json.encode(report))


def law_of(rule: SiteRule) -> Law:
    """What a rule demands."""
    return Law(
        match=rule.match,
        sites=frozenset(rule.at),
        keep_s=rule.keep_ns / 1e9,
        delete_after_s=rule.delete_after_ns / 1e9,
    )
