"""Keeps a backlog for each listener that an uplink has seen, across reloads and restarts."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from gateway.aio.tasks.threads import Worker
from gateway.aio.tasks.waiting import wait_at_most
from gateway.core.batch import Batch
from gateway.core.clock import NS_PER_S
from gateway.core.errors import StorageError
from gateway.core.formatting import format_count
from gateway.core.health.accounting import Account, ReceiverKind, RecordCounts
from gateway.core.point import Priority
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.state_file import StateFile, as_json
from gateway.disk.written_formats import is_on_probation
from gateway.pipeline.delivery.listener_backlog import ListenerBacklog, ListenerState
from gateway.pipeline.flow.outboxes.outbox import Cursor as OutboxCursor
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry, Outbox, Replay
from gateway.pipeline.journal.acknowledged import Range
from gateway.pipeline.journal.cursor import Cursor, OverflowPolicy
from gateway.pipeline.journal.journal import Journal

if TYPE_CHECKING:
    from gateway.pipeline.delivery.assignment import Assignment
    from gateway.pipeline.delivery.deliveries import Delivery
    from gateway.pipeline.flow.hub import Hub

_log = logging.getLogger("gateway.uplink")

# Limit (Sparkplug): Hosts for which one uplink keeps the values that they miss.
# Beyond: Further hosts get only the values that are sent while they are online. This is logged.
LISTENERS_MAX: Final = 16
# Limit (Sparkplug): Age of the values that are kept for a host that was only ever seen offline.
# Beyond: Older values are dropped. The host may be retired, so the loss is listed only when it comes online.
UNSEEN_KEEP_NS: Final = 86_400 * NS_PER_S
# A broker that lost power together with a listener still shows it as online. It has this long to return.
_RETURN_S: Final = 900
_CONFIRM_EVERY_S: Final = 5
_SAVE_S: Final = 5
_ABSENT_S: Final = 30  # a restart that is shorter causes no warning


def _cursor_name(stream: str, listener: str) -> str:
    return f"{stream} (host {listener})"


def _state_key(lane: Priority, cursor: Cursor) -> str:
    return f"{lane.name.lower()} {cursor.name}"


class Listeners:
    """The listeners of all uplinks."""

    def __init__(
        self,
        file: AtomicFile,
        worker: Worker,
        journal: Journal,
        hub: Hub,
        *,
        rename: Callable[[Batch], Batch],
        fail: Callable[[BaseException], None],
    ) -> None:
        """Read the file, and claim the listeners' cursors, which would otherwise count as orphans. Blocks."""
        self.journal: Final = journal
        self._worker: Final = worker
        self._hub: Final = hub
        self._rename: Final = rename
        self._fail: Final = fail
        self._file: Final = StateFile(
            file,
            as_json(dict[str, ListenerState]),
            consequence="a restart may repeat values for Sparkplug hosts",
            empty={},
        )
        self._uplinks: Final[dict[str, UplinkListeners]] = {}  # by key
        self._seconds = 0
        try:
            stored = self._file.load() or {}
        except StorageError as error:
            stored = {}
            _log.error("cannot read the sessions of Sparkplug hosts", extra={"reason": str(error)})
        self._restored = list(self._restore(stored))

    def _restore(self, stored: Mapping[str, ListenerState]) -> Iterator[ListenerBacklog]:
        for lane, name in self.journal.orphans():
            saved = self.journal.saved_cursor(name, lane=lane)
            for stream in () if saved is None else saved.streams:
                listener = name.removeprefix(f"{stream} (host ")[:-1]
                if saved is not None and name == _cursor_name(stream, listener):
                    state = stored.get(_state_key(lane, saved), ListenerState())
                    cursor = self.cursor(stream, listener, lane, limits=saved, is_unseen=state.is_unseen)
                    backlog = ListenerBacklog(self.journal, lane, cursor, listener, state)
                    if state.session is None:
                        backlog.mark_missed()
                    yield backlog

    def cursor(
        self, stream: str, listener: str, lane: Priority, *, limits: Cursor, is_unseen: bool
    ) -> Cursor:
        """Return a listener's cursor for a stream. It never makes the reading pause."""
        cursor = self.journal.cursor(
            _cursor_name(stream, listener),
            lane=lane,
            streams=frozenset({stream}),
            keep_ns=min(limits.keep_ns, UNSEEN_KEEP_NS) if is_unseen else limits.keep_ns,
            max_bytes=limits.max_bytes,
            full=OverflowPolicy.DROP_OLDEST,
        )
        cursor.leader = self.journal.saved_cursor(stream, lane=lane)
        return cursor

    def of(self, key: str) -> UplinkListeners:
        """Return the listeners of the uplink with this key."""
        if key not in self._uplinks:
            self._uplinks[key] = UplinkListeners(self)
        return self._uplinks[key]

    def backlogs(self) -> list[ListenerBacklog]:
        """Return the backlogs of all listeners."""
        return self._restored + [backlog for uplink in self._uplinks.values() for backlog in uplink.backlogs]

    def follow(self, deliveries: Sequence[Delivery], assignment: Assignment) -> None:
        """Apply the rules of a configuration."""
        backlogs, self._restored = self.backlogs(), []
        for uplink in self._uplinks.values():
            uplink.backlogs, uplink.rules = [], []
        for backlog in backlogs:
            self.of(assignment.owner(backlog.stream)).backlogs.append(backlog)
        for delivery in deliveries:
            if delivery.kept.rule is not None:
                self.of(assignment.owner(delivery.stream.name)).rules.append(delivery)
        for key, uplink in self._uplinks.items():
            uplink.name, uplink.is_configured = assignment.name(key), key in assignment.keys.values()
            uplink.follow_rules()

    def each_second(self, now_ns: int, *, is_standby: bool) -> None:
        """Release the records that listeners have. A standby assumes that they get those of its partner."""
        self._seconds += 1
        if not self._seconds % _CONFIRM_EVERY_S and self.journal.failure is None:
            for uplink in self._uplinks.values():
                uplink.confirm(now_ns, is_serving=uplink.is_configured and not is_standby)

    def find(self, uplink: str, listener: str) -> UplinkListeners:
        """Return the listeners of an uplink by its name. Raises `ValueError` unless it has this one."""
        known = {(item.name, name): item for item in self._uplinks.values() for name in item.names()}
        if (uplink, listener) not in known:
            expected = ", ".join(f"{name} of {owner}" for owner, name in known) or "none, as no host was seen"
            raise ValueError(f"the uplink {uplink} knows no host {listener}; expected {expected}")
        return known[uplink, listener]

    def accounts(self, label: Callable[[str], str]) -> Iterator[Account]:
        """Yield an account for each rule and listener to which records are owed. `label` names a stream."""
        owed, resent = Counter[str](), Counter[str]()
        for uplink in self._uplinks.values():
            for backlog in uplink.backlogs:
                name = _cursor_name(label(backlog.stream), backlog.listener)
                owed[name] += uplink.owed(backlog)
                resent[name] += backlog.resent
        for name, waiting in (+owed).items():
            counts = RecordCounts()
            counts.accepted, counts.delivered = resent[name] + waiting, resent[name]
            yield counts.account(ReceiverKind.RULE, name, waiting=waiting)

    def warnings(self) -> Iterator[str]:
        """Describe each absent listener for which records wait."""
        for uplink in self._uplinks.values():
            yield from uplink.warnings()

    def save(self) -> None:
        """Store the sessions in the background."""
        self._file.stage({_state_key(item.lane, item.cursor): item.state for item in self.backlogs()})
        self._worker.run_soon(self._file.flush)

    def open_outbox(
        self, wake: Callable[[], None], backlog: ListenerBacklog, cursor: OutboxCursor, holes: Sequence[Range]
    ) -> Outbox:
        """Return an outbox that reads some ranges of a backlog."""
        outbox = Outbox(
            cursor=cursor,
            open_reader=partial(self.journal.reader, backlog.cursor),
            committed=partial(self.journal.committed, backlog.lane),
            on_commit=partial(self._hub.on_commit, backlog.lane),
            background=self._worker,
            holes=holes,
            end=backlog.missed_upto,
            replay=Replay(),
            wake=wake,
            fail=self._fail,
        )
        outbox.rename = self._rename
        return outbox


