"""Finds the writable tags that a command to another tag also sets, and the values that they get."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cached_property, partial
from typing import Final, NamedTuple, Protocol

from msgspec import UNSET, UnsetType

from gateway.config.pulsed_write import PulsedWrite
from gateway.config.resolve.field_points import FieldPoints
from gateway.config.site import DeviceSpec, Site, TagSpec
from gateway.config.tag import TagValue
from gateway.config.tags.device_tags import per_template
from gateway.core.command import Command
from gateway.core.contracts.abilities import implements
from gateway.core.outputs import MemberResolvingLink, OutputIndex
from gateway.core.point import Value
from gateway.core.values.pulse_settings import PulseSettings, on_time_ns
from gateway.pipeline.commands.checks import Writable
from gateway.pipeline.commands.safe_parts import stays_within_limits


class UnitConversions(Protocol):
    """Converts the values of writable tags between their own units and those of their drivers."""

    def in_device_unit(self, name: str, value: Value) -> Value:
        """Return the raw value for a tag's value. Raises `ValueError` or `ArithmeticError`."""
        ...

    def in_tag_unit(self, name: str, raw: Value) -> Value:
        """Return a tag's value for a raw value, or None if it has none."""
        ...


class Overlap(NamedTuple):
    """The other tags that the commands of one tag can set."""

    all: tuple[str, ...] = ()
    limited: tuple[str, ...] = ()  # those whose limits apply
    carried: tuple[str, ...] = ()  # those with another output, so that `OverrideTargets` does not relate them


class _Indexes(NamedTuple):
    outputs: OutputIndex
    shared: OutputIndex


