"""The CapabilityStatement of the FHIR server."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, Final

from drivers.fhir.server.formats import JSON, XML
from drivers.fhir.server.queries import search_names
from drivers.fhir.server.search_parameters import PARAMETERS
from drivers.fhir.server.store import instant

AUDIT: Final = "AuditEvent"
AUDIT_PARAMETERS: Final = {"date": "date"}
_SECURITY: Final = "http://terminology.hl7.org/CodeSystem/restful-security-service"


_ACCESS: Final = (
    "Everything except this statement requires an access token from the configured issuer. The token's "
    "scopes name the resource types, as in SMART App Launch: system/Observation.read"
)


def capability_statement(base: str, *, writable: Collection[str], since_ns: int) -> dict[str, Any]:
    """Return the CapabilityStatement. `since_ns` is the time from which it applies."""
    resources = [_resource(type_, is_writable=type_ in writable) for type_ in PARAMETERS]
    audit = {
        "type": AUDIT,
        "interaction": [{"code": "search-type"}],
        "searchParam": [{"name": name, "type": kind} for name, kind in AUDIT_PARAMETERS.items()],
    }
    service = {"coding": [{"system": _SECURITY, "code": "OAuth"}]}
    return {
        "resourceType": "CapabilityStatement",
        "status": "active",
        "date": instant(since_ns),
        "kind": "instance",
        "software": {"name": "Edge Gateway"},
        "implementation": {"description": "Resources stored in this gateway", "url": base},
        "fhirVersion": "4.0.1",
        "format": [JSON, XML],
        "rest": [
            {
                "mode": "server",
                "security": {"service": [service], "description": _ACCESS},
                "resource": sorted([*resources, audit], key=lambda resource: str(resource["type"])),
            }
        ],
    }


def _resource(type_: str, *, is_writable: bool) -> dict[str, Any]:
    interactions = ["read", "search-type", *(["create", "update"] if is_writable else [])]
    return {
        "type": type_,
        "interaction": [{"code": code} for code in interactions],
        "versioning": "versioned-update" if is_writable else "versioned",
        "readHistory": False,
        "updateCreate": is_writable,
        "conditionalCreate": is_writable,
        "conditionalRead": "not-match",
        "conditionalUpdate": False,
        "conditionalDelete": "not-supported",
        "searchParam": [{"name": name, "type": str(kind)} for name, kind in search_names(type_).items()],
    }
