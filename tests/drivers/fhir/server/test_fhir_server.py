"""The FHIR server requires a token with matching scopes, audits reads first and stores writes before
responding.
"""

from __future__ import annotations

import asyncio
import json
import time
from pathlib import Path

import pytest
from joserfc.jwk import ECKey

from drivers.fhir.server.http_session import Response, ServerSession
from drivers.fhir.server.store import ResourceStore
from drivers.fhir.validation import validate
from gateway.aio.tls import verifying_context
from gateway.core.errors import StorageError
from tests.drivers.fhir.server.fhir_callers import FhirServerRig, ReceivedResponse, serving, token

pytestmark = pytest.mark.slow

PATIENT = {
    "resourceType": "Patient", "id": "p1", "identifier": [{"system": "urn:mrn", "value": "4711"}],
    "name": [{"family": "Doe"}],
}  # fmt: skip
RESULT = {
    "resourceType": "Observation", "status": "final", "subject": {"reference": "Patient/p1"},
    "code": {"coding": [{"system": "http://loinc.org", "code": "8867-4"}], "text": "rate"},
    "valueQuantity": {"value": 4.1, "unit": "/min"}, "effectiveDateTime": "2026-05-01T08:00:00Z",
}  # fmt: skip
WRITES = ["Patient", "Observation"]


def is_valid(response: ReceivedResponse) -> bool:
    return not [finding for finding in validate(response.body).findings if not finding.is_warning]


def store_resources(site: FhirServerRig, *resources: dict) -> None:
    store = ResourceStore(site.state / "fhir")
    store.put(list(resources), time.time_ns())
    store.close()


def test_capability_statement_needs_no_token_and_is_valid(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path, write=WRITES) as site:
            response = await site.request("GET", "metadata", bearer=None)
            assert response.status == 200
            assert is_valid(response), validate(response.body).findings
            types = {resource["type"]: resource for resource in response.json["rest"][0]["resource"]}
            assert {"Observation", "Device", "Patient", "ImagingStudy", "AuditEvent"} <= types.keys()
            assert {"code": "create"} in types["Patient"]["interaction"]
            assert {"code": "create"} not in types["Device"]["interaction"]
            assert response.json["implementation"]["url"] == f"https://127.0.0.1:{site.port}/fhir"

    asyncio.run(work())


@pytest.mark.parametrize(
    ("bearer", "status", "expected"),
    [
        (None, 401, "the request has none"),
        ("a.b.c", 401, "not a signed token"),
        (token("system/*.read", exp=1), 401, "expired"),
        (token("system/*.read", aud="x"), 401, "another audience"),
        (
            token("system/*.read", key=ECKey.generate_key("P-384")),
            401,
            "does not match any key of the issuer",
        ),
        ("", 403, "system/Patient.read"),
        ("system/Observation.read user/Patient.write", 403, "system/Patient.read"),
        ("patient/Patient.read", 403, "system/Patient.read"),
        ("system/Patient.rs?identifier=1", 403, "system/Patient.read"),
        ("system/Patient.r", 200, ""),
        ("user/Patient.read", 200, ""),
        ("system/*.*", 200, ""),
    ],
)
def test_read_authorisation(bearer: str | None, status: int, expected: str, tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path) as site:
            store_resources(site, PATIENT)
            response = await site.request("GET", "Patient/p1", bearer=bearer)
            assert response.status == status
            assert expected in response.body.decode()
            assert ("www-authenticate" in response.headers) is (status != 200)
            assert is_valid(response)
            assert bool(site.intake.audit) is (status == 200)

    asyncio.run(work())


def test_a_resource_with_its_version(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path) as site:
            store_resources(site, PATIENT)
            response = await site.request("GET", "Patient/p1")
            assert response.json["name"] == PATIENT["name"]
            assert response.headers["etag"] == 'W/"1"'
            assert site.intake.audit == [("read", "emr at 127.0.0.1", ("Patient/p1",))]
            assert (await site.request("GET", "Patient/p1", If_None_Match='W/"1"')).status == 304
            assert (await site.request("GET", "Patient/p1/_history/1")).status == 200
            assert (await site.request("GET", "Patient/p1/_history/2")).status == 404
            head = await site.request("HEAD", "Patient/p1")
            assert (head.status, head.body) == (200, b"")
            in_xml = await site.request("GET", "Patient/p1?_format=xml")
            assert in_xml.headers["content-type"].startswith("application/fhir+xml")
            assert b'<Patient xmlns="http://hl7.org/fhir"><id value="p1"/>' in in_xml.body

    asyncio.run(work())


