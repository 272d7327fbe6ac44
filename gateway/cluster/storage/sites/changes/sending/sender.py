"""Send changes to one other site.

Each priority class is sent in order, from the position that the site has.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final

import msgspec

from gateway.cluster.replication.auto_tune import Transfer
from gateway.cluster.storage import conflicting_values
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.sites.agent_store import NotAgentError
from gateway.cluster.storage.sites.changes import identity
from gateway.cluster.storage.sites.changes.chunks import ChunkExchange
from gateway.cluster.storage.sites.changes.comparison import differences
from gateway.cluster.storage.sites.changes.forgotten import ForgottenDeletions, newest_purged
from gateway.cluster.storage.sites.changes.ledger import Stream
from gateway.cluster.storage.sites.changes.messages import (
    BATCH_BYTES,
    ApplyResult,
    Changed,
    Greet,
    HandshakeResponse,
    Received,
    compress_units,
    encode_units,
)
from gateway.cluster.storage.sites.changes.peer import Peer
from gateway.cluster.storage.sites.changes.recorder import ChangeRecorder
from gateway.cluster.storage.sites.changes.records import has_content, site_of
from gateway.cluster.storage.sites.changes.rules import KeyRules
from gateway.cluster.storage.sites.changes.sending.batches import IDLE_UPDATE_S, RETRIES, Batch, BatchSelector
from gateway.cluster.storage.sites.changes.table import STREAMS, ChangeEntry, stream_of
from gateway.cluster.storage.sites.ports import (
    SendPolicy,
    SiteLines,
    SiteRejectedError,
    SiteUnreachableError,
    Urgency,
)
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

REQUEST_TIMEOUT_S: Final = 30.0
RETRY_DELAY_S: Final = 2.0  # delay before retrying a site that did not respond
HANDSHAKE_DELAY_S: Final = 0.1  # delay before the handshake with a site that has just sent its own
SLOWEST_BYTES_PER_S: Final = 4000  # a large message gets the time that it needs at this speed


class HandshakeRequiredError(GatewayError):
    """One of the sites has a new agent or a different store, so the handshake must be repeated."""


class SiteSender(BatchSelector):
    """The sending end of the change streams to one site. Start it with `run`."""

    def __init__(
        self,
        site: str,
        lines: SiteLines,
        record_keeper: ChangeRecorder,
        rules: KeyRules,
        *,
        clock: Clock,
        send_policy: SendPolicy | None,
        chunks: ChunkExchange | None,
        forgotten: ForgottenDeletions,
        streams: Mapping[int, int],
    ) -> None:
        """Create the sender. `streams` has the last persisted position of each stream at the site."""
        super().__init__(site, record_keeper, rules, clock=clock, send_policy=send_policy, streams=streams)
        self._lines: Final = lines
        self._keeper: Final = record_keeper
        self._rules: Final = rules
        self._clock: Final = clock
        self._chunks: Final = chunks
        self._forgotten: Final = forgotten
        self.handshake = HandshakeResponse("", {}, {})
        self._peer_changed: Final = asyncio.Event()
        self.last_error = ""

    async def run(self) -> None:
        """Send changes until cancelled, repeating the handshake after each failure."""
        while True:
            try:
                # Python 3.11 loses timeouts in a task whose task group was aborted, so each session gets its
                # own task.
                await asyncio.create_task(self._run_session(), name=f"changes for {self.site}")
            except* (SiteUnreachableError, HandshakeRequiredError, NoAnswer):
                pass
            except* NotAgentError:
                raise
            except* GatewayError as rejections:  # by the other site, or by this site's store
                self.last_error = str(rejections.exceptions[0])
            await asyncio.sleep(HANDSHAKE_DELAY_S if self._peer_changed.is_set() else RETRY_DELAY_S)

    async def _run_session(self) -> None:
        """Run one session, until the connection fails or either site has a new agent."""
        await self._shake_hands()
        self.unsent.retain(self.unsent_entries())
        self.last_error = ""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._wait_for_peer_change())
            tasks.create_task(self._retry())
            tasks.create_task(self._return_conflicting_content())
            for stream in STREAMS:
                tasks.create_task(self._send(stream))

    async def _return_conflicting_content(self) -> None:
        """Send the site the chunks and files of its own conflicting values, if it has lost them."""
        for key in sorted(self._table.conflicts):
            entry = self._table.get(key)
            if self._chunks is None or entry is None or not self.rule_for(key):
                continue
            contents = [
                content
                for change in entry.record.version.changes
                if site_of(change.site) == self.site
                and (content := conflicting_values.read(self._keeper.store.copy, key, change))
            ]
            count = partial(self.pace.sent_chunk, key)
            try:
                await self._chunks.send_missing(self.site, contents, Urgency.NORMAL, count=count)
            except SiteUnreachableError:
                raise
            except GatewayError as error:
                _log.warning("cannot return the content of a conflict", extra={"reason": str(error)})

    def restart_handshake(self) -> None:
        """Repeat the handshake, because the other site has a new agent and possibly an older store."""
        self.is_compared = False
        self._peer_changed.set()

    def force_comparison(self) -> None:
        """Force a comparison of all streams, regardless of the other site's stored positions."""
        for stream in self._streams.values():
            stream.must_compare = True
        self.restart_handshake()

    async def _wait_for_peer_change(self) -> None:
        await self._peer_changed.wait()
        raise HandshakeRequiredError(f"{self.site} has a new agent")

    async def _shake_hands(self) -> None:
        self._peer_changed.clear()
        self.is_compared = False
        greet = Greet(self._keeper.origin, self._keeper.run, self._rules.digest)
        handshake: HandshakeResponse = await self._lines.request(self.site, greet, within_s=REQUEST_TIMEOUT_S)
        if identity.has_lost_changes(self._keeper.identity, handshake.runs):
            await self._keeper.record_restore(max(handshake.runs.values()))
            _log.warning("this site was restored from a backup", extra={"origin": self._keeper.origin})
            raise HandshakeRequiredError("this site was restored from a backup")
        if handshake.retired != self._keeper.retired.digest():
            await self._keeper.retired.exchange(self._lines, self.site)
        peer = Peer(self.site, self._rules, handshake)
        await self._forgotten.check(self.site, handshake.forgotten, partial(self._shared_entries, peer))
        if not handshake.runs and len(self._table):  # an empty site would pass deleted keys on as its own
            await self._forgotten.wait_for_checks(self._rules.partners())
        # A change gets its position before it is in the table. Taking the lock waits until it can be
        # compared.
        async with self._keeper.lock:
            newest = self._table.position
        if handshake.origin != self._origin:
            self._conflicting.clear()
        self._origin, self.handshake, self.peer = handshake.origin, handshake, peer
        self._ahead.clear()
        self._content_requested.clear()
        self._recent.clear()
        self.stuck.retry_now(self.stuck)
        for number, stream in self._streams.items():
            stream.missing.clear()
            stream.confirmed = None if stream.must_compare else handshake.streams.get(number)
            stream.is_unsure = stream.confirmed is None
            stream.place = newest if stream.confirmed is None else stream.confirmed
        if any(stream.is_unsure for stream in self._streams.values()):
            await self._compare()
        self.is_compared = not self._peer_changed.is_set()
        self._table.notify_progress()

    def _shared_entries(self, peer: Peer) -> dict[bytes, ChangeEntry]:
        return {
            key: entry
            for key, entry in self._table.items()
            if (rule := peer.rule_for(key)) and not rule.is_local_only(entry.content)
        }

    async def _compare(self) -> None:
        """Find the keys, chunks and files that are missing in streams that start over."""
        shared = self._shared_entries(self.peer)
        versions = [(key, entry.record.version) for key, entry in shared.items()]
        differing = await differences(self._lines, self.site, versions)
        if self._chunks is not None:
            same = {key: entry.content for key, entry in shared.items() if key not in differing}
            without_content = await self._chunks.without_content(self.site, same)
            differing |= dict.fromkeys(without_content, True)
        for key, is_there in differing.items():
            entry = self._table.get(key)
            if entry is not None and (stream := self._streams[stream_of(entry.record)]).is_unsure:
                stream.missing[key] = is_there

    async def _send(self, number: int) -> None:
        while True:
            batch = self._next(number)
            if batch.entries or batch.upto is not None:
                await self._exchange(number, batch)
            else:
                await self._table.wait(batch.wait_s or IDLE_UPDATE_S)

    async def _retry(self) -> None:
        """Resend stuck keys. A retry may be slow, so no stream waits for it."""
        while True:
            await self.stuck.wait()
            self._drop_resolved()
            batch, _ = self._select(self._entries(self.stuck.due()), RETRIES)
            if batch.entries:
                await self._exchange(0, batch)
            else:
                await asyncio.sleep(RETRY_DELAY_S)  # a policy holds them back

    async def _exchange(self, number: int, batch: Batch) -> None:
        """Send one message, preceded by the content that it needs, and process the response."""
        sent, (changed, transfer) = batch.entries, self._encode(number, batch)
        self.unsent.record_sending(sent)
        stream, (_, urgency, _) = self._streams[number], self.pace.batch(sent)
        try:
            if await self._send_content(sent, urgency):
                return
            if self.stuck and changed.upto is not None:
                await self._gaps.update(self._has_gaps)
            started_ns = self._clock.monotonic_ns()
            response = await self._request(changed, urgency)
        except (NotAgentError, SiteRejectedError):
            raise
        except GatewayError as error:
            _log.debug("cannot send changes, will retry", extra={"site": self.site, "reason": str(error)})
            await asyncio.sleep(RETRY_DELAY_S)
            return
        if changed.upto is not None:
            stream.last_update_s = asyncio.get_running_loop().time()
        if self._is_accepted(stream, changed, response):
            duration_s = (self._clock.monotonic_ns() - started_ns) / NS_PER_S
            transfer = msgspec.structs.replace(transfer, duration_s=duration_s)
            self.pace.sent(self._record_response(sent, response), transfer)
        elif response.taken is ApplyResult.ELSEWHERE:  # the response to an earlier message was lost
            self.unsent.retain(self.unsent_entries())

    async def _request(self, changed: Changed, urgency: Urgency) -> Received:
        within_s = max(REQUEST_TIMEOUT_S, len(changed.units) / SLOWEST_BYTES_PER_S)
        response: Received = await self._lines.request(self.site, changed, urgency=urgency, within_s=within_s)
        return response

    async def send_requested(self, keys: Sequence[bytes]) -> None:
        """Send keys for which a reader waits, even if their copy is paused. Raises `GatewayError`."""
        if not self.is_compared:
            raise GatewayError("the sites are still being compared")
        while units := self._units_of(keys):
            if wait_ms := max(map(self.pace.quiet_wait_ms, units)):
                await asyncio.sleep(wait_ms / 1000)
                continue
            for unit in units:
                self.pace.count_content(unit)
            if sum(map(self.pace.budget_share, units)) > 1:
                raise GatewayError("the transfer costs more than the remaining budget of the line")
            await self._send_units(units, keys)
            keys = [key for key in keys if not any(key in unit for unit in units)]

    async def send_now(self, key: bytes) -> None:
        """Send a key and the keys that belong with it now, bypassing the policies. Raises `GatewayError`."""
        if units := self._units_of([key]):
            await self._send_units(units, [key])

    async def _send_units(
        self, units: Sequence[Mapping[bytes, ChangeEntry]], required: Sequence[bytes]
    ) -> None:
        """Send units outside their streams. Raise `GatewayError` if a `required` key is rejected."""
        sent = {key: entry for unit in units for key, entry in unit.items()}
        number = stream_of(next(iter(sent.values())).record)
        self.unsent.record_sending(sent)
        self._content_requested.update(sent)
        batch = Batch(
            [tuple([self._sent_key(*pair, number) for pair in unit.items()]) for unit in units], sent
        )
        (changed, _), (_, urgency, _) = self._encode(number, batch), self.pace.batch(sent)
        if reason := await self._send_content(sent, urgency):
            raise GatewayError(reason)
        response = await self._request(changed, urgency)
        if response.taken not in {ApplyResult.YES, ApplyResult.PARTLY}:
            raise GatewayError(f"{self.site} has a new agent: it will receive the change later")
        self.pace.sent(self._record_response(sent, response))
        for key in required:
            if key in response.rejected:
                raise GatewayError(f"{self.site} cannot apply the change: {response.rejected[key]}")

    async def _send_content(self, sent: Mapping[bytes, ChangeEntry], urgency: Urgency) -> str:
        """Transfer the content of objects and files ahead of their keys.

        Return why one is stuck, or an empty string.
        """
        for key, entry in sent.items():
            if self._chunks is None or not has_content(entry.content):
                continue
            try:
                count = partial(self.pace.sent_chunk, key)
                await self._chunks.send_missing(self.site, [entry.content], urgency, count=count)
            except SiteUnreachableError:
                raise
            except GatewayError as error:
                self._mark_stuck(key, entry, reason := f"its content cannot be transferred: {error}")
                for other, sibling in self._table.grouped_keys(key, entry, self.lacks).items():
                    if other != key:
                        self.stuck.add_dependent(other, key, position=sibling.record.place)
                return reason
        return ""

    def _is_accepted(self, stream: Stream, changed: Changed, response: Received) -> bool:
        """Update the stream from a response, and return whether the site accepted the changes.

        Raises `HandshakeRequiredError`.
        """
        if response.taken is ApplyResult.STRANGER:
            raise HandshakeRequiredError(f"{self.site} has a new agent")
        if response.taken is ApplyResult.WANTED:
            self._content_requested.update(response.wanted)
            return False
        if response.taken is ApplyResult.PARTLY:
            return True
        if changed.upto is not None:
            if response.place is None:
                raise HandshakeRequiredError(f"{self.site} has lost the stream position")
            stream.place = stream.confirmed = response.place
            stream.is_unsure = False
            stream.must_compare &= self._peer_changed.is_set()
        if response.taken is ApplyResult.ELSEWHERE:
            self._ahead.clear()  # its store may be from a backup
        return response.taken is ApplyResult.YES

    def _encode(self, number: int, batch: Batch) -> tuple[Changed, Transfer]:
        """Return the message for a batch, and its measurements except for the duration."""
        raw = data = encode_units(batch.units, is_compressed=False) if batch.units else b""
        compression_s = None
        if raw and len(raw) >= self.pace.batch(batch.entries)[2]:
            started_ns = self._clock.monotonic_ns()
            data = compress_units(raw)
            compression_s = (self._clock.monotonic_ns() - started_ns) / NS_PER_S
        transfer = Transfer(
            changed_ms=[self.unsent.age(*pair).since_ms for pair in batch.entries.items()],
            size=len(raw),
            sent_bytes=len(data),
            size_max=BATCH_BYTES,
            compression_s=compression_s,
            duration_s=0.0,
        )
        changed = Changed(
            self._keeper.origin,
            self._keeper.run,
            self._origin,
            number,
            batch.after,
            batch.upto,
            data,
            is_compressed=compression_s is not None,
            rules=self.handshake.rules,
            to_run=self.handshake.run,
            has_gaps=bool(self.stuck),
            forgotten_ms=newest_purged(self._forgotten.times(), batch.entries),
            newest=max([entry.record.place for entry in batch.entries.values()], default=0),
        )
        return changed, transfer
