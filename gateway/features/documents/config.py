"""The section `documents`, with the models of its drivers, and routes that can find what they ask for."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any, Final

from pydantic import AfterValidator, Field

from gateway.config.document_maps import DocumentMaps
from gateway.config.document_models import (
    ANY_FILE,
    PATIENTS,
    UPLINK,
    DestinationModel,
    DocumentRoute,
    DocumentsSpec,
    EndModel,
    EndSpec,
    SourceModel,
    Texts,
)
from gateway.config.documents import DocumentMap
from gateway.config.faults import Collector, Found, locate, validate
from gateway.config.kinds import DriverEnds, Kinds
from gateway.config.links import kind_of, with_files
from gateway.config.model import Model
from gateway.config.patients import PatientsSection
from gateway.config.reading import Reading
from gateway.config.scalars import choice, one_of, shown
from gateway.config.site import UplinkSpec
from gateway.config.tree import FilePosition, Mapping, Node, Scalar, Sequence, is_null, plain
from gateway.config.values import NAME_EXPECTED, Duration, Size, is_name
from gateway.config.values import fault as value_fault
from gateway.config.whole_file import digest_of_file
from gateway.core.document_places import compile_place
from gateway.core.errors import found_and_expected
from gateway.core.orders import TellsOrders
from gateway.core.patients import TellsAdmissions
from gateway.features.documents.quality_warnings import warn_of_missing_quality

_ADDRESS: Final = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*:\S+", re.ASCII)


def _system_address(text: str) -> str:
    if not _ADDRESS.fullmatch(text):
        raise value_fault(
            shown(text), "an address such as 'https://clinic.example/patients' or 'urn:oid:1.2.3'"
        )
    return text


SystemAddress = Annotated[str, AfterValidator(_system_address)]


class DocumentsSection(Model):
    """Documents that pass through the gateway: messages, records and files."""

    keep_ns: Annotated[int, Duration()] = Field(
        "7d",
        validate_default=True,
        alias="keep",
        description="How long documents stay after they were delivered, so that they can be sent again. Only "
        "time in which the gateway runs counts.",
    )
    # Limit (Documents): All documents on disk.
    # Beyond: Delivered documents are deleted early, the oldest first.
    # Key: `max` of `documents`
    max_bytes: Annotated[int, Size("10MB")] = Field(
        "2GB",
        validate_default=True,
        alias="max",
        description="Largest size of all documents on disk. Above it delivered documents are deleted early, "
        "the oldest first.",
    )
    readers: Texts = Field(
        None,
        description="Users of this machine who may look at the content of documents with `gateway documents "
        "show`. Default: nobody.",
    )
    patients: PatientsSection | None = Field(
        None, description="Which patient has which device, for maps that write results of patients."
    )
    systems: dict[str, SystemAddress] = Field(
        default_factory=dict,
        description="URIs of the assigning authorities and code systems that messages name, for maps: "
        '`{CLINIC: "https://clinic.example/patients"}`.',
    )
    sources: Annotated[dict[Any, Any], DriverEnds("source")] = Field(
        default_factory=dict, description="Where documents come from."
    )
    destinations: Annotated[dict[Any, Any], DriverEnds("destination")] = Field(
        default_factory=dict, description="Where documents go."
    )
    routes: list[DocumentRoute] = Field(
        default_factory=list,
        description="Which documents go to which destinations. Default: all of them to every destination.",
    )


def own_maps(node: Node, directory: Path, kinds: Kinds) -> list[Path]:
    """Return the files of the site's own maps that routes name, also if the section has errors."""
    routes = node.items.get("routes") if isinstance(node, Mapping) else None
    names = [
        name.value
        for route in (routes.items if isinstance(routes, Sequence) else ())
        if isinstance(route, Mapping)
        and isinstance(name := route.items.get("map"), Scalar)
        and isinstance(name.value, str)
    ]
    return DocumentMaps(directory, kinds.maps).own_of(dict.fromkeys(names))


