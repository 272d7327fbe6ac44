"""Reads and validates the `documents` section: sources and destinations with their drivers' models, and
routes.
"""

from __future__ import annotations

import re
from collections import abc
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any, Final

from msgspec.structs import replace
from pydantic import AfterValidator, Field

from gateway.config.document_models import (
    ANY_FILE,
    PATIENTS,
    UPLINK,
    DestinationModel,
    DocumentRoute,
    DocumentsSpec,
    EndpointModel,
    EndpointSpec,
    SourceModel,
    Texts,
)
from gateway.config.faults import Collector, ErrorEntry, locate, validate
from gateway.config.keys.patients import PatientsSection
from gateway.config.kinds import DriverEndpoints, Kinds
from gateway.config.mapfiles.document_maps import DocumentMaps
from gateway.config.mapfiles.documents import DocumentMap
from gateway.config.model import Model
from gateway.config.parsing.bounded_read import digest_of_file
from gateway.config.parsing.scalars import choice, format_choices, format_value
from gateway.config.parsing.tree import Mapping, Node, Scalar, Sequence, is_null, to_python
from gateway.config.resolve.links import kind_of, resolve_file_paths
from gateway.config.resolve.reading import SectionReader
from gateway.config.site import UplinkSpec
from gateway.config.values import NAME_EXPECTED, Duration, Size, is_name
from gateway.config.values import fault as value_fault
from gateway.core.documents.patients import AdmissionKind
from gateway.features.documents.checks.edit_checks import check_edits, read_tables, table_files
from gateway.features.documents.checks.quality_warnings import warn_of_missing_quality
from gateway.features.documents.checks.route_checks import (
    order_path_errors,
    position_of,
    type_errors,
    unused_endpoints,
    where_errors,
)
from gateway.features.documents.checks.zone_warnings import sources_without_zone

_ADDRESS: Final = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*:\S+", re.ASCII)


def _system_address(text: str) -> str:
    if not _ADDRESS.fullmatch(text):
        raise value_fault(
            format_value(text), "a URI such as 'https://clinic.example/patients' or 'urn:oid:1.2.3'"
        )
    return text


SystemAddress = Annotated[str, AfterValidator(_system_address)]


class DocumentsSection(Model):
    """Documents that pass through the gateway: messages, records and files."""

    keep_ns: Annotated[int, Duration()] = Field(
        "7d",
        validate_default=True,
        alias="keep",
        description="How long delivered documents are kept so that they can be resent. Only time while the "
        "gateway is running counts.",
    )
    # Limit (Documents): Total size of the documents on disk.
    # Beyond: Delivered documents are deleted early, oldest first.
    max_bytes: Annotated[int, Size("10MB")] = Field(
        "2GB",
        validate_default=True,
        alias="max",
        description="Maximum total size of the documents on disk. Above it, delivered documents are deleted "
        "early, oldest first.",
    )
    readers: Texts = Field(
        None,
        description="Users of this machine who may read the content of documents with `gateway documents "
        "show`. Default: none.",
    )
    patients: PatientsSection | None = Field(
        None, description="Assignment of devices to patients, for maps that produce patient results."
    )
    systems: dict[str, SystemAddress] = Field(
        default_factory=dict,
        description="URIs of the assigning authorities and code systems that messages refer to, for use in "
        'maps: `{CLINIC: "https://clinic.example/patients"}`.',
    )
    sources: Annotated[dict[Any, Any], DriverEndpoints("source")] = Field(
        default_factory=dict, description="Sources from which documents are received."
    )
    destinations: Annotated[dict[Any, Any], DriverEndpoints("destination")] = Field(
        default_factory=dict, description="Destinations to which documents are sent."
    )
    routes: list[DocumentRoute] = Field(
        default_factory=list,
        description="Which documents go to which destinations. Default: every document goes to every "
        "destination.",
    )


