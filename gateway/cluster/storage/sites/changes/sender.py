"""Send changes to one other site.

Each priority class is sent in order, from the position that the site has.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Mapping
from functools import partial
from itertools import chain
from typing import Final

from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.sites.agent_store import NotAgentError
from gateway.cluster.storage.sites.changes import identity
from gateway.cluster.storage.sites.changes.chunks import ChunkExchange
from gateway.cluster.storage.sites.changes.comparison import differences
from gateway.cluster.storage.sites.changes.copy_source import Holds
from gateway.cluster.storage.sites.changes.ledger import Ledger, Stream
from gateway.cluster.storage.sites.changes.messages import (
    BATCH_BYTES,
    ApplyResult,
    Changed,
    Greet,
    HandshakeResponse,
    Received,
    SentKey,
    Unit,
    encode_units,
    message_bytes,
    truncate_unit,
)
from gateway.cluster.storage.sites.changes.peer import Peer
from gateway.cluster.storage.sites.changes.recorder import ChangeRecorder
from gateway.cluster.storage.sites.changes.records import has_content
from gateway.cluster.storage.sites.changes.rules import LEVEL, PLAIN, KeyRules
from gateway.cluster.storage.sites.changes.send_schedule import SendScheduler
from gateway.cluster.storage.sites.changes.table import STREAMS, Entry, stream_of
from gateway.cluster.storage.sites.ports import (
    Sending,
    SendPolicy,
    SiteLines,
    SiteRejectedError,
    SiteUnreachableError,
    Urgency,
)
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

REQUEST_TIMEOUT_S: Final = 30.0
RETRY_DELAY_S: Final = 2.0  # delay before retrying a site that did not respond
HANDSHAKE_DELAY_S: Final = 0.1  # delay before the handshake with a site that has just sent its own
_RETRIES: Final = len(STREAMS)  # a pseudo stream number for retries of stuck keys
IDLE_UPDATE_S: Final = 60.0  # an idle stream reports its new position at most this often


class HandshakeRequiredError(GatewayError):
    """One of the sites has a new agent or a different store, so the handshake must be repeated."""


class SiteSender(Ledger):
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
        streams: Mapping[int, int],
    ) -> None:
        """Create the sender. `streams` has the last persisted position of each stream at the site."""
        super().__init__(site, record_keeper, rules, clock=clock, streams=streams)
        self._lines: Final = lines
        self._keeper: Final = record_keeper
        self._rules: Final = rules
        self._clock: Final = clock
        self._chunks: Final = chunks
        self.pace: Final = SendScheduler(
            site, self.lacking, self.rule_for, clock=clock, send_policy=send_policy
        )
        self._handshake = HandshakeResponse("", {}, {})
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
            except* SiteRejectedError as rejections:
                self.last_error = str(rejections.exceptions[0])
            await asyncio.sleep(HANDSHAKE_DELAY_S if self._peer_changed.is_set() else RETRY_DELAY_S)

    async def _run_session(self) -> None:
        """Run one session, until the connection fails or either site has a new agent."""
        await self._shake_hands()
        self.last_error = ""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._wait_for_peer_change())
            tasks.create_task(self._retry())
            for stream in STREAMS:
                tasks.create_task(self._send(stream))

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
        greet = Greet(self._keeper.origin, self._keeper.run, self._rules.digest, LEVEL)
        handshake: HandshakeResponse = await self._lines.request(self.site, greet, within_s=REQUEST_TIMEOUT_S)
        fork = identity.find_fork(self._keeper.identity, handshake.runs)
        if fork is not None:
            await self._keeper.take_new_origin(fork)
            raise HandshakeRequiredError("this site was restored from a backup")
        peer = Peer(self.site, self._rules, handshake)
        if not handshake.level:
            await self._probe(peer)
        # A change gets its position before it is in the table. Taking the lock waits until it can be
        # compared.
        async with self._keeper.lock:
            newest = self._table.position
        self._origin, self._handshake, self.peer = handshake.origin, handshake, peer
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

    async def _probe(self, peer: Peer) -> None:
        """Query which rules a site of level 0 shares, because it also acknowledges the keys
        that it discards.
        """
        for rule in self._rules.all:
            if rule.kind == PLAIN and self._rules.is_shared(rule) and self.site in rule.at:
                try:
                    await self._lines.request(self.site, Holds(rule.match, ()), within_s=REQUEST_TIMEOUT_S)
                except SiteRejectedError:
                    peer.unshared.add(rule.match)

    async def _compare(self) -> None:
        """Find the keys, chunks and files that are missing in streams that start over."""
        shared = {
            key: entry
            for key, entry in self._table.items()
            if (rule := self.rule_for(key)) and not rule.is_local_only(entry.content)
        }
        versions = [(key, entry.record.version) for key, entry in shared.items()]
        differing = await differences(self._lines, self.site, versions)
        if self._chunks is not None:
            same = {key: entry.content for key, entry in shared.items() if key not in differing}
            without_content = await self._chunks.without_content(
                self.site, same, has_files=bool(self.peer.level)
            )
            differing |= dict.fromkeys(without_content, True)
        for key, is_there in differing.items():
            entry = self._table.get(key)
            if entry is not None and (stream := self._streams[stream_of(entry.record)]).is_unsure:
                stream.missing[key] = is_there

    async def _send(self, number: int) -> None:
        stream = self._streams[number]
        while True:
            changed, sent = self._next(number)
            if changed is None:
                await self._table.wait(RETRY_DELAY_S if stream.is_held else IDLE_UPDATE_S)
            else:
                await self._exchange(changed, sent)

    async def _retry(self) -> None:
        """Resend stuck keys. A retry may be slow, so no stream waits for it."""
        while True:
            await self.stuck.wait()
            self._drop_resolved()
            units, selected, _, _ = self._units(self._entries(self.stuck.due()), _RETRIES, 0)
            if selected:
                await self._exchange(self._build_changed_message(0, None, None, units), selected)
            else:
                await asyncio.sleep(RETRY_DELAY_S)  # a policy holds them back

    async def _exchange(self, changed: Changed, sent: Mapping[bytes, Entry]) -> None:
        """Send one message, preceded by the content that it needs, and process the response."""
        stream, (_, urgency, _) = self._streams[changed.stream], self.pace.batch(sent)
        try:
            if await self._send_content(sent, urgency):
                return
            if self.stuck and changed.upto is not None:
                await self._gaps.update(self._has_gaps)
            response: Received = await self._lines.request(
                self.site, changed, urgency=urgency, within_s=REQUEST_TIMEOUT_S
            )
        except (NotAgentError, SiteRejectedError):
            raise
        except GatewayError as error:
            _log.debug("cannot send changes, will retry", extra={"site": self.site, "reason": str(error)})
            await asyncio.sleep(RETRY_DELAY_S)
            return
        if changed.upto is not None:
            stream.told_s = asyncio.get_running_loop().time()
        if self._is_accepted(stream, changed, response):
            self.pace.sent(self._record_response(sent, response))

    async def send_now(self, key: bytes) -> None:
        """Send a key and the keys that belong with it now, bypassing the policies. Raises `GatewayError`."""
        entry = self._table.get(key)
        if entry is None or not self.lacks(key, entry):
            return
        sent = truncate_unit(self._table.grouped_keys(key, entry, self.lacks))
        _, urgency, _ = self.pace.batch(sent)
        if reason := await self._send_content(sent, urgency):
            raise GatewayError(reason)
        self._content_requested.update(sent)
        number = stream_of(entry.record)
        unit = tuple([self._sent_key(*pair, number) for pair in sent.items()])
        changed = self._build_changed_message(number, None, None, [unit])
        response: Received = await self._lines.request(
            self.site, changed, urgency=urgency, within_s=REQUEST_TIMEOUT_S
        )
        if response.taken not in {ApplyResult.YES, ApplyResult.PARTLY}:
            raise GatewayError(f"{self.site} has a new agent: it will receive the change later")
        self._record_response(sent, response)
        if key in response.rejected:
            raise GatewayError(f"{self.site} cannot apply the change: {response.rejected[key]}")

    async def _send_content(self, sent: Mapping[bytes, Entry], urgency: Urgency) -> str:
        """Transfer the content of objects and files ahead of their keys.

        Return why one is stuck, or an empty string.
        """
        for key, entry in sent.items():
            if self._chunks is None or not has_content(entry.content):
                continue
            try:
                count = partial(self.pace.sent_chunk, key)
                await self._chunks.send_missing(
                    self.site, [entry.content], urgency, count=count, has_files=bool(self.peer.level)
                )
            except SiteUnreachableError:
                raise
            except GatewayError as error:
                self._mark_stuck(key, entry, reason := f"its content cannot be transferred: {error}")
                for other, sibling in self._table.grouped_keys(key, entry, self.lacks).items():
                    if other != key:
                        self.stuck.add_dependent(other, key, place=sibling.record.place)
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

    def _next(self, number: int) -> tuple[Changed | None, dict[bytes, Entry]]:
        """Return the next message of a stream and the entries in it.

        The message is None if there is nothing to send.
        """
        stream = self._streams[number]
        if stream.missing:
            newer = self._table.after(number, stream.place)  # missing keys may not be due yet
            units, selected, _, stream.is_held = self._units(
                chain(self._entries(stream.missing), newer), number, stream.place
            )
            if selected:
                return self._build_changed_message(number, None, None, units), selected
            if any(
                key not in self.stuck and self.lacks(key, entry)
                for key, entry in self._entries(stream.missing)
            ):
                return None, {}  # they are not due
            stream.missing.clear()
        entries = self._table.after(number, stream.place)
        units, selected, upto, stream.is_held = self._units(entries, number, stream.place)
        if not selected and stream.confirmed is not None:
            stream.place = upto
            is_update_due = asyncio.get_running_loop().time() - stream.told_s > IDLE_UPDATE_S
            if upto == stream.confirmed or not is_update_due:
                return None, {}
        return self._build_changed_message(number, stream.confirmed, upto, units), selected

    def _build_changed_message(
        self, number: int, after: int | None, upto: int | None, units: list[Unit]
    ) -> Changed:
        _, _, is_compressed = self.pace.batch([sent_key.key for unit in units for sent_key in unit])
        data = encode_units(units, is_compressed=is_compressed) if units else b""
        return Changed(
            self._keeper.origin,
            self._keeper.run,
            self._origin,
            number,
            after,
            upto,
            data,
            is_compressed=is_compressed and bool(units),
            rules=self._handshake.rules,
            level=LEVEL,
        )

    def _units(
        self, entries: Iterable[tuple[bytes, Entry]], number: int, upto: int
    ) -> tuple[list[Unit], dict[bytes, Entry], int, bool]:
        """Select the next units to send.

        Return the units, their entries, the position up to which nothing remains, and whether a key is not
        due yet.
        """
        now_ms = self._clock.wall_ns() // 1_000_000
        units, selected, size = list[Unit](), dict[bytes, Entry](), 0
        count_max = Sending().batch
        is_all = True
        for key, entry in entries:
            if key not in selected and self.lacks(key, entry):
                unit = self._table.grouped_keys(key, entry, self.lacks)
                if size >= BATCH_BYTES or len(selected) >= count_max:
                    break
                if self.stuck and number != _RETRIES and self._joins_stuck(unit):
                    pass
                elif self.pace.is_due(unit, now_ms, is_relayed=number % 2 == 1):
                    unit = truncate_unit({key: entry for key, entry in unit.items() if key not in selected})
                    units.append(tuple([self._sent_key(*pair, number) for pair in unit.items()]))
                    selected |= unit
                    size += sum(message_bytes(*pair) for pair in unit.items())
                    limit = self.pace.batch(unit)[0]
                    count_max = limit if len(units) == 1 else min(count_max, limit)
                else:
                    is_all = False
            if is_all:
                upto = max(upto, entry.record.place)
        return units, selected, upto, not is_all

    def _sent_key(self, key: bytes, entry: Entry, number: int) -> SentKey:
        record = entry.record
        is_there = number != _RETRIES and self._streams[number].missing.get(key, False)
        is_old = number % 2 == 1 or record.is_agreed or is_there
        is_offer = is_old and key not in self._content_requested and entry.content.value is not None
        content = None if is_offer else entry.content
        return SentKey(key, record.version, content, record.urgency, record.sets)
