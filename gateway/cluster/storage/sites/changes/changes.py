"""The site agent's component that replicates the changes made at any site to the others."""

from __future__ import annotations

import asyncio
import logging
import secrets
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Final

from gateway.cluster.storage.objects.needs import ChunkNeeds
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgentError
from gateway.cluster.storage.sites.changes import conflicts
from gateway.cluster.storage.sites.changes.chunks import ChunkExchange, ChunkStore, Keep, Lacks
from gateway.cluster.storage.sites.changes.comparison import Compare
from gateway.cluster.storage.sites.changes.conflicts import Conflicts, PreferYours
from gateway.cluster.storage.sites.changes.copies import LocalCopies
from gateway.cluster.storage.sites.changes.files import FileStore, KeepFilePiece
from gateway.cluster.storage.sites.changes.forgotten import AskVersions, ForgottenDeletions
from gateway.cluster.storage.sites.changes.messages import Changed, Greet
from gateway.cluster.storage.sites.changes.receiver import Receiver
from gateway.cluster.storage.sites.changes.recorder import ChangeRecorder
from gateway.cluster.storage.sites.changes.retirement import AskRetiredSeen, Retirement
from gateway.cluster.storage.sites.changes.rules import KeyRules, Rule
from gateway.cluster.storage.sites.changes.sending.copy_source import CopySource, Fetch, Holds
from gateway.cluster.storage.sites.changes.sending.sender import SiteSender
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.changes.stuck import warnings_of
from gateway.cluster.storage.sites.changes.table import ChangeEntry, stream_of
from gateway.cluster.storage.sites.changes.upkeep import REMOVALS_KEPT, Upkeep, acknowledged_positions
from gateway.cluster.storage.sites.changes.versioning.retired import ShareRetired
from gateway.cluster.storage.sites.ports import (
    AgentResponse,
    Backlog,
    Handler,
    SendPolicy,
    SiteLines,
    SiteRequest,
)
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

RETRY_DELAY_S: Final = 1.0


