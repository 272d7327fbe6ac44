"""Scan this site's store for a verification, and handle requests about the result.

Every request is checked against this site's rules. A caller learns only about keys that may go to its site: a
key with a `never` label is in no digest and no listing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping
from itertools import islice
from typing import Final

import msgspec

from gateway.cluster.keyvalue.evicted_copies import PREFIXES, PREFIXES_END, evicted_prefixes
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import Details
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.ports import Handler, SiteLines, SiteRequest
from gateway.cluster.storage.sites.sizes import REFERENCES, stored_size
from gateway.cluster.storage.sites.verification import messages
from gateway.cluster.storage.sites.verification.content import ContentCheck
from gateway.cluster.storage.sites.verification.digest_tree import DigestTree, fingerprint_of
from gateway.cluster.storage.sites.verification.messages import Fingerprint, Holding, KeyState, RuleScan
from gateway.cluster.storage.sites.verification.scope import SharedRules, is_private, range_of
from gateway.cluster.wire.changes import Item
from gateway.core.errors import GatewayError

# Limit (Storage platform): Verifications that one site runs at a time.
# Beyond: The verification is rejected, and can be retried.
SCANS_MAX: Final = 4
IDLE_S: Final = 2 * 3600.0  # an abandoned scan is discarded after this long
WAIT_S: Final = 5.0  # how long one request waits for a scan to finish
RESEND_POLL_S: Final = 0.2
STEP_KEYS: Final = 200  # keys hashed per event loop iteration
STEP_BYTES: Final = 1 << 20  # bytes of values hashed per event loop iteration


class Scan:
    """The digests of the store, for one verification."""

    def __init__(self, request: messages.StartScan) -> None:
        self.request: Final = request
        self.trees: Final[dict[str, DigestTree]] = {}
        self.damaged: Final[set[bytes]] = set()
        self.revision = 0  # the store's revision when the scan started
        self.keys = 0
        self.used_s = 0.0
        self.task: asyncio.Task[tuple[RuleScan, ...]] | None = None

    def cancel(self) -> None:
        """Stop the scan if it is still running."""
        if self.task is not None:
            self.task.cancel()


class Inventory:
    """The request handlers for verifications at one site."""

    def __init__(
        self,
        lines: SiteLines,
        copy: StoreCopy,
        rules: SharedRules,
        *,
        content: ContentCheck,
        stream: ChangeStream,
        status: Callable[[str, str], str],
    ) -> None:
        """Create the handlers.

        `status(site, match)` is `LagWatch.status`. It and `stream` are used only to explain and repair
        differences.
        """
        self._lines: Final = lines
        self._own: Final = lines.local_site
        self._copy: Final = copy
        self._rules: Final = rules
        self._content: Final = content
        self._stream: Final = stream
        self._status: Final = status
        self._scans: Final[dict[tuple[str, str], Scan]] = {}  # by caller and scan ID, oldest first
        self.handlers: Final[Mapping[type[SiteRequest], Handler]] = {
            messages.StartScan: self._start,
            messages.ReadSums: self._read_sums,
            messages.ListLeaves: self._list,
            messages.InspectKeys: self._inspect,
            messages.ResendKeys: self._resend,
            messages.EndScan: self._end,
        }

    async def run(self) -> None:
        """Discard abandoned scans until cancelled."""
        try:
            while True:
                await asyncio.sleep(IDLE_S / 4)
                oldest_s = asyncio.get_running_loop().time() - IDLE_S
                for name in [name for name, scan in self._scans.items() if scan.used_s < oldest_s]:
                    self._scans.pop(name).cancel()
        finally:
            for scan in self._scans.values():
                scan.cancel()

    # Scanning

    async def _start(self, caller: str, request: messages.StartScan) -> messages.ScanState:
        scan = self._scans.get((caller, request.scan))
        if scan is None:
            earlier = [name for name in self._scans if name[0] == caller]
            if len(earlier) >= SCANS_MAX:
                self._scans.pop(earlier[0]).cancel()
            scan = self._scans[caller, request.scan] = Scan(request)
            scan.task = asyncio.create_task(self._scan(caller, scan), name="verification scan")
            scan.task.add_done_callback(lambda task: task.cancelled() or task.exception())  # raised below
        assert scan.task is not None
        scan.used_s = asyncio.get_running_loop().time()
        await asyncio.wait([scan.task], timeout=WAIT_S)
        if not scan.task.done():
            return messages.ScanState(scan.keys)
        if scan.task.cancelled():
            raise GatewayError(f"the scan at {self._own} was cancelled: verify again")
        shared = [
            rule.match
            for rule in self._rules.within(request.first, request.end)
            if self._is_shared_with(caller, rule)
        ]
        unrequested = tuple(match for match in shared if match not in request.matches)
        return messages.ScanState(scan.keys, scan.task.result(), unrequested)

    def _is_shared_with(self, site: str, rule: SiteRule) -> bool:
        return site in rule.at and self._own in rule.at

    async def _scan(self, caller: str, scan: Scan) -> tuple[RuleScan, ...]:
        await self._copy.catch_up()
        scan.revision = self._copy.revision
        results = []
        for match in scan.request.matches:
            rule = self._rules.by_match.get(match)
            if rule is None or not self._is_shared_with(caller, rule):
                reason = self._rules.why_not_shared(match, (self._own, caller))
                results.append(RuleScan(Holding.NO_RULE, reason=reason))
            elif evicted_prefixes(self._copy.range(PREFIXES, PREFIXES_END), range_of(match)[0]):
                results.append(RuleScan(Holding.GIVEN_UP))
            else:
                results.append(await self._scan_rule(scan, rule))
        return tuple(results)

    async def _scan_rule(self, scan: Scan, rule: SiteRule) -> RuleScan:
        copy, tree = self._copy, DigestTree()
        first, end = range_of(rule.match)
        first, end = max(first, scan.request.first), min(end, scan.request.end)
        keys = size = private = hashed = 0
        while page := [key for key, _ in islice(copy.range(first, end), STEP_KEYS)]:
            first = page[-1] + b"\x00"
            for key in page:
                item = copy.get(key)  # it may have changed during an await
                if item is None or not self._rules.applies(rule, key):
                    continue
                details = copy.details(key, item)
                if is_private(rule, details):
                    private += 1
                    continue
                keys += 1
                size += stored_size(copy, key, item)
                if item.value.startswith(REFERENCES):
                    await self._check_content(scan, key, item, details)
                tree.add(key, self._fingerprint(scan, key, item, details))
                hashed += len(item.value)
                if hashed > STEP_BYTES:
                    hashed = 0
                    await asyncio.sleep(0)
            scan.keys += len(page)
            await asyncio.sleep(0)
        scan.trees[rule.match] = tree
        return RuleScan(Holding.COPY, keys, size, private, tree.digest())

    async def _check_content(self, scan: Scan, key: bytes, item: Item, details: Details | None) -> None:
        if not scan.request.reads_content or await self._content.is_intact(item.value, details):
            scan.damaged.discard(key)
        else:
            scan.damaged.add(key)

    @staticmethod
    def _fingerprint(scan: Scan, key: bytes, item: Item, details: Details | None) -> Fingerprint:
        fingerprint = fingerprint_of(item.value, details)
        return msgspec.structs.replace(fingerprint, is_damaged=True) if key in scan.damaged else fingerprint

    async def _end(self, caller: str, request: messages.EndScan) -> messages.Acknowledged:
        if (scan := self._scans.pop((caller, request.scan), None)) is not None:
            scan.cancel()
        return messages.Acknowledged()

    # Requests about a scan

    def _find(self, caller: str, name: str, match: str) -> tuple[Scan, SiteRule]:
        scan = self._scans.get((caller, name))
        if scan is None or match not in scan.trees:
            raise GatewayError(f"{self._own} no longer has this scan of {match}: verify again")
        scan.used_s = asyncio.get_running_loop().time()
        return scan, self._rules.by_match[match]

    async def _read_sums(self, caller: str, request: messages.ReadSums) -> messages.Sums:
        scan, rule = self._find(caller, request.scan, request.match)
        _check_count(request.nodes, messages.NODES_MAX)
        return messages.Sums(scan.trees[rule.match].children(request.nodes))

    async def _list(self, caller: str, request: messages.ListLeaves) -> messages.Listing:
        scan, rule = self._find(caller, request.scan, request.match)
        _check_count(request.leaves, messages.LEAVES_MAX)
        listed = {}
        for key in scan.trees[rule.match].keys(request.leaves):
            if (item := self._copy.get(key)) is not None:
                details = self._copy.details(key, item)
                if not is_private(rule, details):  # it may have been relabelled since the scan
                    listed[key] = self._fingerprint(scan, key, item, details)
                if len(item.value) > STEP_BYTES // STEP_KEYS:
                    await asyncio.sleep(0)
        return messages.Listing(listed)

    async def _inspect(self, caller: str, request: messages.InspectKeys) -> messages.KeyStates:
        scan, rule = self._find(caller, request.scan, request.match)
        _check_count(request.keys, messages.KEYS_MAX)
        await self._copy.catch_up()
        stuck = {entry.key: entry.reason for entry in self._stream.stuck()}
        statuses = {site: self._status(site, rule.match) for site in rule.at if site != self._own}
        states = [await self._state(scan, rule, key, stuck.get(key, ""), statuses) for key in request.keys]
        return messages.KeyStates(tuple(states))

    async def _state(
        self, scan: Scan, rule: SiteRule, key: bytes, stuck: str, statuses: Mapping[str, str]
    ) -> KeyState:
        if not self._rules.applies(rule, key):
            return KeyState(has_other_rule=True)
        item, fingerprint = self._copy.get(key), None
        if item is not None:
            details = self._copy.details(key, item)
            if is_private(rule, details):
                return KeyState(is_private=True)
            if key in scan.damaged or item.changed > scan.revision:
                await self._check_content(scan, key, item, details)
            fingerprint = self._fingerprint(scan, key, item, details)
        stream, entry = self._stream, self._stream.entry(key)
        queued = {
            site: "refused" if stream.accepts(site, key) is False else status
            for site, status in statuses.items()
            if (item is not None or entry is not None) and not stream.holds(site, key)
        }
        return KeyState(
            fingerprint,
            is_deleted=entry is not None and entry.record.is_removed,
            is_in_conflict=entry is not None and entry.record.version.is_in_conflict,
            stuck=stuck,
            queued=queued,
        )

    async def _resend(self, caller: str, request: messages.ResendKeys) -> messages.Acknowledged:
        _, rule = self._find(caller, request.scan, request.match)
        _check_count(request.keys, messages.KEYS_MAX)
        if request.to == self._own or request.to not in rule.at:
            raise GatewayError(f"{self._own} does not share {rule.match} with {request.to}")
        # A key that was deleted in the meantime is skipped: a repair never deletes.
        keys = [
            key for key in request.keys if self._rules.applies(rule, key) and self._copy.get(key) is not None
        ]
        self._stream.resend(request.to, keys)
        idle_s = 0.0
        while keys := [key for key in keys if not self._stream.holds(request.to, key)]:
            if reason := self._obstacle(request.to, rule, keys):
                raise GatewayError(reason)
            is_queued = any(
                (lag.site, lag.match) == (request.to, rule.match) for lag in self._stream.backlogs()
            )
            idle_s = 0.0 if is_queued else idle_s + RESEND_POLL_S
            if idle_s > WAIT_S:
                raise GatewayError(f"{request.to} has not acknowledged it")
            await asyncio.sleep(RESEND_POLL_S)
        return messages.Acknowledged()

    def _obstacle(self, site: str, rule: SiteRule, keys: Collection[bytes]) -> str:
        """Return why none of these keys will arrive soon, or an empty string while it is worth waiting."""
        if not self._lines.is_reachable(site):
            return f"{site} does not respond"
        stuck = {entry.key: entry.reason for entry in self._stream.stuck() if entry.site in {site, ""}}
        for key in keys:
            if self._stream.entry(key) is None or not self._stream.accepts(site, key):
                stuck[key] = f"the stream does not send it to {site}"
        if all(key in stuck for key in keys):
            return stuck[next(iter(keys))]
        status = self._status(site, rule.match)
        return {"paused": "a policy holds it back", "overdue": f"nothing arrives at {site}"}.get(status, "")


def _check_count(items: Collection[object], limit: int) -> None:
    if len(items) > limit:
        raise GatewayError(f"found {len(items)} items in a request, expected at most {limit}")
