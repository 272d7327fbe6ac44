"""Compile the configuration of a link and its stations, and build the driver that runs them."""

from __future__ import annotations

import ssl
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Final

import msgspec

from drivers.iec104.assemble_line import line_problems, make_line, make_opener
from drivers.iec104.config import Iec104Device
from drivers.iec104.link import Iec104Link
from drivers.iec104.polling.command import COMMANDS, SELECTIONS, Executor, StationCommands, Target
from drivers.iec104.polling.connection import Connection
from drivers.iec104.polling.device import Device, PollSettings
from drivers.iec104.polling.driver import Iec104Driver
from drivers.iec104.polling.intake import Intake
from drivers.iec104.polling.line_driver import Iec101Driver, LineConnection
from drivers.iec104.tag import Iec104Tag
from drivers.iec104.timestamps import Zone
from drivers.iec104.wire import ft12
from drivers.iec104.wire.describe import describe_for_frame_log
from drivers.iec104.wire.elements import Freeze
from drivers.iec104.wire.session import Role, Session
from drivers.iec104.wire.settings import Acknowledgement
from gateway.aio.endpoint import Endpoint, RestoredWhen
from gateway.config.site import DeviceSpec, LinkSpec, ScanClass, TagSpec
from gateway.config.values import HostPort, duration_text
from gateway.core.clock import Clock
from gateway.core.errors import Problem
from gateway.core.formatting import first_few, format_count
from gateway.core.frames import FrameLog
from gateway.core.point import Layout
from gateway.core.ports import Sink
from gateway.kit.link_keys import backoff_of, limits_of, open_tls
from gateway.kit.writes.commands import CommandExecutor
from gateway.pipeline.flow.reporting.deadbands import deadband_of

_FREEZES: Final = {
    "none": Freeze.READ,
    "freeze": Freeze.FREEZE,
    "freeze_reset": Freeze.FREEZE_AND_RESET,
}


class StationParts(msgspec.Struct, frozen=True):
    """A compiled station: its points and, for each type family, a map from information object address to
    column.
    """

    device: DeviceSpec
    layout: Layout
    objects: dict[str, dict[int, int]]


class LinkParts(msgspec.Struct, frozen=True):
    """A compiled link: everything that can be built without I/O."""

    link: LinkSpec
    stations: tuple[StationParts, ...]
    problems: tuple[Problem, ...]
    tls: ssl.SSLContext | None = None

    @property
    def layouts(self) -> tuple[Layout, ...]:
        """The layout of each station."""
        return tuple(station.layout for station in self.stations)

    @property
    def replays_events(self) -> bool:
        """Always true: a station sends its buffered events after an outage."""
        return True

    def unread_tags(self) -> Iterable[Problem]:
        """Yield a warning for each station whose counters the gateway never requests."""
        for station in self.stations:
            columns = station.objects.get("counter", {}).values()
            if columns and "counters" not in station.device.model.model_fields_set:
                names = first_few([station.layout.points[column].tag for column in columns], 3)
                yield Problem(
                    station.device.path,
                    f"counters that have no value until the station sends them ({names})",
                    "counters: {every: 15m} on the device, or counters: null if it sends them unsolicited",
                )

    def reports(self) -> str:
        """Return a human-readable summary of the link's traffic, for the plan."""
        every = {_device(station.device).interrogation.every_ns for station in self.stations}
        intervals = " or ".join(
            duration_text(interval_ns) if interval_ns else "never" for interval_ns in sorted(every)
        )
        points = sum(len(station.layout) for station in self.stations)
        stations = format_count(len(self.stations), "station")
        return (
            f"{stations} with {points} points, reported spontaneously; general interrogation: "
            f"every {intervals}"
        )

    def make_driver(self, *, sink: Sink, clock: Clock) -> Iec104Driver:
        """Build the driver; see `CompiledLink.make_driver`."""
        return make_driver(self, sink=sink, clock=clock)