def read_documents(reading: Reading) -> DocumentsSpec | None:
    """Return the section with its drivers' models and its maps, or None if it is null."""
    host = reading.host
    spec = None if is_null(host.root.items[reading.key]) else _spec_of(reading)
    if spec is None:
        return None
    warn_of_missing_quality(spec, host.publish, host.root.items.get("publish"), reading.faults)
    reading.result.uplinks.update(spec.destinations)
    files = reading.result.files
    files += [str(file) for used in spec.maps.values() for file in (used.path, *used.shared.files)]
    files += [file for source in spec.sources.values() for file in source.model.files()]
    files += [file for destination in spec.destinations.values() for file in destination.model.files()]
    return spec


def _spec_of(reading: Reading) -> DocumentsSpec | None:
    host, node, faults = reading.host, reading.node, reading.faults
    kinds, uplinks = host.kinds, dict(host.topics.uplinks)
    maps = DocumentMaps(host.directory, kinds.maps, host.sources)
    section, found = validate(DocumentsSection, node, plain(node), reading.place)
    for fault in found:
        faults.add(fault)
    if section is None or not isinstance(node, Mapping):
        return None
    sources = _ends(node.items.get("sources"), "source", SourceModel, kinds, faults)
    destinations = _ends(node.items.get("destinations"), "destination", DestinationModel, kinds, faults)
    _check_places(node, sources, destinations, faults)
    sources |= _made_by_uplinks(node, sources, uplinks, faults)
    for number, route in enumerate(section.routes):
        for name in route.sources or ():
            if name not in section.sources and name not in sources:
                listed = ", ".join(sorted({*map(str, section.sources), *sources})) or "none is defined"
                place = locate(node, ("routes", number, "from"), node.place)
                faults.add((place, f"no source '{name}'", f"one of: {listed}"))
    for fault in _wrong_types(node, sources, kinds):
        faults.add(fault)
    destinations |= _uplinks(node, section, uplinks, faults)
    routes = tuple(section.routes)
    if not routes and destinations:
        routes = (DocumentRoute.model_validate({"to": list(destinations)}),)
    if section.patients is not None:
        routes += _to_patients(node, section.patients, sources, destinations, kinds, faults)
    for place, unused, expected in _without_route(node, routes, sources, destinations):
        faults.warn((place, unused, expected))
    for fault in _wrong_order_places(node, destinations, kinds):
        faults.add(fault)
    for number, route in enumerate(section.routes):
        for fault in _wrong_where(node, number, route, sources, kinds):
            faults.add(fault)
    taken = {
        number: one
        for number, route in enumerate(section.routes)
        if route.map is not None and (one := _map(node, number, route, sources, maps, faults)) is not None
    }
    return DocumentsSpec(
        keep_ns=section.keep_ns,
        max_bytes=section.max_bytes,
        sources=sources,
        destinations=destinations,
        routes=routes,
        maps={one.path.stem: one for one in taken.values()},
        gateway="" if host.gateway is None else host.gateway.name,
        site=host.topics.names.get("site", ""),
        patients=section.patients,
        readers=section.readers or (),
        systems=section.systems,
    )


def _to_patients(
    node: Mapping,
    patients: PatientsSection,
    sources: dict[str, EndSpec[SourceModel]],
    destinations: dict[str, EndSpec[DestinationModel]],
    kinds: Kinds,
    faults: Collector,
) -> tuple[DocumentRoute, ...]:
    """A destination that learns who lies where, and the routes to it."""
    for fault in _wrong_patients(node, patients, sources, destinations, kinds):
        faults.add(fault)
    model = DestinationModel.model_validate({"driver": PATIENTS})
    destinations[PATIENTS] = EndSpec(name=PATIENTS, driver=PATIENTS, model=model)
    routes = []
    for name in patients.sources:
        kind: object = kinds.document_types.get(sources[name].model.type) if name in sources else None
        if isinstance(kind, TellsAdmissions):
            route = {"to": PATIENTS, "from": name, "where": dict(kind.admissions_where)}
            routes.append(DocumentRoute.model_validate(route))
    return tuple(routes)


