"""Copies of keys that one site leads: the others ask it for what is new, in the order of its store."""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import Collection, Iterator, Sequence
from contextlib import aclosing
from functools import partial
from itertools import islice
from typing import Final

from gateway.cluster.rule_guards import LEADS, Lead, decode_lead, prefix_of
from gateway.cluster.wire.changes import Item, end_of
from gateway.cluster.wire.commands import Delete, Put
from gateway.config.sites import SiteRule
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.storage.engine import Compacted
from gateway.storage.entries import DETAILS
from gateway.storage.sites.agent_store import AgentStore, NotAgent
from gateway.storage.sites.agreement.lead_records import (
    BESIDE,
    DEPOSED,
    FOLLOWED,
    ComparedLed,
    CompareLed,
    Cursor,
    HandOver,
    Pull,
    Pulled,
    SentItem,
    decode_cursor,
    encode,
)
from gateway.storage.sites.agreement.leads import Leads
from gateway.storage.sites.agreement.rules import AgreementRules
from gateway.storage.sites.agreement.store_steps import persist, unchanged
from gateway.storage.sites.ports import SiteLines, SiteRefused, SiteSilent

_log = logging.getLogger("gateway.sites")

KEYS_MAX: Final = 120  # in one answer: each takes up to four places in a transaction
BYTES_MAX: Final = 512 << 10
PAGE_KEYS: Final = 500  # with their digests, in one question
HOLD_S: Final = 5.0  # that the leader waits for something new
PULL_S: Final = 8.0  # for an answer: the leader waits for a part of it
COMPARE_S: Final = 15.0
AGAIN_S: Final = 1.0
TELL_S: Final = 5.0  # between two words to a site that does not ask
HAND_OVER_S: Final = 20.0
SILENT_S: Final = 10.0  # of the leader, until the witness is asked for its lead


