"""The writable tags of a bus, and the protocols that write them."""

from __future__ import annotations

from collections.abc import Mapping
from fractions import Fraction

import msgspec

from drivers.can.database.model import Database
from drivers.can.link_plan import LinkPlan
from drivers.can.models import CanTag
from drivers.can.protocol import BusProtocol
from drivers.can.readings import DeviceReadings
from drivers.can.signals.address import BitField, NamedSignal
from drivers.can.signals.lookup import named_signal
from gateway.config.site import TagSpec
from gateway.core.point import Value


class Writable(msgspec.Struct, frozen=True, eq=False):
    """A writable tag, with its protocol and read-back settings."""

    protocol: BusProtocol
    readings: DeviceReadings
    device: str
    tag: str
    shown_in: int  # the column that reads back the written value
    read_back_ns: int  # read-back timeout; 0 for no read-back
    steps: tuple[float, float]  # scale and offset with which the value is encoded
    least: float  # read-back tolerance: half the resolution of the signal that reports it

    def round_value(self, value: Value) -> Value:
        """Round `value` as its signal encodes it, in decimal arithmetic: three steps of 0.1 are 0.3."""
        if not self.steps[0] or isinstance(value, bool) or not isinstance(value, int | float):
            return value
        scale, offset, exact = (Fraction(str(number)) for number in (*self.steps, value))
        result = round((exact - offset) / scale) * scale + offset
        return int(result) if result.denominator == 1 else float(result)


def _scale_and_offset(database: Database, tag: TagSpec) -> tuple[float, float]:
    """Return the scale and offset of a tag's signal. The scale is 0 for a float or unknown signal."""
    assert isinstance(tag.model, CanTag)
    address, signal = tag.model.at.place, None
    if isinstance(address, BitField):
        signal = address.signal
    elif isinstance(address, NamedSignal):
        signal = named_signal(database, address)
    return (0.0, 0.0) if signal is None or signal.is_float else (abs(signal.scale), signal.offset)


def writable_tags(
    parts: LinkPlan, protocols: Mapping[str, BusProtocol], readings: Mapping[str, DeviceReadings]
) -> Mapping[tuple[str, str], Writable]:
    """Return the writable tags by (device, tag)."""
    writable: dict[tuple[str, str], Writable] = {}
    for device in parts.devices:
        columns = {tag: column for column, tag in enumerate(device.tags)}
        for tag in device.tags.values():
            assert isinstance(tag.model, CanTag)
            write = tag.model.write
            if write is not None:
                writable[device.name, tag.name] = Writable(
                    protocols[parts.protocol_of[device.name, tag.name]],
                    readings[device.name],
                    device.name,
                    tag.name,
                    columns[write.answer or tag.name],
                    write.within_ns if write.verify == "readback" else 0,
                    _scale_and_offset(parts.database, tag),
                    _scale_and_offset(parts.database, device.tags[write.answer or tag.name])[0] / 2,
                )
    return writable
