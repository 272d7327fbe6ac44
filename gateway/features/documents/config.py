"""The section `documents`, with the models of its drivers, and routes that can find what they ask for."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from gateway.config.document_maps import DocumentMaps
from gateway.config.document_models import (
    ANY_FILE,
    PATIENTS,
    UPLINK,
    DestinationModel,
    DocumentRoute,
    DocumentsSection,
    DocumentsSpec,
    EndModel,
    EndSpec,
    SourceModel,
)
from gateway.config.documents import DocumentMap
from gateway.config.faults import Collector, Found, locate, validate
from gateway.config.kinds import Kinds
from gateway.config.links import kind_of, with_files
from gateway.config.patients import PatientsSection
from gateway.config.scalars import choice, one_of, shown
from gateway.config.site import UplinkSpec
from gateway.config.tree import FilePosition, Mapping, Node, is_null, plain
from gateway.config.values import NAME_EXPECTED, is_name
from gateway.config.whole_file import digest_of_file
from gateway.core.document_places import compile_place
from gateway.core.errors import found_and_expected
from gateway.core.orders import TellsOrders
from gateway.core.patients import TellsAdmissions

SECTION: Final = "documents"


def documents_section(
    root: Mapping,
    kinds: Kinds,
    faults: Collector,
    *,
    maps: DocumentMaps,
    uplinks: dict[str, UplinkSpec],
    names: tuple[str, str],
) -> DocumentsSpec | None:
    """What it says; None where there is none, or only faults. `names`: of the gateway and its site."""
    node = root.items.get(SECTION)
    if node is None or is_null(node):
        return None
    section, found = validate(DocumentsSection, node, plain(node), root.places[SECTION])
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
        gateway=names[0],
        site=names[1],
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
