"""Notify other sites of the copies that this site's policies have paused, and fetch keys for such copies.

`gateway.cluster.storage.paused_copies` is the readers' side.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import ClassVar, Final

import msgspec

from gateway.aio.tasks.waiting import wait_at_most
from gateway.cluster.keyvalue.paused_rules import PAUSED, RESTORED, PausedKeys, PausedRules
from gateway.cluster.replication.rules import RuleFinder
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.paused_copies import FETCH_KEYS, FETCH_TIMEOUT_S, KeyRange
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgentError
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.policies import Policies
from gateway.cluster.storage.sites.ports import (
    AgentResponse,
    Backlog,
    Handler,
    SiteLines,
    SiteRequest,
)
from gateway.cluster.wire.commands import Delete, Put
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

FETCH_PATH: Final = "fetch"
POLL_S: Final = 2.0
_ALONE: Final = (
    "this site was restored, and has not reached another site since: its shared keys may be out of date, and "
    "cannot be watched. If the other sites are lost, remove them from `sites`"
)


class PauseResponse(msgspec.Struct, frozen=True, array_like=True):
    """The response to this module's requests."""

    error: str = ""


class CopiesPaused(SiteRequest, frozen=True, array_like=True):
    """The sender's rules in order, each with whether it is paused for the receiver. Empty if none is."""

    answer: ClassVar = PauseResponse
    rules: tuple[tuple[str, bool], ...]
    is_first: bool  # the sender has a new agent and perhaps an older store, so it needs a notice too


class SendPausedKeys(SiteRequest, frozen=True, array_like=True):
    """A request to send the changes to these keys before the response."""

    answer: ClassVar = PauseResponse
    keys: tuple[bytes, ...]


class SendPausedRange(SiteRequest, frozen=True, array_like=True):
    """A request to send a rule's changes in a range before the response."""

    answer: ClassVar = PauseResponse
    match: str
    first: bytes
    end: bytes


