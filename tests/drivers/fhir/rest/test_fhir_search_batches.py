"""The searches for results go in one batch, and a wrong guess or a server without batches changes nothing."""

from __future__ import annotations

import pytest

from tests.drivers.fhir.rest.fhir_servers import CUT, StubResponse, outcome
from tests.drivers.fhir.results.result_messages import Records, header, obx
from tests.drivers.fhir.validation.map_rig import bundle


def result(number, value="4", status="F", details="DOE^JANE||19700101"):
    order = f"OBR|1||S{number}|E|||202001060750+0100"
    lines = f"PID|||A^^^CLINIC||{details}", "PV1||I" + "|" * 17 + "V", order, obx(value, status)
    return bundle("hl7/oru-to-fhir", header("ORU^R01", number + 30 * (status == "C")), *lines)


class Server(Records):
    def __init__(self, on_batch=lambda: None):
        super().__init__()
        self.on_batch, self.requests = on_batch, []

    def process(self, request):
        kind = request.resource["type"] if request.method == "POST" else "search"
        self.requests.append(kind)
        return (kind == "batch" and self.on_batch()) or super().process(request)


def test_a_new_result_of_a_known_patient_takes_two_requests():
    server = Server()
    assert server.send(*map(result, range(4))) == [None] * 4
    assert server.requests[-3:] == ["transaction", "batch", "transaction"]
    assert len(server.valid()) == 4


def test_a_correction_finds_an_original_that_the_gateway_does_not_remember():
    server = Server()
    server.send(result(9, "wrong"))
    assert server.send(result(1), result(2), result(9, "right", "C")) == [None] * 3
    assert server.valid() == ["A 4 final", "A 4 final", "A right corrected"]


@pytest.mark.parametrize("is_changed", [False, True])
def test_the_check_uses_the_current_patient_and_not_the_remembered_one(is_changed):
    def change():
        if server.requests.count("batch") == 2:
            (patient,) = server.resources_of_type("Patient")
            details = {"name": [{"family": "ROE"}], "birthDate": "1980-01-01"}
            server.store({**patient, **details}, f"Patient/{patient['id']}")

    server = Server(change)
    last = result(3, details="ROE^JIM||19800101") if is_changed else result(3)
    *_, reason = server.send(result(1), result(2), last)
    assert reason is None if is_changed else "another date of birth" in reason


@pytest.mark.parametrize(
    ("response", "batches"),
    [
        (StubResponse(400, outcome("not-supported", "no batches")), 1),
        (StubResponse(200, {"resourceType": "Bundle", "type": "batch-response"}), 1),
        (StubResponse(503), 3),
        (CUT, 3),
    ],
)
def test_after_a_failed_batch_the_searches_are_sent_one_by_one(response, batches):
    server = Server(lambda: response)
    assert server.send(*map(result, range(3)), result(0, "right", "C")) == [None] * 4
    assert server.valid() == ["A 4 final", "A 4 final", "A right corrected"]
    assert server.requests.count("batch") == batches
