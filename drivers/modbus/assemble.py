"""Build a driver from the configuration of one link and its devices."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec

from drivers.modbus import decode, encode, field, planner, transport
from drivers.modbus.adaptive_timeout import AdaptiveTimeout
from drivers.modbus.config import ModbusDevice
from drivers.modbus.device_scan import CompileDecode, Device, Scan
from drivers.modbus.driver import ModbusDriver
from drivers.modbus.heartbeat import Heartbeat, WatchdogCounter
from drivers.modbus.identify import IdentityInquiry
from drivers.modbus.lanes import Lanes, build_lanes
from drivers.modbus.link import AUTO, NETWORK, SERIAL_FRAMING, ModbusLink
from drivers.modbus.parallel import build_probe_reads
from drivers.modbus.planner import Block, Plan
from drivers.modbus.scale import POWER_MAX, Scale, ScalePower
from drivers.modbus.scan import Decode
from drivers.modbus.tag import ModbusTag
from drivers.modbus.wire.line import BROADCAST
from drivers.modbus.wire.pdu import ADDRESS_COUNT, Table
from drivers.modbus.write import BitWrite, ByPower, WriteFunction, WriteTarget
from gateway.client.device_health import SharedLinkState
from gateway.client.link_keys import open_tls
from gateway.config.scalars import choice
from gateway.config.site import DeviceSpec, LinkSpec, ScanClass, TagSpec
from gateway.core.clock import Clock
from gateway.core.driver import ScanCost
from gateway.core.errors import Problem
from gateway.core.point import Layout, Value
from gateway.core.ports import Sink
from gateway.pipeline.flow.schedule import staggered_start

TOGETHER_NS: Final = 200_000_000  # scans of one class that are due within this window may start together
SECOND_HALF_NS: Final = (
    1_000_000  # start delay for half of the links; a longer pause would leave the caches cold
)


class ScanParts(msgspec.Struct, frozen=True):
    """One compiled scan class of one device: its read plan, period and layout."""

    device: DeviceSpec
    scan: ScanClass
    layout: Layout
    plan: Plan
    fields: tuple[field.Field, ...]  # indexed by column


class LinkParts(msgspec.Struct, frozen=True):
    """A compiled link, built without I/O: layouts, requests, their cost, and configuration problems."""

    link: LinkSpec
    scans: tuple[ScanParts, ...]
    problems: tuple[Problem, ...]
    tls: ssl.SSLContext | None = None

    @property
    def layouts(self) -> tuple[Layout, ...]:
        """The layouts of the link, one per device and scan class."""
        return tuple(parts.layout for parts in self.scans)

    @property
    def in_flight_max(self) -> int:
        """The maximum number of requests in flight."""
        return _link(self.link).max_in_flight or 1

    def costs(self) -> list[ScanCost]:
        """Return, for each scan class, the cost of scanning all its devices once."""
        link = _link(self.link)
        classes: dict[str, list[ScanParts]] = {}
        for parts in self.scans:
            if not _is_broadcast(link, parts.device):
                classes.setdefault(parts.scan.name, []).append(parts)
        costs = []
        for name, members in classes.items():
            cost = _sum(planner.cost(member.plan.blocks) for member in members)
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
    plans = _Plans(_link(link))
    for device in devices:
        problems += _write_problems(device)
        problems += _watch_problems(device)
        problems += _broadcast_problems(link, device)
        classes: dict[str, list[TagSpec]] = {}
        for tag in device.tags.values():
            classes.setdefault(tag.model.scan, []).append(tag)
        for name, tags in classes.items():
            tags.sort(key=_sort_key)
            try:
                compiled.append(_compile_scan(plans, device, scans[name], tags))
            except ValueError as error:
                problems.append(
                    Problem(device.path, str(error), "values that can be read within the configured limits")
                )
    tls, tls_problems = open_tls(link, _link(link))
    return LinkParts(link, tuple(compiled), (*problems, *tls_problems), tls)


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
    decoders = _Decoders()
    by_class: dict[str, list[ScanParts]] = {}
    for part in parts.scans:
        by_class.setdefault(part.scan.name, []).append(part)
    scans: dict[Layout, tuple[Scan, int, int]] = {}
    writes: dict[tuple[str, str], WriteTarget] = {}
    for members in by_class.values():
        for part, first_ns in zip(members, _first_scans(parts.link.name, link, members), strict=True):
            if _is_broadcast(link, part.device):
                continue  # broadcasts get no response, so there is nothing to read
            scan = Scan(
                device=devices.get(part.device),
                layout=part.layout,
                plan=part.plan,
                compile_decode=decoders.get_factory(part.fields),
            )
            scans[part.layout] = (scan, part.scan.every_ns, first_ns)
    for part in parts.scans:
        writes.update(write_targets(part))
    return ModbusDriver(
        name=parts.link.name,
        endpoint=transport.make_endpoint(parts.link.name, link, clock=clock, tls=parts.tls),
        session=transport.make_session(link),
        scans=scans,
        writes=writes,
        sink=sink,
        clock=clock,
        timeout_ns=link.timeout_ns,
        gap_ns=link.gap_ns,
        pause_after_connect_ns=link.pause_after_connect_ns,
        heartbeats=tuple(_heartbeats({part.device.name: part.device for part in parts.scans}.values())),
        is_network=link.transport in NETWORK,
        parallel_reads=_parallel_reads(parts) if link.max_in_flight == AUTO else (),
        inquiries=tuple(
            IdentityInquiry(devices.get(spec))
            for spec in {part.device.name: part.device for part in parts.scans}.values()
            if _device(spec).identify and not _is_broadcast(link, spec)
        ),
    )


def _parallel_reads(parts: LinkParts) -> Sequence[bytes]:
    """Return the reads used to probe for support of parallel requests.

    The result is empty if the link has more than one unit or no block is long enough.
    """
    if len({_device(part.device).unit for part in parts.scans}) != 1:
        return ()
    blocks = [block for part in parts.scans for block in part.plan.blocks if not block.table.has_bits]
    longest = max(blocks, key=lambda block: block.count, default=None)
    return () if longest is None else build_probe_reads(longest.table, longest.start, longest.count)


def _link(spec: LinkSpec) -> ModbusLink:
    assert isinstance(spec.model, ModbusLink)
    return spec.model


def _device(spec: DeviceSpec) -> ModbusDevice:
    assert isinstance(spec.model, ModbusDevice)
    return spec.model


def _tag(spec: TagSpec) -> ModbusTag:
    assert isinstance(spec.model, ModbusTag)
    return spec.model


def _sort_key(spec: TagSpec) -> tuple[int, int, int]:
    """Return a tag's column sort key. It matches the planner's read order, so most scans need no sorting."""
    tag = _tag(spec)
    return (tag.at.table, tag.at.offset, tag.bit or 0)


# --- reading -----------------------------------------------------------------------------------------------


class _Plans:
    """A cache of the fields and read plans of one link. Devices with the same template share entries."""

    def __init__(self, link: ModbusLink) -> None:
        self._link: Final = link
        self._cache: Final[dict[tuple[Any, ...], tuple[tuple[field.Field, ...], Plan]]] = {}

    def get_plan(self, model: ModbusDevice, tags: Sequence[TagSpec]) -> tuple[tuple[field.Field, ...], Plan]:
        """Return the fields, by column, and the read plan. Raises ValueError if no plan is possible."""
        link = self._link
        options = planner.Options(
            max_hole=link.max_hole if model.max_hole is None else model.max_hole,
            max_registers=link.max_registers if model.max_registers is None else model.max_registers,
            max_bits=link.max_bits if model.max_bits is None else model.max_bits,
            forbidden=tuple(
                planner.Span(span.table, span.first, span.last - span.first + 1) for span in model.forbid
            ),
        )
        models = [_tag(tag) for tag in tags]
        key = (options, model.shift, *map(id, models))  # id() is safe: the models outlive the cache entries
        cached = self._cache.get(key)
        if cached is None:
            fields = tuple(_shift_field(tag, model.shift) for tag in tags)
            requested = [
                planner.RequestedValue(
                    column=column,
                    table=tag.at.table,
                    start=value_field.first,
                    count=value_field.extent,
                    group=tag.atomic,
                )
                for column, (tag, value_field) in enumerate(zip(models, fields, strict=True))
            ]
            cached = self._cache[key] = fields, planner.make_plan(requested, options)
        return cached


def _compile_scan(plans: _Plans, device: DeviceSpec, scan: ScanClass, tags: Sequence[TagSpec]) -> ScanParts:
    fields, plan = plans.get_plan(_device(device), tags)
    layout = Layout(
        device=device.name,
        scan=scan.name,
        points=[tag.point for tag in tags],
        attributes=device.attributes,
    )
    return ScanParts(device, scan, layout, plan, fields)


def _shift_field(tag: TagSpec, shift: int) -> field.Field:
    """Return the tag's field with the device's shift applied. Raises ValueError if it is out of range."""
    value_field = _tag(tag).field()
    if not shift:
        return value_field
    if not 0 <= value_field.first + shift <= value_field.first + shift + value_field.extent <= ADDRESS_COUNT:
        raise ValueError(f"{tag.name} at {_tag(tag).at} shifted by {shift}, which is outside 0 to 65535")
    scale = value_field.scale
    if isinstance(scale, ScalePower):
        scale = ScalePower(scale.register + shift)
    return msgspec.structs.replace(value_field, start=value_field.start + shift, scale=scale)


def _is_broadcast(link: ModbusLink, device: DeviceSpec) -> bool:
    """Return whether the device is the serial broadcast address (MODBUS over Serial Line V1.02 §2.2)."""
    return link.transport in SERIAL_FRAMING and _device(device).unit == BROADCAST


def _broadcast_problems(link: LinkSpec, device: DeviceSpec) -> Iterable[Problem]:
    """Yield a problem for each setting of a broadcast device that would need a response."""
    if not _is_broadcast(_link(link), device):
        return
    if _device(device).watch is not None:
        yield Problem((*device.path, "watch"), "watch on unit 0, which never responds", "no watch")
    for spec in device.tags.values():
        write = _tag(spec).write
        if write is None:
            description = "a tag on unit 0, the broadcast address, which never responds"
            yield Problem(spec.path, description, "write: on the tag, or a unit from 1 to 247 on its device")
        elif write.verify == "readback":
            description = "readback on unit 0, which never responds"
            yield Problem((*spec.path, "write", "verify"), description, "verify: none")
        elif _tag(spec).bit is not None and _device(device).bit_write == "rmw":
            description = "a bit on unit 0, where the register cannot be read before the write"
            yield Problem(
                (*spec.path, "write"), description, "bit_write: mask on the device, or a whole register"
            )


def _sum(costs: Iterable[planner.Cost]) -> planner.Cost:
    return planner.Cost(*(sum(column) for column in zip(*costs, strict=True)))


class _Decoders:
    """A cache that lets identical blocks of identical devices share one compiled decoder."""

    def __init__(self) -> None:
        self._cache: dict[decode.BlockKey, decode.Decoder] = {}

    def get_factory(self, fields: tuple[field.Field, ...]) -> CompileDecode:
        """Return a function that compiles decoders for the blocks of one scan."""

        def compile_decode(block: Block) -> tuple[Decode, tuple[int, ...], Lanes | None]:
            block_fields = tuple(fields[column] for column in block.columns)
            decoder = decode.compile_block(
                block_fields, table=block.table, start=block.start, count=block.count, cache=self._cache
            )
            singles = tuple(
                position
                for position, value_field in enumerate(block_fields)
                if _is_unscaled_float32(value_field)
            )
            return decoder, singles, build_lanes(block_fields, start=block.start)

        return compile_decode


def decoder_factory(part: ScanParts) -> CompileDecode:
    """Return a function that compiles decoders for the blocks of one scan, for use without a driver."""
    return _Decoders().get_factory(part.fields)


def _is_unscaled_float32(value_field: field.Field) -> bool:
    return value_field.type is field.DataType.FLOAT32 and value_field.scale is None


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
            model = _device(spec)
            device = Device(
                name=spec.name,
                unit=model.unit,
                timeout_ns=self._link.timeout_ns,
                attempts=self._link.attempts,
                demote=model.demote,
                patience=_adaptive_timeout(self._link),
                counter=_counter(spec),
                line=self._line,
            )
            self._cache[spec.name] = device
        return device


def _adaptive_timeout(link: ModbusLink) -> AdaptiveTimeout | None:
    if link.min_timeout_ns is None:
        return None
    return AdaptiveTimeout(least_ns=link.min_timeout_ns, most_ns=link.timeout_ns)


def _counter(spec: DeviceSpec) -> WatchdogCounter | None:
    watch = _device(spec).watch
    return (
        None if watch is None else WatchdogCounter(device=spec.name, tag=watch.tag, within_ns=watch.within_ns)
    )


def _heartbeats(devices: Iterable[DeviceSpec]) -> Iterable[Heartbeat]:
    for spec in devices:
        model = _device(spec)
        if model.heartbeat is not None:
            heartbeat = model.heartbeat
            yield Heartbeat(
                device=spec.name,
                unit=model.unit,
                table=heartbeat.at.table,
                start=heartbeat.at.offset,
                every_ns=heartbeat.every_ns,
                first=heartbeat.first,
                last=heartbeat.last,
            )


# --- writing -----------------------------------------------------------------------------------------------


def _watch_problems(device: DeviceSpec) -> Iterable[Problem]:
    watch = _device(device).watch
    if watch is None:
        return
    path = (*device.path, "watch")
    tag = device.tags.get(watch.tag)
    if tag is None:
        yield Problem((*path, "tag"), f"no tag '{watch.tag}'", choice(watch.tag, device.tags))


def _write_problems(device: DeviceSpec) -> Iterable[Problem]:
    """Yield conflicts between the write settings of a tag and those of its device."""
    model = _device(device)
    for spec in device.tags.values():
        tag = _tag(spec)
        if tag.write is None:
            continue
        path = (*spec.path, "write")
        if tag.is_part and model.bit_write == "refuse":
            description = f"write for {tag.part_text} of {tag.at}"
            yield Problem(path, description, "bit_write: mask (FC 22) or rmw on the device, or no write")
        function = tag.write.function or model.write_function
        if tag.write.function is None and function == "single" and tag.count > 1:
            description = f"write for {tag.count} registers of a device with write_function: single"
            yield Problem(path, description, "function: multiple on this tag, or no write")


_FUNCTIONS: Final = {function.value: function for function in WriteFunction}
_BIT_WRITES: Final = {mode.value: mode for mode in BitWrite}


def write_targets(part: ScanParts) -> Iterable[tuple[tuple[str, str], WriteTarget]]:
    """Yield ((device, tag), write target) for every writable tag."""
    model = _device(part.device)
    for point, value_field in zip(part.layout.points, part.fields, strict=True):
        tag = _tag(part.device.tags[point.tag])
        if tag.write is None:
            continue
        yield (point.device, point.tag), _target(model, tag, value_field)


def _target(model: ModbusDevice, tag: ModbusTag, value_field: field.Field) -> WriteTarget:
    write, table = tag.write, tag.at.table
    assert write is not None  # only called for writable tags
    by_power = None
    if isinstance(value_field.scale, ScalePower):
        by_power = _by_power(model, tag, value_field, value_field.scale)
        # only the location is needed here, not the scaling
        value_field = msgspec.structs.replace(value_field, scale=None)
    low, high = tag.write_limits()
    return WriteTarget(
        unit=model.unit,
        table=table,
        start=value_field.start,
        count=value_field.count,
        encode=_encoder(value_field, low=low, high=high),
        decode=_single_decoder(value_field, table),
        function=_FUNCTIONS[write.function or model.write_function],
        mask=encode.wire_mask(value_field),
        bit_write=_BIT_WRITES[model.bit_write],
        verify_within_ns=write.within_ns if write.verify == "readback" else 0,
        by_power=by_power,
        attempts=write.attempts,
    )


def _by_power(model: ModbusDevice, tag: ModbusTag, value_field: field.Field, scale: ScalePower) -> ByPower:
    targets: dict[int, WriteTarget] = {}  # cache with at most one entry per power of ten

    def target(power: int) -> WriteTarget:
        cached = targets.get(power)
        if cached is None:
            line = Scale.from_factor(10.0**power)
            cached = targets[power] = _target(model, tag, msgspec.structs.replace(value_field, scale=line))
        return cached

    factor = field.Field(type=field.DataType.INT16, start=scale.register, order=value_field.order)
    read = _single_decoder(factor, tag.at.table)

    def power(data: bytes) -> int | None:
        exponent = read(data)
        return exponent if isinstance(exponent, int) and abs(exponent) <= POWER_MAX else None

    return ByPower(scale.register, power, target)


def _encoder(value_field: field.Field, *, low: float | None, high: float | None) -> Callable[[Value], bytes]:
    return lambda value: encode.encode(value_field, value, low=low, high=high)


def _single_decoder(value_field: field.Field, table: Table) -> Callable[[bytes], Value]:
    decoder = decode.compile_block(
        [value_field], table=table, start=value_field.start, count=value_field.count
    )
    return lambda data: decoder(data)[0][0]