def _wrong_patients(
    node: Mapping,
    patients: PatientsSection,
    sources: dict[str, EndSpec[SourceModel]],
    destinations: dict[str, EndSpec[DestinationModel]],
    kinds: Kinds,
) -> Iterator[Found]:
    where = _place(node, "patients", "adt")
    for name in patients.sources:
        if name not in sources:
            yield where, f"no source '{name}'", choice(name, sources)
        elif not isinstance(kinds.document_types.get(type_ := sources[name].model.type), TellsAdmissions):
            yield (
                where,
                f"{name}, whose documents are of type {type_}",
                "a source of messages about admissions",
            )
    if PATIENTS in destinations:
        yield (
            _place(node, "destinations", PATIENTS),
            f"a destination {PATIENTS}",
            "another name: ADT messages go there",
        )


def _made_by_uplinks(
    node: Mapping,
    sources: dict[str, EndSpec[SourceModel]],
    uplinks: dict[str, UplinkSpec],
    faults: Collector,
) -> dict[str, EndSpec[SourceModel]]:
    """Uplinks whose messages become documents, as sources."""
    found: dict[str, EndSpec[SourceModel]] = {}
    for name, uplink in uplinks.items():
        if type_ := uplink.model.makes_documents:
            if name in sources:
                place = _place(node, "sources", name)
                faults.add((place, f"source {name}, while there is an uplink {name}", "another name"))
            model = SourceModel.model_validate({"driver": UPLINK, "type": type_})
            found[name] = EndSpec(name=name, driver=UPLINK, model=model)
    return found


def _uplinks(
    node: Mapping, section: DocumentsSection, uplinks: dict[str, UplinkSpec], faults: Collector
) -> dict[str, EndSpec[DestinationModel]]:
    """Those that routes name, as destinations; tells of names that are neither."""
    found: dict[str, EndSpec[DestinationModel]] = {}
    able = [name for name, one in uplinks.items() if one.model.takes_documents]
    for number, route in enumerate(section.routes):
        place = locate(node, ("routes", number, "to"), node.place)
        for name in route.to:
            if name in section.destinations:
                continue
            if name not in able:
                listed = ", ".join(sorted([*map(str, section.destinations), *able])) or "none is defined"
                faults.add((place, f"no destination '{name}'", f"one of: {listed}"))
            elif route.map is None:
                expected = "map: the topic of the messages stands in a map"
                faults.add((place, f"the uplink '{name}' without a map", expected))
            else:
                model = DestinationModel.model_validate({"driver": UPLINK})
                found[name] = EndSpec(name=name, driver=UPLINK, model=model)
    return found


def _map(
    node: Mapping,
    number: int,
    route: DocumentRoute,
    sources: dict[str, EndSpec[SourceModel]],
    maps: DocumentMaps,
    faults: Collector,
) -> DocumentMap | None:
    """The map that a route names, where documents that it reads can take the route."""
    place = locate(node, ("routes", number, "map"), node.place)
    name = route.map or ""
    if name not in maps.paths:
        faults.add((place, f"no map '{name}'", choice(name, maps.paths)))
        return None
    found = maps.load(name, faults)
    types = _types_of(route, sources)
    if found is not None and types and found.read.type not in types:
        expected = f"a source with `type: {found.read.type}`"
        if readable := [type_ for type_ in types if type_ != ANY_FILE]:
            expected = f"a map for documents of type {one_of(readable)}, or {expected}"
        faults.add((place, f"'{name}', which reads documents of type {found.read.type}", expected))
    return found


def _types_of(route: DocumentRoute, sources: dict[str, EndSpec[SourceModel]]) -> list[str]:
    """Of the documents that the route may see."""
    seen = {source.model.type for name, source in sources.items() if name in (route.sources or sources)}
    return [type_ for type_ in sorted(seen) if type_ in (route.type or seen)]


def _ends(
    section: Node | None, what: str, base: type[EndModel], kinds: Kinds, faults: Collector
) -> dict[str, EndSpec[EndModel]]:
    specs: dict[str, EndSpec[EndModel]] = {}
    if not isinstance(section, Mapping):
        return specs
    known = {kind: model for kind in kinds.documents if (model := getattr(kinds.documents[kind], what))}
    for name, node in section.items.items():
        place = section.places[name]
        if not is_name(name):
            faults.add((place, f"{shown(name)} as the name of a {what}", NAME_EXPECTED))
            continue
        kind = kind_of(node, place, "driver", known=known, faults=faults)
        if kind is None:
            continue
        model, found = validate(known[kind], node, plain(node), place)
        for fault in found:
            faults.add(fault)
        if isinstance(model, base) and not found:
            model = with_files(model, node, place, faults)
            files = tuple(map(digest_of_file, model.files()))
            specs[str(name)] = EndSpec(name=str(name), driver=kind, model=model, files=files)
    return specs


