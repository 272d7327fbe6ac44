"""Compiles the configuration of a master link and its outstations, and builds the driver that runs them."""

from __future__ import annotations

import ssl
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import msgspec

from drivers.dnp3.config import Dnp3Device
from drivers.dnp3.control import Output, Relay
from drivers.dnp3.keys import UserKey
from drivers.dnp3.link import Dnp3Link
from drivers.dnp3.point_address import FAMILIES
from drivers.dnp3.polling.command import (
    COMMANDS,
    COMMANDS_MAX,
    SELECTIONS,
    CommandChannel,
    Executor,
    Mode,
    OutstationCommands,
    ReadBackPoint,
    Target,
)
from drivers.dnp3.polling.device import Device
from drivers.dnp3.polling.driver import Dnp3Driver
from drivers.dnp3.polling.intake import Intake
from drivers.dnp3.polling.poll_settings import PollSettings
from drivers.dnp3.polling.renewing import Renewals
from drivers.dnp3.polling.session import make_renewals, make_session, open_authorities, open_keys
from drivers.dnp3.polling.timekeeping import Procedure
from drivers.dnp3.tag import Dnp3Tag, Dnp3Write, Pulse
from drivers.dnp3.timestamps import UTC, Zone
from drivers.dnp3.transport import (
    RECEIVED_FRAGMENT_MAX,
    channel_settings,
    link_settings,
    make_endpoint,
    open_tls,
)
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.channel import Channel
from drivers.dnp3.wire.master import Request
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import Operation, TripClose
from drivers.dnp3.wire.update_keys import Authority
from gateway.config.site import DeviceSpec, LinkSpec, ScanClass, TagSpec
from gateway.config.values import duration_text
from gateway.core.clock import Clock
from gateway.core.errors import Problem
from gateway.core.formatting import format_count
from gateway.core.point import Layout, ValueType
from gateway.core.ports import Sink
from gateway.core.values.limit import Limit
from gateway.kit.device_health import DeviceHealth, SharedLinkState
from gateway.kit.link_keys import limits_of
from gateway.kit.ranges import ranges_of
from gateway.kit.writes.commands import CommandExecutor
from gateway.pipeline.flow.reporting.deadbands import deadband_of

POLL_NS: Final = 5_000_000_000  # default event poll interval per class
QUIET_POLL_NS: Final = 60_000_000_000  # default for polled classes when others are unsolicited
DEADBAND_GROUP: Final = 34
_DEADBAND_16_BIT: Final = 1  # group 34 variation for 16-bit integers
_DEADBAND_FLOAT: Final = 3  # group 34 variation for single-precision floats
OPERATIONS: Final = {
    "latch_on": Operation.LATCH_ON,
    "latch_off": Operation.LATCH_OFF,
    "pulse_on": Operation.PULSE_ON,
    "pulse_off": Operation.PULSE_OFF,
}
TRIP_CLOSE: Final = {"none": TripClose.NUL, "close": TripClose.CLOSE, "trip": TripClose.TRIP}
SIZES: Final = {"int32": 1, "int16": 2, "float32": 3, "float64": 4}  # variations of group 41
_ON: Final = Relay(operation=Operation.LATCH_ON)
_OFF: Final = Relay(operation=Operation.LATCH_OFF)
_PULSE: Final = Relay(operation=Operation.PULSE_ON)


class RemoteParts(msgspec.Struct, frozen=True):
    """A compiled outstation: its layout, and the column of each point by point type and index."""

    device: DeviceSpec
    layout: Layout
    places: dict[str, dict[int, int]]


class LinkParts(msgspec.Struct, frozen=True):
    """A compiled master link: everything that can be prepared without I/O."""

    link: LinkSpec
    remotes: tuple[RemoteParts, ...]
    problems: tuple[Problem, ...]
    tls: ssl.SSLContext | None = None
    keys: Mapping[int, UserKey] = {}  # Secure Authentication keys, by outstation address
    authorities: Mapping[int, Authority] = {}  # key change authorities, by outstation address

    @property
    def layouts(self) -> tuple[Layout, ...]:
        """The layout of each outstation."""
        return tuple(remote.layout for remote in self.remotes)

    @property
    def replays_events(self) -> bool:
        """Always true: an outstation keeps its events until they are confirmed."""
        return True

    def reports(self) -> str:
        """Return a summary of the link's points and polling for the plan output."""
        link = _link(self.link)
        points = sum(len(remote.layout) for remote in self.remotes)
        count = len(self.remotes)
        descriptions = sorted(
            {
                _describe_polls(poll_settings_of(link, device_model(outstation.device), ()))
                for outstation in self.remotes
            }
        )
        return f"{format_count(count, 'outstation')} with {points} points; {'; or '.join(descriptions)}"

    def make_driver(self, *, sink: Sink, clock: Clock) -> Dnp3Driver:
        """Create the driver for this link. Implements `CompiledLink.make_driver`."""
        return make_driver(self, sink=sink, clock=clock)


