"""Writes that are confirmed once another site has stored them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Final

from gateway.cluster.keyvalue.rejections import WriteDeniedError
from gateway.cluster.keyvalue.write_requests import (
    WRITE_REQUESTS,
    WriteRequest,
    WriteResponse,
    response_operations,
)
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.engine import Compacted
from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.agreement.records import Changes, changed_keys, content_of, format_key
from gateway.cluster.storage.sites.agreement.rules import AgreementRules
from gateway.cluster.storage.sites.changes.records import site_of
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.ports import SiteLines
from gateway.cluster.storage.sites.store_steps import unchanged_condition
from gateway.cluster.wire.commands import Put
from gateway.core.crdt.conflict_resolution import SPLITTING_RULES
from gateway.core.errors import GatewayError

CONFIRM_TIMEOUT_S: Final = 10.0  # timeout for another site to store a write
POLL_S: Final = 0.2  # interval between checks whether other sites are still reachable
UNREPLICATED_MAX: Final = 1000  # maximum number of unreplicated keys tracked for the warning
UNCONFIRMED: Final = "the write is stored here, but no other site has confirmed it yet"
_RESOLVE: Final = "several sites changed it, see `gateway cluster conflicts`"


class WaitingWrites:
    """Completes the writes that are stored at this site but not yet at any other."""

    def __init__(
        self,
        lines: SiteLines,
        store: AgentStore,
        rules: AgreementRules,
        stream: ChangeStream,
        *,
        not_leading_reason: Callable[[Changes, int], str],
    ) -> None:
        """Create the handler.

        `not_leading_reason` returns why this site does not lead some of the changed keys, or has not led them
        continuously since a revision (0 means now).
        """
        self._lines: Final = lines
        self._store: Final = store
        self._rules: Final = rules
        self._stream: Final = stream
        self._not_leading_reason: Final = not_leading_reason
        # keys that were confirmed without another site, with their rule
        self._unreplicated: Final[dict[bytes, str]] = {}

    def concerns(self, changes: Changes) -> bool:
        """Return whether a write's confirmation has to wait after it is stored.

        Raises `GatewayError` if it could not be confirmed, and `WriteDeniedError` if the reason is permanent.
        """
        if reason := self._not_leading_reason(changes, 0):
            raise GatewayError(f"nothing was written: {reason}")
        waiting = self._rules.waiting(changes, self._store.copy.get)
        for key, rule in waiting.items():
            if rule.alone == "refuse":
                self._check_confirmable(key, rule)
        return bool(waiting) or any(map(self._has_leased_lead, changed_keys(changes)))

    def _check_confirmable(self, key: bytes, rule: SiteRule) -> None:
        name, others = format_key(key), self._others(rule)
        if all(self._stream.accepts(site, key) is False for site in others):
            raise WriteDeniedError(
                f"nothing was written: {name} must also be stored at {' or '.join(others)}, which does not "
                f"accept it: expected the rule {rule.match} there"
            )
        if self._is_in_conflict(key):  # the other site would keep its own value
            raise WriteDeniedError(f"nothing was written: no other site would store {name}: {_RESOLVE}")
        if not self._has_partner(key, rule):
            raise GatewayError(f"nothing was written: no other site that may store {name} is reachable")

    def _has_leased_lead(self, key: bytes) -> bool:
        """Return whether this site may learn later that it had lost the leadership when it wrote the key."""
        rule = self._rules.for_key(key)
        return rule is not None and rule.take_over == "automatic"

    def _others(self, rule: SiteRule) -> list[str]:
        return [site for site in rule.at if site != self._rules.own]

    def _has_partner(self, key: bytes, rule: SiteRule) -> bool:
        return any(
            self._lines.is_reachable(site) and self._stream.accepts(site, key) is not False
            for site in self._others(rule)
        )

    def _is_in_conflict(self, key: bytes) -> bool:
        entry = self._stream.entry(key)
        return entry is not None and entry.record.version.is_in_conflict

    async def wait(self, name: bytes, request: WriteRequest) -> None:
        """Wait for another site to store the write, for as long as the rules allow, then store
        the response.
        """
        copy, written = self._store.copy, request.written
        assert written is not None
        item = copy.get(WRITE_REQUESTS + name)
        if item is None:
            return
        operations = request.operation.then if written.is_done else request.operation.otherwise
        revision = written.revision or item.changed
        keys = written.awaited or self._rules.waiting(operations, copy.get)
        waiting = {key: rule for key in keys if (rule := self._rules.for_key(key)) is not None}
        error, awaited = await self._wait_for(waiting, operations) if waiting else ("", ())
        if reason := self._not_leading_reason(operations, revision):
            error, awaited = (
                f"the write is stored here, but this site may no longer be the leader: {reason}",
                (),
            )
        response = WriteResponse(
            written.is_done, written.count, error, is_sure=not error, revision=revision, awaited=awaited
        )
        await self._store.change(
            response_operations(name, response), checks=[unchanged_condition(copy, WRITE_REQUESTS + name)]
        )

    async def _wait_for(
        self, waiting: dict[bytes, SiteRule], operations: Changes
    ) -> tuple[str, tuple[bytes, ...]]:
        """Return why the write is not confirmed (empty if it is), and the keys that a retry waits for."""
        now_s, start = asyncio.get_running_loop().time, self._stream.position
        until_s = now_s() + CONFIRM_TIMEOUT_S
        values = {change.key: change.value if isinstance(change, Put) else None for change in operations}
        positions: dict[bytes, int] = {}
        with suppress(Compacted):  # the stream then reloads all keys automatically
            await self._stream.catch_up()
        while True:
            for key, rule in waiting.items():
                if rule.alone == "refuse" and (site := self._winning_site(key, rule, values.get(key))):
                    return (
                        f"the write was stored here, but {site} changed {format_key(key)} at the same time",
                        (),
                    )
            waiting = {
                key: rule for key, rule in waiting.items() if not self._is_stored(key, rule, positions, start)
            }
            if not waiting:
                return "", ()
            is_late = now_s() > until_s
            if all(rule.alone == "continue" for rule in waiting.values()):
                if is_late or not any(self._has_partner(key, rule) for key, rule in waiting.items()):
                    self._record_unreplicated(waiting)
                    return "", ()
            elif is_late:
                conflict = next(filter(self._is_in_conflict, waiting), None)
                reason = "" if conflict is None else f": {format_key(conflict)}: {_RESOLVE}"
                return UNCONFIRMED + reason, tuple(waiting)
            await self._stream.wait_for_change(POLL_S)

    def _is_stored(self, key: bytes, rule: SiteRule, positions: dict[bytes, int], start: int) -> bool:
        """Return whether another site has the write or a later one.

        `positions` caches the position of each key's first record that includes the write. Records after the
        position `start` always do.
        """
        if key not in positions:
            entry, content = self._stream.entry(key), content_of(self._store.copy, key)
            if entry is None:
                return content.value is None  # the key was never shared, so there is nothing to delete
            if entry.record.place <= start and entry.content != content:
                return False
            positions[key] = entry.record.place
        if rule.alone == "continue" and self._stream.is_conflicting_elsewhere(key, positions[key]):
            return True
        return any(self._stream.holds(site, key, positions[key]) for site in self._others(rule))

    def _winning_site(self, key: bytes, rule: SiteRule, value: bytes | None) -> str:
        """Return the site whose value has won against the write, which it therefore never stored."""
        entry = self._stream.entry(key)
        if entry is None or entry.content.value == value or rule.both_changed in SPLITTING_RULES:
            return ""
        if entry.content != content_of(self._store.copy, key):
            return ""
        authors = [site_of(change.site) for change in entry.record.version.changes]
        return "" if self._rules.own in authors or not authors else authors[-1]

    def _record_unreplicated(self, waiting: dict[bytes, SiteRule]) -> None:
        for key, rule in waiting.items():
            if len(self._unreplicated) < UNREPLICATED_MAX:
                self._unreplicated[key] = rule.match

    def warnings(self) -> Collection[str]:
        """Return a warning for each rule with confirmed writes that no other site has yet."""
        stream, copy = self._stream, self._store.copy
        for key in list(self._unreplicated):
            is_stored = stream.is_elsewhere(key) or stream.is_conflicting_elsewhere(key, stream.position)
            if is_stored or (stream.entry(key) is None and copy.get(key) is None):
                del self._unreplicated[key]
        return [
            f"{match}: writes are being confirmed although no other site has them"
            for match in sorted({*self._unreplicated.values()})
        ]
