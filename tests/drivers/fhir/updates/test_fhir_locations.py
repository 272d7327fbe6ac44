"""Wards and beds are Locations, and a server that denies them still gets the visits."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Any

import pytest

from drivers.fhir.rest.chart_access import LOCATION_PAUSE_S, ChartAccess
from drivers.fhir.server.store import KEEP_NS
from tests.drivers.fhir.rest.fhir_servers import ReceivedRequest, StubResponse, outcome
from tests.drivers.fhir.server.stored_resources import search_resources, store_documents
from tests.drivers.fhir.updates.identity_messages import History, message, pv1

pytestmark = pytest.mark.slow


def event(trigger: str, patient: str, bed: str, at: int = 0, sender: str = "CLINIC") -> Any:
    return message(trigger, pv1(f"V{patient}", f3=bed), patient=f"{patient}^^^HOSP", at=at, sender=sender)


class Recording(History):
    """A server that lists the requests that name Location, and may respond to them with `denial`."""

    def __init__(self, denial: StubResponse | None = None) -> None:
        self.denial, self.requests = denial, list[str]()
        super().__init__()

    def process(self, request: ReceivedRequest) -> StubResponse:
        if "Location" in request.target or b'"resourceType":"Location"' in request.body:
            self.requests.append(request.method)
            if self.denial:
                return self.denial
        return super().process(request)


def test_one_search_gives_the_patients_of_a_ward(tmp_path: Path) -> None:
    rejections, store = store_documents(
        tmp_path,
        *(event("A01", patient, f"ICU^1^{patient}") for patient in "ABCD"),
        event("A01", "E", "ICU"),
        event("A02", "B", "W2^1", 1),
        event("A03", "C", "ICU^1^C", 1),
        event("A02", "D", "W2^1", 1),
        event("A12", "D", "ICU^1^D", 2),
        event("A05", "F", "ICU^1^F"),
        event("A08", "A", "ICU^1^A", 3),
    )
    wards = {
        ward: sorted(
            visit["identifier"][0]["value"]
            for visit in search_resources(store, "Encounter", f"location.identifier={ward}")
        )
        for ward in ("ICU", "W2")
    }
    store.close()
    assert not any(rejections)
    assert wards == {"ICU": ["VA", "VD", "VE"], "W2": ["VB"]}


def test_the_own_server_keeps_an_old_location_while_it_is_occupied(tmp_path: Path) -> None:
    _, store = store_documents(tmp_path, event("A01", "A", "ICU^1"), event("A02", "A", "W2^1", 1))
    (visit,), later_ns = search_resources(store, "Encounter"), time.time_ns() + 2 * KEEP_NS
    store.put([{**visit, "language": "en"}], later_ns)
    for _ in ("bed", "ward"):
        store.remove_old(later_ns)
    names = sorted(location["name"] for location in search_resources(store, "Location"))
    store.close()
    assert names == ["W2", "W2 1"]


def test_a_bed_is_part_of_the_ward_of_its_facility() -> None:
    history = History(
        event("A01", "A", "ICU^1^A"), event("A01", "B", "ICU^2"), event("A01", "C", "ICU", sender="OTHER")
    )
    locations = history.resources_of_type("Location")
    assert [(item["name"], item["physicalType"]["coding"][0]["code"]) for item in locations] == [
        ("ICU", "wa"),
        ("ICU 1 A", "bd"),
        ("ICU 2", "ro"),
        ("ICU", "wa"),
    ]
    ward = {"reference": f"Location/{locations[0]['id']}"}
    assert [item.get("partOf") for item in locations] == [None, ward, ward, None]


def test_only_the_transaction_that_changes_the_bed_has_locations() -> None:
    server = Recording()
    server.accept(event("A01", "A", "ICU^1"), event("A08", "A", "ICU^1", 1), event("A03", "A", "ICU^1", 2))
    assert server.requests == ["POST"]


def test_a_bed_that_the_patient_has_left_loses_its_reference_after_a_change_on_the_server() -> None:
    history = History(event("A01", "A", "ICU^1"))
    (visit,) = history.resources_of_type("Encounter")
    history.store({**visit, "status": "onleave"}, f"Encounter/{visit['id']}")
    history.accept(event("A02", "A", "W2", 1))
    (visit,) = history.resources_of_type("Encounter")
    assert ["reference" in bed["location"] for bed in visit["location"]] == [True, False]


@pytest.mark.parametrize(
    "denial",
    [
        *(StubResponse(status, outcome("forbidden", "no")) for status in (400, 401, 403, 404, 412)),
        StubResponse(403, None, (("www-authenticate", 'Bearer error="insufficient_scope"'),)),
        StubResponse(404, None),
    ],
)
def test_a_server_that_denies_location_gets_the_visits(
    denial: StubResponse, caplog: pytest.LogCaptureFixture
) -> None:
    server = Recording(denial)
    server.accept(*(event("A01", patient, "ICU^1") for patient in "ABC"))
    beds = [visit["location"][0]["location"] for visit in server.resources_of_type("Encounter")]
    assert beds == [{"type": "Location", "display": "ICU 1"}] * 3
    assert server.requests == ["POST"] * 2
    assert caplog.text.count("without a Location") == 1
    server.denial = None
    server.accept(event("A08", "A", "", 1))
    assert "reference" in server.resources_of_type("Encounter")[0]["location"][0]["location"]


def test_locations_are_tried_again_after_a_pause() -> None:
    access = ChartAccess()
    for is_denied in (True, False, True):
        access.record_locations(is_denied=is_denied, now_s=1)
    assert access.skipped_types(2) == set()
    access.record_locations(is_denied=True, now_s=1)
    assert [access.skipped_types(LOCATION_PAUSE_S + late) for late in (0, 1)] == [{"Location"}, set()]


@pytest.mark.parametrize("trigger", ["A42", "A50"])
def test_a_retired_visit_occupies_no_bed(trigger: str) -> None:
    change = message(trigger, "MRG|A^^^HOSP||||VA", pv1("V2"), at=1)
    visits = History(event("A01", "A", "ICU^1"), change).resources_of_type("Encounter")
    assert [(visit["status"], "location" in visit) for visit in visits] == [
        ("entered-in-error", False),
        ("in-progress", True),
    ]


def occupied(history: History) -> list[str]:
    visits = [visit for visit in history.resources_of_type("Encounter") if visit["status"] == "in-progress"]
    return [visit["location"][0]["location"]["display"] for visit in visits]


@pytest.mark.parametrize("triggers", [["A05"], ["A04", "A03"]], ids=["planned", "finished"])
def test_a_stay_continues_in_the_visit_that_it_is_merged_into(triggers: list[str]) -> None:
    history = History(*(message(trigger, pv1("V2"), at=at) for at, trigger in enumerate(triggers)))
    history.accept(event("A01", "A", "ICU", 2), message("A42", "MRG|A^^^HOSP||||VA", pv1("V2"), at=3))
    assert occupied(history) == ["ICU"]


def test_after_a_merge_a_transfer_reaches_the_visit_that_was_not_cancelled() -> None:
    wrong = [
        message(trigger, pv1("VA", f3="W1"), patient="B^^^HOSP", at=at)
        for at, trigger in enumerate(["A01", "A11"])
    ]
    history = History(*wrong, event("A01", "A", "W1", 2), message("A40", "MRG|B^^^HOSP", at=3))
    history.accept(event("A02", "A", "ICU", 4))
    assert occupied(history) == ["ICU"]
