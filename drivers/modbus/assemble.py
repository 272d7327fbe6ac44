"""Build a driver from the configuration of one link and its devices."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Final

import msgspec

from drivers.modbus import planner, read_write_checks, transport
from drivers.modbus.link import AUTO, NETWORK, SERIAL_FRAMING, ModbusLink
from drivers.modbus.polling.adaptive_timeout import AdaptiveTimeout
from drivers.modbus.polling.device_scan import Device, Scan
from drivers.modbus.polling.driver import ModbusDriver
from drivers.modbus.polling.heartbeat import WatchdogCounter
from drivers.modbus.polling.identify import IdentityInquiry
from drivers.modbus.polling.parallel import build_probe_reads
from drivers.modbus.polling.scan_parts import ScanCompiler, ScanParts, device_model, read_options, tag_model
from drivers.modbus.polling.scratch import ScratchWrite
from drivers.modbus.polling.write import WriteTarget
from drivers.modbus.polling.write_targets import WriteTargets, heartbeat_target
from drivers.modbus.tag import ModbusTag
from drivers.modbus.wire.client import IN_FLIGHT_MAX
from drivers.modbus.wire.pdu import ADDRESS_COUNT
from gateway.config.parsing.scalars import choice
from gateway.config.site import DeviceSpec, LinkSpec, ScanClass
from gateway.config.tag import Tag
from gateway.config.tags.device_tags import filter_tags
from gateway.core.clock import Clock
from gateway.core.driver import ScanCost
from gateway.core.errors import Problem
from gateway.core.point import Layout
from gateway.core.ports import Sink
from gateway.kit.device_health import SharedLinkState
from gateway.kit.link_keys import open_tls
from gateway.pipeline.flow.scans.schedule import staggered_start

TOGETHER_NS: Final = 200_000_000  # scans of one class that are due within this window may start together
# start delay for half of the links; a longer pause would leave the caches cold
SECOND_HALF_NS: Final = 1_000_000


class LinkParts(msgspec.Struct, frozen=True):
    """A compiled link, built without I/O: layouts, requests, their cost, and configuration problems."""

    link: LinkSpec
    scans: tuple[ScanParts, ...]
    problems: tuple[Problem, ...]
    tls: ssl.SSLContext | None = None
    heartbeats: Mapping[str, WriteTarget] = {}  # by device

    @property
    def layouts(self) -> tuple[Layout, ...]:
        """The layouts of the link, one per device and scan class."""
        return tuple(parts.layout for parts in self.scans)

    @property
    def in_flight_max(self) -> int:
        """The maximum number of requests in flight."""
        return _link(self.link).max_in_flight or 1

    def useful_in_flight_max(self) -> int:
        """Return the highest `max_in_flight` that can shorten the scans; see `ConcurrentLink`."""
        link = _link(self.link)
        is_automatic = link.max_in_flight == AUTO and bool(_parallel_reads(self))
        if is_automatic or link.transport in SERIAL_FRAMING or link.ignore_transaction_id or link.gap_ns:
            return 1
        requests: dict[str, int] = {}  # the scans of one device never overlap
        for parts in self.scans:
            requests[parts.device.name] = max(requests.get(parts.device.name, 0), len(parts.plan.blocks))
        return max(1, min(IN_FLIGHT_MAX, sum(requests.values())))

    def costs(self) -> list[ScanCost]:
        """Return, for each scan class, the cost of scanning all its devices once."""
        link = _link(self.link)
        classes: dict[str, list[ScanParts]] = {}
        for parts in self.scans:
            if not _is_broadcast(link, parts.device):
                classes.setdefault(parts.scan.name, []).append(parts)
        costs = []
        for name, members in classes.items():
            cost = _sum(planner.cost(member.requests) for member in members)
            costs.append(
                ScanCost(
                    name=name,
                    every_ns=members[0].scan.every_ns,
                    devices=len(members),
                    requests=cost.requests,
                    registers=cost.registers,
                    bits=cost.bits,
                    bytes=transport.frame_bytes(link, cost),
                    wire_ns=transport.wire_ns(link, cost),
                    gap_ns=cost.requests * link.gap_ns,
                )
            )
        return costs

    def make_driver(self, *, sink: Sink, clock: Clock) -> ModbusDriver:
        """Create the driver; see `CompiledLink.make_driver`."""
        return make_driver(self, sink=sink, clock=clock)


def compile_link(link: LinkSpec, devices: Sequence[DeviceSpec], scans: Mapping[str, ScanClass]) -> LinkParts:
    """Plan every scan of every device. Errors found during planning are returned in `problems`."""
    compiled: list[ScanParts] = []
    problems: list[Problem] = []
    compiler = ScanCompiler(_link(link), scans)
    for device in devices:
        problems += _write_problems(device)
        problems += _command_address_problems(device)
        problems += _watch_problems(device)
        problems += _broadcast_problems(link, device)
        problems += read_write_checks.write_problems(device, is_broadcast=_is_broadcast(_link(link), device))
        compiled += compiler.compile(device, problems)
    problems += read_write_checks.scratch_problems(devices)
    tls, tls_problems = open_tls(link, _link(link))
    return LinkParts(
        link, tuple(compiled), (*problems, *tls_problems), tls, _heartbeat_targets(link, devices)
    )


def _first_scans(name: str, link: ModbusLink, members: Sequence[ScanParts]) -> list[int]:
    """Return the time of the first scan of each device in a scan class, in ns from the start.

    If the link allows several requests in flight, scans that are close in time start together, also with
    those of other links, because handling several responses at once costs little more than one. They use half
    of the in-flight limit and leave the rest for commands. Links start in two groups, chosen by name;
    otherwise the last response would wait for those of all other links.
    """
    scan, count = members[0].scan, len(members)
    capacity = link.max_in_flight // (2 * max(1, len(members[0].plan.blocks)))
    together = min(capacity, TOGETHER_NS * count // scan.every_ns) if scan.spread else 1
    is_later = together > 1 and sum(name.encode()) % 2 == 1  # consecutively numbered names alternate
    return [
        staggered_start(
            now_ns=SECOND_HALF_NS if is_later else 0,
            every_ns=scan.every_ns,
            index=index - index % max(1, together),
            count=count,
            over_whole_period=scan.spread,
        )
        for index in range(count)
    ]


def make_driver(parts: LinkParts, *, sink: Sink, clock: Clock) -> ModbusDriver:
    """Create the driver of a link. No connection is opened before `run`."""
    link = _link(parts.link)
    devices = _Devices(link)
    by_class: dict[str, list[ScanParts]] = {}
    for part in parts.scans:
        by_class.setdefault(part.scan.name, []).append(part)
    scans: dict[Layout, tuple[Scan, int, int]] = {}
    for members in by_class.values():
        for part, first_ns in zip(members, _first_scans(parts.link.name, link, members), strict=True):
            if _is_broadcast(link, part.device):
                continue  # broadcasts get no response, so there is nothing to read
            make_scan: Callable[..., Scan] = Scan
            if part.guards:
                from drivers.modbus.polling.guarded_scan import GuardedScan

                make_scan = partial(GuardedScan, part.guards)
            scan = make_scan(
                device=devices.get(part.device),
                layout=part.layout,
                plan=part.plan,
                get_decoder=part.get_decoder,
            )
            scan.write_only = part.write_only_columns
            scans[part.layout] = (scan, part.scan.every_ns, first_ns)
    return ModbusDriver(
        name=parts.link.name,
        peer=link.port or link.wire() or "",  # not the target of a port's symlink, which a reboot can change
        endpoint=transport.make_endpoint(parts.link.name, link, clock=clock, tls=parts.tls),
        session=transport.make_session(link),
        scans=scans,
        writes=WriteTargets(parts.scans, parts.heartbeats),
        sink=sink,
        clock=clock,
        timeout_ns=link.timeout_ns,
        gap_ns=link.gap_ns,
        pause_after_connect_ns=link.pause_after_connect_ns,
        is_network=link.transport in NETWORK,
        parallel_reads=_parallel_reads(parts) if link.max_in_flight == AUTO else (),
        inquiries=tuple(
            IdentityInquiry(devices.get(spec))
            for spec in {part.device.name: part.device for part in parts.scans}.values()
            if device_model(spec).identify and not _is_broadcast(link, spec)
        ),
    )


def _parallel_reads(parts: LinkParts) -> Sequence[bytes]:
    """Return the reads used to probe for support of parallel requests.

    The result is empty if the link has more than one unit, reads with function 23, or has no long block.
    """
    if any(device_model(part.device).scratch is not None for part in parts.scans):
        return ()
    if len({device_model(part.device).unit for part in parts.scans}) != 1:
        return ()
    blocks = [block for part in parts.scans for block in part.plan.blocks if not block.table.has_bits]
    longest = max(blocks, key=lambda block: block.count, default=None)
    return () if longest is None else build_probe_reads(longest.table, longest.start, longest.count)


def _link(spec: LinkSpec) -> ModbusLink:
    assert isinstance(spec.model, ModbusLink)
    return spec.model


# --- reading -----------------------------------------------------------------------------------------------


def _is_broadcast(link: ModbusLink, device: DeviceSpec) -> bool:
    """Return whether the device is the serial broadcast address (MODBUS over Serial Line V1.02 §2.2)."""
    if link.transport not in SERIAL_FRAMING:
        return False
    from drivers.modbus.wire.line import BROADCAST

    return device_model(device).unit == BROADCAST


def _broadcast_problems(link: LinkSpec, device: DeviceSpec) -> Iterable[Problem]:
    """Yield a problem for each setting of a broadcast device that would need a response."""
    if not _is_broadcast(_link(link), device):
        return
    if device_model(device).watch is not None:
        yield Problem((*device.path, "watch"), "watch on unit 0, which never responds", "no watch")
    if any(device_model(device).expect.values()):
        yield Problem((*device.path, "expect"), "expect on unit 0, which never responds", "no expect")
    for spec in device.tags.values():
        write = tag_model(spec).write
        if write is None:
            description = "a tag on unit 0, the broadcast address, which never responds"
            yield Problem(spec.path, description, "write: on the tag, or a unit from 1 to 247 on its device")
        elif write.verify == "readback":
            description = "readback on unit 0, which never responds"
            yield Problem((*spec.path, "write", "verify"), description, "verify: none")
        elif write.pulse_ns is not None or write.off_at is not None:
            description = "pulse or off_at on unit 0, which never confirms that an output is off"
            yield Problem((*spec.path, "write"), description, "a unit from 1 to 247 on its device")
        elif (write.bit if write.at else tag_model(spec).bit) is not None and device_model(
            device
        ).bit_write == "rmw":
            description = "a bit on unit 0, where the register cannot be read before the write"
            yield Problem(
                (*spec.path, "write"), description, "bit_write: mask on the device, or a whole register"
            )


def _sum(costs: Iterable[planner.Cost]) -> planner.Cost:
    return planner.Cost(*(sum(column) for column in zip(*costs, strict=True)))


class _Devices:
    """A cache that provides one shared `Device` for all scan classes of a device."""

    def __init__(self, link: ModbusLink) -> None:
        self._link = link
        self._cache: dict[str, Device] = {}
        self._line = SharedLinkState(drops_absent=True)

    def get(self, spec: DeviceSpec) -> Device:
        """Return the `Device` for `spec`, creating it on first use."""
        device = self._cache.get(spec.name)
        if device is None:
            model = device_model(spec)
            scratch = model.scratch
            device = Device(
                name=spec.name,
                unit=model.unit,
                timeout_ns=self._link.timeout_ns,
                attempts=self._link.attempts,
                demote=model.demote,
                adaptive_timeout=_adaptive_timeout(self._link),
                counter=_counter(spec),
                line=self._line,
                scratch=None if scratch is None else ScratchWrite(scratch.at.offset, scratch.value),
                heartbeat_ns=0 if model.heartbeat is None else model.heartbeat.every_ns,
            )
            self._cache[spec.name] = device
        return device


def _adaptive_timeout(link: ModbusLink) -> AdaptiveTimeout | None:
    if link.min_timeout_ns is None:
        return None
    return AdaptiveTimeout(least_ns=link.min_timeout_ns, timeout_max_ns=link.timeout_ns)


def _counter(spec: DeviceSpec) -> WatchdogCounter | None:
    watch = device_model(spec).watch
    return (
        None if watch is None else WatchdogCounter(device=spec.name, tag=watch.tag, within_ns=watch.within_ns)
    )


# --- writing -----------------------------------------------------------------------------------------------


def _heartbeat_targets(link: LinkSpec, devices: Sequence[DeviceSpec]) -> dict[str, WriteTarget]:
    """Return the target of each heartbeat that has an address instead of a tag, by device."""
    models = {device.name: device_model(device) for device in devices}
    return {
        name: heartbeat_target(model, model.heartbeat.at, read_options(_link(link), model))
        for name, model in models.items()
        if model.heartbeat is not None and model.heartbeat.at is not None
    }


def _watch_problems(device: DeviceSpec) -> Iterable[Problem]:
    watch = device_model(device).watch
    if watch is None:
        return
    path = (*device.path, "watch")
    tag = device.tags.get(watch.tag)
    if tag is None:
        yield Problem((*path, "tag"), f"no tag '{watch.tag}'", choice(watch.tag, device.tags))


def _write_problems(device: DeviceSpec) -> Iterable[Problem]:
    """Yield conflicts between the write settings of a tag and those of its device."""
    model = device_model(device)
    may_conflict = _is_written if model.write_function == "single" else _is_written_part
    for spec in filter_tags(device.tags, may_conflict).values():
        tag = tag_model(spec)
        assert tag.write is not None
        path = (*spec.path, "write")
        if tag.written_part and model.bit_write == "refuse":
            description = f"write for {tag.written_part}"
            yield Problem(path, description, "bit_write: mask (FC 22) or rmw on the device, or no write")
        function = tag.write.function or model.write_function
        if tag.write.function is None and function == "single" and tag.count > 1:
            description = f"write for {tag.count} registers of a device with write_function: single"
            yield Problem(path, description, "function: multiple on this tag, or no write")


def _command_address_problems(device: DeviceSpec) -> Iterable[Problem]:
    """Yield the command addresses that are out of range or shared, as they would be after `repeat`."""
    shift, owners = device_model(device).shift, dict[str, str]()
    for name, spec in filter_tags(device.tags, _has_command_address).items():
        tag = tag_model(spec)
        assert tag.write is not None
        for key, address in tag.write.addresses.items():
            path, output = (*spec.path, "write", key), tag.written_part or str(address)
            if not 0 <= address.offset + shift <= ADDRESS_COUNT - tag.count:
                yield Problem(
                    path, f"{tag.type_name} at {address} with shift {shift}", "addresses from 0 to 65535"
                )
            if (owner := owners.setdefault(output, name)) != name:
                yield Problem(
                    path, f"{output} for both {owner} and {name}", "a separate command address for each tag"
                )


def _has_command_address(tag: Tag) -> bool:
    return tag.write is not None and isinstance(tag, ModbusTag) and tag.write.at is not None


def _is_written(tag: Tag) -> bool:
    return tag.write is not None


def _is_written_part(tag: Tag) -> bool:
    return tag.write is not None and isinstance(tag, ModbusTag) and bool(tag.written_part)
