"""The service `sync`: shadows of devices with the hub, commands, uplinks, the disk and people around them."""

from __future__ import annotations

import logging
import secrets
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from gateway.api.ports import Configuration, Ports, UplinkMessages
from gateway.api.topics import UplinkTopics, to_service
from gateway.cluster.api import ClusterSource
from gateway.config.kinds import NO_PLUGINS, Kinds
from gateway.config.site import Site
from gateway.core.bounded import Bound, Level
from gateway.core.clock import Clock
from gateway.core.command import Arrival
from gateway.core.components import Component, ComponentKind, component_id
from gateway.core.errors import StorageError
from gateway.core.metrics import Family, Sample
from gateway.core.ports import Leading
from gateway.core.replica import News, State
from gateway.core.service import ServiceHealth
from gateway.core.snapshot import Reading
from gateway.core.tasks import Launch, RunInThread
from gateway.core.way import Step
from gateway.disk.filesystem import FileSystem
from gateway.features.shadows.api import ShadowSource, text_of
from gateway.features.shadows.cluster import ClusterExchange
from gateway.features.shadows.config import CLUSTER, shadows_of
from gateway.features.shadows.devices import DeviceShadows
from gateway.features.shadows.folders import SharedFolders
from gateway.features.shadows.messages import DesiredChange, WrongMessage, decode
from gateway.features.shadows.other_side import OtherSide, SavedSide
from gateway.features.shadows.plan import SyncPlan
from gateway.features.shadows.sender import Publish, ShadowSender
from gateway.features.shadows.storage import SavedShadows, ShadowStorage
from gateway.features.shadows.views import ShadowPages, ShadowTopic
from gateway.features.shadows.writer import Commands
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.flow.service import FlowService, Subscription
from gateway.pipeline.flow.uplink import CommandMessage
from gateway.pipeline.plan.kinds import kinds as installed_kinds

_log = logging.getLogger("gateway.sync")

SAVE_NS_MIN: Final = 60_000_000_000  # between two times that only what devices show is saved
PATHS_MAX: Final = 10_000  # of one shadow
LOGGED_MAX: Final = 100  # reasons that are remembered, so that the log has each once
PATHS: Final = Bound(
    noun="shadow_paths",
    unit="paths",
    what="paths of the largest shadow",
    beyond="a message with further ones is refused",
    lost="refused",
    lost_unit="messages",
)

_TASKS: Final = (
    *("shadow", "save shadows", "shadows of the cluster", "shadows to the cluster"),
    *("shared documents", "desired value", "who leads"),
)


class SyncCounts(msgspec.Struct, frozen=True, kw_only=True):
    """For `/v1/status`."""

    shadows: int
    differing: int  # tags whose devices do not show what is wanted
    told_messages_total: int
    told_bytes_total: int
    unusable_messages_total: int
    last_unusable: str = ""


