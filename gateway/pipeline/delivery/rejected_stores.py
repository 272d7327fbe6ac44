"""The stores of rejected messages for all uplinks."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Collection
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from gateway.core.clock import Clock
from gateway.core.point import Priority
from gateway.core.tasks import Launch, RunInThread
from gateway.disk.filesystem import FileSystem
from gateway.pipeline.delivery.assignment import Assignment
from gateway.pipeline.delivery.deliveries import Deliveries, Delivery
from gateway.pipeline.delivery.rejected import RejectedMessages
from gateway.pipeline.delivery.rejected_changes import RejectedBuffer
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.outboxes.outbox_entry import EntrySource
from gateway.pipeline.journal.cursor import OverflowPolicy
from gateway.pipeline.plan.subscriptions import is_keep_configured

if TYPE_CHECKING:
    from gateway.pipeline.delivery.rejected_requests import RejectedRequestHandler

_log = logging.getLogger("gateway.uplink")

DIRECTORY: Final = "refused"
SUFFIX: Final = ".db"
_FILE: Final = re.compile(r"[^.].*\.(db|damaged\d*)")


class RejectedStores:
    """One store for each uplink, and an orphaned one for each file of an uplink that is not configured."""

    def __init__(
        self,
        *,
        clock: Clock,
        hub: Hub,
        deliveries: Deliveries,
        filesystem: FileSystem,
        state: Path,
        launch: Launch,
        run_in_thread: RunInThread,
        is_on_probation: Callable[[], bool],
    ) -> None:
        self.by_uplink: Final[dict[str, RejectedMessages]] = {}
        self.kinds: Final[dict[str, str]] = {}  # kind of each uplink, for `resend --via`
        self._is_on_probation: Final = is_on_probation
        self._clock: Final = clock
        self._hub: Final = hub
        self._deliveries: Final = deliveries
        self._filesystem: Final = filesystem
        self._state: Final = state
        self._launch: Final = launch
        self._run_in_thread: Final = run_in_thread
        self._requests: RejectedRequestHandler | None = None

    async def set_uplinks(self, names: Collection[str], assignment: Assignment | None = None) -> None:
        """Open the stores of new uplinks. Those of other uplinks stay only if they hold something.

        Each file is named after its uplink's key in `assignment`.
        """
        assignment = assignment or Assignment()
        stores = {assignment.name(store.path.stem): store for store in self.by_uplink.values()}
        self.by_uplink.clear()
        self.by_uplink.update(stores)
        for name, store in stores.items():
            store.rename(name)
        on_disk = {Path(file).stem for file in self._list_files() if _FILE.fullmatch(file)}
        for key in [*(assignment.keys.get(name, name) for name in names), *sorted(on_disk)]:
            if (name := assignment.name(key)) in self.by_uplink:
                continue
            store = self.by_uplink[name] = RejectedMessages(
                name,
                self._state / DIRECTORY / f"{key}{SUFFIX}",
                clock=self._clock,
                launch=self._launch,
                run_in_thread=self._run_in_thread,
                republish=partial(self._republish, key),
                is_on_probation=self._is_on_probation,
                counts=lambda buffer: self._deliveries.ledger.counts(_stream_of(buffer)),
            )
            store.is_orphaned = name not in names
            if key in on_disk:
                self.attach(name, lambda: None)
                await store.sync()
        for name, store in list(self.by_uplink.items()):
            if store.is_orphaned and name in names:
                self.attach(name, lambda: None)  # its own limits apply before anything is dropped
            store.is_orphaned = name not in names
            if not store.is_orphaned:
                continue
            if store.topics or store.error or store.contents.damaged:
                _log.warning(
                    "stored rejected messages belong to an uplink that is not configured",
                    extra={"uplink": name},
                )
            else:
                await self.by_uplink.pop(name).close()
        for name in self.kinds.keys() - self.by_uplink.keys():
            del self.kinds[name]

    def attach(self, uplink: str, wake: Callable[[], None]) -> None:
        """Connect a store to its uplink and to the buffers of the current rules."""
        buffers: dict[EntrySource, RejectedBuffer] = {
            delivery.outbox: RejectedBuffer(
                _buffer_name(delivery),
                delivery.cursor.max_bytes,
                delivery.cursor.keep_ns,
                is_blocking=delivery.cursor.full is OverflowPolicy.BLOCK,
                is_keep_configured=is_keep_configured(delivery.kept.buffer, delivery.lane),
            )
            for delivery in self._deliveries.for_consumer(uplink)
        }
        self.by_uplink[uplink].attach(wake, buffers)

    def requests(self) -> RejectedRequestHandler:
        """Return the handler of operators' requests."""
        if self._requests is None:
            from gateway.pipeline.delivery.rejected_requests import RejectedRequestHandler  # rarely needed

            self._requests = RejectedRequestHandler(
                self.by_uplink,
                kinds=self.kinds,
                listeners=self._deliveries.listeners,
                clock=self._clock,
                filesystem=self._filesystem,
                state=self._state,
                launch=self._launch,
                run_in_thread=self._run_in_thread,
            )
        return self._requests

    def _list_files(self) -> list[str]:
        try:
            return self._filesystem.listdir(self._state / DIRECTORY)
        except FileNotFoundError:
            return []
        except OSError as error:
            _log.error("cannot read the stored rejected messages", extra={"reason": str(error)})
            return []

    def _republish(self, key: str, buffer: str) -> bool:
        if self._hub.is_blocked():
            return False
        uplink = self._deliveries.consumers.assignment.name(key)
        for delivery in self._deliveries.for_consumer(uplink):
            if _buffer_name(delivery) == buffer and delivery.kept.rule is not None:
                self._hub.resend(delivery.stream)
        return True


def _buffer_name(delivery: Delivery) -> str:
    return f"{delivery.lane.name.lower()} {delivery.kept.name}"


def _stream_of(buffer: str) -> str:
    """Reverse `_buffer_name`. The buffer of a record that was not taken from an outbox has no lane."""
    lane, _, stream = buffer.partition(" ")
    return stream if stream and lane.upper() in Priority.__members__ else buffer