class UplinkListeners:
    """The listeners of one uplink. Implements `ListenerQueue`."""

    def __init__(self, owner: Listeners) -> None:
        self.name = ""
        self.is_configured = False
        self.rules: list[Delivery] = []
        self.backlogs: list[ListenerBacklog] = []
        self._owner: Final = owner
        self._open_outbox = partial(owner.open_outbox, lambda: None)
        self._silence_ns = 0
        self._present: dict[str, int] | None = None  # the sessions seen on this connection, if there is one
        self._offline: set[str] = set()  # those that the broker had stored as offline
        self._absent_s: dict[str, int] = {}
        self._doubt_s: dict[str, int] = {}  # how long each present one may still turn out to be gone

    def names(self) -> list[str]:
        """Return the listeners that have a backlog, even an empty one."""
        return sorted({backlog.listener for backlog in self.backlogs})

    def _seen(self) -> set[str]:
        """Return those of `names` that have been online."""
        return {backlog.listener for backlog in self.backlogs if not backlog.is_unseen}

    # The `ListenerQueue` protocol

    def attach(self, wake: Callable[[], None], silence_ns: int) -> None:
        """As `ListenerQueue.attach`."""
        self._open_outbox, self._silence_ns = partial(self._owner.open_outbox, wake), silence_ns
        for backlog in self.backlogs:
            backlog.close()

    def online(self) -> None:
        """As `ListenerQueue.online`."""
        self._present, self._offline = {}, set()

    def offline(self) -> None:
        """As `ListenerQueue.offline`."""
        self._present = None
        for backlog in self.backlogs:
            backlog.requeue_unconfirmed()

    def session_of(self, listener: str) -> int | None:
        """As `ListenerQueue.session_of`."""
        return (self._present or {}).get(listener)

    def announce(self, listener: str, session: int | None, *, is_stored: bool = False) -> None:
        """As `ListenerQueue.announce`."""
        if (present := self._present) is None:
            return
        if session is None:
            present.pop(listener, None)
            self._doubt_s.pop(listener, None)
            if is_stored and len({*self.names(), *self._offline, listener}) <= LISTENERS_MAX:
                self._offline.add(listener)
        elif len({*self._seen(), *present, listener}) <= LISTENERS_MAX:
            present[listener] = session
            self._doubt_s[listener] = _RETURN_S if is_stored else 0
        else:
            extra = {"uplink": self.name, "host": listener, "limit": LISTENERS_MAX}
            _log.warning("too many Sparkplug hosts: no values are kept for this one", extra=extra)
        if any([item.set_session(session) for item in self.backlogs if item.listener == listener]):  # noqa: C419
            self._owner.save()
        self.follow_rules()

    def repeat(self) -> None:
        """As `ListenerQueue.repeat`."""
        for backlog in self.backlogs:
            backlog.mark_missed()
        self._owner.save()

    def take(self) -> DeliveryEntry | None:
        """As `ListenerQueue.take`."""
        for backlog in self.backlogs:
            if backlog.listener in (self._present or ()) and (entry := backlog.take(self._open_outbox)):
                return entry
        return None

    # Called by the owner

    def follow_rules(self) -> None:
        """Give each listener a backlog for each rule that stores all its values."""
        if not (self.backlogs or self._present or self._offline):
            return
        rules = {(item.stream.name, item.lane): item for item in self.rules}
        complete = {
            key: item
            for key, item in rules.items()
            if item.lane is not Priority.SPILLED and item.cursor.full is not OverflowPolicy.THIN
        }
        sessions: dict[str, int | None] = dict.fromkeys(sorted(self._offline))
        sessions |= {item.listener: item.session for item in self.backlogs} | (self._present or {})
        seen = {*self._seen(), *(self._present or ())}
        known = {(item.listener, item.stream, item.lane): item for item in self.backlogs}
        for backlog in known.values():
            backlog.rule_outbox = None
            # A second cursor would prevent thinning.
            if (backlog.stream, backlog.lane) in rules.keys() - complete.keys():
                self._remove(backlog)
        for listener, session in sessions.items():
            for (stream, lane), rule in complete.items():
                existing = known.get((listener, stream, lane))
                # The previous release would report the cursor as a backlog that nobody delivers.
                if existing is None and (is_on_probation() or not rule.cursor.is_configured):
                    continue
                is_unseen = listener not in seen
                cursor = self._owner.cursor(stream, listener, lane, limits=rule.cursor, is_unseen=is_unseen)
                if existing is None:
                    state = ListenerState(session, is_unseen=is_unseen)
                    existing = ListenerBacklog(self._owner.journal, lane, cursor, listener, state)
                    self.backlogs.append(existing)
                    self._owner.save()
                existing.rule_outbox = rule.outbox

    def confirm(self, now_ns: int, *, is_serving: bool) -> None:
        """Release what the listeners have, and remove the empty backlogs of removed rules."""
        present = self._present or {}
        self._doubt_s = {name: max(0, self._doubt_s[name] - _CONFIRM_EVERY_S) for name in present}
        if {*present, *self._offline}.difference(self.names()):
            self.follow_rules()
        configured = {(item.stream.name, item.lane) for item in self.rules if item.cursor.is_configured}
        for backlog in list(self.backlogs):
            if backlog.listener in present or not is_serving:
                doubt_ns = self._doubt_s.get(backlog.listener, 0) * NS_PER_S
                backlog.confirm(now_ns, max(self._silence_ns, doubt_ns))
            elif backlog.session is None:
                backlog.mark_missed()
            elif self._present is not None:  # the broker has no STATE for it
                backlog.cursor.is_spare = False
            if not backlog.cursor.waiting and (backlog.stream, backlog.lane) not in configured:
                self._remove(backlog)
        is_observed = self._present is not None or not self.is_configured
        self._absent_s = {
            name: self._absent_s.get(name, 0) + _CONFIRM_EVERY_S * is_observed
            for name in sorted(self._seen())
            if name not in present and (is_serving or not self.is_configured)
        }

    def owed(self, backlog: ListenerBacklog) -> int:
        """Return the number of records that a listener lacks. The others are kept only in case it fails."""
        if backlog.session is None or (self._present is not None and backlog.listener not in self._present):
            return 0 if backlog.cursor.is_spare else backlog.cursor.waiting
        return backlog.unsent

    async def forget(self, listener: str) -> int:
        """Discard a listener's backlog, and return how many records it was owed. Raises `StorageError`.

        A listener that is present stays known.
        """
        backlogs = [item for item in self.backlogs if item.listener == listener]
        records = sum(map(self._remove, backlogs))
        self._offline.discard(listener)
        self.follow_rules()
        for lane in sorted({item.lane for item in backlogs}, key=lambda lane: lane.name):
            is_saved = asyncio.Event()
            self._owner.journal.save_cursors(lane).on_commit(is_saved.set)
            await wait_at_most(_SAVE_S, is_saved)
            if not is_saved.is_set():
                raise StorageError("the host is forgotten, but that is not on disk yet: check the free space")
        return records

    def _remove(self, backlog: ListenerBacklog) -> int:
        """Remove a backlog. The records that the listener is owed are listed as a loss, and counted."""
        records = self.owed(backlog)
        backlog.cursor.discard(records)
        backlog.close()
        self.backlogs.remove(backlog)
        self._owner.journal.remove_cursor(backlog.cursor.name, lane=backlog.lane)
        self._owner.save()
        return records

    def warnings(self) -> Iterator[str]:
        """As `Listeners.warnings`."""
        for name, absent_s in self._absent_s.items():
            records = sum(item.cursor.waiting for item in self.backlogs if item.listener == name)
            if absent_s >= _ABSENT_S and records:
                yield (
                    f"uplink {self.name}: the host {name} is absent; waiting for it:"
                    f" {format_count(records, 'record')}; if it is retired, run"
                    f" `gateway uplinks forget {self.name} {name}`"
                )
