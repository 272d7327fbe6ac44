"""Compares the field addresses of a draft's devices, without validating the whole draft."""

from __future__ import annotations

import itertools
import math
from collections.abc import Container
from typing import Final, NamedTuple, TypeVar

from pydantic import ValidationError

from gateway.config.editing.inherited import template_settings
from gateway.config.editing.short_forms import Settings, merged
from gateway.config.editing.workspace import Workspace
from gateway.config.kinds import DriverModels
from gateway.config.model import Model
from gateway.config.resolve.identities import driver_of

PEER_KEYS: Final = ("host", "url", "port", "channel")
WHERE: Final = "where"
_COMBINATIONS_MAX: Final = 1000  # a `where` whose lists give more is compared as a whole
_ModelT = TypeVar("_ModelT", bound=Model)


class DeviceAddress(NamedTuple):
    """Equal tags of two devices with the same address are the same field points."""

    peer: str
    station: str


class DeviceAddresses:
    """The addresses of the devices of one driver. Settings that are not valid are compared as written."""

    def __init__(self, workspace: Workspace, models: DriverModels) -> None:
        self._workspace: Final = workspace
        self._models: Final = models
        self._keys: Final = [field.alias or name for name, field in models.device.model_fields.items()]

    def of(self, name: str, settings: Settings, link_changes: Settings) -> DeviceAddress:
        """Return a device's address. `settings` includes the template."""
        written_link = self._link(settings) | link_changes
        link = validated(self._models.link, written_link)
        device = validated(self._models.device, {key: settings[key] for key in self._keys if key in settings})
        if link is None or device is None:
            named = settings | self._models.device.settings_from_name(name, settings, written_link)
            station = str([named.get(key) for key in (*self._models.device.address_keys, WHERE)])
        else:
            station = link.field_address_of(name, device)
        return DeviceAddress(self._peer(written_link), station)

    def all_of(self, name: str, settings: Settings, link_changes: Settings) -> list[DeviceAddress]:
        """Return an address for each message that a device selects: two for `where: {id: [1, 2]}`."""
        where = written if isinstance(written := settings.get(WHERE), dict) else {}
        choices = [values if isinstance(values, list) else [values] for values in where.values()]
        if not 1 < math.prod(map(len, choices)) <= _COMBINATIONS_MAX:
            return [self.of(name, settings, link_changes)]
        return [
            self.of(name, settings | {WHERE: dict(zip(where, values, strict=True))}, link_changes)
            for values in itertools.product(*choices)
        ]

    def owners(self, peers: Container[str]) -> dict[DeviceAddress, str]:
        """Return the names of the devices at these peers, by address."""
        workspace, owners = self._workspace, dict[DeviceAddress, str]()
        for name in map(str, workspace.names("devices")):
            models = workspace.kinds.drivers.get(driver_of(workspace.text_at, workspace.kinds, name))
            if (
                models == self._models
                and self._peer(self._link(self._settings(name, ["link", "host"]))) in peers
            ):
                for address in self.all_of(name, self._settings(name, self._keys), {}):
                    owners.setdefault(address, name)
        return owners

    def _settings(self, name: str, keys: list[str]) -> Settings:
        def read(*path: str) -> Settings:
            return {
                key: value
                for key in ("use", *keys)
                if (value := self._workspace.value_at((*path, key))) is not None
            }

        template = self._workspace.text_at(("devices", name, "use"))
        return dict(merged(template_settings(read, template), read("devices", name)))

    def _link(self, device: Settings) -> Settings:
        if "host" in device:
            return self._models.link.implicit(self._workspace.kinds.implicit_driver, str(device["host"]))
        link = self._workspace.value_at(("links", str(device.get("link"))))
        return link if isinstance(link, dict) else {}

    def _peer(self, written: Settings) -> str:
        link = validated(self._models.link, written)
        address = "" if link is None else link.field_address()
        return address or str([written[key] for key in PEER_KEYS if key in written] or written)


def validated(model: type[_ModelT], settings: Settings) -> _ModelT | None:
    """Return the model with these settings, or None if they are not valid."""
    try:
        result = model.model_validate(settings)
    except ValidationError:  # the check of the draft reports it
        return None
    return None if any(result.problems()) else result