class Changes:
    """The agent `Part` that assembles and runs the change stream."""

    def __init__(
        self,
        store: AgentStore,
        lines: SiteLines,
        rules: Sequence[Rule],
        *,
        clock: Clock,
        chunks: ChunkStore | None = None,
        needs: ChunkNeeds | None = None,
        files: FileStore | None = None,
        send_policy: SendPolicy | None = None,
        run: str = "",
        removals_kept: int = REMOVALS_KEPT,
    ) -> None:
        """Create the part.

        `chunks` stores the chunks of objects, and `files` the content of files. `run` is an ID that no
        earlier agent of this site has used. `removals_kept` is the number of deletion records that are
        retained after all sites have received them.
        """
        self._store: Final = store
        self._lines: Final = lines
        self._rules: Final = KeyRules(rules, lines.local_site)
        self._clock: Final = clock
        self._send_policy: Final = send_policy
        self._keeper: Final = ChangeRecorder(
            store,
            self._rules,
            own=lines.local_site,
            run=run or secrets.token_hex(4),
            clock=clock,
            is_known=self._is_known_everywhere,
        )
        self._forgotten: Final = ForgottenDeletions(lines, self._keeper)
        self._receiver: Final = Receiver(
            store,
            lines,
            self._keeper,
            self._rules,
            clock=clock,
            forgotten=self._forgotten,
            on_peer_changed=self._restart_handshake,
        )
        self._senders: Final[dict[str, SiteSender]] = {}
        self._chunks: Final = None if chunks is None else ChunkExchange(chunks, lines, files, needs)
        self.stream: Final = ChangeStream(
            self._keeper, self._receiver, self._rules, self._senders, chunks=self._chunks
        )
        self._conflicts: Final = Conflicts(
            self._keeper, lines, send_now=self.stream.send_now, stream=self.stream
        )
        self._upkeep: Final = Upkeep(
            store,
            self._keeper,
            self._rules,
            self._senders,
            clock=clock,
            chunks=self._chunks,
            forgotten=self._forgotten,
            progress_of=self._receiver.progress_of,
            removals_kept=removals_kept,
        )
        self._retirement: Final = Retirement(lines, self._keeper, self._rules, self._senders)
        self._copies: Final = LocalCopies(store, lines, self._keeper, self._rules, self._senders)
        self._source: Final = CopySource(
            store, self._keeper, self._rules, chunks=self._chunks, ready=self._receiver.ready
        )

    @property
    def handlers(self) -> Mapping[type[SiteRequest], Handler]:
        """The handlers for requests from other sites."""
        content: dict[type[SiteRequest], Handler] = {}
        if self._chunks is not None:
            content = {
                Lacks: self._chunks.handle_lacks,
                Keep: self._chunks.handle_keep,
                KeepFilePiece: self._chunks.files.handle_piece,
            }
        return {
            **content,
            Greet: self._receiver.handle_handshake,
            Changed: self._receiver.handle_changes,
            Compare: self._receiver.compare,
            PreferYours: self._conflicts.handle_prefer_yours,
            ShareRetired: self._keeper.retired.handle_share,
            AskRetiredSeen: self._retirement.handle_ask,
            AskVersions: self._forgotten.handle_ask,
            Holds: self._source.holds,
            Fetch: self._source.fetch,
        }

    @property
    def operator_handlers(self) -> Mapping[str, Callable[[str, bytes, str], Awaitable[AgentResponse]]]:
        """The handlers for operator requests, by path."""
        return {
            "conflicts": lambda method, body, _user: conflicts.handle_request(self._conflicts, method, body),
        }

    def warnings(self) -> Collection[str]:
        """Return warnings about failing streams, paused rules, stuck keys and conflicts."""
        warnings = [
            f"{site}: {sender.last_error}" for site, sender in self._senders.items() if sender.last_error
        ]
        warnings += [
            f"cannot determine whether a change here or at {site} is newer: {reason}"
            for site, reason in self._receiver.merger.clock_problems.items()
        ]
        warnings += [text for sender in self._senders.values() for text in sender.peer.paused.values()]
        warnings += warnings_of(self.stream.stuck())
        warnings += [*self._receiver.anomalies(), *self._copies.warnings.values()]
        if count := len({*self._keeper.table.conflicts, *self._keeper.table.lost_fields}):
            keys = "a key that" if count == 1 else f"{count} keys that"
            warnings.append(f"{keys} several sites changed: see `gateway cluster conflicts`")
        return warnings

    def _is_known_everywhere(self, entry: ChangeEntry) -> bool:
        return all(
            entry.record.place <= sender.position(stream_of(entry.record))
            for sender in self._senders.values()
        )

    def backlogs(self) -> Sequence[Backlog]:
        """Return the changes that each other site lacks, by rule."""
        return self.stream.backlogs()

    def _restart_handshake(self, site: str) -> None:
        if site in self._senders:
            self._senders[site].restart_handshake()

    async def run(self) -> None:
        """Load the records, then replicate changes until cancelled."""
        try:
            await self._run()
        finally:
            self._store.copy.holds.pop(self._keeper, None)

    async def _run(self) -> None:
        while True:
            try:
                await self._keeper.load()
                break
            except NotAgentError:
                raise
            except GatewayError as error:
                _log.info("cannot load this site's change records, will retry", extra={"reason": str(error)})
                await asyncio.sleep(RETRY_DELAY_S)
        for site in sorted(self._rules.partners() & set(self._lines.others)):
            self._senders[site] = SiteSender(
                site,
                self._lines,
                self._keeper,
                self._rules,
                clock=self._clock,
                send_policy=self._send_policy,
                chunks=self._chunks,
                forgotten=self._forgotten,
                streams=acknowledged_positions(self._store, site),
            )
        self._receiver.ready.set()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._keeper.follow())
            tasks.create_task(self._upkeep.run())
            tasks.create_task(self._retirement.run())
            tasks.create_task(self._copies.run())
            for sender in self._senders.values():
                tasks.create_task(sender.run())
                tasks.create_task(sender.unsent.run(sender.unsent_entries))
