"""The requests for one device: resolving its tags, enabling its blocks, and polling the rest."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final, cast

from drivers.iec61850.client.blocks import BlockError, ControlBlock
from drivers.iec61850.client.channels import Channel, Resolver
from drivers.iec61850.client.intake import Intake
from drivers.iec61850.client.members import Member, attribute_name, members_of
from drivers.iec61850.client.polls import poll
from drivers.iec61850.client.requests import Client, ServiceError
from drivers.iec61850.client.subscription import RestartError, Subscription
from drivers.iec61850.config import Iec61850Device, Iec61850Tag
from drivers.iec61850.references import Reference
from drivers.iec61850.wire import data
from gateway.kit import driver as kit

_RETRY_NS: Final = 30_000_000_000  # for tags that are missing or unreadable
_QUIET_NS: Final = 1_000_000_000  # without an interrogation, a pause this long ends the replay of a buffer
_REPLAY_CHECKS: Final = 10  # and so does this number of checks, for a block that never pauses
_SCAN_NS_MIN: Final = 10_000_000
_BLOCKS, _RETRY, _SETTLE = "#blocks", "#retry", "#settle"


class Relay:
    """One device of a link. Its coroutines raise `LinkError` when the connection is lost."""

    def __init__(
        self,
        device: kit.DeviceSpec,
        layout: kit.Layout,
        *,
        client: Client,
        scans: Mapping[str, kit.ScanClass],
        check_ns: int,
        clock: kit.Clock,
        on_loss: Callable[[str], None],
        report_lost_events: Callable[[str, Collection[str] | None], None],
        must_wait: Callable[[], bool],
        get_position: Callable[[str], bytes | None],
        flush: Callable[[], None],
    ) -> None:
        """`check_ns` is the interval for checking blocks. `must_wait` says that storage accepts nothing."""
        self.model: Final = cast("Iec61850Device", device.model)
        self.health: Final = kit.DeviceHealth(device.name)
        self.intake: Final = Intake(device, layout, clock)
        self.tags: Final = {name: cast("Iec61850Tag", device.tags[name].model) for name in layout.index}
        self.channels: Final = {
            name: Channel(layout.index[name], Reference.parse(tag.at, self.model.ied), tag.type, tag.fc)
            for name, tag in self.tags.items()
        }

        def lose(text: str) -> None:
            report_lost_events(device.name, None)
            on_loss(f"{device.name}: {text}")

        self.subscriptions: Final = [Subscription(block, self.intake, lose) for block in self.model.blocks()]
        self._report_lost_events: Final = report_lost_events
        self.timetable: Final = kit.Timetable(clock)
        self.requested: Final[set[Channel]] = set()  # to be read as soon as possible
        self.reported: set[Channel] = set()  # the channels of the active blocks
        self._client: Final = client
        self._clock: Final = clock
        self._check_ns: Final = check_ns
        self._periods: Final = {t.scan: max(scans[t.scan].every_ns, _SCAN_NS_MIN) for t in self.tags.values()}
        self._must_wait: Final = must_wait
        self._get_position: Final = get_position
        self._flush: Final = flush
        self._scans: dict[str, list[Member]] = {}
        self._polled: set[Channel] = set()  # the channels whose value or `q` is polled
        self._replayed_later: set[Channel] = set()
        self._awaited: set[Subscription] = set()  # until the next attempt, no poll overtakes their buffers
        self._settling: dict[Subscription, tuple[int, int]] = {}  # its report count, and the checks so far
        self._interrogated_at: dict[Subscription, int] = {}  # its report count before the last interrogation
        self._silent: set[Subscription] = set()  # as last planned

    async def start(self) -> None:
        """Read the types, enable the blocks, and read the other tags, on a new connection."""
        self.timetable.clear()
        await self._resolve(self.channels.values())
        for subscription in self.subscriptions:
            await self._enable(subscription)
        self._plan()
        self._awaited = set(filter(self._is_held, self.subscriptions))
        buffered = {c for s in self.subscriptions if s.is_buffering for c in s.channels}
        others = {name for name, channel in self.channels.items() if channel not in buffered}
        self._report_lost_events(self.health.name, others)
        await self._poll([channel for channel in self.channels.values() if channel not in self.reported])
        now_ns = self._clock.monotonic_ns()
        for name, every_ns in {**self._periods, _BLOCKS: self._check_ns, _RETRY: _RETRY_NS}.items():
            self.timetable.repeat(name, every_ns, now_ns)
        self.health.record_response()

    def _is_held(self, subscription: Subscription) -> bool:
        """Return whether an earlier connection, or the partner's, may still have a buffered block."""
        block = subscription.block
        if subscription.is_active or block is None or not block.is_buffered:
            return False
        return any(block.attributes["RptEna"]) and bool(self._get_position(block.key))

    def stop(self) -> None:
        """Forget the state of a lost connection."""
        self._settling.clear()
        self.reported = set()
        self.health.is_responding = False
        for subscription in self.subscriptions:
            subscription.is_active = False

    async def work(self) -> None:
        """Send the requests that are due."""
        if any(not subscription.is_silent for subscription in self._silent):
            self._plan()
        for subscription in self.subscriptions:
            if subscription.is_active and subscription.needs_interrogation:
                await self._interrogate(subscription)
        if self.requested:
            requested = self.requested - self.reported
            self.requested.clear()
            await self._poll(requested)
        for name in self.timetable.take(self._clock.monotonic_ns()):
            if name == _BLOCKS:
                await self._check_blocks()
            elif name == _RETRY:
                await self._retry()
            elif name == _SETTLE:
                await self._settle()
            elif members := self._scans.get(name):
                await poll(self._client, members, self._deliver)
                self.health.scan_count += 1

    def problems(self) -> list[str]:
        """Return what is wrong with the device's blocks and tags."""
        blocks = [
            f"{s.label}: {s.problem}; its tags are polled, and short events can be missed"
            for s in self.subscriptions
            if s.problem
        ]
        return blocks + [f"{name}: {c.problem}" for name, c in self.channels.items() if c.problem]

    def gaps(self) -> list[str]:
        """Return what the active blocks cannot report, and what is done instead."""

        def names(channels: set[Channel]) -> str:
            polled = channels & self._polled
            return kit.first_few([n for n, c in self.channels.items() if c in polled], 3) if polled else ""

        return [gap for s in self.subscriptions if s.is_active for gap in s.gaps(names)]

    def polled_tags(self) -> list[str]:
        """Return the tags that are no measurements, and that no working block reports."""
        return [
            name
            for name, channel in self.channels.items()
            if channel.root and channel not in self.reported and channel.kind in {"bool", "double"}
        ]

    # Tags

    async def _resolve(self, channels: Iterable[Channel]) -> None:
        resolver = Resolver(self._client)
        for channel in channels:
            await resolver.resolve(channel)

    def _plan(self) -> None:
        """Take each tag from the first active block that reports it, and poll the others."""
        self.reported, self._replayed_later = set(), set()
        self._silent = {s for s in self.subscriptions if s.is_silent}
        resolved = [channel for channel in self.channels.values() if channel.root is not None]
        without_quality: set[Channel] = set()
        also_polled: set[Channel] = set()
        for subscription in self.subscriptions:
            if subscription.is_active:
                subscription.bind([channel for channel in resolved if channel not in self.reported])
                self.reported |= subscription.channels
                without_quality |= subscription.without_quality - subscription.also_polled
                also_polled |= subscription.also_polled
        for subscription in self.subscriptions:
            if not subscription.is_active and subscription.block and subscription.block.is_buffered:
                subscription.bind(resolved)
                self._replayed_later |= subscription.channels - self.reported
        self._replayed_later |= also_polled
        with_value = also_polled.union([c for c in resolved if c not in self.reported])
        self._polled = with_value | without_quality
        for scan in self._periods:
            channels = [c for name, c in self.channels.items() if self.tags[name].scan == scan]
            self._scans[scan] = members_of([c for c in channels if c in with_value])
            self._scans[scan] += _quality_members([c for c in channels if c in without_quality])

    async def _poll(self, channels: Collection[Channel]) -> None:
        self._deliver({channel: 0 for channel in channels if channel.root is None})
        await poll(self._client, members_of(channels), self._deliver)

    def _deliver(self, touched: Mapping[Channel, int]) -> None:
        if self._must_wait():
            self.requested.update(touched)
            return
        replaying = [s.channels for s in self.subscriptions if s.is_active and s.is_replaying]
        replaying += [s.channels - self.reported for s in self._awaited]
        current = [c for c in touched if not any(c in channels for channels in replaying)]
        self.intake.add_poll(current, self._replayed_later)
        self._flush()

    async def _retry(self) -> None:
        channels = self.channels.values()
        if failed := [c for c in channels if c.root is None or c.value is None or c.q == b""]:
            await self._resolve(failed)
            self._plan()
            await self._poll(failed)

    # Blocks

    async def _enable(self, subscription: Subscription) -> None:
        client, model = self._client, subscription.model
        try:
            subscription.names = []
            block = subscription.block = await ControlBlock.read(client, model, self.model.ied)
            if block.data_set is not None:
                subscription.names = await client.members_of(block.data_set)
            address = "" if client.connection is None else client.connection.local_address
            block.check_free(address, was_used=bool(self._get_position(block.key)))
            if block.data_set is None and not model.create_data_set:
                raise BlockError("it has no data set: assign one in the relay, or set `create_data_set`")
            self._check_distinct(subscription, block)
            await block.reserve()
            if block.data_set is None:
                others = [c for c in self.channels.values() if c not in self.reported]
                reportable = [c for c in others if c.root and c.value_path[2] in {"ST", "MX"}]
                created = await block.create_data_set([member.name for member in members_of(reportable)])
                subscription.names = await client.members_of(created)
            await block.configure(model)
            subscription.bind([channel for channel in self.channels.values() if channel.root is not None])
            unknown = [channel for channel in subscription.with_separate_quality() if not channel.q]
            await poll(client, _quality_members(unknown), lambda _touched: None)
            await subscription.resume(self._get_position)
            subscription.is_active = True  # reports may precede the response
            self._plan()
            await block.enable()
        except ServiceError as error:
            subscription.is_active, subscription.problem = False, str(error)
            self._plan()
            return
        subscription.problem = ""
        await self._interrogate(subscription)

    def _check_distinct(self, subscription: Subscription, block: ControlBlock) -> None:
        for other in self.subscriptions:
            if other is not subscription and other.is_active and other.block is not None:
                mine, theirs = block.attributes, other.block.attributes
                if mine["RptID"] and all(mine[name] == theirs[name] for name in ("RptID", "DatSet")):
                    raise BlockError(f"it has the same RptID and data set as {other.label}")

    async def _interrogate(self, subscription: Subscription) -> None:
        assert subscription.block is not None
        subscription.needs_interrogation, subscription.is_interrogated = False, True
        subscription.is_settling = True
        received = subscription.received  # the report may precede the response
        subscription.is_interrogated = await subscription.block.interrogate()
        self._interrogated_at[subscription] = received
        if subscription.is_interrogated or subscription.is_replaying:
            self._settling[subscription] = subscription.received, 0
            self._schedule_settling(subscription)
        else:
            subscription.is_settling = False
            await self._poll(subscription.channels)

    def _schedule_settling(self, subscription: Subscription) -> None:
        wait_ns = self._check_ns if subscription.is_interrogated else _QUIET_NS
        self.timetable.set_by(_SETTLE, self._clock.monotonic_ns() + wait_ns)

    async def _settle(self) -> None:
        """End replays that no interrogation has ended, and read the tags that still have no value."""
        for subscription, (received, checks) in list(self._settling.items()):
            if subscription.is_replaying and subscription.received != received and checks < _REPLAY_CHECKS:
                self._settling[subscription] = subscription.received, checks + 1
                self._schedule_settling(subscription)
                continue
            del self._settling[subscription]
            try:
                subscription.end_rewind()
            except RestartError as error:
                self._client.drop(str(error))
                return
            if subscription.is_interrogated and subscription.received == self._interrogated_at[subscription]:
                subscription.is_silent = True
                self._plan()
            is_doubtful = subscription.is_replaying or subscription.is_doubtful
            subscription.is_replaying = subscription.is_settling = subscription.is_doubtful = False
            is_known = self.intake.batcher.is_known
            await self._poll([c for c in subscription.channels if is_doubtful or not is_known(c.column)])

    async def _check_blocks(self) -> None:
        """Enable the blocks that are not active, including those that the relay has disabled."""
        for subscription in self.subscriptions:
            if subscription.is_active and subscription.block is not None:
                try:
                    ((tag, value),) = await self._client.read([subscription.block.attribute("RptEna")])
                except ServiceError:
                    continue  # the relay responds, and nothing shows that the block has stopped
                if tag == data.BOOLEAN and not any(value):
                    subscription.is_active = False
                    if not subscription.block.is_buffered:
                        subscription.lose("the relay has disabled the block")
            if not subscription.is_active:
                await self._enable(subscription)
        while self._awaited:
            self.requested.update(self._awaited.pop().channels)


def _quality_members(channels: Iterable[Channel]) -> list[Member]:
    """Return the variables with the `q` of channels."""
    by_name: dict[tuple[str, str], list[Channel]] = {}
    for channel in channels:
        if channel.root is not None:
            by_name.setdefault(attribute_name(channel.q_path) or channel.root[0], []).append(channel)
    return [Member(name, inside, has_values=False) for name, inside in by_name.items()]
