"""The available kinds of drivers and uplinks, with the models of their keys."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Literal

import msgspec

if TYPE_CHECKING:  # every driver's plugin may import this module, and models are slow to import
    from gateway.config.document_models import DestinationModel, SourceModel
    from gateway.config.model import Model
    from gateway.config.models import Device, Exposed, Exposure, Link, ServerLink, UplinkModel
    from gateway.config.tag import Tag
    from gateway.core.documents.document import DocumentKind
else:  # `help()` evaluates the annotations of structs
    DestinationModel = Device = Exposed = Exposure = Link = ServerLink = SourceModel = Tag = object


class ServerModels(msgspec.Struct, frozen=True, kw_only=True):
    """The models of a driver's server role: its link, an entry of `expose`, and one point in it.

    `role` is the value of the link's `role` key, which depends on the protocol.
    """

    link: type[ServerLink]
    exposure: type[Exposure]
    point: type[Exposed]
    role: str = "server"


class DriverModels(msgspec.Struct, frozen=True, kw_only=True):
    """The models of a driver: the keys of its links, devices and tags."""

    link: type[Link]
    device: type[Device]
    tag: type[Tag]
    server: ServerModels | None = None
    # Drivers that set this can use each other's maps, without these keys of the map's device and tags.
    transport_keys: frozenset[str] | None = None


class DocumentModels(msgspec.Struct, frozen=True, kw_only=True):
    """A driver's models for the `documents` section.

    A field is None if the driver has no source or no destination.
    """

    source: type[SourceModel] | None = None
    destination: type[DestinationModel] | None = None


class DriverEndpoints(msgspec.Struct, frozen=True):
    """Marks a field of a section as a mapping from names to the drivers' sources or destinations."""

    end: Literal["source", "destination"]

    def models(self, drivers: Iterable[DocumentModels]) -> list[type[SourceModel | DestinationModel]]:
        """Return the models that these drivers have for the field's entries."""
        models = (driver.source if self.end == "source" else driver.destination for driver in drivers)
        return [model for model in models if model is not None]


def driver_endpoint_fields(model: type[Model]) -> dict[str, DriverEndpoints]:
    """Return the fields of a section whose entries are validated by driver models, by key."""
    return {
        field.alias or name: mark
        for name, field in model.model_fields.items()
        for mark in field.metadata
        if isinstance(mark, DriverEndpoints)
    }


class Kinds(msgspec.Struct, frozen=True, kw_only=True):
    """Everything that a configuration can refer to. A device with `host` and no link uses `implicit_driver`.

    `unusable` maps drivers that cannot be used to the reason; their links are skipped. `unusable_uplinks` is
    the same for uplinks. `documents` holds the models by driver, and `document_types` the readers by document
    type. `maps` lists the folders of the built-in device maps.

    `state` returns the gateway's state directory for a configuration, where discovered tags are stored.
    `tried` holds the unsaved files of discovered tags, by device, and of discovered devices, by
    `device_patterns.stored_key`. `instead` is as for `Sources`.

    `installed()` returns the names of all drivers without loading them, and `shipped` names the built-in
    ones. `secret_files()` returns `DriverPlugin.secret_files` of all drivers.
    """

    drivers: Mapping[str, DriverModels]
    uplinks: Mapping[str, type[UplinkModel]]
    unusable: Mapping[str, str] = {}
    unusable_uplinks: Mapping[str, str] = {}
    documents: Mapping[str, DocumentModels] = {}
    document_types: Mapping[str, DocumentKind] = {}
    implicit_driver: str
    maps: tuple[Path, ...] = ()
    state: Callable[[Path], Path] | None = None
    tried: Mapping[str, bytes] = {}
    instead: Mapping[Path, bytes | None] = {}
    staged_secrets: Mapping[str, Path] = {}  # files that replace the console's secrets in a dry run, by name
    installed: Callable[[], Iterable[str]] = lambda: ()
    shipped: Collection[str] = ()
    secret_files: Callable[[], Mapping[str, str]] = lambda: {}