class Overlaps:
    """The overlaps between the tags of one configuration. Nothing is computed before it is needed."""

    def __init__(self, site: Site, units: UnitConversions, links: Mapping[str, object] | None = None) -> None:
        """`links` are the compiled links of a running gateway, whose peers may reveal further overlaps."""
        self._resolving: Final = {
            name: link for name, link in (links or {}).items() if implements(link, MemberResolvingLink)
        }
        self._site: Final = site
        self._units: Final = units
        self._indexes: Final[dict[str, _Indexes]] = {}  # by peer
        self._cache: Final[dict[str, Overlap]] = {}  # at most one entry for each writable tag
        self._safe_bits: Final[dict[tuple[str, str, bool], bool]] = {}  # two entries for each bit of a word

    def of(self, name: str) -> Overlap:
        """Return the tags that the commands of `device/tag` can set."""
        overlap = self._configured(name)
        link = self._resolving_link(name) if self._resolving else None
        if link is None or not (more := [tag for tag in link.related_tags(name) if tag not in overlap.all]):
            return overlap
        limited = [other for other in more if has_limits(self._specs(other)[1])]
        return Overlap((*overlap.all, *more), (*overlap.limited, *limited), (*overlap.carried, *more))

    def _resolving_link(self, name: str) -> MemberResolvingLink | None:
        device = self._site.devices.get(name.partition("/")[0])
        return None if device is None else self._resolving.get(device.link)

    def _configured(self, name: str) -> Overlap:
        """Return the overlaps that the addresses show."""
        if name not in self._cache:
            device_name, _, tag_name = name.partition("/")
            device = self._site.devices.get(device_name)
            tag = None if device is None else device.tags.get(tag_name)
            if device is None or tag is None or not tag.point.writable or device.link not in self._peers:
                return Overlap()
            self._cache[name] = self._find(name, device, tag)
        return self._cache[name]

    def _find(self, name: str, device: DeviceSpec, tag: TagSpec) -> Overlap:
        indexes, outputs = self._indexes_of(self._peers[device.link]), _outputs(device, tag)
        direct = {other for output in outputs for other in indexes.outputs.overlapping(output)}
        carried = {other for output in _shared(device, tag) for other in indexes.shared.overlapping(output)}
        others = tuple(sorted((direct | carried) - {name}))
        # Tags with the same output are alternatives, such as two codes for one command register.
        limited = [
            other
            for other in others
            if has_limits(self._specs(other)[1])
            and not (has_limits(tag) and _outputs(*self._specs(other)) == outputs)
        ]
        return Overlap(others, tuple(limited), tuple(sorted(carried - direct - {name})))

    def value_after(self, name: str, current: Value, *, written: str, value: Value) -> Value | UnsetType:
        """Return the value of the tag `name` after a command to the tag `written`, in their own units.

        None stands for an unknown value, also in the arguments. `UNSET` means that the command does not set
        the tag.
        """
        if name == written:
            return value
        own = self._raw(name, current)
        link = self._resolving_link(written)
        try:
            if link is not None and name not in self._configured(written).all:
                raw = link.related_value(name, written=written, value=self._raw(written, value).value)
            else:
                raw = own.tag.value_after_write(own, self._raw(written, value))
        except (ArithmeticError, ValueError):  # the data is no valid value, or depends on an unknown one
            return None
        return raw if raw is UNSET else self._units.in_tag_unit(name, raw)

    def is_safe(self, name: str, writable: Writable, *, written: str, value: Value) -> bool:
        """Return whether a command to a part of the tag `name` cannot take it from within its limits."""
        value_after = partial(self.value_after, name, written=written, value=value)
        if not isinstance(value, bool):
            return stays_within_limits(writable, value_after)
        if (key := (name, written, value)) not in self._safe_bits:
            self._safe_bits[key] = stays_within_limits(writable, value_after)
        return self._safe_bits[key]

    def begins_pulse(self, command: Command) -> bool:
        """Return whether the gateway turns the output off again after a command."""
        if (pulse := self._pulse_settings(command.target)) is None:
            return False
        is_on = bool(self._raw(command.target, command.value).value)
        try:
            return on_time_ns(pulse, command.action, is_on=is_on) > 0
        except ValueError:  # the driver rejects the command with this reason
            return False

    def pulse_end(self, name: str) -> Value:
        """Return the value that the end of a tag's pulse writes, or None if the gateway times none."""
        return None if self._pulse_settings(name) is None else self._units.in_tag_unit(name, False)

    def _pulse_settings(self, name: str) -> PulseSettings | None:
        write = self._specs(name)[1].model.write
        return write.pulse_settings() if isinstance(write, PulsedWrite) else None

    def reads_output(self, name: str) -> bool:
        """Return whether a tag's reading is the value of its output."""
        return self._specs(name)[1].model.reads_output()

    def is_enabled(self, name: str) -> bool:
        """Return whether a tag's device is enabled."""
        return self._specs(name)[0].is_enabled

    def _raw(self, name: str, value: Value) -> TagValue:
        device, tag = self._specs(name)
        if value is not None:
            try:
                value = self._units.in_device_unit(name, value)
            except (ArithmeticError, ValueError):
                value = None
        return TagValue(device.model, tag.model, value)

    def _specs(self, name: str) -> tuple[DeviceSpec, TagSpec]:
        device_name, _, tag = name.partition("/")
        device = self._site.devices[device_name]
        return device, device.tags[tag]

    @cached_property
    def _peers(self) -> dict[str, str]:
        """A key for each link, which is equal for links to the same peer."""
        return {name: link.address or name for name, link in FieldPoints(self._site).links.items()}

    @cached_property
    def _devices_by_peer(self) -> dict[str, list[DeviceSpec]]:
        devices: dict[str, list[DeviceSpec]] = {}
        for device in self._site.devices.values():
            if device.link in self._peers:
                devices.setdefault(self._peers[device.link], []).append(device)
        return devices

    def _indexes_of(self, peer: str) -> _Indexes:
        if peer not in self._indexes:
            indexes = self._indexes[peer] = _Indexes(OutputIndex(), OutputIndex())
            for device in self._devices_by_peer[peer]:
                for tag in writable_tags(device):
                    for output in _outputs(device, tag):
                        indexes.outputs.add(output, f"{device.name}/{tag.name}")
                    for output in _shared(device, tag):
                        indexes.shared.add(output, f"{device.name}/{tag.name}")
        return self._indexes[peer]


def has_limits(tag: TagSpec) -> bool:
    """Return whether a tag is writable, but not with every value of its type."""
    write, point = tag.model.write, tag.point
    if write is None:
        return False
    return write.enum == "strict" or any(
        limit is not None for limit in (write.min, write.max, point.low, point.high)
    )


def writable_tags(device: DeviceSpec) -> Sequence[TagSpec]:
    """Return the writable tags of a device. Their points may lack the device's name."""
    return per_template(device.tags, _writable)


def _writable(specs: Mapping[str, TagSpec]) -> Sequence[TagSpec]:
    return [spec for spec in specs.values() if spec.point.writable]


def _outputs(device: DeviceSpec, tag: TagSpec) -> list[str]:
    return [output.replace("{device}", device.name) for output in device.model.field_outputs(tag.model)]


def _shared(device: DeviceSpec, tag: TagSpec) -> list[str]:
    return [output.replace("{device}", device.name) for output in tag.model.shared_outputs(device.model)]