# stations report by themselves
def compile_link(link: LinkSpec, devices: Sequence[DeviceSpec], scans: Mapping[str, ScanClass]) -> LinkParts:  # noqa: ARG001
    """Assign every information object to a column.

    Errors that only compilation can detect are returned in `problems`.
    """
    problems: list[Problem] = []
    stations: list[StationParts] = []
    addresses: dict[int, DeviceSpec] = {}
    for device in devices:
        common_address = _device(device).common_address
        first = addresses.setdefault(common_address, device)
        if first is not device:
            actual = f"common address {common_address}, which device {first.name} already uses"
            expected = "one device per station: move the tags to that device"
            problems.append(Problem((*device.path, "common_address"), actual, expected))
        stations.append(_station(device, problems))
    problems += _size_problems(_link(link), stations)
    problems += line_problems(_link(link), [(device, _device(device)) for device in devices])
    tls, tls_problems = open_tls(link, _link(link))
    return LinkParts(link, tuple(stations), (*problems, *tls_problems), tls)


def make_driver(parts: LinkParts, *, sink: Sink, clock: Clock) -> Iec104Driver:
    """Build the driver of a link. No connection is opened until `run` is called."""
    link = _link(parts.link)
    is_line = link.protocol == "iec101"
    zone, frames = (
        Zone(link.time_zone),
        FrameLog(ft12.describe_for_frame_log if is_line else describe_for_frame_log),
    )
    intakes = {
        _device(station.device).common_address: Intake(
            layout=station.layout,
            objects=station.objects,
            zone=zone,
            limits=limits_of(station.device, station.layout),
            deadbands=[deadband_of(station.layout, column) for column in range(len(station.layout))],
        )
        for station in parts.stations
    }

    def stations(driver: Iec104Driver) -> list[Device]:
        return [
            Device(
                name=station.device.name,
                common_address=_device(station.device).common_address,
                intake=intakes[_device(station.device).common_address],
                poll_settings=_poll_settings(_device(station.device)),
                zone=zone,
                clock=clock,
                send=driver.request,
                is_window_full=partial(driver.is_window_full, _device(station.device).common_address),
                on_unresponsive=driver.on_station_unresponsive,
                originator=link.originator,
            )
            for station in parts.stations
        ]

    def commands(driver: Iec104Driver) -> tuple[StationCommands, Executor]:
        protocol = StationCommands(
            intakes=intakes,
            zone=zone,
            clock=clock,
            send=driver.send,
            start_attempt=driver.start_attempt,
            line=driver.line if isinstance(driver, Iec101Driver) else None,
            originator=link.originator,
        )
        limits = {station.device.name: _device(station.device).commands_at_once for station in parts.stations}
        executor = CommandExecutor(
            protocol,
            dict(target for station in parts.stations for target in write_targets(station)),
            at_once={name: limit or 1 for name, limit in limits.items()},
            counts_until_accepted={name for name, limit in limits.items() if limit is None},
            bounds=(COMMANDS, SELECTIONS),
            clock=clock,
            peer="station",
            setting="commands_at_once",
        )
        return protocol, executor

    return (Iec101Driver if is_line else Iec104Driver)(
        name=parts.link.name,
        make_stations=stations,
        make_connections=partial(_connections, parts, frames, clock),
        make_commands=commands,
        frames=frames,
        sink=sink,
        clock=clock,
        waits_for_disk=link.acknowledge == "committed",
    )


def make_endpoint(
    name: str, link: Iec104Link, host: HostPort | None, *, clock: Clock, tls: ssl.SSLContext | None
) -> Endpoint:
    """Build the endpoint for one connection, without opening it."""
    return Endpoint(
        name,
        make_opener(link, host, clock=clock, tls=tls),
        clock=clock,
        open_timeout_s=link.t0_ns / 1e9,
        backoff=backoff_of(link.reconnect),
        back=RestoredWhen.OWNER,
    )


def _connections(parts: LinkParts, frames: FrameLog, clock: Clock, driver: Iec104Driver) -> list[Connection]:
    link = _link(parts.link)
    if link.protocol == "iec101":
        line = make_line(link, [_device(station.device) for station in parts.stations], frames)
        endpoint = make_endpoint(parts.link.name, link, link.host, clock=clock, tls=parts.tls)
        return [LineConnection(endpoint=endpoint, session=line, group=driver, clock=clock)]
    settings, codec = link.settings(Acknowledgement.BY_OWNER), link.codec()
    return [
        Connection(
            endpoint=make_endpoint(parts.link.name, link, host, clock=clock, tls=parts.tls),
            session=Session(
                Role.CONTROLLING,
                settings,
                codec,
                frames=frames,
                name=str(host) if link.standby else "",
                gathers=True,
            ),
            group=driver,
            clock=clock,
        )
        for host in link.tcp_peers()
    ]


