"""Configuration checks for function 23, which writes and reads in one request."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from drivers.modbus.address import Address
from drivers.modbus.config import ModbusDevice
from drivers.modbus.polling.scan_parts import device_model, tag_model
from drivers.modbus.wire.pdu import READ_WRITE_WRITE_MAX, Table
from gateway.config.site import DeviceSpec
from gateway.config.tag import Tag
from gateway.config.tags.device_tags import filter_tags
from gateway.core.errors import Problem


def write_problems(device: DeviceSpec, *, is_broadcast: bool) -> Iterator[Problem]:
    """Yield the writes of a device that function 23 cannot carry."""
    model = device_model(device)
    is_default = model.write_function == "read_write"
    if is_broadcast and model.scratch is not None:
        yield Problem((*device.path, "scratch"), "scratch on unit 0, which never responds", "no scratch")
    if is_broadcast and is_default:
        found = "read_write on unit 0, which never responds"
        yield Problem((*device.path, "write_function"), found, "auto, single or multiple")
    for spec in filter_tags(device.tags, _is_written if is_default else _names_function).values():
        tag = tag_model(spec)
        assert tag.write is not None
        function, path = tag.write.function, (*spec.path, "write")
        if function == "read_write" and is_broadcast:
            yield Problem(path, "read_write on unit 0, which never responds", "another function")
        elif (
            function in {None, "read_write"}
            and not tag.at.table.has_bits
            and tag.count > READ_WRITE_WRITE_MAX
        ):
            expected = f"at most {READ_WRITE_WRITE_MAX} for function 23, or function: multiple on this tag"
            yield Problem(path, f"write for {tag.count} registers", expected)


def scratch_problems(devices: Sequence[DeviceSpec]) -> Iterator[Problem]:
    """Yield a problem for each scratch register that a device with the same unit uses for something else."""
    for device in devices:
        model = device_model(device)
        if model.scratch is None:
            continue
        at = model.scratch.at
        uses = (
            f"{use} of {other.name}"
            for other in devices
            if device_model(other).unit == model.unit
            for use in (*_device_uses(device_model(other), at), *_tag_uses(other, at))
        )
        if use := next(uses, ""):
            expected = "a register without another use, because every read overwrites it"
            yield Problem((*device.path, "scratch", "at"), f"{at}, which is part of {use}", expected)


def _device_uses(model: ModbusDevice, at: Address) -> Iterator[str]:
    if model.heartbeat is not None and model.heartbeat.at == at:
        yield "the heartbeat"
    for name, entry in model.expect.items():
        if entry is not None and _covers(entry.at, model.shift, len(entry.values), at):
            yield f"the check {name}"


def _tag_uses(device: DeviceSpec, at: Address) -> Iterator[str]:
    shift = device_model(device).shift
    for name, spec in device.tags.items():
        tag = tag_model(spec)
        starts = (tag.at, *(tag.write.addresses.values() if tag.write else ()))
        is_factor = isinstance(tag.scale, Address) and _covers(tag.scale, shift, 1, at)
        if is_factor or any(_covers(start, shift, tag.count, at) for start in starts):
            yield f"the tag {name}"


def _covers(start: Address, shift: int, count: int, at: Address) -> bool:
    return start.table is Table.HOLDING_REGISTERS and 0 <= at.offset - start.offset - shift < count


def _is_written(tag: Tag) -> bool:
    return tag.write is not None


def _names_function(tag: Tag) -> bool:
    return getattr(tag.write, "function", None) == "read_write"
