"""Makes the occupied bed of a visit refer to a Location, which is part of that of its ward.

Both are conditional creates in the visit's transaction, so they need no request of their own, and what a site
has added to them stays.
"""

from __future__ import annotations

import uuid
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.identity import UNIQUE, objects
from drivers.fhir.updates.instructions import BundleEntry
from drivers.fhir.updates.visit_events import OCCUPIED, stored_events
from drivers.fhir.updates.visit_timeline import bed_name

LOCATION: Final = "Location"
_TYPES: Final = "http://terminology.hl7.org/CodeSystem/location-physical-type"


def with_locations(entries: list[BundleEntry]) -> list[BundleEntry]:
    """Return completed entries, followed by the Locations of the beds that refer to none yet."""
    linked, added = list[BundleEntry](), dict[str, BundleEntry]()
    for entry in entries:
        visit: Resource = next(iter(objects(entry.get("resource"))), {})
        if locations := _locations(visit):
            bed, *others = visit["location"]
            reference = {**bed["location"], "id": OCCUPIED, "reference": locations[-1]["fullUrl"]}
            entry = {**entry, "resource": {**visit, "location": [{**bed, "location": reference}, *others]}}
            added |= {location["fullUrl"]: location for location in locations}
        linked.append(entry)
    return [*linked, *added.values()]


def _locations(visit: Resource) -> list[BundleEntry]:
    """Return the entries for the ward and the bed of a visit, if it needs them."""
    bed = next(iter(objects(visit.get("location"))), {})
    if bed.get("status") != "active" or any("reference" in item for item in objects(bed.get("location"))):
        return []
    places = [event.ward for event in stored_events(visit) if bed_name(event.bed) == bed_name(bed)]
    match max(places, key=len, default=()):
        case (system, ward):
            return [_entry(system, ward)]
        case (system, ward, name, type_):
            parent, child = _entry(system, ward), _entry(system, ward, name, type_)
            child["resource"]["partOf"] = {"reference": parent["fullUrl"]}
            return [parent, child]
    return []


def _entry(system: str, ward: str, name: str = "", type_: str = "wa") -> BundleEntry:
    unique = uuid.uuid5(uuid.NAMESPACE_URL, f"location {system}\n{ward}\n{name}").urn
    resource = {
        "resourceType": LOCATION,
        # A bed has its ward's identifier too, so that one search also finds patients without a bed.
        "identifier": [{"system": UNIQUE, "value": unique}, {"system": system, "value": ward}],
        "name": f"{ward} {name}".strip(),
        "mode": "instance",
        "physicalType": {"coding": [{"system": _TYPES, "code": type_}]},
    }
    request = {"method": "POST", "url": LOCATION, "ifNoneExist": f"identifier={UNIQUE}|{unique}"}
    return {"fullUrl": unique, "resource": resource, "request": request}
