"""Tests of document routing."""

from __future__ import annotations

import pytest

from gateway.core.errors import ConfigError
from gateway.features.documents.routes import Route, Routes

ROUTES = [
    Route(to=("archive",)),
    Route(
        to=("lab", "billing"), types=("hl7v2",), where={"message": ("ORM^*", "ORU^*"), "sender": ("!TEST*",)}
    ),
    Route(to=("pacs", "archive"), types=("dicom", "fhir*")),
]


@pytest.mark.parametrize(
    ("type_", "fields", "expected"),
    [
        ("hl7v2", {"message": "ADT^A01", "sender": "WARD"}, ("archive",)),
        ("hl7v2", {"message": "ORM^O01", "sender": "WARD"}, ("archive", "billing", "lab")),
        ("hl7v2", {"message": "ORM^O01"}, ("archive", "billing", "lab")),  # `!` also matches a missing field
        ("hl7v2", {"message": "ORM^O01", "sender": "TEST1"}, ("archive",)),
        ("hl7v2", {"sender": "WARD"}, ("archive",)),
        ("dicom", {}, ("archive", "pacs")),  # once, although two routes name it
    ],
)
def test_every_route_that_matches_adds_its_destinations(type_, fields, expected) -> None:
    routes = Routes(ROUTES, destinations=["archive", "lab", "billing", "pacs"])
    assert tuple(routes.destinations(type_, fields)) == expected


def test_unmatched_document_has_no_destinations() -> None:
    assert not Routes([], destinations=["lab"]).destinations("hl7v2", {})


def test_route_to_an_unknown_destination_is_rejected() -> None:
    with pytest.raises(ConfigError, match="route 2: found destination 'lab', expected one of: archive, pacs"):
        Routes(ROUTES, destinations=["pacs", "archive"])