def _check_places(
    node: Mapping,
    sources: dict[str, EndSpec[SourceModel]],
    destinations: dict[str, EndSpec[DestinationModel]],
    faults: Collector,
) -> None:
    owners: dict[str, str] = {}
    for name, source in sources.items():
        if (place := source.model.place()) is not None and (first := owners.setdefault(place, name)) != name:
            where = _place(node, "sources", name)
            faults.add((where, f"{place}, which source {first} reads", "a place of its own for each source"))
    for name, destination in destinations.items():
        if (place := destination.model.place()) in owners:
            where = _place(node, "destinations", name)
            expected = "another place: its documents would come back and go round in circles"
            faults.add((where, f"{place}, which source {owners[place]} reads", expected))


def _place(node: Mapping, *path: str) -> FilePosition:
    return locate(node, path, node.place)


def _without_route(
    node: Mapping,
    routes: tuple[DocumentRoute, ...],
    sources: dict[str, EndSpec[SourceModel]],
    destinations: dict[str, EndSpec[DestinationModel]],
) -> Iterator[Found]:
    """What works and is hardly meant."""
    for name, source in sources.items():
        type_ = source.model.type
        if not any(name in (one.sources or (name,)) and type_ in (one.type or (type_,)) for one in routes):
            found = f"source {name}, whose documents no route takes"
            yield (
                _place(node, "sources", name),
                found,
                "a route from it: they are kept, and sent nowhere",
            )
    for name in destinations:
        if not any(name in one.to for one in routes):
            found = f"destination {name}, where no route leads"
            yield _place(node, "destinations", name), found, "a route to it"


def _wrong_order_places(
    node: Mapping, destinations: dict[str, EndSpec[DestinationModel]], kinds: Kinds
) -> Iterator[Found]:
    readers = [one for one in kinds.document_types.values() if isinstance(one, TellsOrders)]
    for name, destination in destinations.items():
        for keys, path in destination.model.order_places():
            for reader in readers:
                try:
                    reader.select(path)
                except ValueError as error:
                    found, expected = found_and_expected(error)
                    yield _place(node, "destinations", name, *keys), found, expected or "a place in an order"


def _wrong_types(node: Mapping, sources: dict[str, EndSpec[SourceModel]], kinds: Kinds) -> Iterator[Found]:
    known = (*kinds.document_types, ANY_FILE)
    for name, source in sources.items():
        if source.model.type not in known:
            where = _place(node, "sources", name, "type")
            yield where, f"unknown type '{source.model.type}'", choice(source.model.type, known)


def _wrong_where(
    node: Mapping, number: int, route: DocumentRoute, sources: dict[str, EndSpec[SourceModel]], kinds: Kinds
) -> Iterator[Found]:
    """A place must be one in every document that the route may see."""
    here = ("routes", number)
    known = (*kinds.document_types, ANY_FILE)
    for type_ in route.type or ():
        if type_ not in known:
            yield locate(node, (*here, "type"), node.place), f"unknown type '{type_}'", choice(type_, known)
    types = [type_ for type_ in _types_of(route, sources) if type_ in known]
    for path in route.where:
        place = locate(node, (*here, "where", path), node.place)
        for type_ in types:
            if type_ == ANY_FILE:
                named = one_of([one for one in known if one != ANY_FILE])
                expected = f"`type` at the source, or in this route: {named}"
                yield place, f"a place in documents of type {ANY_FILE}", expected
                continue
            try:
                compile_place(kinds.document_types[type_], path)
            except ValueError as error:
                found, expected = found_and_expected(error)
                yield place, found, f"{expected or 'a place'}, in documents of type {type_}"