# outstations have classes of their own
def compile_link(link: LinkSpec, devices: Sequence[DeviceSpec], scans: Mapping[str, ScanClass]) -> LinkParts:  # noqa: ARG001
    """Compile a master link. Errors that are only detected at this stage are returned in `problems`."""
    problems: list[Problem] = []
    addresses: dict[int, DeviceSpec] = {}
    for device in devices:
        remote = device_model(device).remote
        first = addresses.setdefault(remote, device)
        if first is not device:
            found = f"address {remote}, which device {first.name} already uses"
            problems.append(Problem((*device.path, "remote"), found, "one device per outstation"))
        elif remote == _link(link).local:
            problems.append(
                Problem(
                    (*device.path, "remote"),
                    f"{remote}, the gateway's own address",
                    "an address other than local",
                )
            )
    remotes = tuple(_remote(device, problems) for device in devices)
    tls, tls_problems = open_tls(link, _link(link))
    keys, key_problems = open_keys(link, _link(link), {device_model(device).remote for device in devices})
    authorities, authority_problems = open_authorities(link, _link(link), keys)
    problems += [*tls_problems, *key_problems, *authority_problems]
    return LinkParts(link, remotes, tuple(problems), tls, keys, authorities)


def make_driver(parts: LinkParts, *, sink: Sink, clock: Clock) -> Dnp3Driver:
    """Create the driver for a compiled link. Nothing is opened until `run` is called."""
    link = _link(parts.link)
    is_shared = len(parts.remotes) > 1 and (link.shared_line or link.transport == "serial")
    settings = channel_settings(link, is_shared=is_shared, fragment_size_max=RECEIVED_FRAGMENT_MAX)
    channel = Channel(settings)
    command_channels = {
        outstation.device.name: CommandChannel(
            make_session(link, parts.keys.get(device_model(outstation.device).remote)),
            make_intake(outstation, zone=Zone(link.time_zone)),
            is_one_piece=not (link.confirmed_data or parts.keys),
        )
        for outstation in parts.remotes
    }
    for outstation in parts.remotes:
        channel.join(
            command_channels[outstation.device.name].session,
            local=link.local,
            remote=device_model(outstation.device).remote,
            now_ns=clock.monotonic_ns(),
            link=link_settings(link),
        )

    line = SharedLinkState()

    def remotes(driver: Dnp3Driver) -> list[Device]:
        return [
            Device(
                name=outstation.device.name,
                address=device_model(outstation.device).remote,
                session=command_channels[outstation.device.name].session,
                intake=command_channels[outstation.device.name].intake,
                settings=poll_settings_of(
                    link, device_model(outstation.device), build_settings_requests(outstation)
                ),
                clock=clock,
                health=DeviceHealth(
                    outstation.device.name,
                    demote=device_model(outstation.device).demote,
                    line=line,
                    silence_ns=link.timeout_ns if is_shared else 0,
                ),
                gone=driver.on_outstation_lost,
                mark=driver.mark,
                wake=driver.wake,
            )
            for outstation in parts.remotes
        ]

    def commands(driver: Dnp3Driver) -> tuple[OutstationCommands, Executor]:
        protocol = OutstationCommands(ways=command_channels, clock=clock, endpoint=driver.endpoint)
        executor = CommandExecutor(
            protocol,
            dict(target for outstation in parts.remotes for target in write_targets(outstation)),
            at_once=dict.fromkeys(command_channels, COMMANDS_MAX),
            bounds=(COMMANDS, SELECTIONS),
            clock=clock,
            peer="outstation",
        )
        return protocol, executor

    def renewals(driver: Dnp3Driver) -> Renewals | None:
        sessions = {
            device_model(outstation.device).remote: command_channels[outstation.device.name].session
            for outstation in parts.remotes
        }
        return make_renewals(
            link, parts.keys, parts.authorities, sessions,
            clock=clock, on_events=driver.link_events, wake=driver.wake,
        )  # fmt: skip

    return Dnp3Driver(
        name=parts.link.name,
        channel=channel,
        endpoint=make_endpoint(parts.link.name, link, clock=clock, tls=parts.tls),
        make_remotes=remotes,
        make_commands=commands,
        make_renewals=renewals,
        sink=sink,
        clock=clock,
        is_dropped=link.transport in {"tcp", "tls"},
        is_reopened=link.transport in {"tcp", "tls"} and not link.is_listening,
        waits_for_disk=link.acknowledge == "committed",
    )