def custom_maps(node: Node, directory: Path, kinds: Kinds) -> list[Path]:
    """Return the files of the site's maps and lookup tables that routes refer to, despite any errors."""
    routes = node.items.get("routes") if isinstance(node, Mapping) else None
    names = [
        name.value
        for route in (routes.items if isinstance(routes, Sequence) else ())
        if isinstance(route, Mapping)
        and isinstance(name := route.items.get("map"), Scalar)
        and isinstance(name.value, str)
    ]
    return DocumentMaps(directory, kinds.maps).site_files(dict.fromkeys(names)) + table_files(node, directory)


def read_documents(reading: SectionReader) -> DocumentsSpec | None:
    """Return the section with its drivers' models and its maps, or None if it is null."""
    host = reading.host
    spec = None if is_null(host.root.items[reading.key]) else _spec_of(reading)
    if spec is None:
        return None
    check_edits(reading, spec)
    warn_of_missing_quality(spec, host.publish, host.root.items.get("publish"), reading.faults)
    for name, map_ in sources_without_zone(spec, host.kinds.document_types):
        problem = (
            f"the source '{name}' without time_zone, so the map '{map_}' keeps only the date of a time whose "
            "document states no zone"
        )
        expected = "time_zone: with the zone of the sender's clock, such as Europe/Berlin"
        reading.faults.warn((locate(reading.node, ("sources", name), reading.place), problem, expected))
    reading.result.uplinks.update(spec.destinations)
    files = reading.result.files
    files += [str(file.absolute()) for used in spec.maps.values() for file in (used.path, *used.shared.files)]
    files += [file for source in spec.sources.values() for file in source.model.files()]
    files += [file for destination in spec.destinations.values() for file in destination.model.files()]
    return spec


def _spec_of(reading: SectionReader) -> DocumentsSpec | None:
    host, node, errors = reading.host, reading.node, reading.faults
    kinds, uplinks = host.kinds, dict(host.topics.uplinks)
    maps = DocumentMaps(host.directory, kinds.maps, host.sources)
    section, validation_errors = validate(DocumentsSection, node, to_python(node), reading.place)
    for error in validation_errors:
        errors.add(error)
    if section is None or not isinstance(node, Mapping):
        return None
    sources = _read_endpoints(node.items.get("sources"), "source", SourceModel, kinds, errors)
    destinations = _read_endpoints(
        node.items.get("destinations"), "destination", DestinationModel, kinds, errors
    )
    zone = None if host.gateway is None else host.gateway.time_zone
    destinations = {
        name: replace(spec, model=spec.model.with_site_zone(zone)) for name, spec in destinations.items()
    }
    _check_locations(node, sources, destinations, errors)
    sources |= _uplink_sources(node, sources, uplinks, errors)
    for number, route in enumerate(section.routes):
        for name in route.sources or ():
            if name not in section.sources and name not in sources:
                listed = ", ".join(sorted({*map(str, section.sources), *sources})) or "none is defined"
                position = locate(node, ("routes", number, "from"), node.place)
                errors.add((position, f"no source '{name}'", f"one of: {listed}"))
    for error in type_errors(node, sources, kinds):
        errors.add(error)
    destinations |= _uplinks(node, section, uplinks, errors)
    routes = tuple(section.routes)
    if not routes and destinations:
        routes = (DocumentRoute.model_validate({"to": list(destinations)}),)
    if section.patients is not None:
        routes += _add_patients_destination(node, section.patients, sources, destinations, kinds, errors)
    for position, unused, expected in unused_endpoints(node, routes, sources, destinations):
        errors.warn((position, unused, expected))
    for error in order_path_errors(node, destinations, kinds):
        errors.add(error)
    for number, route in enumerate(section.routes):
        for error in where_errors(node, number, route, sources, kinds):
            errors.add(error)
    route_maps = {
        number: document_map
        for number, route in enumerate(section.routes)
        if route.map is not None
        and (document_map := _map(node, number, route, sources, maps, errors)) is not None
    }
    tables, unusable_tables = read_tables(reading, section.routes)
    return DocumentsSpec(
        keep_ns=section.keep_ns,
        max_bytes=section.max_bytes,
        sources=sources,
        destinations=destinations,
        routes=routes,
        maps={document_map.path.stem: document_map for document_map in route_maps.values()},
        tables=tables,
        unusable_tables=unusable_tables,
        gateway="" if host.gateway is None else host.gateway.name,
        site=host.topics.names.get("site", ""),
        patients=section.patients,
        readers=section.readers or (),
        systems=section.systems,
    )


