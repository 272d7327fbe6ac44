"""The events that were accepted under an earlier table of served addresses."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterator, Mapping
from functools import partial
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Final

from gateway.aio.tasks.threads import Worker
from gateway.config.site import Site
from gateway.core.clock import Clock
from gateway.core.formatting import format_count
from gateway.core.point import INTERNAL_PREFIX, Layout
from gateway.core.quality import NOT_YET_READ
from gateway.core.snapshot import reading_of
from gateway.disk.filesystem import FileSystem
from gateway.disk.ownerless import KEEP_DAYS, Ownerless
from gateway.disk.record import Position
from gateway.pipeline.delivery.deliveries import Deliveries
from gateway.pipeline.delivery.served.addresses import ServedAddresses
from gateway.pipeline.delivery.served.event_routes import EventRoutes
from gateway.pipeline.delivery.served.set_aside import Origin, SetAsideEvents
from gateway.pipeline.delivery.served.stored_tables import Reference
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.outboxes.outbox_entry import DeliveryEntry
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.plan.subscriptions import SERVER_PREFIX, consumer_name

if TYPE_CHECKING:
    from gateway.pipeline.delivery.served.client_addresses import ClientAddresses
    from gateway.pipeline.delivery.served.relay import Relay
    from gateway.pipeline.flow.outboxes.replayed_states import ReplayedStates
    from gateway.pipeline.flow.outboxes.server_feed import ServerFeed

_NAMED: Final = 5  # addresses that a notice lists


class EarlierEvents:
    """Gives each server's feeds a `Relay`, and reports the events that are set aside."""

    def __init__(
        self,
        filesystem: FileSystem,
        directory: Path,
        *,
        addresses: ServedAddresses,
        deliveries: Deliveries,
        journal: Journal,
        hub: Hub,
        clock: Clock,
        worker: Worker,
        ownerless: Ownerless,
    ) -> None:
        self._addresses: Final = addresses
        self._deliveries: Final = deliveries
        self._journal: Final = journal
        self._hub: Final = hub
        self._clock: Final = clock
        self._ownerless: Final = ownerless
        self._store: Final = SetAsideEvents(
            filesystem, directory, worker=worker, counts=deliveries.ledger.counts, on_change=self._on_change
        )
        self._relays: Final[dict[str, Relay]] = {}  # by consumer name
        self._replayed: Final[dict[str, tuple[ReplayedStates, ...]]] = {}  # by consumer name
        self._clients: ClientAddresses | None = None  # only a site with such a server loads it
        self._feeds: Final[dict[str, ServerFeed]] = {}  # by consumer name
        self._routes: Final[dict[tuple[str, tuple[int, ...], str, str], EventRoutes]] = {}
        self._servers: dict[str, str] = {}  # link names, by stream key
        self._notices: tuple[str, ...] | None = None
        self._is_reload = False  # a start sends every state anyway
        self._new_points: Final[dict[str, dict[str, str]]] = {}  # by consumer name, until they are sent
        hub.on_overflow = self._on_overflow

    def set_site(self, site: Site) -> None:
        """Commit the prepared table. Call it after `Deliveries.set_site`, before the next record."""
        key = self._deliveries.consumers.key
        self._servers = {
            key(f"{SERVER_PREFIX}{name}").removeprefix(SERVER_PREFIX): name
            for name, link in site.links.items()
            if link.is_server
        }
        self._addresses.commit(
            self._hub.position, self._servers, has_backlog=self._has_backlog, in_use=self._store.tables()
        )
        self._routes.clear()
        self._on_change()
        for server, routes in self._addresses.routes.items() if self._is_reload else ():
            for group, points in routes.new_points.items():
                self._new_points.setdefault(consumer_name(server, group), {}).update(points)
        for consumer, feed in self._feeds.items():
            change = self._addresses.routes.get(consumer.split(" ")[1])
            added = dict.fromkeys(self._new_points.get(consumer, ()), self._hub.position)
            feed.reconfigure({} if change is None else change.renamed, added)
            feed.find_unread = partial(self._unread_points, consumer)
        self._is_reload = True

    def send_new_points(self) -> None:
        """Send the state of each point that a reload has given another address or form.

        Call it once the hub has the new streams. A point that has not been read yet sends its first value.
        """
        for consumer in () if not self._new_points or self._hub.is_blocked() else list(self._new_points):
            points = self._new_points.pop(consumer)
            # Until its input is read, an `expr` can still have the result of another field point.
            if early := {name: tag for name, tag in points.items() if name != tag and self._is_unread(tag)}:
                self._new_points[consumer] = early
            if due := points.keys() - early.keys():
                for delivery in self._deliveries.for_consumer(consumer):
                    self._hub.resend_points(delivery.stream, due)

    def _unread_points(self, consumer: str) -> dict[str, Position]:
        """Return a consumer's points that have not been read yet, each with the current position."""
        layouts = {
            layout for item in self._deliveries.for_consumer(consumer) for layout in item.stream.columns
        }
        return {
            layout.points[column].name: self._hub.position
            for layout in filter(self._hub.image.has, layouts)
            for column in range(len(layout))
            if reading_of(self._hub.image.snapshot(layout), column).quality & NOT_YET_READ
        }

    def _is_unread(self, tag: str) -> bool:
        device, _, name = tag.partition("/")
        if (place := self._hub.image.place(device, name)) is None:
            return False
        layout, column = place
        return bool(reading_of(self._hub.image.snapshot(layout), column).quality & NOT_YET_READ)

    def attach(self, consumer: str, feed: DeliveryQueue) -> None:
        """Give the feed of a starting or continuing server its relay, and mark its earlier records."""
        from gateway.pipeline.delivery.served.client_addresses import ClientAddresses
        from gateway.pipeline.delivery.served.relay import Relay
        from gateway.pipeline.flow.outboxes.replayed_states import ReplayedStates
        from gateway.pipeline.flow.outboxes.server_feed import ServerFeed

        if isinstance(feed, ServerFeed):
            self._clients = self._clients or ClientAddresses(
                self._addresses, self._deliveries, self._hub, self._on_rewind
            )
            self._clients.attach(consumer, feed)
            self._feeds[consumer] = feed
            feed.configured_at = self._hub.position
            feed.find_unread = partial(self._unread_points, consumer)
            feed.ordered_until = self._addresses.stored.ordered_until
            if consumer not in self._replayed:
                create = partial(ReplayedStates, self._hub, self._clock, feed.wake)
                self._replayed[consumer] = feed.use_replayed_states(create)
                feed.lost_ns = {outage.tag: int(outage.value) for outage in self._hub.source_times.outages()}
                feed.lost_ns |= _lost_results(self._hub.calculated_plan, feed.lost_ns)
        if consumer not in self._relays:
            self._relays[consumer] = feed.relay = Relay(
                consumer.split(" ", 2)[2],
                origins=self,
                store=self._store,
                counts=self._deliveries.ledger.counts,
                wake=feed.wake,
            )
        self._restore(consumer)

    def detach(self, consumer: str) -> None:
        """Remove the relay of a server that has stopped."""
        if self._clients is not None:
            self._clients.detach(consumer)
        self._remove_relay(consumer)

    def _on_rewind(self, consumer: str, feed: DeliveryQueue) -> None:
        self._remove_relay(consumer)
        self.attach(consumer, feed)

    def _remove_relay(self, consumer: str) -> None:
        self._feeds.pop(consumer, None)
        self._replayed.pop(consumer, None)
        if (relay := self._relays.pop(consumer, None)) is not None:
            relay.is_attached = False

    def _on_overflow(self, device: str) -> None:
        """Tell the feeds that have events of a device that it has lost some."""
        for consumer, feed in self._feeds.items():
            layouts = (
                layout for item in self._deliveries.for_consumer(consumer) for layout in item.stream.columns
            )
            if any(layout.device.removeprefix(INTERNAL_PREFIX) == device for layout in layouts):
                feed.overflows += 1
                feed.wake()

    def origin_of(self, entry: DeliveryEntry) -> Origin | None:
        """Return the origin of a record, or None if it was accepted under the current table."""
        periods = self._addresses.stored.periods
        if not periods or entry.position > periods[-1].start:
            return None
        index = bisect_left(periods, entry.position, key=lambda period: period.start) - 1
        if index < 0:
            return Origin(entry.stream, "", "")
        period, server = periods[index], self._server_of(entry.stream)
        # Without its key, the stream is one that an earlier release named after the server's former name.
        before = period.servers.get(entry.stream.split(" ")[1], server)
        if (period.reference, before) == (periods[-1].reference, server):
            return None
        return Origin(entry.stream, period.reference.table, before, period.reference.held.get(before, ()))

    def routes(self, origin: Origin) -> EventRoutes:
        """Return the routes from an origin to the current table."""
        stored, server = self._addresses.stored, self._server_of(origin.stream)
        key = origin.table, origin.held, origin.server, server
        if key not in self._routes:
            current = stored.references[-1] if stored.references else Reference("")
            [old] = stored.earlier([Reference(origin.table, {origin.server: origin.held})])
            *between, new = stored.tables_after(origin.table) or stored.earlier([current])
            undone = stored.tables_undone(origin.table)
            self._routes[key] = EventRoutes(old, origin.server, new, server, between, undone)
        return self._routes[key]

    def each_second(self) -> None:
        """Retry failed writes. Repeat the current values after late events, so that they come last."""
        self._store.flush()
        if self._clients is not None:
            self._clients.each_second()
        self.send_new_points()
        for replayed in chain.from_iterable(self._replayed.values()):
            replayed.each_second()
        for consumer, relay in self._relays.items():
            confirmed, relay.confirmed = relay.confirmed, 0
            if confirmed or self._hub.is_blocked():
                continue
            for group in sorted(relay.overtaken):
                for delivery in self._deliveries.for_consumer(consumer_name(consumer.split(" ")[1], group)):
                    self._hub.resend(delivery.stream)
            relay.overtaken.clear()

    def warnings(self) -> tuple[str, ...]:
        """Return the storage errors."""
        errors = (self._addresses.read_error, self._store.error)
        unreadable = (f"cannot read events that were set aside: {text}" for text in self._store.unreadable)
        return (*filter(None, errors), *unreadable)

    def notices(self) -> tuple[str, ...]:
        """Return a sentence for each consumer with events that are set aside, or kept for an address."""
        if self._notices is None:
            self._notices = tuple(self._describe())
        return (*self._notices, *dict.fromkeys(() if self._clients is None else self._clients.notices()))

    def _describe(self) -> Iterator[str]:
        records: dict[str, int] = {}
        reasons: dict[str, dict[str, None]] = {}
        for chunk in self._store.chunks.values():
            name, routes = self._deliveries.consumers.label(chunk.origin.stream), self.routes(chunk.origin)
            records[name] = records.get(name, 0) + chunk.count - len(chunk.finished)
            texts = [routes.reasons[key] for key in chunk.sources if key in routes.reasons]
            if not routes.sources:
                texts = ["the table of their addresses is lost"]
            reasons.setdefault(name, {}).update(dict.fromkeys(texts))
        for name, count in records.items():
            texts = list(reasons[name]) or ["they are sent when the client connects"]
            more = f" and {len(texts) - _NAMED} more" if len(texts) > _NAMED else ""
            yield (
                f"{name.strip()} has {format_count(count, 'event record')} set aside, for up to {KEEP_DAYS} "
                f"days or until the change is undone: {', '.join(texts[:_NAMED])}{more}"
            )

    def _server_of(self, stream: str) -> str:
        """Return the current name of a stream's server, or "" if it was removed."""
        return self._servers.get(self._successor(stream).split(" ")[1], "")

    def _successor(self, stream: str) -> str:
        return self._deliveries.consumers.assignment.successor(stream) or stream

    def _has_backlog(self, until: Position) -> bool:
        if self._journal.failure is not None:  # the backlog is sent again after the repair
            return True
        takers = {item.taker for item, _, _ in self._deliveries.backlogs()}
        running = [item for taker in takers for item in self._deliveries.for_consumer(taker)]
        cursors = [item.cursor for item in running if item.outbox.waiting]
        orphans = (self._journal.saved_cursor(name, lane=lane) for lane, name in self._journal.orphans())
        cursors += [cursor for cursor in orphans if cursor is not None and cursor.waiting]
        return any(cursor.name.startswith(SERVER_PREFIX) and cursor.low < until for cursor in cursors)

    def _restore(self, consumer: str) -> None:
        stream = self._deliveries.stream_of(consumer)
        self._relays[consumer].restore(
            name
            for name, chunk in sorted(self._store.chunks.items())
            if self._successor(chunk.origin.stream) == stream
            and not self.routes(chunk.origin).columns.keys().isdisjoint(chunk.sources)
        )

    def _on_change(self) -> None:
        self._notices = None
        labels = {_label(chunk.origin) for chunk in self._store.chunks.values()}
        self._ownerless.report("events", labels, self._discard)
        for consumer, relay in list(self._relays.items()) if labels else ():
            self._restore(consumer)
            relay.wake()

    def _discard(self, labels: Collection[str]) -> None:
        for name in [name for name, chunk in self._store.chunks.items() if _label(chunk.origin) in labels]:
            self._store.remove(name)


def _label(origin: Origin) -> str:
    return f"{origin.stream.strip()} (address table {origin.table[:6]})"


def _lost_results(plan: VirtualPlan | None, lost_ns: Mapping[str, int]) -> dict[str, int]:
    """Return the start of the last outage among the devices behind each calculated tag, by its name."""
    results = {}
    for point in plan.points if plan and lost_ns else ():
        devices = lost_ns.keys() & {source.device for source in point.sources if isinstance(source, Layout)}
        if devices:
            results[point.shown.point.name] = max(lost_ns[device] for device in devices)
    return results
