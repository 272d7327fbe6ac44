"""A simulated plant and scripted clients for testing subscriptions in virtual time."""

from collections.abc import Sequence

from drivers.opcua.quality import built_in_type
from drivers.opcua.subscriptions.clients import ClockTimes, Published
from drivers.opcua.subscriptions.encoding import SERVER_TIME, SOURCE_TIME
from drivers.opcua.subscriptions.items import MonitoredItem, MonitoringMode
from drivers.opcua.subscriptions.limits import Limits
from drivers.opcua.subscriptions.sampling import SampledLayout
from drivers.opcua.subscriptions.subscription import DATA_CHANGE, Subscription
from drivers.opcua.subscriptions.subscriptions import Subscriptions
from drivers.opcua.wire.binary import read_count, read_data_value
from gateway.core.batch import Batch, BatchKind
from gateway.core.point import Layout, Point, ValueType
from gateway.pipeline.flow.values.image import Image

MS = 1_000_000
WALL_NS = 1_700_000_000 * 10**9  # wall-clock time at monotonic time 0


class SubscribedPoints:
    """Points p0, p1, … of one device, and a server's subscriptions to them. Times are ms since the start."""

    def __init__(self, *kinds: ValueType, period_ms=100, stale_ms=0, limits=None, **more) -> None:
        kinds = kinds or (ValueType.FLOAT,)
        points = [Point(device="d", tag=f"p{n}", type=kind) for n, kind in enumerate(kinds)]
        self.layout = Layout(device="d", scan="fast", points=points)
        self.image = Image([self.layout])
        self.now_ms = 0
        self.source = SampledLayout(
            self.image.snapshot(self.layout),
            [built_in_type(kind) for kind in kinds],
            period_ns=period_ms * MS,
            stale_ns=stale_ms * MS,
        )
        self.server = Subscriptions(limits or Limits(), **more)

    @property
    def now(self) -> ClockTimes:
        return ClockTimes(int(self.now_ms * MS), WALL_NS + int(self.now_ms * MS))

    def advance_to(self, ms) -> None:
        """Advance the time to `ms`, running each publishing cycle when it is due."""
        while True:
            due_ns = self.server.next_ns()
            if due_ns is None or due_ns > ms * MS:
                break
            self.now_ms = max(self.now_ms, due_ns / MS)
            self.server.tick(self.now)
        self.now_ms = ms

    def read(self, *values, quality=0, source_ms=None) -> None:
        """Record a scan of all points at the current time."""
        self._put(values, None, quality, source_ms, BatchKind.SCAN)

    def report(self, column, value, *, source_ms=None, quality=0) -> None:
        """Record an unsolicited event from the device."""
        self._put((value,), (column,), quality, source_ms, BatchKind.EVENT)

    def _put(self, values, columns, quality, source_ms, kind) -> None:
        self.image.update(
            Batch(
                layout=self.layout,
                values=tuple(values),
                columns=columns,
                quality=quality,
                received_ns=self.now.wall_ns,
                monotonic_ns=self.now.monotonic_ns,
                source_time_ns=None if source_ms is None else WALL_NS + source_ms * MS,
                kind=kind,
            )
        )


class Client:
    """A client that sends Publish requests and records the responses.

    They are lost while `connected` is False.
    """

    def __init__(self, plant, name="mes") -> None:
        self.plant = plant
        self.name = name
        self.connected = True
        self.published: list[Published] = []
        self.faults = []
        self.at_ms = []

    def subscribe(self, interval_ms=100, *, lifetime=100, keep_alive=10, most=0, priority=0) -> Subscription:
        return self.plant.server.create(
            self.name,
            interval_ms=interval_ms,
            lifetime_count=lifetime,
            keep_alive_count=keep_alive,
            notifications_max=most,
            priority=priority,
            is_enabled=True,
            now=self.plant.now,
        )

    def watch(
        self,
        subscription,
        column=0,
        *,
        sampling_ms=0,
        size=1,
        discards_oldest=True,
        mode=MonitoringMode.REPORTING,
        **more,
    ) -> MonitoredItem:
        """Add a monitored item whose client handle is its column."""
        server = self.plant.server
        item = MonitoredItem(
            server.next_item_id(),
            subscription.outgoing,
            self.plant.source,
            column,
            client_handle=column,
            mode=mode,
            interval_ns=sampling_ms * MS,
            size=size,
            discards_oldest=discards_oldest,
            times=SOURCE_TIME | SERVER_TIME,
            **more,
        )
        server.add(subscription, item)
        return item

    def send_publish(self, times=1, *, acknowledges: Sequence[tuple[int, int]] = (), expires_ms=0) -> None:
        """Send Publish requests."""
        for _ in range(times):
            self.plant.server.publish(
                self.name, acknowledges, self._on_response, expires_ns=expires_ms * MS, now=self.plant.now
            )
            acknowledges = ()

    def _on_response(self, response) -> bool:
        if not self.connected:
            return False
        if isinstance(response, Published):
            self.published.append(response)
            self.at_ms.append(self.plant.now_ms)
        else:
            self.faults.append(response)
        return True

    @property
    def seen(self) -> list[tuple[int, object]]:
        """The (client handle, value) pairs of all notifications, in order."""
        return [
            (handle, value) for published in self.published for handle, value in values_of(published.message)
        ]

    def values(self, handle=0) -> list[object]:
        """Return the values received for one monitored item."""
        return [
            None if data.value is None else data.value.value
            for item_handle, data in self.seen
            if item_handle == handle
        ]


def values_of(message):
    """Yield the (client handle, DataValue) pair of each notification."""
    for notification in message.notifications:
        assert notification.type_id == DATA_CHANGE
        body = notification.body
        count, at = read_count(body, 0)
        for _ in range(count):
            handle = int.from_bytes(body[at : at + 4], "little")
            value, at = read_data_value(body, at + 4, 0)
            yield handle, value
        assert body[at:] == b"\xff\xff\xff\xff"
