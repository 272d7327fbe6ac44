"""Compiles a link of a plug-in file."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple, cast

from drivers.python.models import PythonDevice, PythonLink, PythonTag
from gateway.config.parsing.scalars import choice
from gateway.config.plugin_files.declarations import Declaration, plugin_path, read_plugin_file
from gateway.config.plugin_files.names import FunctionRole
from gateway.config.site import DeviceSpec, LinkSpec, ScanClass
from gateway.core.clock import Clock
from gateway.core.errors import Problem
from gateway.core.formatting import format_count
from gateway.core.point import Layout
from gateway.core.ports import Sink
from gateway.kit.layouts import layouts_by_scan

if TYPE_CHECKING:
    from gateway.core.driver import LinkDriver


class Target(NamedTuple):
    """A writable tag."""

    layout: Layout
    column: int
    tag: PythonTag


class LinkPlan:
    """A `CompiledLink` with a layout for each scan class of a device."""

    problems: Sequence[Problem] = ()

    def __init__(self, link: LinkSpec, devices: Sequence[DeviceSpec], scans: Mapping[str, ScanClass]) -> None:
        self.link: Final = link
        self.model: Final = cast("PythonLink", link.model)
        self.devices: Final = {device.name: cast("PythonDevice", device.model) for device in devices}
        self.tags: Final = {
            layout: [cast("PythonTag", tag.model) for tag in tags]
            for device in devices
            for layout, tags in layouts_by_scan(device)
        }
        self.layouts: Final = tuple(self.tags)
        self.periods_ns: Final = {layout: scans[layout.scan].every_ns for layout in self.layouts}
        self.targets: Final = {
            (layout.device, name): Target(layout, column, tags[column])
            for layout, tags in self.tags.items()
            for name, column in layout.index.items()
            if tags[column].write is not None
        }
        self.fault_devices: Final = frozenset(device for device, _ in self.targets)

    @property
    def warnings(self) -> list[str]:
        """The settings and writable tags that do not fit the file. Implements `LinkWithWarnings`."""
        file = read_plugin_file(plugin_path(self.model.plugin))
        problems = []
        if (
            not file.error
            and self.targets
            and (error := file.error_of(self.model.function(FunctionRole.WRITE)))
        ):
            problems.append(Problem(self.link.path, f"writable tags, but {error}", "write(field, value)"))
        for name, declared in file.functions.items():
            devices = {FunctionRole.READ: self.devices, FunctionRole.WRITE: self.fault_devices}
            for device in sorted(devices.get(declared.role, ())):
                problems += self._setting_problems(device, f"{self.model.plugin}.{name}", declared)
        return list(map(str, problems))

    def _setting_problems(self, device: str, function: str, declared: Declaration) -> Iterator[Problem]:
        path, settings = ("devices", device, "settings"), self.devices[device].settings
        for name in settings:
            if declared.settings is not None and name not in declared.settings:
                expected = choice(name, declared.settings) if declared.settings else "no settings"
                yield Problem(path, f"{name}, which is no parameter of {function}", expected)
        for name in declared.required_settings:
            if name not in settings:
                yield Problem(path, f"no {name}", f"a value for this parameter of {function}")

    def reports(self) -> str:
        """Return the line for `gateway plan`."""
        return f"{format_count(sum(map(len, self.layouts)), 'field')} from {self.model.peer()}"

    def make_driver(self, *, sink: Sink, clock: Clock) -> LinkDriver:
        """Create the driver. It starts no process before `run`."""
        from drivers.python.driver import PythonDriver

        return PythonDriver(self, sink=sink, clock=clock)