def _add_patients_destination(
    node: Mapping,
    patients: PatientsSection,
    sources: dict[str, EndpointSpec[SourceModel]],
    destinations: dict[str, EndpointSpec[DestinationModel]],
    kinds: Kinds,
    errors: Collector,
) -> tuple[DocumentRoute, ...]:
    """Add the internal destination that tracks patient locations, and return the routes to it."""
    for error in _patients_errors(node, patients, sources, destinations, kinds):
        errors.add(error)
    model = DestinationModel.model_validate({"driver": PATIENTS})
    destinations[PATIENTS] = EndpointSpec(name=PATIENTS, driver=PATIENTS, model=model)
    routes = []
    for name in patients.sources:
        kind: object = kinds.document_types.get(sources[name].model.type) if name in sources else None
        if isinstance(kind, AdmissionKind):
            route = {"to": PATIENTS, "from": name, "where": dict(kind.admissions_where)}
            routes.append(DocumentRoute.model_validate(route))
    return tuple(routes)


def _patients_errors(
    node: Mapping,
    patients: PatientsSection,
    sources: dict[str, EndpointSpec[SourceModel]],
    destinations: dict[str, EndpointSpec[DestinationModel]],
    kinds: Kinds,
) -> Iterator[ErrorEntry]:
    position = position_of(node, "patients", "adt")
    for name in patients.sources:
        if name not in sources:
            yield position, f"no source '{name}'", choice(name, sources)
        elif not isinstance(kinds.document_types.get(type_ := sources[name].model.type), AdmissionKind):
            yield (
                position,
                f"{name}, whose documents are of type {type_}",
                "a source of admission (ADT) messages",
            )
    if PATIENTS in destinations:
        yield (
            position_of(node, "destinations", PATIENTS),
            f"a destination {PATIENTS}",
            "another name: this one is reserved for ADT messages",
        )


def _uplink_sources(
    node: Mapping,
    sources: dict[str, EndpointSpec[SourceModel]],
    uplinks: dict[str, UplinkSpec],
    errors: Collector,
) -> dict[str, EndpointSpec[SourceModel]]:
    """Return a source for each uplink whose incoming messages become documents."""
    uplink_sources: dict[str, EndpointSpec[SourceModel]] = {}
    for name, uplink in uplinks.items():
        if type_ := uplink.model.makes_documents:
            if name in sources:
                position = position_of(node, "sources", name)
                errors.add(
                    (position, f"source {name}, which has the same name as uplink {name}", "another name")
                )
            model = SourceModel.model_validate({"driver": UPLINK, "type": type_})
            uplink_sources[name] = EndpointSpec(name=name, driver=UPLINK, model=model)
    return uplink_sources


def _uplinks(
    node: Mapping, section: DocumentsSection, uplinks: dict[str, UplinkSpec], errors: Collector
) -> dict[str, EndpointSpec[DestinationModel]]:
    """Return a destination for each uplink that a route names.

    Report names that are neither destination nor uplink.
    """
    destinations: dict[str, EndpointSpec[DestinationModel]] = {}
    capable = [name for name, uplink in uplinks.items() if uplink.model.takes_documents]
    for number, route in enumerate(section.routes):
        position = locate(node, ("routes", number, "to"), node.place)
        for name in route.to:
            if name in section.destinations:
                continue
            if name not in capable:
                listed = ", ".join(sorted([*map(str, section.destinations), *capable])) or "none is defined"
                errors.add((position, f"no destination '{name}'", f"one of: {listed}"))
            elif route.map is None:
                expected = "a `map`, which defines the topic of the messages"
                errors.add((position, f"the uplink '{name}' without a map", expected))
            else:
                model = DestinationModel.model_validate({"driver": UPLINK})
                destinations[name] = EndpointSpec(name=name, driver=UPLINK, model=model)
    return destinations