def test_paged_search_by_get_and_post(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path) as site:
            store_resources(site, PATIENT, *({**RESULT, "id": f"r{number}"} for number in range(5)))
            query = "Observation?patient.identifier=urn:mrn%7C4711&_count=2"
            seen = []
            while query:
                page = await site.request("GET", query)
                assert is_valid(page), validate(page.body).findings
                assert page.json["total"] == 5
                seen += page.ids
                links = {link["relation"]: link["url"] for link in page.json["link"]}
                query = links.get("next", "").removeprefix(f"https://127.0.0.1:{site.port}/fhir/")
            assert sorted(seen) == [f"r{number}" for number in range(5)]
            action, _, details = site.intake.audit[0]
            assert (action, details) == (
                "search",
                ("Observation/r0", "Observation/r1", "patient.identifier", "_count"),
            )
            form = {"Content_Type": "application/x-www-form-urlencoded"}
            response = await site.request("POST", "Patient/_search", b"family=doe", **form)
            assert response.ids == ["p1"]
            assert (await site.request("GET", "Patient?famly=doe")).status == 400
            lenient = await site.request("GET", "Patient?famly=x", Prefer="handling=lenient")
            assert lenient.json["link"][0]["url"].endswith("/Patient")
            assert lenient.json["entry"][-1]["search"]["mode"] == "outcome"

    asyncio.run(work())


def test_write_is_stored_as_a_document_before_it_is_served(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path, write=WRITES) as site:
            body = json.dumps(RESULT).replace("4.1", "4.10").encode()
            created = await site.request("POST", "Observation", body)
            assert created.status == 201
            assert b"4.10" in created.body
            (document,) = site.intake.documents
            assert document["id"] == created.json["id"]
            location = created.headers["location"].removeprefix(f"https://127.0.0.1:{site.port}/fhir/")
            assert location == f"Observation/{document['id']}/_history/1"
            assert (await site.request("GET", location)).body == created.body
            changed = {**created.json, "status": "amended"}
            stale = await site.request("PUT", f"Observation/{document['id']}", changed, If_Match='W/"7"')
            assert stale.status == 412
            new = await site.request("PUT", f"Observation/{document['id']}", changed, If_Match='W/"1"')
            assert (new.status, new.headers["etag"]) == (200, 'W/"2"')
            assert len(site.intake.documents) == 2

    asyncio.run(work())


def test_concurrent_conditional_creates_create_one_resource(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path, write=WRITES) as site:
            condition = "identifier=urn:mrn%7C4711"
            requests = [site.request("POST", "Patient", PATIENT, If_None_Exist=condition) for _ in range(5)]
            responses = await asyncio.gather(*requests)
            assert sorted(response.status for response in responses) == [200, 200, 200, 200, 201]
            assert len({response.json["id"] for response in responses}) == 1
            assert len(site.intake.documents) == 1

    asyncio.run(work())


@pytest.mark.parametrize(
    ("method", "path", "body", "status", "expected"),
    [
        ("POST", "Device", {"resourceType": "Device"}, 405, "is read-only"),
        ("POST", "Patient", b"{", 400, "invalid JSON"),
        ("POST", "Patient", b'{"a":' * 100_000, 400, "too many levels"),
        (
            "POST",
            "Patient",
            b'{"resourceType":"Patient","name":[%b7]}' % (b"7," * 1_000_000),
            422,
            "the first 100",
        ),
        ("POST", "Patient", RESULT, 400, "a different resource type"),
        ("POST", "Patient", {"resourceType": "Patient", "gender": "m"}, 422, "Patient.gender"),
        ("POST", "Patient", b"x" * (5 << 20), 413, "too long"),
        ("PUT", "Patient/p2", PATIENT, 400, "a different id"),
        ("DELETE", "Patient/p1", None, 405, "not supported"),
        ("GET", "Medication", None, 404, "unsupported resource type"),
        ("GET", "/", None, 404, "a URL under"),
        ("GET", "Patient/nobody", None, 404, "does not exist"),
        ("GET", "//[", None, 400, "invalid URL"),
        ("GET", "Patient?" + "&".join(["name=a"] * 200), None, 400, "too many parameters"),
        ("GET", "Patient?_format=turtle", None, 406, "expected application/fhir+json"),
        ("POST", "", {"resourceType": "Bundle"}, 405, "transactions"),
    ],
)
def test_every_error_has_an_operation_outcome(
    method: str, path: str, body: object, status: int, expected: str, tmp_path: Path
) -> None:
    async def work() -> None:
        async with serving(tmp_path, write=WRITES) as site:
            response = await site.request(method, path, body)
            assert response.status == status, response.body
            assert response.json["resourceType"] == "OperationOutcome"
            assert expected in response.body.decode()
            assert is_valid(response), validate(response.body).findings
            assert not site.intake.documents

    asyncio.run(work())


def test_reads_and_writes_fail_when_storage_fails(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path, write=WRITES) as site:
            store_resources(site, PATIENT)
            site.intake.error = StorageError("the disk is full")
            for response in (
                await site.request("GET", "Patient/p1"),
                await site.request("GET", "Patient"),
                await site.request("POST", "Patient", PATIENT),
            ):
                assert (response.status, response.headers["retry-after"]) == (503, "5")
                assert b"Doe" not in response.body
            site.intake.error = None
            assert (await site.request("GET", "Patient")).ids == ["p1"]

    asyncio.run(work())