def make_intake(parts: RemoteParts, *, limits: Mapping[int, Limit] | None = None, zone: Zone = UTC) -> Intake:
    """Create the `Intake` that converts an outstation's objects to batches.

    `limits` overrides those of the tags.
    """
    layout = parts.layout
    tags = [_tag(parts.device.tags[point.tag]) for point in layout.points]
    types = {column: tag.value_type() for column, tag in enumerate(tags) if tag.type or tag.encoding}
    is_read = bool(device_model(parts.device).read)
    return Intake(
        layout=layout,
        places=parts.places,
        limits=limits_of(parts.device, parts.layout) if limits is None else limits,
        deadbands=[deadband_of(layout, column) for column in range(len(layout))] if is_read else (),
        own_types=types,
        freezes=device_model(parts.device).freeze is not None,
        zone=zone,
    )


# --- outstations --------------------------------------------------------------------------------------------


def _remote(device: DeviceSpec, problems: list[Problem]) -> RemoteParts:
    tags = sorted(device.tags.values(), key=lambda tag: (_tag(tag).at.family.static, _tag(tag).at.index))
    columns: dict[str, dict[int, int]] = {}
    for column, spec in enumerate(tags):
        tag = _tag(spec)
        by_index = columns.setdefault(tag.at.family.key, {})
        first = by_index.setdefault(tag.at.index, column)
        if first != column:
            found = f"{tag.at}, which {tags[first].name} already uses"
            problems.append(Problem((*spec.path, "at"), found, "a separate point"))
        feedback_tag = None if tag.write is None else tag.write.shown_by
        if feedback_tag is not None and not _is_valid_feedback(device.tags.get(feedback_tag), tag):
            expected = "a binary or double-bit input tag of the same device, or an analog tag for ao"
            problems.append(Problem((*spec.path, "write", "shown_by"), feedback_tag, expected))
    points = [tag.point for tag in tags]
    layout = Layout(device=device.name, scan="", points=points, attributes=device.attributes)
    return RemoteParts(device, layout, columns)


def _is_valid_feedback(spec: TagSpec | None, written: Dnp3Tag) -> bool:
    if spec is None or not isinstance(spec.model, Dnp3Tag):
        return False
    is_analog = spec.model.at.family.value_type is ValueType.FLOAT
    keys = {"ai", "ao"} if written.at.family.key == "ao" else {"bi", "dbi", "bo"}
    return spec.model.at.family.key in keys and is_analog == (written.at.family.key == "ao")


def poll_settings_of(
    link: Dnp3Link, device: Dnp3Device, settings: Sequence[tuple[str, Request]]
) -> PollSettings:
    """Return the poll settings of an outstation. Device settings override those of the link."""
    unsolicited = link.unsolicited if device.unsolicited is None else device.unsolicited
    poll = device.poll or link.poll
    on_demand = {*requests.EVENTS} - {*unsolicited} - {*(() if poll is None else poll.periods())}
    if poll is None:
        polls = dict.fromkeys(sorted(on_demand), QUIET_POLL_NS if unsolicited else POLL_NS)
    else:
        polls = poll.periods()
    time_sync = device.time_sync or link.time_sync
    procedure = link.time_procedure or ("serial" if link.transport == "serial" else "lan")
    freeze = device.freeze
    return PollSettings(
        integrity_ns=link.integrity_ns if device.integrity_ns is None else device.integrity_ns,
        polls=polls,
        unsolicited=tuple(sorted(unsolicited)),
        on_demand=frozenset(on_demand) if unsolicited or poll is not None else frozenset(),
        reads=tuple(
            (
                f"read of {read.points}",
                codec.span(read.points.family.static, read.points.start, read.points.stop),
                read.every_ns,
            )
            for read in device.read
        ),
        freeze_ns=0 if freeze is None else freeze.every_ns,
        freeze_clears=freeze is not None and freeze.clear,
        identifies=device.identify,
        settings=tuple(settings),
        sets_time=time_sync != "never",
        time_every_ns=0 if time_sync == "never" else link.time_every_ns,
        procedure=Procedure(procedure),
        time_zone=link.time_zone,
    )