class PauseNotices:
    """The agent `Part` that keeps the stored `PausedRules` of each site current."""

    def __init__(
        self,
        store: AgentStore,
        lines: SiteLines,
        rules: Sequence[SiteRule],
        *,
        stream: ChangeStream,
        policies: Policies,
    ) -> None:
        self._store: Final = store
        self._lines: Final = lines
        self._rules: Final = rules
        self._finder: Final = RuleFinder([rule.match for rule in rules])
        self._stream: Final = stream
        self._policies: Final = policies
        self._paused: Final = PausedKeys(store.copy.get)
        self._lock: Final = asyncio.Lock()
        self._needs_notice: Final = {site: asyncio.Event() for site in sorted(lines.others)}

    @property
    def handlers(self) -> Mapping[type[SiteRequest], Handler]:
        """The handlers for requests from other sites."""
        return {
            CopiesPaused: self._handle_notice,
            SendPausedKeys: self._send_keys,
            SendPausedRange: self._send_range,
        }

    @property
    def operator_handlers(self) -> Mapping[str, Callable[[str, bytes, str], Awaitable[AgentResponse]]]:
        """The handler with which this site's members fetch keys."""
        return {FETCH_PATH: self._fetch}

    def warnings(self) -> Collection[str]:
        """Warn while a restored site is alone. `LagWatch` reports a copy that is paused for too long."""
        return () if self._store.copy.get(RESTORED) is None else (_ALONE,)

    async def run(self) -> None:
        """Notify each site whenever its paused rules change, until cancelled. Raises `NotAgentError`."""
        if not self._needs_notice:  # no other site is left
            await self._end_restore()
        async with asyncio.TaskGroup() as tasks:
            for site in self._needs_notice:
                tasks.create_task(self._notify(site))
            for site in self._paused.rules().sites.keys() - self._needs_notice.keys():
                tasks.create_task(self._drop_notice(site))

    # The site that holds changes back

    async def _notify(self, site: str) -> None:
        is_needed, is_first = self._needs_notice[site], True
        paused_s = {
            rule.match: asyncio.get_running_loop().time()
            for rule in self._rules
            if {site, self._lines.local_site} <= set(rule.at) and _may_hold_back(rule)
        }
        acknowledged: tuple[tuple[str, bool], ...] | None = None
        while True:
            if is_needed.is_set():
                is_needed.clear()
                acknowledged = None
            if self._lines.is_reachable(site) and (rules := self._states(site, paused_s)) != acknowledged:
                is_done = await self._send_notice(site, CopiesPaused(rules, is_first))
                acknowledged, is_first = rules if is_done else None, is_first and not is_done
            await wait_at_most(POLL_S if paused_s or acknowledged is None else None, is_needed)

    def _states(self, site: str, paused_s: dict[str, float]) -> tuple[tuple[str, bool], ...]:
        """Return the rules for a notice, and update `paused_s`, the time when each was last paused.

        A resumed copy counts as paused until it has all changes from before that time.
        """
        now_s, paused = asyncio.get_running_loop().time(), set[str]()
        backlogs = {lag.match: lag for lag in self._stream.backlogs() if lag.site == site}
        for match, last_s in paused_s.items():
            empty = Backlog(site=site, match=match, keys=0, size=0, oldest_s=0.0)
            backlog = backlogs.get(match, empty)
            if self._stream.why_paused(site, match):
                continue  # the sites do not share these keys
            if self._policies.is_paused(empty) or self._policies.is_paused(backlog):
                paused_s[match] = now_s
                paused.add(match)
            elif not self._stream.is_compared(site) and now_s - last_s < 2 * POLL_S:
                paused_s[match] = now_s  # the backlog is not known yet
                paused.add(match)
            elif backlog.oldest_s > now_s - last_s:
                paused.add(match)
        return tuple((rule.match, rule.match in paused) for rule in self._rules) if paused else ()

    async def _send_notice(self, site: str, notice: CopiesPaused) -> bool:
        """Send a notice, and return False if it must be sent again."""
        try:
            response: PauseResponse = await self._lines.request(site, notice)
        except GatewayError as error:
            response = PauseResponse(str(error))
        if response.error:
            _log.debug(
                "cannot report paused copies, will retry", extra={"site": site, "reason": response.error}
            )
        return not response.error

    async def _send_keys(self, site: str, request: SendPausedKeys) -> PauseResponse:
        try:
            await self._stream.send_requested(site, request.keys)
        except GatewayError as error:
            return PauseResponse(str(error))
        finally:
            for index in set(map(self._finder.find, request.keys)):
                if index is not None:
                    self._policies.record_read(site, self._rules[index].match, 1)
        return PauseResponse()

    async def _send_range(self, site: str, request: SendPausedRange) -> PauseResponse:
        response = await self._send_keys(site, SendPausedKeys(()))  # the stream catches up with the store
        keys = [
            key for key, _ in self._stream.lacking(site, request.match) if request.first <= key < request.end
        ]
        while keys and not response.error:
            response = await self._send_keys(site, SendPausedKeys(tuple(keys[:FETCH_KEYS])))
            del keys[:FETCH_KEYS]
        return response

    # The site with the paused copy

    async def _handle_notice(self, site: str, notice: CopiesPaused) -> PauseResponse:
        if notice.is_first:
            self._needs_notice[site].set()
        try:
            await self._store_notice(site, notice.rules)
            await self._end_restore()
        except GatewayError as error:
            return PauseResponse(str(error))
        return PauseResponse()

    async def _store_notice(self, site: str, rules: tuple[tuple[str, bool], ...]) -> None:
        async with self._lock:
            await self._store.copy.catch_up()  # the response to an earlier write may have been lost
            before = self._paused.rules().sites
            sites = {name: states for name, states in {**before, site: rules}.items() if states}
            if sites != before:
                data = msgspec.msgpack.encode(PausedRules(sites))
                await self._store.change([Put(PAUSED, data) if sites else Delete(PAUSED)])

    async def _end_restore(self) -> None:
        if self._store.copy.get(RESTORED) is not None:
            await self._store.change([Delete(RESTORED)])

    async def _drop_notice(self, site: str) -> None:
        """Remove the notice of a site that is no longer configured."""
        while site in self._paused.rules().sites:
            try:
                await self._store_notice(site, ())
            except NotAgentError:
                raise
            except GatewayError as error:
                _log.debug("cannot update the paused copies, will retry", extra={"reason": str(error)})
                await asyncio.sleep(POLL_S)

    async def _fetch(self, _method: str, body: bytes, _user: str) -> AgentResponse:
        try:
            keys = msgspec.json.decode(body, type=list[bytes] | KeyRange)
        except DECODE_ERRORS as error:
            return AgentResponse(code=400, fault=f"expected a list of keys in Base64: {error}")
        rules, requests = self._paused.rules(), list[tuple[str, SiteRequest]]()
        if isinstance(keys, KeyRange):
            span = keys.first, keys.end
            requests += [(site, SendPausedRange(match, *span)) for site, match in rules.covering(*span)]
        else:
            for site in rules.sites:
                if paused := tuple(key for key in keys if site in dict(rules.covering(key))):
                    requests.append((site, SendPausedKeys(paused)))
        errors = await asyncio.gather(*[self._fetch_from(*pair) for pair in requests])
        return (
            AgentResponse(code=503, fault="; ".join(filter(None, errors))) if any(errors) else AgentResponse()
        )

    async def _fetch_from(self, site: str, request: SiteRequest) -> str:
        """Request keys from a site. Return the error, or an empty string."""
        if not self._lines.is_reachable(site):
            return f"{site} is unreachable"
        try:
            response: PauseResponse = await self._lines.request(site, request, within_s=FETCH_TIMEOUT_S)
        except GatewayError as error:
            return str(error)
        return response.error and f"{site}: {response.error}"


def _may_hold_back(rule: SiteRule) -> bool:
    return rule.may_pause or "cost" in rule.policies or "never" in rule.send_by_analyst
