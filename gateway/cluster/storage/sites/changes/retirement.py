"""Keep version vectors small: fold this site's ended origins once all sites have the same changes of them."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping
from typing import ClassVar, Final

import msgspec
from msgspec.structs import replace

from gateway.cluster.storage.sites.agent_store import NotAgentError
from gateway.cluster.storage.sites.changes.recorder import STEP, ChangeRecorder
from gateway.cluster.storage.sites.changes.records import REVISION, Version, site_of
from gateway.cluster.storage.sites.changes.rules import KeyRules
from gateway.cluster.storage.sites.changes.sending.sender import SiteSender
from gateway.cluster.storage.sites.changes.transactions import Pending, pack_batches
from gateway.cluster.storage.sites.changes.versioning import vectors
from gateway.cluster.storage.sites.ports import SiteLines, SiteRequest
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

ENDED_ORIGINS: Final = 8  # a key is folded when it has this many ended origins of one site
PAGE_KEYS: Final = 200
FIRST_DELAY_S: Final = 3.0  # time for the handshakes of a new agent
INTERVAL_S: Final = 60.0


class RetiredSeen(msgspec.Struct, frozen=True, array_like=True):
    """The response to `AskRetiredSeen`, by key. None means that the site has evicted its copy."""

    seen: dict[bytes, dict[str, int] | None]


class AskRetiredSeen(SiteRequest, frozen=True, array_like=True):
    """A request for the entries of the requester's retired origins in the versions of these keys."""

    answer: ClassVar = RetiredSeen
    keys: tuple[bytes, ...]


class Retirement:
    """Retires this site's origins. Start `run` once the records are loaded."""

    def __init__(
        self, lines: SiteLines, recorder: ChangeRecorder, rules: KeyRules, senders: Mapping[str, SiteSender]
    ) -> None:
        self._lines: Final = lines
        self._recorder: Final = recorder
        self._rules: Final = rules
        self._senders: Final = senders

    async def run(self) -> None:
        """Retire origins periodically until cancelled. Raises `NotAgentError`."""
        await asyncio.sleep(FIRST_DELAY_S)
        while True:
            try:
                await self._retire()
            except NotAgentError:
                raise
            except GatewayError as error:
                _log.info("cannot retire old origins, will retry", extra={"reason": str(error)})
            await asyncio.sleep(INTERVAL_S)

    async def handle_ask(self, site: str, request: AskRetiredSeen) -> RetiredSeen:
        """Handle an `AskRetiredSeen` request."""
        seen: dict[bytes, dict[str, int] | None] = {}
        for key in request.keys:
            rule = self._rules.for_key(key)
            if rule is None or site not in rule.at:
                continue
            if rule.prefix in self._rules.evicted:
                seen[key] = None
            elif (record := self._recorder.record(key)) is not None:
                seen[key] = self._retired_entries(record.version, site)
        return RetiredSeen(seen)

    def _retired_entries(self, version: Version, site: str) -> dict[str, int]:
        retired = self._recorder.retired.read()
        seen = vectors.trim(version, retired).seen
        return {name: number for name, number in seen.items() if name in retired and site_of(name) == site}

    def _ended_origins(self, version: Version) -> list[str]:
        origins, retired = self._recorder.origins, self._recorder.retired.read()
        return [
            name
            for name in version.seen
            if not name.endswith(REVISION)
            and origins.has_ended(name)
            and not vectors.is_folded(name, version, retired)
        ]

    def _is_ready(self, site: str) -> bool:
        sender = self._senders.get(site)
        return sender is not None and sender.is_compared and self._lines.is_reachable(site)

    async def _retire(self) -> None:
        recorder, ended = self._recorder, set[str]()
        keys_by_sites: dict[tuple[str, ...], list[bytes]] = {}
        large = [pair for pair in recorder.table.items() if len(pair[1].record.version.seen) >= ENDED_ORIGINS]
        for count, (key, entry) in enumerate(large, 1):
            names, rule = self._ended_origins(entry.record.version), recorder.rule(key)
            if rule is not None and len(names) >= ENDED_ORIGINS:
                sites = tuple(sorted(rule.at - {self._rules.own}))
                if all(map(self._is_ready, sites)):
                    keys_by_sites.setdefault(sites, []).append(key)
                    ended.update(names)
            if count % STEP == 0:
                await asyncio.sleep(0)
        if not ended:
            return
        generation = max(recorder.next_position(), max(recorder.retired.read().values(), default=0) + 1)
        await recorder.retired.add(dict.fromkeys(ended, generation))
        for sites, keys in keys_by_sites.items():
            for site in sites:
                await recorder.retired.exchange(self._lines, site)
            for at in range(0, len(keys), PAGE_KEYS):
                await self._fold(tuple(keys[at : at + PAGE_KEYS]), sites)

    async def _fold(self, keys: tuple[bytes, ...], sites: tuple[str, ...]) -> None:
        recorder, own_site = self._recorder, self._rules.own
        generation = max(recorder.retired.read().values())
        responses: list[RetiredSeen] = [
            await self._lines.request(site, AskRetiredSeen(keys)) for site in sites
        ]
        await recorder.catch_up()
        async with recorder.lock:
            pending = []
            for key in keys:
                rule, entry = recorder.rule(key), recorder.table.get(key)
                if rule is None or entry is None or entry.record != recorder.record(key):
                    continue
                if key in recorder.unrecorded or recorder.arbiters[rule.kind].hold(key):
                    continue
                version = entry.record.version
                entries = self._retired_entries(version, own_site)
                if all(response.seen.get(key, {}) in (None, entries) for response in responses):
                    is_sum = rule.both_changed == "sum"
                    version = vectors.fold(
                        version, own_site, generation, recorder.retired.read(), is_sum=is_sum
                    )
                    record = replace(
                        entry.record, place=recorder.reserve_position(), version=version, source=""
                    )
                    pending.append(Pending(key, record, entry.content, 0, is_new=False))
            for part in pack_batches([change] for change in pending):
                await recorder.commit(part)
                recorder.add_to_table(part)
