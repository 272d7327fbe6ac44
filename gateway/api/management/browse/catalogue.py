"""The catalogue of "Add device": the available maps, and the maps that drivers read from devices."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Any

import msgspec

from gateway.api.request import ApiError
from gateway.config.draft import Draft
from gateway.config.editing.operations import Operation
from gateway.config.mapfiles.kinds import missing_main_values
from gateway.config.mapfiles.maps import Maps, installed_maps, load_map, once_if_built_in
from gateway.config.plugins.packages import PluginError
from gateway.core.contracts.map_discovery import MapDiscovery
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.plugins import drivers_with, load_driver_part

_Name = Annotated[str, msgspec.Meta(max_length=200)]


class DeviceType(msgspec.Struct, frozen=True, kw_only=True):
    """A map, or a way to discover one."""

    name: str
    driver: str
    title: str
    about: str = ""
    writable_label: str = ""
    aliases: list[str] = []  # further words for the search
    notes: list[str] = []
    settings: dict[str, Any] = {}  # the usual keys of the device
    link_settings: dict[str, Any] = {}
    missing_values: list[str] = []  # the main values of its kind for which it has no tag
    replaced_by: str = ""  # the map to offer instead


class DeviceCatalogue(msgspec.Struct, frozen=True, kw_only=True):
    """The known types of devices. The site's templates are entries of the configuration."""

    discoveries: list[DeviceType]
    maps: list[DeviceType]
    errors: list[str]  # the maps and drivers that cannot be offered


class MapRequest(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The device to read, and edits of the draft that apply only to this request."""

    discovery: _Name
    device: _Name
    writable: bool = False
    operations: list[Operation] = []
    secrets: dict[str, str] = {}


class SampleRequest(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The device whose tags to read, and edits of the draft that apply only to this request."""

    device: _Name
    operations: list[Operation] = []
    secrets: dict[str, str] = {}


class ScanAdviceRequest(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The devices that need a scan rate, and edits of the draft that apply only to this request."""

    devices: list[_Name]
    operations: list[Operation] = []
    secrets: dict[str, str] = {}


class DiscoveredMap(msgspec.Struct, frozen=True, kw_only=True):
    """A map that was read from a device, as the value of a new template."""

    name: str
    title: str
    template: dict[str, Any]
    remarks: list[str]


def discoveries_of(driver: str) -> dict[str, MapDiscovery]:
    """Return a driver's discoveries by name. This blocks. Raises `PluginError`."""
    return load_driver_part(driver, lambda plugin: plugin.map_discoveries())


def device_catalogue(main_file: Path) -> DeviceCatalogue:
    """Return the catalogue of a site. This blocks."""
    catalogue = DeviceCatalogue(discoveries=[], maps=[], errors=[])
    for driver in drivers_with("map_discoveries"):
        try:
            catalogue.discoveries.extend(
                DeviceType(
                    name=name,
                    driver=driver,
                    title=entry.title,
                    about=entry.about,
                    writable_label=entry.writable_label,
                )
                for name, entry in discoveries_of(driver).items()
            )
        except PluginError as error:
            catalogue.errors.append(str(error))
    for name, path in Maps.of_site(main_file, installed_maps()).paths.items():
        try:
            catalogue.maps.append(_device_type(path))
        except ConfigError as error:
            catalogue.errors.append(f"the map {name} is invalid: {str(error).replace(str(path), path.name)}")
    return catalogue


@once_if_built_in
def _device_type(path: Path) -> DeviceType:
    map_file = load_map(path)
    about = map_file.about
    title = about.model if about.maker in {"any", "unknown"} else f"{about.maker} {about.model}"
    return DeviceType(
        name=map_file.name,
        driver=about.driver,
        title=title[:1].upper() + title[1:],
        about=_summary(path),
        aliases=about.search_words(),
        notes=about.notes,
        settings=dict(about.settings),
        link_settings=dict(about.link_settings),
        missing_values=missing_main_values(about.kind, map_file.tag_names()),
        replaced_by=about.replaced_by or "",
    )


def _summary(path: Path) -> str:
    """Return the first sentence of a shipped map's opening comment, which says what kind of device it is."""
    if not any(map(path.is_relative_to, installed_maps())):
        return ""
    return path.read_text(encoding="utf-8").partition("\n")[0].removeprefix("# ").partition(". ")[0]


def discovered_map(draft: Draft) -> DiscoveredMap:
    """Convert the result of a discovery. Raises `ApiError` if it has no tags."""
    remarks = [remark.text for remark in draft.remarks]
    if not draft.tag_count:
        raise ApiError(502, "; ".join(["the device describes no usable values", *remarks]))
    (template,) = draft.templates.values()
    return DiscoveredMap(
        name=template.name,
        title=template.comment or template.name,
        template={**template.keys, "tags": {name: tag.keys for name, tag in template.tags.items()}},
        remarks=remarks,
    )