class Following:
    """`keep` a rule: as its leader, or as a copy."""

    def __init__(
        self,
        lines: SiteLines,
        store: AgentStore,
        rules: AgreementRules,
        leads: Leads,
        *,
        clock: Clock,
        run: str,
    ) -> None:
        """`run`: a name that no other agent of this site ever had."""
        self._lines: Final = lines
        self._store: Final = store
        self._rules: Final = rules
        self._leads: Final = leads
        self._clock: Final = clock
        self._run: Final = run
        self._had: Final[dict[tuple[str, str], int]] = {}  # by match and site: what it has on disk
        self._begun_s: Final = asyncio.get_running_loop().time()
        self._asked_s: Final[dict[tuple[str, str], float]] = {}
        self._pulled = asyncio.Event()
        self._cursors: Final[dict[str, Cursor]] = {}  # newer than on disk where nothing changed
        self.heard_s: Final[dict[str, float]] = {}  # by match: the last word of its leader

    def has(self, rule: SiteRule, revision: int) -> bool:
        """Whether another site has everything up to a revision."""
        return any(match == rule.match and had >= revision for (match, _), had in self._had.items())

    def lags(self) -> Iterator[tuple[str, str, float]]:
        """Of rules that this site leads: match, site, and for how long that has not asked for changes."""
        now_s = asyncio.get_running_loop().time()
        for rule in self._leads.rules:
            for site in rule.at if self._leads.of(rule).site == self._rules.own else ():
                if site != self._rules.own:
                    since_s = self._asked_s.get((rule.match, site), self._begun_s)
                    yield rule.match, site, max(0.0, now_s - since_s - HOLD_S)

    # As the leader

    async def pull(self, sender: str, request: Pull) -> Pulled:
        """What changed behind the cursor, once something did."""
        rule, copy = self._leads.rule(request.match), self._store.copy
        await self._leads.adopt(rule, request.lead)
        lead, after = self._leads.of(rule), request.cursor.after
        if lead.site != self._rules.own:
            return Pulled(lead)
        self._asked_s[rule.match, sender] = asyncio.get_running_loop().time()
        if request.cursor.run != self._run or after + 1 < copy.oldest:
            return Pulled(lead, Cursor(self._run, copy.revision), must_compare=True)
        self._had[rule.match, sender] = after
        self._pulled.set()
        self._pulled = asyncio.Event()
        prefix = prefix_of(rule)
        until_s = asyncio.get_running_loop().time() + HOLD_S
        try:
            async with aclosing(copy.subscribe(prefix, end_of(prefix), from_revision=after + 1)) as updates:
                async for update in updates:
                    if update.changes or asyncio.get_running_loop().time() > until_s:
                        break
            items, upto = self._changed(rule, after)
        except Compacted:
            return Pulled(lead, Cursor(self._run, copy.revision), must_compare=True)
        return Pulled(self._leads.of(rule), Cursor(self._run, upto), tuple(items))

    def _changed(self, rule: SiteRule, after: int) -> tuple[list[SentItem], int]:
        """As the keys are now, in the order of their last changes; up to which revision that is all."""
        copy = self._store.copy
        last: dict[bytes, int] = {}
        for revision in range(after + 1, copy.revision + 1):
            for change in copy.changes_at(revision) or ():
                if self._rules.of(change.key) is rule:
                    last.pop(change.key, None)
                    last[change.key] = revision
        items, size, upto = list[SentItem](), 0, after
        for key, revision in last.items():
            if revision > upto and (len(items) >= KEYS_MAX or size > BYTES_MAX):
                return items, upto
            items.append(self._item(key))
            size += len(items[-1].value or b"") + len(key)
            upto = revision
        return items, copy.revision

    def _item(self, key: bytes) -> SentItem:
        copy = self._store.copy
        item = copy.get(key)
        if item is None:
            return SentItem(key)
        details = copy.get(DETAILS + key)
        is_current = details is not None and details.changed == item.changed
        return SentItem(key, item.value, details.value if details and is_current else b"")

    async def compare(self, _sender: str, request: CompareLed) -> ComparedLed:
        """What is different at the site that asks."""
        rule = self._leads.rule(request.match)
        here = {key: self._item(key) for key, _ in self._keys(rule, request.first, request.end)}
        items, size = list[SentItem](), 0
        for key in sorted({*here, *request.digests}):
            item = here.get(key, SentItem(key))
            if _digest(item) == request.digests.get(key, b""):
                continue
            if len(items) >= KEYS_MAX or size > BYTES_MAX:
                return ComparedLed(self._leads.of(rule), tuple(items), key)
            items.append(item)
            size += len(item.value or b"") + len(key)
        return ComparedLed(self._leads.of(rule), tuple(items), request.end)

    def _keys(self, rule: SiteRule, first: bytes, end: bytes) -> Iterator[tuple[bytes, Item]]:
        for key, item in self._store.copy.range(first, end):
            if self._rules.of(key) is rule:
                yield key, item

    def digest(self, key: bytes) -> bytes:
        """Of what a key holds here; empty where there is no such key."""
        return _digest(self._item(key))

    def cursor_for(self, keys: Collection[bytes], had: Cursor) -> Cursor:
        """How far a copy has to come from `had` to have these keys as they are now."""
        copy = self._store.copy
        if had.run != self._run or had.after + 1 < copy.oldest:
            return Cursor(self._run, max([0, *[item.changed for key in keys if (item := copy.get(key))]]))
        for revision in range(copy.revision, had.after, -1):
            if any(change.key in keys for change in copy.changes_at(revision) or ()):
                return Cursor(self._run, revision)
        return had

    async def hand_over(self, sender: str, request: HandOver) -> Lead:
        """Give the lead to the site that asks. Raises `GatewayError` where that cannot be."""
        return await self.give(self._leads.rule(request.match), sender)

    async def give(self, rule: SiteRule, site: str) -> Lead:
        """Write these keys no more, and once the other site has them all, let it lead."""
        if self._leads.of(rule).site != self._rules.own:
            raise GatewayError(f"{self._leads.of(rule).site} leads {rule.match}")
        if site not in rule.at or site == self._rules.own:
            raise GatewayError(f"found {site}, expected another site that has {rule.match}")
        try:
            stopped = await self._leads.stop(rule, site)
            async with asyncio.timeout(HAND_OVER_S):
                while self._had.get((rule.match, site), -1) < stopped:
                    await self._pulled.wait()
            lead = await self._leads.give(rule, site, stopped)
            await self._leads.announce(rule, site)
            return lead
        except TimeoutError:
            raise GatewayError(f"{site} does not have everything yet: {rule.match} stays here") from None
        finally:
            await self._leads.go_on(rule)

    # As a copy

    async def keep(self, rule: SiteRule) -> None:
        """Until cancelled."""
        match = rule.match
        self.heard_s[match] = asyncio.get_running_loop().time()
        while True:
            try:
                if self._leads.of(rule).site == self._rules.own:
                    await self._lead(rule)
                else:
                    await self._follow(rule)
            except NotAgent:
                raise
            except (SiteSilent, SiteRefused):
                await asyncio.sleep(AGAIN_S)
                if self._is_missed(rule):
                    await persist(
                        self._store.copy,
                        partial(self._leads.renew, rule, is_wanted=True, after=self.cursor(rule).after),
                    )
            except GatewayError as error:
                _log.info("copies of keys wait", extra={"keys": match, "reason": str(error)})
                await asyncio.sleep(AGAIN_S)

    def _is_missed(self, rule: SiteRule) -> bool:
        """Whether somebody else may have to lead."""
        silent_s = asyncio.get_running_loop().time() - self.heard_s[rule.match]
        return rule.take_over == "automatic" and silent_s > SILENT_S

    async def _lead(self, rule: SiteRule) -> None:
        now_s = asyncio.get_running_loop().time()
        if self._leads.is_own(rule):
            self.heard_s[rule.match] = now_s
        quiet = [
            site
            for site in rule.at
            if site != self._rules.own and now_s - self._asked_s.get((rule.match, site), 0) > TELL_S + HOLD_S
        ]
        renewing = (
            [self._leads.renew(rule, is_wanted=self._is_missed(rule))]
            if rule.take_over == "automatic"
            else []
        )
        await asyncio.gather(*renewing, *[self._leads.announce(rule, site) for site in quiet])
        await asyncio.sleep(TELL_S)

    def cursor(self, rule: SiteRule) -> Cursor:
        """How far this site has what the leader has."""
        item = self._store.copy.get(FOLLOWED + rule.match.encode())
        stored = Cursor() if item is None else decode_cursor(item.value)
        known = self._cursors.get(rule.match, stored)
        return known if known.run == stored.run and known.after > stored.after else stored

    async def _follow(self, rule: SiteRule) -> None:
        lead, cursor = self._leads.of(rule), self.cursor(rule)
        answer: Pulled = await self._lines.ask(lead.site, Pull(rule.match, lead, cursor), within_s=PULL_S)
        if answer.lead.is_newer(lead):
            await self._leads.adopt(rule, answer.lead)
        elif lead.is_newer(answer.lead):
            await asyncio.sleep(AGAIN_S)
        elif answer.must_compare:
            self.heard_s[rule.match] = asyncio.get_running_loop().time()
            await self._compare(rule, lead, answer.cursor)
        else:
            self.heard_s[rule.match] = asyncio.get_running_loop().time()
            if not answer.items or await self._take(rule, lead, answer.items, answer.cursor):
                self._cursors[rule.match] = answer.cursor

    async def _compare(self, rule: SiteRule, lead: Lead, cursor: Cursor) -> None:
        """All keys, by their digests."""
        prefix = prefix_of(rule)
        first, last = prefix or b"\x01", end_of(prefix)
        while first < last:
            page = [key for key, _ in islice(self._keys(rule, first, last), PAGE_KEYS + 1)]
            end = page.pop() if len(page) > PAGE_KEYS else last
            digests = {key: _digest(self._item(key)) for key in page}
            request = CompareLed(rule.match, first, end, digests)
            answer: ComparedLed = await self._lines.ask(lead.site, request, within_s=COMPARE_S)
            is_same_lead = (answer.lead.epoch, answer.lead.site) == (lead.epoch, lead.site)
            if not is_same_lead or not await self._take(rule, lead, answer.items, None):
                return
            first = answer.upto
        await self._take(rule, lead, (), cursor)

    async def _take(
        self, rule: SiteRule, lead: Lead, items: Sequence[SentItem], cursor: Cursor | None
    ) -> bool:
        """Write what the leader has. False where another one leads by now.

        `cursor`: None before everything is here.
        """
        copy, match = self._store.copy, rule.match.encode()
        deposed = copy.get(DEPOSED + match)
        known = None if deposed is None else decode_lead(deposed.value).after  # to the leader of now
        for item in items if known is not None else ():
            before = copy.get(item.key)
            if before is not None and known is not None and before.changed > known:
                await self._store.change([Put(BESIDE + item.key, before.value)])
        then: list[Put | Delete] = []
        for item in items:
            if item.value is None:
                then += [Delete(item.key), Delete(DETAILS + item.key)]
                continue
            details = DETAILS + item.key
            then.append(Put(item.key, item.value))
            then.append(Put(details, item.details) if item.details else Delete(details))
        steps = [then] if then else []
        if cursor is not None:
            steps.append([Put(FOLLOWED + match, encode(cursor)), Delete(DEPOSED + match)])
        for step in steps:
            now = self._leads.of(rule)
            is_same = (now.epoch, now.site) == (lead.epoch, lead.site)
            if not is_same or await self._store.change(step, checks=[unchanged(copy, LEADS + match)]) is None:
                return False
        return True


def _digest(item: SentItem) -> bytes:
    """Of what a key holds; empty where there is no such key."""
    if item.value is None:
        return b""
    found = hashlib.blake2b(item.value, digest_size=8)
    found.update(len(item.value).to_bytes(4, "big") + item.details)
    return found.digest()
