"""The `ControllerPlan` of a driver whose tags each refer to one variable of the controller."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, Generic, NamedTuple, Protocol, TypeVar

from gateway.config.site import DeviceSpec, LinkSpec, ScanClass, TagSpec
from gateway.config.tag import Write
from gateway.config.tags.device_tags import per_template
from gateway.core.errors import Problem
from gateway.core.point import Layout
from gateway.core.values.limit import Limit
from gateway.kit.layouts import scan_layouts
from gateway.kit.link_keys import limits_of

V = TypeVar("V")


class VariableTag(Protocol):
    """The model of such a tag."""

    @property
    def write(self) -> Write | None: ...
    def variable(self) -> Any: ...


class VariableTarget(NamedTuple, Generic[V]):
    """The variable, write settings and layout column of a writable tag."""

    variable: V
    write: Write
    layout: Layout
    column: int


def _variables(specs: Mapping[str, TagSpec], model: type[VariableTag]) -> dict[str, tuple[Any, Write | None]]:
    """Return the variable and the write settings of each tag."""
    models: dict[str, object] = {name: spec.model for name, spec in specs.items()}
    return {name: (tag.variable(), tag.write) for name, tag in models.items() if isinstance(tag, model)}


class VariablePlan(Generic[V]):
    """The variables of one link, by layout and column. A subclass sets `tag_model`."""

    tag_model: type  # a `VariableTag` whose variables have the type V
    problems: Sequence[Problem] = ()

    def __init__(self, link: LinkSpec, devices: Sequence[DeviceSpec], scans: Mapping[str, ScanClass]) -> None:
        self.link: Final = link
        self.devices: Final = devices
        self.variables: Final[dict[Layout, list[V]]] = {}  # by column
        self.limits: Final[dict[Layout, dict[int, Limit]]] = {}
        self.targets: Final[dict[tuple[str, str], VariableTarget[V]]] = {}
        for device in devices:
            variables = per_template(device.tags, _variables, self.tag_model)
            for layout in scan_layouts(device):
                self.variables[layout] = [variables[tag][0] for tag in layout.index]
                self.limits[layout] = limits_of(device, layout)
                for tag, column in layout.index.items():
                    variable, write = variables[tag]
                    if write is not None:
                        self.targets[device.name, tag] = VariableTarget(variable, write, layout, column)
        self.layouts: Final = tuple(self.variables)
        self.periods_ns: Final = {layout: scans[layout.scan].every_ns for layout in self.layouts}

    def scanned_layouts(self) -> Sequence[Layout]:
        """Return all layouts. Implements `ScanningLink`."""
        return self.layouts

    def locate(self, device: str, tag: str) -> tuple[Layout, int]:
        """Return the layout and the column of a tag."""
        layout = next(layout for layout in self.layouts if layout.device == device and tag in layout.index)
        return layout, layout.index[tag]