class SyncService(FlowService[SyncPlan]):
    """Implements `CommandListener`, `ReceivesMessages` and `StepDetails`."""

    def __init__(
        self,
        *,
        commands: Commands,
        read: Callable[[str, str], Reading | None],
        publish: Publish,
        connection: Callable[[str], int],
        clock: Clock,
        filesystem: FileSystem,
        state: Path,
        run_in_thread: RunInThread,
        launch: Launch,
        leads: Callable[[], Awaitable[bool]],
        cluster: Callable[[], ClusterSource | None],
        configuration: Path,
        check: Callable[[Mapping[str, str]], Awaitable[Sequence[str]]],
        kinds: Kinds = NO_PLUGINS,
    ) -> None:
        """`connection(uplink)`: the number of its connection, 0 while there is none.

        `leads()`: whether this gateway leads its cluster. `cluster()`: the store; None while there is none.
        `configuration`: its directory. `check(files)`: its errors with these files.
        `kinds`: the drivers and uplinks, whose models declare secrets.
        """
        self._leads: Final = leads
        self._is_leading = self._is_asking = False
        self._led: frozenset[tuple[str, str]] = frozenset()
        self._cluster_source: Final = cluster
        self._cluster: ClusterExchange | None = None
        self._publish: Final = publish
        self._connection: Final = connection
        self._clock: Final = clock
        self._run_in_thread: Final = run_in_thread
        self._launch: Final = launch
        self._storage: Final = ShadowStorage(filesystem, state)
        self._lost = ""  # what could not be read at the start
        self._damage = ""
        self._saved = self._read()
        self._senders: dict[str, ShadowSender] = {}
        self._devices: Final = DeviceShadows(
            commands=commands,
            read=read,
            clock=clock,
            launch=launch,
            tell=self._tell,
            save=self._to_be_saved,
            leads=leads,
        )
        self._folders: Final = SharedFolders(
            state=state,
            filesystem=filesystem,
            run_in_thread=run_in_thread,
            launch=launch,
            now_ms=self._now_ms,
            tell=self._tell,
            save=self._to_be_saved,
            configuration=configuration,
            check=check,
            kinds=kinds,
        )
        self._pages: Final = ShadowPages(
            self._devices, commands, now_ms=self._now_ms, launch=launch, folders=self._folders
        )
        self.commanded: Final = self._devices.commanded
        self._is_open = False
        self._to_acknowledge: list[Callable[[], None]] = []
        self._is_saving = False
        self._is_saved = True
        self._save_ns = 0  # not before, if only what devices show has changed
        self._gateway = ""
        self._unusable = 0
        self._refused = 0  # of them, for want of room
        self._last_unusable = ""
        self._logged: Final[set[str]] = set()  # what the log has of them

    def _read(self) -> SavedShadows:
        try:
            return self._storage.read()
        except StorageError as error:
            self._lost = f"{error}: what was wanted before and not written yet is not known"
            _log.error("shadows begin anew", extra={"reason": str(error)})
            return SavedShadows()

    def _now_ms(self) -> int:
        return self._clock.wall_ns() // 1_000_000

    # As a service

    def connect(self, section: SyncPlan) -> Iterable[Subscription]:
        """As `FlowService.connect`."""
        self._gateway = section.gateway
        uplinks = [one.uplink for one in section.shadows] + [one.uplink for one in section.folders]
        self._led = section.led
        if CLUSTER in uplinks:
            topics = [one.topic for one in section.shadows if one.uplink == CLUSTER]
            topics += [one.topic for one in section.folders if one.uplink == CLUSTER]
            self._exchange().use(topics)
        for uplink in uplinks:
            if uplink not in self._senders and uplink != CLUSTER:
                self._senders[uplink] = ShadowSender(uplink, publish=self._publish, launch=self._launch)
        self._devices.set(section.shadows, self._side, is_sure=self._saved.is_complete)
        self._folders.set(section.folders, self._side, lambda place: self._saved.files.pop(_key(place), {}))
        return [(section.stream, (self._devices,))]

    def _exchange(self) -> ClusterExchange:
        if self._cluster is None:
            self._cluster = ClusterExchange(
                cluster=self._cluster_source,
                gateway=self._gateway,
                launch=self._launch,
                heard=self._of_cluster,
            )
        return self._cluster

    def _side(self, place: ShadowTopic) -> OtherSide:
        saved = self._saved.sides.pop(_key(place), None)
        return OtherSide(saved or SavedSide(State(site=self._new_site())), new_site=self._new_site)

    def _new_site(self) -> str:
        """Gateways have a / in their names here, and another name with each new disk."""
        return f"{self._gateway}/{secrets.token_hex(3)}"

    async def start(self, section: SyncPlan) -> None:  # noqa: ARG002 - it is connected
        """From now on shadows are told, and wanted values written."""
        self._is_open = True
        self._devices.open()
        await self._save()  # marked as incomplete from here on

    async def reload(self, section: SyncPlan) -> bool:
        """As `start`."""
        await self.start(section)
        return True

    async def stop(self) -> None:
        """Write nothing more, and save what is known."""
        self._is_open = False
        self._devices.close()
        try:
            await self._run_in_thread(partial(self._storage.save, self._to_save(is_complete=True)))
        except StorageError as error:
            _log.error("shadows are not saved", extra={"reason": str(error)})

    def each_second(self) -> None:
        """What depends on time alone."""
        if not self._is_open:
            return
        if self._cluster is not None:
            self._cluster.each_second()
        if self._led and not self._is_asking:
            self._is_asking = True
            self._launch("who leads", self._look_who_leads())
        for uplink, sender in self._senders.items():
            if sender.watch(self._connection(uplink)):
                for place, side in self._sides().items():
                    if place.uplink == uplink:
                        side.connected()
                        self._tell(place, side)
        self._devices.each_second()
        self._folders.each_second()
        is_due = self._clock.monotonic_ns() >= self._save_ns
        if self._to_acknowledge or (is_due and not self._is_saved):
            self._save_soon()

    # What the other ends say, and hear

    def _sides(self) -> Mapping[ShadowTopic, OtherSide]:
        return {**self._devices.sides(), **self._folders.sides()}

    async def _look_who_leads(self) -> None:
        """Whoever begins to lead greets the other ends."""
        try:
            before, self._is_leading = self._is_leading, await self._leads()
        finally:
            self._is_asking = False
        for place, side in self._sides().items() if self._is_leading and not before else ():
            if (place.uplink, place.topic) in self._led:
                side.connected()
                self._tell(place, side)

    def _of_cluster(self, topic: str, news: News) -> None:
        place = ShadowTopic(CLUSTER, topic)
        if place in self._folders:
            self._folders.hear(place, news, lambda: None)
        elif place in self._sides():
            self._devices.hear(place, news, Arrival())

    def _tell(self, place: ShadowTopic, side: OtherSide) -> None:
        if place.uplink == CLUSTER:
            self._exchange().send(place.topic, side)
        elif self._is_leading or (place.uplink, place.topic) not in self._led:
            self._senders[place.uplink].send(place.topic, side)

    def hear(self, message: CommandMessage) -> None:
        """As `ReceivesMessages.hear`."""
        place = ShadowTopic(message.uplink, message.topic.removesuffix("/set"))
        side = self._sides().get(place)
        try:
            if message.skipped_bytes:
                found = f"found {message.skipped_bytes} bytes"
                raise WrongMessage(f"{found}, which is too long: send it in parts")
            said = decode(message.payload)
            if side is not None:
                self._check_room(side, said)
                if place in self._folders:
                    self._folders.hear(place, said, lambda: self._heard(message))
                    return
                self._devices.hear(place, said, message.arrival)
        except WrongMessage as wrong:
            self._tell_unusable(message.topic, str(wrong))
            message.acknowledge()
            return
        self._heard(message)

    def _heard(self, message: CommandMessage) -> None:
        """Acknowledge it once it is on disk."""
        self._to_acknowledge.append(message.acknowledge)
        self._save_soon()

    def _check_room(self, side: OtherSide, said: News | DesiredChange) -> None:
        new = {*said.values, *said.removed} if isinstance(said, DesiredChange) else set(said.paths)
        if len(side.replica) + len(new.difference(side.replica)) > PATHS_MAX:
            self._refused += 1
            raise WrongMessage(f"found more than {PATHS_MAX} paths in one shadow")

    def _tell_unusable(self, topic: str, why: str) -> None:
        self._unusable += 1
        self._last_unusable = said = f"{topic}: {why}"
        if said not in self._logged:
            if len(self._logged) >= LOGGED_MAX:
                self._logged.clear()
            self._logged.add(said)
            _log.warning("a message for a shadow changes nothing", extra={"topic": topic, "reason": why})

    # On disk

    def _to_save(self, *, is_complete: bool = False) -> SavedShadows:
        sides = {_key(place): side.saved() for place, side in self._sides().items()}
        files = {_key(place): known for place, known in self._folders.known().items()}
        return SavedShadows(sides, is_complete, files)

    def _to_be_saved(self, is_urgent: bool) -> None:  # noqa: FBT001 - as `DeviceShadows` says
        self._is_saved = False
        if is_urgent:
            self._save_soon()

    def _save_soon(self) -> None:
        if not self._is_saving:
            self._is_saving = True
            self._launch("save shadows", self._save())

    async def _save(self) -> None:
        """Until all that was heard is on disk."""
        self._is_saving = True
        try:
            while True:
                acknowledged, self._to_acknowledge = self._to_acknowledge, []
                self._is_saved = True
                await self._run_in_thread(partial(self._storage.save, self._to_save()))
                for acknowledge in acknowledged:
                    acknowledge()
                if not self._to_acknowledge:
                    break
            self._damage = ""
        except StorageError as error:
            self._to_acknowledge = [*acknowledged, *self._to_acknowledge]
            self._is_saved = False
            if not self._damage:
                _log.error("shadows are not saved", extra={"reason": str(error)})
            self._damage = str(error)
        finally:
            self._is_saving = False
            self._save_ns = self._clock.monotonic_ns() + SAVE_NS_MIN

    # What is said of it

    def detailed(self, tag: str, step: Step) -> Step:
        """As `StepDetails.detailed`: add the desired value, and why the device does not show it."""
        view = next(iter(self._pages.views([tag])), None) if step.name == "shadow" else None
        if view is None or (view.desired is None and not view.delta):
            return step
        wanted = " or ".join(map(text_of, view.choices or (view.desired,)))
        delta = f", {view.delta}" if view.delta else ""
        return msgspec.structs.replace(step, how=f"{step.how}: {wanted} is wanted{delta}")

    def shadow_source(self) -> ShadowSource:
        """Return the source for the routes of `/v1/shadow`."""
        return self._pages

    def components(self) -> tuple[Component, ...]:
        """Return the service with the messages that it has to send."""
        senders = self._senders
        service = Component(
            kind=ComponentKind.SERVICE,
            name="sync",
            pending=sum([sender.pending for sender in senders.values()]),
            unit="messages",
            progress=sum([sender.messages for sender in senders.values()]),
            tasks=(*_TASKS, *[f"shadows of {uplink}" for uplink in senders]),
            depends_on=tuple([component_id(ComponentKind.UPLINK, uplink) for uplink in senders]),
        )
        return (service,)

    def health(self) -> ServiceHealth:
        """That values are read and sent does not depend on it."""
        refusals = [f"{name}: {one.refusal}" for name, one in self._senders.items() if one.refusal]
        cluster = "" if self._cluster is None else self._cluster.trouble
        faults = [self._lost, self._damage, cluster, self._folders.damage, *refusals, *self._folders.faults()]
        return ServiceHealth(warnings=tuple(filter(None, faults)))

    def status(self) -> SyncCounts:
        """How many there are."""
        return SyncCounts(
            shadows=len(self._sides()),
            differing=sum([one.differing for _, one in self._devices.shadows()]),
            told_messages_total=sum([one.messages for one in self._senders.values()]),
            told_bytes_total=sum([one.bytes for one in self._senders.values()]),
            unusable_messages_total=self._unusable,
            last_unusable=self._last_unusable,
        )

    def summary(self) -> str:
        """How many wait for somebody."""
        count = self.status().differing
        return f"{count} wanted {'value' if count == 1 else 'values'} not written" if count else ""

    def levels(self) -> Iterable[Level]:
        """What is bounded here."""
        most = max([len(one.replica) for one in self._sides().values()], default=0)
        return (PATHS.at(most, PATHS_MAX, self._refused),)

    def metrics(self) -> Iterable[Family]:
        """What differs, and what was of no use."""
        counts = self.status()
        for name, text, kind, value in (
            (
                "gateway_shadow_differing_tags",
                "Tags that do not show what is wanted.",
                "gauge",
                counts.differing,
            ),
            (
                "gateway_shadow_unusable_messages_total",
                "Messages for shadows that changed nothing: no JSON, or of a later version.",
                "counter",
                counts.unusable_messages_total,
            ),
        ):
            yield Family(name=name, help=text, kind=kind, samples=(Sample(value),))  # type: ignore[arg-type]  # see above


