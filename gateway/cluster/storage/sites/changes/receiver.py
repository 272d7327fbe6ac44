"""Apply the changes that other sites send.

Each change is atomic, and an older version never replaces a newer one.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence
from typing import Final

import msgspec

from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgentError
from gateway.cluster.storage.sites.changes.comparison import Compare, CompareResponse, VersionHashes
from gateway.cluster.storage.sites.changes.forgotten import ForgottenDeletions
from gateway.cluster.storage.sites.changes.merger import Merger
from gateway.cluster.storage.sites.changes.messages import (
    ApplyResult,
    Changed,
    Greet,
    HandshakeResponse,
    Received,
    Unit,
    decode_units,
)
from gateway.cluster.storage.sites.changes.recorder import ChangeRecorder
from gateway.cluster.storage.sites.changes.records import RECEIVED, RUNS_MAX, ReceivedProgress, site_of
from gateway.cluster.storage.sites.changes.rules import LEVEL, KeyRules
from gateway.cluster.storage.sites.changes.stuck import StuckKeys
from gateway.cluster.storage.sites.changes.transactions import Pending, pack_batches
from gateway.cluster.storage.sites.ports import SiteLines
from gateway.cluster.wire.commands import Put
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

TRIES_MAX: Final = 50  # attempts while local writes to the same keys interfere
ANOMALY_WARNING_S: Final = 600.0  # how long a warning about an inconsistent stream is shown

_encode: Final = msgspec.msgpack.Encoder().encode
_heard: Final = msgspec.msgpack.Decoder(ReceivedProgress).decode


class Receiver:
    """The receiving end of the change streams. Its methods handle requests from other sites."""

    def __init__(
        self,
        store: AgentStore,
        lines: SiteLines,
        record_keeper: ChangeRecorder,
        rules: KeyRules,
        *,
        clock: Clock,
        forgotten: ForgottenDeletions,
        on_peer_changed: Callable[[str], None],
    ) -> None:
        """Create the receiver.

        `on_peer_changed` is called with each site whose agent or rules have changed.
        """
        self._on_peer_changed: Final = on_peer_changed
        self._store: Final = store
        self._forgotten: Final = forgotten
        self.merger: Final = Merger(lines, record_keeper, rules, clock=clock)
        self._keeper: Final = record_keeper
        self._rules: Final = rules
        self._clock: Final = clock
        self.ready: Final = asyncio.Event()  # set once the records are loaded
        # by site: the run and rules digest from its last handshake
        self._runs: Final[dict[str, tuple[str, bytes]]] = {}
        self._hashes: Final[dict[str, VersionHashes]] = {}
        self.unapplied: Final[dict[str, StuckKeys]] = {}  # by site
        # protocol anomalies, with the time at which each was last seen
        self._anomalies: Final[dict[str, float]] = {}

    def anomalies(self) -> list[str]:
        """Return warnings about recent protocol anomalies from other sites.

        The affected changes were not applied.
        """
        now_s = asyncio.get_running_loop().time()
        return [text for text, seen_s in self._anomalies.items() if now_s - seen_s < ANOMALY_WARNING_S]

    def _record_anomaly(self, text: str) -> None:
        if text not in self.anomalies():
            _log.warning("changes from another site rejected", extra={"reason": text})
        self._anomalies[text] = asyncio.get_running_loop().time()

    def _check_origin(self, site: str, origin: str) -> None:
        """Raise `GatewayError` if `origin` does not belong to the sending site."""
        if site_of(origin) != site:
            self._record_anomaly(f"{site} sends changes in the name of another site")
            raise GatewayError(f"found changes from {origin:.100}, expected changes from {site}")

    def progress_of(self, site: str) -> ReceivedProgress:
        """Return the stored stream positions and runs of another site."""
        item = self._store.copy.get(RECEIVED + site.encode())
        return ReceivedProgress() if item is None else _heard(item.value)

    def run_id_of(self, site: str) -> str:
        """Return the run ID from a site's last handshake, or an empty string if there was none."""
        return self._runs.get(site, ("", b""))[0]

    async def handle_handshake(self, site: str, greet: Greet) -> HandshakeResponse:
        """Handle the handshake of another site's agent that is new or has reconnected."""
        self._check_origin(site, greet.origin)
        await self.ready.wait()
        async with self._keeper.lock:
            progress = self.progress_of(site)
            rules = self._rules.digest + greet.rules
            is_unchanged = progress.origin == greet.origin and progress.rules == rules
            streams = progress.streams if is_unchanged else {}
            if site not in self._runs:  # a restore may have lost the retries that filled the gaps
                streams = {number: at for number, at in streams.items() if number not in progress.gaps}
            runs = {name: position for name, position in progress.runs.items() if name != greet.run}
            latest = {**runs, greet.run: progress.runs.get(greet.run, 0)}
            while len(latest) > RUNS_MAX:
                del latest[next(iter(latest))]
            new = ReceivedProgress(greet.origin, streams, latest, rules, progress.gaps)
            if new != progress:
                await self._store.change([Put(RECEIVED + site.encode(), _encode(new))])
            if (greet.run, greet.rules) != self._runs.get(site):
                self._runs[site] = greet.run, greet.rules
                self._on_peer_changed(site)
                self.unapplied.pop(site, None)  # the site's next comparison sends them again
            given_up = tuple(sorted(self._rules.evicted))
            digest, shared = self._rules.digest, self._rules.summaries()
            return HandshakeResponse(
                self._keeper.origin,
                streams,
                progress.runs,
                digest,
                given_up,
                LEVEL,
                shared,
                self._keeper.retired.digest(),
                self._keeper.run,
                self._forgotten.times(),
            )

    async def handle_changes(self, site: str, changed: Changed) -> Received:
        """Handle a `Changed` request. Accepted changes are in the store when this returns."""
        self._check_origin(site, changed.origin)
        await self.ready.wait()
        units = decode_units(changed)
        if changed.forgotten_ms:  # a key that it has written anew must not merge with a backup
            await self._forgotten.is_checked[site].wait()
        for _ in range(TRIES_MAX):
            async with self._keeper.lock:
                progress = self.progress_of(site)
                is_known = changed.to == self._keeper.origin and progress.origin == changed.origin
                # The sender omits keys that an earlier agent acknowledged, and a restore may have lost them.
                is_greeted = changed.run == self.run_id_of(site) == next(reversed(progress.runs), None)
                is_greeted &= changed.to_run == self._keeper.run
                if not (is_known and is_greeted and changed.rules == self._rules.digest):
                    return Received(ApplyResult.STRANGER)
                position = progress.streams.get(changed.stream)
                if changed.after is not None and changed.after != position:
                    if position is not None and changed.after > position:
                        self._record_anomaly(
                            f"{site} sent changes after a gap: the missing changes are being requested"
                        )
                    # otherwise a response was lost
                    elif position is not None and (changed.upto or 0) < position:
                        self._record_anomaly(f"{site} is resending old changes")
                    return Received(ApplyResult.ELSEWHERE, position)
                if needed := self.merger.keys_needing_content(units):
                    return Received(ApplyResult.WANTED, position, needed)
                if (received := await self._apply(site, changed, progress, units)) is not None:
                    return received
        raise GatewayError(
            "cannot apply the changes: the same keys are constantly being written at this site"
        )

    async def compare(self, site: str, compare: Compare) -> CompareResponse:
        """Handle a `Compare` request. All requests of one comparison use the same snapshot."""
        await self.ready.wait()
        sums = self._hashes.get(site)
        if sums is None or compare.is_first:
            sums = VersionHashes()
            await sums.add(
                [
                    (key, entry.record.version)
                    for key, entry in self._keeper.table.items()
                    if (rule := self._rules.replicated_rule(key)) and site in rule.at
                ]
            )
            self._hashes[site] = sums
        return sums.respond(compare)

    async def _apply(
        self, site: str, changed: Changed, progress: ReceivedProgress, units: Sequence[Unit]
    ) -> Received | None:
        """Apply units and return the response, or None if a local write interfered; some units may then be
        applied.
        """
        pending, rejected = list[Sequence[Pending]](), dict[bytes, str]()
        for unit in units:
            changes, reasons = self.merger.merge(site, changed, unit)
            pending.append(changes)
            rejected |= reasons
        superseded = self.merger.superseded_keys(units, pending, rejected)
        parts = list(pack_batches(pending)) or [[]]
        for part in parts:
            is_whole = not (rejected or superseded)
            also = (
                self._progress_operations(site, changed, progress, is_whole=is_whole)
                if part is parts[-1]
                else []
            )
            try:
                if (part or also) and not await self._keeper.commit(part, also):
                    return None
                self._keeper.add_to_table(part)
            except (NoAnswer, NotAgentError):
                raise
            except GatewayError:
                if not part:
                    raise
                if not await self._apply_singly(part, units, rejected):
                    return None
                if also:
                    await self._store.change(
                        self._progress_operations(site, changed, progress, is_whole=is_whole and not rejected)
                    )
        self._record_unapplied(site, units, rejected)
        position = progress.streams.get(changed.stream)
        conflicting = self.merger.conflicting_keys(units)
        if rejected or superseded:
            return Received(
                ApplyResult.PARTLY,
                position,
                rejected=rejected,
                superseded=superseded,
                conflicting=conflicting,
            )
        return Received(
            ApplyResult.YES, position if changed.upto is None else changed.upto, conflicting=conflicting
        )

    async def _apply_singly(
        self, part: Sequence[Pending], units: Iterable[Unit], rejected: dict[bytes, str]
    ) -> bool:
        """Apply the units of a rejected transaction one by one, adding those that fail to `rejected`."""
        by_key = {pending.key: pending for pending in part}
        for unit in units:
            pending = [by_key[sent.key] for sent in unit if sent.key in by_key]
            try:
                if pending and not await self._keeper.commit(pending):
                    return False
                self._keeper.add_to_table(pending)
            except (NoAnswer, NotAgentError):
                raise
            except GatewayError as error:
                rejected |= dict.fromkeys([sent.key for sent in unit], f"the store rejected it: {error}")
        return True

    def _progress_operations(
        self, site: str, changed: Changed, progress: ReceivedProgress, *, is_whole: bool
    ) -> list[Put]:
        """Return the operation that stores the run's position and, if all keys are acknowledged, the
        stream's.
        """
        streams, gaps, received = progress.streams, progress.gaps, progress.runs[changed.run]
        if changed.upto is None and changed.newest <= received:
            return []
        if changed.upto is not None and is_whole:
            streams = {**streams, changed.stream: changed.upto}
            gaps = tuple([number for number in gaps if number != changed.stream])
            if changed.has_gaps:
                gaps += (changed.stream,)
        runs = {**progress.runs, changed.run: max(changed.upto or 0, changed.newest, received)}
        return [
            Put(
                RECEIVED + site.encode(),
                _encode(msgspec.structs.replace(progress, streams=streams, runs=runs, gaps=gaps)),
            )
        ]

    def _record_unapplied(self, site: str, units: Iterable[Unit], rejected: dict[bytes, str]) -> None:
        if rejected and site not in self.unapplied:
            self.unapplied[site] = StuckKeys(site, clock=self._clock, is_incoming=True)
        if (unapplied := self.unapplied.get(site)) is None:
            return
        for sent in [sent for unit in units for sent in unit]:
            if sent.key in rejected:
                unapplied.add(sent.key, rejected[sent.key], size=sent.content.size if sent.content else 0)
            else:
                unapplied.discard(sent.key)
