"""Removes calculated tags whose inputs are unavailable, as with an unusable driver: a partial sum would be
wrong.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, MutableMapping
from collections.abc import Set as AbstractSet

import msgspec

from gateway.config.faults import Collector
from gateway.config.site import DeviceSpec
from gateway.config.tags.device_tags import filter_tags
from gateway.config.tags.virtual import is_calculated
from gateway.core.matching.pattern import glob

# quoted strings are skipped, as they are not tag references
_WORD = re.compile(r"'(?:[^'\\]|\\.)*'|\"(?:[^\"\\]|\\.)*\"|([\w.\-*/]+)")


def leave_out_calculated(
    devices: MutableMapping[str, DeviceSpec],
    unavailable: Iterable[str],
    errors: Collector,
    *,
    reason: str = "tags of a driver that cannot be used",
    needed: str = "that driver",
) -> None:
    """Remove the calculated tags that depend, directly or indirectly, on a tag in
    `unavailable` (device/tag).
    """
    lost = set(unavailable)
    if not lost:
        return
    remaining = {
        f"{device}/{tag.name}": (device, tag, references_pattern(device, tag.model.expr or ""))
        for device, spec in devices.items()
        for tag in filter_tags(spec.tags, is_calculated).values()
    }
    removed: dict[str, set[str]] = {}
    while dependants := [tag for tag, (_, _, needs) in remaining.items() if any(map(needs.fullmatch, lost))]:
        for tag in dependants:
            device, spec, _ = remaining.pop(tag)
            removed.setdefault(device, set()).add(spec.name)
            position = errors.position_of(spec.path)
            expected = f"{needed}: this tag is skipped"
            errors.leave_out((position, f"{tag}, which is calculated from {reason}", expected))
            lost.add(tag)
    for device, names in removed.items():
        tags = {name: tag for name, tag in devices[device].tags.items() if name not in names}
        devices[device] = msgspec.structs.replace(devices[device], tags=tags)


def leave_out_undiscovered(devices: MutableMapping[str, DeviceSpec], errors: Collector) -> None:
    """Remove the calculated tags that refer to tags not (yet) discovered on a device that uses discovery."""
    if errors.discovering_devices or errors.device_prefixes:
        lost = {
            reference
            for spec in devices.values()
            for tag in filter_tags(spec.tags, is_calculated).values()
            for reference in _WORD.findall(tag.model.expr or "")
            if _is_undiscovered(reference, errors.discovering_devices, devices)
            or _awaits_device(reference, errors, devices)
        }  # fmt: skip
        reason = "tags that have not been discovered yet"
        leave_out_calculated(devices, lost, errors, reason=reason, needed="those tags")


def _is_undiscovered(reference: str, growing: AbstractSet[str], devices: Mapping[str, DeviceSpec]) -> bool:
    device, _, tag = reference.partition("/")
    return device in growing and device in devices and not any(map(glob(tag).fullmatch, devices[device].tags))


def _awaits_device(reference: str, errors: Collector, devices: Mapping[str, DeviceSpec]) -> bool:
    """Return whether a reference matches no device, but may match one that is discovered later."""
    device, slash, tag = reference.partition("/")
    # in `a/2`, and in `a/b` if a is a tag, the slash is a division
    if not slash or not tag or tag[0].isdigit() or not errors.may_be_discovered(device):
        return False
    is_known = any(map(glob(device).fullmatch, devices))
    return not is_known and not any(device in spec.tags for spec in devices.values())


def references_pattern(device: str, expr: str) -> re.Pattern[str]:
    """Return a regex that matches each tag an expression refers to: device/tag, a `*` pattern, or a tag of
    its own device.
    """
    tokens = _WORD.findall(expr)
    # `a/b*2` is a multiplication, but treating it as a pattern is harmless
    names = [token for token in tokens if "/" in token]
    names += [
        operand if "/" in operand else f"{device}/{operand}"
        for token in tokens
        for operand in token.split("*")
        if operand
    ]
    return re.compile("|".join(glob(name).pattern for name in names), re.DOTALL)