def _key(place: ShadowTopic) -> str:
    return f"{place.uplink} {place.topic}"


def create(ports: Ports) -> SyncService:
    """Create the service `sync`."""
    configuration, uplinks = ports.host(Configuration), ports.host(UplinkMessages)

    async def leads() -> bool:
        return any([await service.leads() for service in ports.services(Leading)])

    def cluster() -> ClusterSource | None:
        sources = ports.services(ClusterSource, running_only=False)  # the cache, then the member
        return sources[-1] if sources and sources[-1].view().state != "stopped" else None

    async def check(files: Mapping[str, str]) -> Sequence[str]:
        return (await configuration.try_out({name: text.encode() for name, text in files.items()})).errors

    return SyncService(
        commands=ports.host(CommandDispatcher),
        read=ports.read,
        publish=uplinks.publish,
        leads=leads,
        cluster=cluster,
        configuration=configuration.directory,
        check=check,
        kinds=installed_kinds(),
        connection=uplinks.connection,
        clock=ports.site_clock,
        filesystem=ports.filesystem,
        state=ports.state,
        run_in_thread=ports.run_in_thread,
        launch=ports.supervisor.launch,
    )


def topics(site: Site) -> Iterator[UplinkTopics]:
    """Yield the topics on which the other ends of shadows send their changes."""
    for uplink in site.uplinks:
        if shadows := [shadow for shadow in shadows_of(site) if shadow.uplink == uplink]:
            yield UplinkTopics(
                uplink=uplink,
                filters={shadow.topic_filter: 1 for shadow in shadows},
                topics=frozenset(f"{shadow.topic}/set" for shadow in shadows),
                receiver=to_service(SyncService),
            )
