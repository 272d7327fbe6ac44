"""Compiles the configuration of a link and its board into a plan from which the driver is created."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from drivers.rtos.address import Address
from drivers.rtos.config import RtosDevice, RtosLink, RtosTag
from drivers.rtos.key import read_key
from drivers.rtos.link_plan import LinkPlan, Target
from firmware_bridge.agent_client import KEY_BYTES
from gateway.config.site import DeviceSpec, LinkSpec, ScanClass
from gateway.core.clock import Clock
from gateway.core.errors import Problem
from gateway.core.point import Layout
from gateway.core.ports import Sink
from gateway.kit.layouts import layouts_by_scan

if TYPE_CHECKING:
    from drivers.rtos.driver import RtosDriver


class LinkParts(LinkPlan, frozen=True):
    """A compiled link to one board. Implements `CompiledLink`."""

    def make_driver(self, *, sink: Sink, clock: Clock) -> RtosDriver:
        """Create the driver for this link."""
        from drivers.rtos.driver import RtosDriver

        return RtosDriver(self, sink=sink, clock=clock)


def compile_link(link: LinkSpec, devices: Sequence[DeviceSpec], scans: Mapping[str, ScanClass]) -> LinkParts:
    """Compile a link, with one layout for each scan class of its board."""
    addresses: dict[Layout, tuple[Address, ...]] = {}
    periods_ns: dict[Layout, int] = {}
    for device in devices:
        for layout, tags in layouts_by_scan(device):
            addresses[layout] = tuple(tag.model.at for tag in tags if isinstance(tag.model, RtosTag))
            periods_ns[layout] = scans[layout.scan].every_ns
    problems = [
        Problem((*device.path, "link"), f"a second board on {link.name}", "a separate link for each board")
        for device in devices[1:]
    ]
    problems += [
        Problem((*device.path, "firmware"), "firmware", f"image_key on the link {link.name}")
        for device in devices[:1]
        if isinstance(device.model, RtosDevice) and device.model.firmware is not None
        if isinstance(link.model, RtosLink) and link.model.image_key is None
    ]
    targets = {
        (device.name, name): _target(tag.model)
        for device in devices
        for name, tag in device.tags.items()
        if isinstance(tag.model, RtosTag) and tag.model.write is not None
    }
    key = _read_key(link, problems)
    return LinkParts(link, tuple(devices), addresses, periods_ns, targets, key, tuple(problems))


def _target(tag: RtosTag) -> Target:
    write = tag.write
    is_read_back = write is not None and write.verify == "readback"
    return Target(tag.at, tag.lease_ns, write.within_ns if write is not None and is_read_back else None)


def _read_key(link: LinkSpec, problems: list[Problem]) -> bytes | None:
    """Return the key shared with the firmware, or None. An invalid key file is appended to `problems`."""
    assert isinstance(link.model, RtosLink)
    if link.model.key_file is None:
        return None
    try:
        return read_key(link.model.key_file)
    except ValueError as error:
        expected = f"a file with {2 * KEY_BYTES} hexadecimal digits"
        problems.append(Problem((*link.path, "key_file"), str(error), expected))
        return None