def _map(
    node: Mapping,
    number: int,
    route: DocumentRoute,
    sources: dict[str, EndpointSpec[SourceModel]],
    maps: DocumentMaps,
    errors: Collector,
) -> DocumentMap | None:
    """Load the map that a route names, and check that the route can carry documents of the
    map's input type.
    """
    position = locate(node, ("routes", number, "map"), node.place)
    name = route.map or ""
    if name not in maps.paths:
        errors.missing.append(f"document map {name}")
        errors.add((position, f"no map '{name}'", choice(name, maps.paths)))
        return None
    document_map = maps.load(name, errors)
    types = route.carried_types(sources)
    if document_map is not None and types and document_map.read.type not in types:
        expected = f"a source with `type: {document_map.read.type}`"
        if readable := [type_ for type_ in types if type_ != ANY_FILE]:
            expected = f"a map for documents of type {format_choices(readable)}, or {expected}"
        errors.add((position, f"'{name}', which reads documents of type {document_map.read.type}", expected))
    return document_map


class _EndpointModels(abc.Mapping[str, type[Model]]):
    """The source or destination model of each driver that has one. A lookup imports only that driver."""

    def __init__(self, kinds: Kinds, role: str) -> None:
        self._documents: Final = kinds.documents
        self._role: Final = role

    def __getitem__(self, kind: str) -> type[Model]:
        model: type[Model] | None = getattr(self._documents[kind], self._role)
        if model is None:
            raise KeyError(kind)
        return model

    def __iter__(self) -> Iterator[str]:
        return (kind for kind in self._documents if kind in self)

    def __len__(self) -> int:
        return sum(1 for _ in self)


def _read_endpoints(
    section: Node | None, role: str, base: type[EndpointModel], kinds: Kinds, errors: Collector
) -> dict[str, EndpointSpec[EndpointModel]]:
    specs: dict[str, EndpointSpec[EndpointModel]] = {}
    if not isinstance(section, Mapping):
        return specs
    models = _EndpointModels(kinds, role)
    for name, node in section.items.items():
        position = section.places[name]
        if not is_name(name):
            errors.add((position, f"{format_value(name)} as the name of a {role}", NAME_EXPECTED))
            continue
        kind = kind_of(node, position, "driver", known=models, errors=errors)
        if kind is None:
            continue
        model, validation_errors = validate(models[kind], node, to_python(node), position)
        for error in validation_errors:
            errors.add(error)
        if isinstance(model, base) and not validation_errors:
            model = resolve_file_paths(model, node, position, errors)
            files = tuple(map(digest_of_file, model.files()))
            specs[str(name)] = EndpointSpec(name=str(name), driver=kind, model=model, files=files)
    return specs


def _check_locations(
    node: Mapping,
    sources: dict[str, EndpointSpec[SourceModel]],
    destinations: dict[str, EndpointSpec[DestinationModel]],
    errors: Collector,
) -> None:
    owners: dict[str, str] = {}
    for name, source in sources.items():
        if (location := source.model.place()) is not None and (
            first := owners.setdefault(location, name)
        ) != name:
            position = position_of(node, "sources", name)
            errors.add(
                (position, f"{location}, which source {first} reads", "a separate location for each source")
            )
    for name, destination in destinations.items():
        if (location := destination.model.place()) in owners:
            position = position_of(node, "destinations", name)
            expected = "another location: its documents would be read back in, causing a loop"
            errors.add((position, f"{location}, which source {owners[location]} reads", expected))