def test_a_write_that_a_crash_interrupted_is_finished_at_the_next_start(tmp_path: Path) -> None:
    store = ResourceStore(tmp_path / "state" / "fhir")
    store.record_pending(json.dumps({**RESULT, "id": "x1"}).encode(), "emr at 10.0.3.7")
    store.close()

    async def work() -> None:
        async with serving(tmp_path) as site:
            assert [document["id"] for document in site.intake.documents] == ["x1"]
            assert (await site.request("GET", "Observation/x1")).status == 200

    asyncio.run(work())


def test_plaintext_and_malformed_requests_are_not_served(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path) as site:
            reader, writer = await asyncio.open_connection("127.0.0.1", site.port)
            writer.write(b"GET /fhir/metadata HTTP/1.1\r\nHost: x\r\n\r\n")
            assert b"HTTP" not in await reader.read()
            writer.close()
            tls = verifying_context(file=site.ca)
            reader, writer = await asyncio.open_connection("127.0.0.1", site.port, ssl=tls)
            writer.write(
                b"GET /fhir/metadata HTTP/1.1\r\nHost: x\r\n\r\nGET /nothing HTTP/1.1\r\nHost: x\r\n\r\n"
            )
            writer.write(b"\x00\x01 nonsense\r\n\r\n")  # after two pipelined requests
            received = await reader.read()
            assert received.count(b"HTTP/1.1 ") == 3
            assert [received.count(code) for code in (b"200 OK", b"404 Not", b"400 Bad")] == [1, 1, 1]
            writer.close()

    asyncio.run(work())


def test_types_outside_the_token_scopes_are_not_disclosed(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path, write=WRITES) as site:
            store_resources(site, PATIENT, {**RESULT, "id": "r1"})
            results = "system/Observation.read"
            by_name = await site.request("GET", "Observation?subject:Patient.family=doe", bearer=results)
            assert (by_name.status, "system/Patient.read" in by_name.body.decode()) == (403, True)
            both_scopes = f"{results} system/Patient.read"
            assert (await site.request("GET", "Observation?patient.family=doe", bearer=both_scopes)).ids
            by_number = "Observation?patient.identifier=urn:mrn%7C4711"
            assert (await site.request("GET", by_number, bearer=results)).ids
            condition = "identifier=urn:mrn%7C4711"
            writer = "system/Patient.write"
            existing = await site.request("POST", "Patient", PATIENT, bearer=writer, If_None_Exist=condition)
            assert (existing.status, existing.body) == (200, b"")
            assert "Patient/p1/_history/1" in existing.headers["location"]

    asyncio.run(work())


def test_xml_conversion_error_does_not_reveal_content(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path) as site:
            store_resources(site, {**PATIENT, "nickname": "Bobby"})
            response = await site.request("GET", "Patient/p1", Accept="application/fhir+xml")
            assert response.status == 406
            assert b"<OperationOutcome" in response.body
            assert b"Bobby" not in response.body

    asyncio.run(work())


def test_the_rest_of_a_request_that_is_too_long_is_not_read() -> None:
    session = ServerSession()
    head = b"POST /fhir/Patient HTTP/1.1\r\nHost: x\r\nContent-Length: 9000000\r\n\r\n"
    assert session.receive(head, 0) == []
    requests = [request for _ in range(90) for request in session.receive(b"x" * 100_000, 0)]
    assert [request.fault for request in requests] == [413]
    assert session.respond(Response(status=413)) == []
    assert session.is_over
    assert session.receive(b"x" * 100_000, 0) == []
    assert b"Connection: close" in b"".join(session.to_send(0))


def test_responses_do_not_pile_up_for_a_client_that_does_not_read() -> None:
    reading, stalled = ServerSession(), ServerSession()
    for _ in range(100):
        for session in (reading, stalled):
            if session.receive(b"GET /fhir/metadata HTTP/1.1\r\nHost: x\r\n\r\n", 0):
                session.respond(Response(status=200))
        assert len(reading.to_send(0)) == 1
    queued = stalled.to_send(0)
    assert (len(queued), stalled.is_over, reading.is_over) == (10, True, False)
    assert b"Connection: close" in queued[-1]


def test_malformed_head_request_does_not_affect_other_connections(tmp_path: Path) -> None:
    """An error response has a body, but a response to HEAD must not."""

    async def work() -> None:
        async with serving(tmp_path) as site:
            context = verifying_context(file=site.ca)
            reader, writer = await asyncio.open_connection("127.0.0.1", site.port, ssl=context)
            writer.write(
                b"HEAD /fhir/Patient HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nZZ\r\n"
            )
            head, _, body = (await reader.read()).partition(b"\r\n\r\n")
            writer.close()
            assert (head.split(b" ")[1], body) == (b"400", b"")
            assert (await site.request("GET", "metadata")).status == 200

    asyncio.run(work())