def _describe_polls(settings: PollSettings) -> str:
    periods = {
        every: [n for n, period in settings.polls.items() if period == every]
        for every in settings.polls.values()
    }
    polls = [
        f"class {', '.join(map(str, numbers))} every {duration_text(every)}"
        for every, numbers in periods.items()
    ]
    parts = [f"events of {', '.join(polls)}"] if polls else []
    if settings.unsolicited:
        parts.append(f"class {', '.join(map(str, settings.unsolicited))} unsolicited")
    parts += [f"{name} every {duration_text(every)}" for name, _points, every in settings.reads]
    every = f"every {duration_text(settings.integrity_ns)}" if settings.integrity_ns else "at startup"
    if settings.on_demand:
        parts.append(
            f"class {', '.join(map(str, sorted(settings.on_demand)))} when it indicates pending events"
        )
    return ", ".join([*parts, f"all values {every}"])


def build_settings_requests(parts: RemoteParts) -> tuple[tuple[str, Request], ...]:
    """Return the requests that configure the outstation's event classes and deadbands."""
    tags = [_tag(spec) for spec in parts.device.tags.values()]
    named_requests: list[tuple[str, Request]] = []
    for number in range(4):
        points: list[Objects] = []
        for family in FAMILIES.values():
            indexes = [tag.at.index for tag in tags if tag.event_class == number and tag.at.family is family]
            points += [codec.span(family.static, start, stop) for start, stop in ranges_of(indexes)]
        if points:
            named_requests.append((f"assigning class {number}", requests.assign_class(number, points)))
    bands = sorted((tag.at.index, tag.event_deadband) for tag in tags if tag.event_deadband is not None)
    if bands:
        is_integer = all(value == int(value) and value <= 0xFFFF for _, value in bands)
        values = [int(value) if is_integer else value for _, value in bands]
        variation = _DEADBAND_16_BIT if is_integer else _DEADBAND_FLOAT
        deadbands = codec.indexed_objects(DEADBAND_GROUP, variation, [index for index, _ in bands], values)
        named_requests.append(("deadbands", requests.write_deadbands(deadbands)))
    return tuple(named_requests)


# --- outputs ------------------------------------------------------------------------------------------------


def write_targets(parts: RemoteParts) -> Iterator[tuple[tuple[str, str], Target]]:
    """Yield ((device, tag), write target) for each writable tag."""
    device = device_model(parts.device)
    for point in parts.layout.points:
        tag = _tag(parts.device.tags[point.tag])
        if tag.write is None:
            continue
        target = Target(
            device=parts.device.name,
            output=_output(tag, tag.write),
            mode=Mode(tag.write.mode),
            is_repeatable=tag.device_traits().is_repeatable,
            timeout_ns=device.command_timeout_ns,
            read_back=_read_back(parts, point.tag, tag.write),
        )
        yield (point.device, point.tag), target


def _output(tag: Dnp3Tag, write: Dnp3Write) -> Output:
    if tag.at.family.key != "ao":
        on, off = (None if pulse is None else _relay(pulse) for pulse in (write.on, write.off))
        return Output(
            index=(write.at or tag.at).index,
            on=on or (_ON if write.off_at is None else _PULSE),
            off=off or (_OFF if write.off_at is None else _PULSE),
            off_index=None if write.off_at is None else write.off_at.index,
            is_double=tag.at.family.key == "dbi",
        )
    size = write.size or ("int32" if tag.value_type() is ValueType.INT else "float32")
    low, high = (None, None) if tag.is_calculated else (write.min, write.max)
    return Output(index=tag.at.index, variation=SIZES[size], low=low, high=high)


def _relay(pulse: Pulse) -> Relay:
    return Relay(
        operation=OPERATIONS[pulse.op],
        trip_close=TRIP_CLOSE[pulse.tcc],
        count=pulse.count,
        on_ms=pulse.on_ns // 1_000_000,
        off_ms=pulse.off_ns // 1_000_000,
        clear=pulse.clear,
    )


def _read_back(parts: RemoteParts, tag: str, write: Dnp3Write) -> ReadBackPoint | None:
    if write.verify != "readback":
        return None
    feedback_tag = write.shown_by if write.shown_by in parts.layout.index else tag
    address = _tag(parts.device.tags[feedback_tag]).at
    return ReadBackPoint(
        column=parts.layout.index[feedback_tag],
        points=codec.span(address.family.static, address.index, address.index),
        is_double=address.family.key == "dbi",
        within_ns=write.within_ns,
    )


def _link(spec: LinkSpec) -> Dnp3Link:
    assert isinstance(spec.model, Dnp3Link)
    return spec.model


def device_model(spec: DeviceSpec) -> Dnp3Device:
    """Return the model of a DNP3 device."""
    assert isinstance(spec.model, Dnp3Device)
    return spec.model


def _tag(spec: TagSpec) -> Dnp3Tag:
    assert isinstance(spec.model, Dnp3Tag)
    return spec.model