# --- stations ----------------------------------------------------------------------------------------------


def _station(device: DeviceSpec, problems: list[Problem]) -> StationParts:
    tags = sorted(device.tags.values(), key=lambda tag: _tag(tag).at)
    objects: dict[str, dict[int, int]] = {}
    by_address: dict[int, TagSpec] = {}
    for column, spec in enumerate(tags):
        tag = _tag(spec)
        if tag.type.is_command:
            continue  # a command address reports no values
        first = by_address.setdefault(tag.at, spec)
        if first is not spec:
            actual = f"{tag.at}, which {first.name} already uses"
            problems.append(Problem((*spec.path, "at"), actual, "an unused address"))
        objects.setdefault(tag.type.family.name, {})[tag.at] = column
    points = [tag.point for tag in tags]
    layout = Layout(device=device.name, scan="", points=points, attributes=device.attributes)
    return StationParts(device, layout, objects)


def _size_problems(link: Iec104Link, stations: Iterable[StationParts]) -> Iterable[Problem]:
    """Yield a problem for each address that is too large for the link's address field sizes."""
    common_max = (1 << 8 * link.sizes.common_address) - 2
    object_max = (1 << 8 * link.sizes.object_address) - 1
    for station in stations:
        device = station.device
        if _device(device).common_address > common_max:
            actual = f"common address {_device(device).common_address} with a one-octet field in sizes:"
            yield Problem((*device.path, "common_address"), actual, f"1 to {common_max}")
        for spec in device.tags.values():
            if _tag(spec).at > object_max:
                yield Problem((*spec.path, "at"), f"address {_tag(spec).at}", f"1 to {object_max}")


def _poll_settings(device: Iec104Device) -> PollSettings:
    interrogation, counted, clock = device.interrogation, device.counters, device.clock
    return PollSettings(
        at_start=interrogation.at_start,
        interrogate_every_ns=interrogation.every_ns,
        groups=tuple(interrogation.groups),
        timeout_ns=interrogation.timeout_ns,
        counters_every_ns=0 if counted is None else counted.every_ns,
        counter_groups=() if counted is None else tuple(counted.groups),
        freeze=Freeze.READ if counted is None else _FREEZES[counted.freeze],
        set_clock_every_ns=0 if clock is None else clock.every_ns,
    )


def write_targets(station: StationParts) -> Iterable[tuple[tuple[str, str], Target]]:
    """Yield ((device, tag), write target) for every writable tag."""
    device = _device(station.device)
    for column, point in enumerate(station.layout.points):
        tag = _tag(station.device.tags[point.tag])
        command = tag.command_type()
        if tag.write is None or command is None:
            continue
        write = tag.write
        low, high = (None, None) if tag.is_calculated else (write.min, write.max)
        is_reported = not tag.type.is_command
        yield (
            (point.device, point.tag),
            Target(
                common_address=device.common_address,
                address=write.at or tag.at,
                type_id=command,
                selects=write.mode == "select",
                forwards_selection=write.selection == "station",
                is_repeatable=tag.device_traits().is_repeatable,
                qualifier=write.effective_qualifier,
                timeout_ns=write.timeout_ns or device.command_timeout_ns,
                waits_for_end=write.termination == "wait",
                low=low,
                high=high,
                verify_within_ns=write.within_ns if write.verify == "readback" else 0,
                column=column if is_reported else None,
                reported_at=tag.at if is_reported else None,
            ),
        )


def _link(spec: LinkSpec) -> Iec104Link:
    assert isinstance(spec.model, Iec104Link)
    return spec.model


def _device(spec: DeviceSpec) -> Iec104Device:
    assert isinstance(spec.model, Iec104Device)
    return spec.model


def _tag(spec: TagSpec) -> Iec104Tag:
    assert isinstance(spec.model, Iec104Tag)
    return spec.model
