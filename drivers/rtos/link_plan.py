"""What the driver of one board needs to know, worked out without I/O."""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from drivers.rtos.address import Address
from drivers.rtos.config import FirmwareKeys, RtosDevice, RtosLink
from drivers.rtos.writing import Target
from gateway.config.site import DeviceSpec, LinkSpec
from gateway.core.errors import Problem
from gateway.core.point import Layout, ValueType


class LinkPlan(msgspec.Struct, frozen=True):
    """Everything of one link that needs no I/O."""

    link: LinkSpec
    devices: tuple[DeviceSpec, ...]
    addresses: dict[Layout, tuple[Address, ...]]  # in the order of the points
    periods_ns: dict[Layout, int]
    targets: dict[tuple[str, str], Target]
    key: bytes | None
    problems: tuple[Problem, ...] = ()

    @property
    def board_name(self) -> str:
        """Of the device, of which a link has one."""
        return self.devices[0].name if self.devices else self.link.name

    @property
    def layouts(self) -> tuple[Layout, ...]:
        """One for each scan class."""
        return tuple(self.addresses)

    @property
    def float_points(self) -> Collection[str]:
        """The names of the firmware's points that a tag of type float reads."""
        return {
            address.name
            for layout, addresses in self.addresses.items()
            for point, address in zip(layout.points, addresses, strict=True)
            if address.kind == "point" and point.type is ValueType.FLOAT
        }

    @property
    def is_watched(self) -> bool:
        """Whether the board has `watch`."""
        return any(isinstance(one.model, RtosDevice) and one.model.watch for one in self.devices[:1])

    @property
    def has_substitute(self) -> bool:
        """Whether a simulated board stands in for one that does not answer."""
        return any(isinstance(one.model, RtosDevice) and one.model.fallback for one in self.devices[:1])

    @property
    def firmware_keys(self) -> FirmwareKeys | None:
        """How its firmware is updated."""
        models = [one.model for one in self.devices[:1]]
        return next((one.firmware for one in models if isinstance(one, RtosDevice)), None)

    @property
    def firmware_folder(self) -> str:
        """As `FirmwareLink.firmware_folder`."""
        keys = self.firmware_keys
        return "" if keys is None else keys.folder

    @property
    def firmware_tag(self) -> str:
        """As `FirmwareLink.firmware_tag`."""
        return next((tag for (_, tag), target in self.targets.items() if target.address.is_image), "")

    def firmware_version_in(self, folder: str) -> str:
        """As `FirmwareLink.firmware_version_in`."""
        from drivers.rtos.updating import ImageFolder

        keys, model = self.firmware_keys, self.link.model
        assert keys is not None
        assert isinstance(model, RtosLink)
        assert model.image_key is not None
        if not self.firmware_tag:
            raise ValueError('found no tag for its version, expected {at: "firmware:version", write: {}}')
        return ImageFolder(keys.model_copy(update={"folder": folder}), model.image_key).only_version()

    @property
    def fault_devices(self) -> Collection[str]:
        """As `FaultReportingLink.fault_devices`."""
        return (self.board_name,) if self.is_watched else ()

    def reports(self) -> str:
        """For `gateway plan`."""
        return f"{sum(map(len, self.addresses))} figures of a board, read by SMP"
