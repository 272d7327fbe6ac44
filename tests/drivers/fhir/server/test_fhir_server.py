"""The FHIR server: only with a token that names the types; looks are written down first, writes on disk."""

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
from gateway.aio.tls import trusting
from gateway.core.errors import StorageError
from tests.drivers.fhir.server.fhir_callers import Answered, Site, serving, token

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


def is_valid(answer: Answered) -> bool:
    return not [one for one in validate(answer.body).findings if not one.is_warning]


def held(site: Site, *resources: dict) -> None:
    store = ResourceStore(site.state / "fhir")
    store.put(list(resources), time.time_ns())
    store.close()


def test_what_it_says_of_itself_needs_no_token_and_is_valid(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path, write=WRITES) as site:
            said = await site.ask("GET", "metadata", bearer=None)
            assert said.status == 200
            assert is_valid(said), validate(said.body).findings
            types = {one["type"]: one for one in said.json["rest"][0]["resource"]}
            assert {"Observation", "Device", "Patient", "ImagingStudy", "AuditEvent"} <= types.keys()
            assert {"code": "create"} in types["Patient"]["interaction"]
            assert {"code": "create"} not in types["Device"]["interaction"]
            assert said.json["implementation"]["url"] == f"https://127.0.0.1:{site.port}/fhir"

    asyncio.run(work())


@pytest.mark.parametrize(
    ("bearer", "status", "said"),
    [
        (None, 401, "there is none"),
        ("a.b.c", 401, "no signed token"),
        (token("system/*.read", exp=1), 401, "run out"),
        (token("system/*.read", aud="x"), 401, "another audience"),
        (token("system/*.read", key=ECKey.generate_key("P-384")), 401, "no key of its issuer"),
        ("", 403, "system/Patient.read"),
        ("system/Observation.read user/Patient.write", 403, "system/Patient.read"),
        ("patient/Patient.read", 403, "system/Patient.read"),
        ("system/Patient.rs?identifier=1", 403, "system/Patient.read"),
        ("system/Patient.r", 200, ""),
        ("user/Patient.read", 200, ""),
        ("system/*.*", 200, ""),
    ],
)
def test_who_may_read(bearer: str | None, status: int, said: str, tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path) as site:
            held(site, PATIENT)
            answer = await site.ask("GET", "Patient/p1", bearer=bearer)
            assert answer.status == status
            assert said in answer.body.decode()
            assert ("www-authenticate" in answer.headers) is (status != 200)
            assert is_valid(answer)
            assert bool(site.intake.audit) is (status == 200)

    asyncio.run(work())


def test_a_resource_with_its_version(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path) as site:
            held(site, PATIENT)
            found = await site.ask("GET", "Patient/p1")
            assert found.json["name"] == PATIENT["name"]
            assert found.headers["etag"] == 'W/"1"'
            assert site.intake.audit == [("read", "emr at 127.0.0.1", ("Patient/p1",))]
            assert (await site.ask("GET", "Patient/p1", If_None_Match='W/"1"')).status == 304
            assert (await site.ask("GET", "Patient/p1/_history/1")).status == 200
            assert (await site.ask("GET", "Patient/p1/_history/2")).status == 404
            head = await site.ask("HEAD", "Patient/p1")
            assert (head.status, head.body) == (200, b"")
            in_xml = await site.ask("GET", "Patient/p1?_format=xml")
            assert in_xml.headers["content-type"].startswith("application/fhir+xml")
            assert b'<Patient xmlns="http://hl7.org/fhir"><id value="p1"/>' in in_xml.body

    asyncio.run(work())


def test_searches_on_pages_by_address_and_by_form(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path) as site:
            held(site, PATIENT, *({**RESULT, "id": f"r{number}"} for number in range(5)))
            query = "Observation?patient.identifier=urn:mrn%7C4711&_count=2"
            seen = []
            while query:
                page = await site.ask("GET", query)
                assert is_valid(page), validate(page.body).findings
                assert page.json["total"] == 5
                seen += page.ids
                links = {one["relation"]: one["url"] for one in page.json["link"]}
                query = links.get("next", "").removeprefix(f"https://127.0.0.1:{site.port}/fhir/")
            assert sorted(seen) == [f"r{number}" for number in range(5)]
            did, _, what = site.intake.audit[0]
            assert (did, what) == (
                "search",
                ("Observation/r0", "Observation/r1", "patient.identifier", "_count"),
            )
            form = {"Content_Type": "application/x-www-form-urlencoded"}
            found = await site.ask("POST", "Patient/_search", b"family=doe", **form)
            assert found.ids == ["p1"]
            assert (await site.ask("GET", "Patient?famly=doe")).status == 400
            lenient = await site.ask("GET", "Patient?famly=x", Prefer="handling=lenient")
            assert lenient.json["link"][0]["url"].endswith("/Patient")
            assert lenient.json["entry"][-1]["search"]["mode"] == "outcome"

    asyncio.run(work())


def test_a_write_is_a_document_first_and_is_shown_then(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path, write=WRITES) as site:
            body = json.dumps(RESULT).replace("4.1", "4.10").encode()
            made = await site.ask("POST", "Observation", body)
            assert made.status == 201
            assert b"4.10" in made.body
            (document,) = site.intake.documents
            assert document["id"] == made.json["id"]
            place = made.headers["location"].removeprefix(f"https://127.0.0.1:{site.port}/fhir/")
            assert place == f"Observation/{document['id']}/_history/1"
            assert (await site.ask("GET", place)).body == made.body
            changed = {**made.json, "status": "amended"}
            stale = await site.ask("PUT", f"Observation/{document['id']}", changed, If_Match='W/"7"')
            assert stale.status == 412
            new = await site.ask("PUT", f"Observation/{document['id']}", changed, If_Match='W/"1"')
            assert (new.status, new.headers["etag"]) == (200, 'W/"2"')
            assert len(site.intake.documents) == 2

    asyncio.run(work())


def test_conditional_creates_at_the_same_time_make_one(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path, write=WRITES) as site:
            condition = "identifier=urn:mrn%7C4711"
            asked = [site.ask("POST", "Patient", PATIENT, If_None_Exist=condition) for _ in range(5)]
            found = await asyncio.gather(*asked)
            assert sorted(one.status for one in found) == [200, 200, 200, 200, 201]
            assert len({one.json["id"] for one in found}) == 1
            assert len(site.intake.documents) == 1

    asyncio.run(work())


@pytest.mark.parametrize(
    ("method", "path", "body", "status", "said"),
    [
        ("POST", "Device", {"resourceType": "Device"}, 405, "only be read"),
        ("POST", "Patient", b"{", 400, "no JSON"),
        ("POST", "Patient", b'{"a":' * 100_000, 400, "too many levels"),
        (
            "POST",
            "Patient",
            b'{"resourceType":"Patient","name":[%b7]}' % (b"7," * 1_000_000),
            422,
            "the first 100",
        ),
        ("POST", "Patient", RESULT, 400, "another type"),
        ("POST", "Patient", {"resourceType": "Patient", "gender": "m"}, 422, "Patient.gender"),
        ("POST", "Patient", b"x" * (5 << 20), 413, "too long"),
        ("PUT", "Patient/p2", PATIENT, 400, "another id"),
        ("DELETE", "Patient/p1", None, 405, "not supported"),
        ("GET", "Medication", None, 404, "no such type"),
        ("GET", "/", None, 404, "below"),
        ("GET", "Patient/nobody", None, 404, "no such resource"),
        ("GET", "//[", None, 400, "no address"),
        ("GET", "Patient?" + "&".join(["name=a"] * 200), None, 400, "too many parameters"),
        ("GET", "Patient?_format=turtle", None, 406, "expected application/fhir+json"),
        ("POST", "", {"resourceType": "Bundle"}, 405, "transactions"),
    ],
)
def test_every_fault_has_an_outcome(
    method: str, path: str, body: object, status: int, said: str, tmp_path: Path
) -> None:
    async def work() -> None:
        async with serving(tmp_path, write=WRITES) as site:
            answer = await site.ask(method, path, body)
            assert answer.status == status, answer.body
            assert answer.json["resourceType"] == "OperationOutcome"
            assert said in answer.body.decode()
            assert is_valid(answer), validate(answer.body).findings
            assert not site.intake.documents

    asyncio.run(work())


def test_nothing_is_shown_or_taken_that_cannot_be_written_down(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path, write=WRITES) as site:
            held(site, PATIENT)
            site.intake.error = StorageError("the disk is full")
            for answer in (
                await site.ask("GET", "Patient/p1"),
                await site.ask("GET", "Patient"),
                await site.ask("POST", "Patient", PATIENT),
            ):
                assert (answer.status, answer.headers["retry-after"]) == (503, "5")
                assert b"Doe" not in answer.body
            site.intake.error = None
            assert (await site.ask("GET", "Patient")).ids == ["p1"]

    asyncio.run(work())


def test_a_write_that_a_crash_interrupted_is_finished_at_the_next_start(tmp_path: Path) -> None:
    store = ResourceStore(tmp_path / "state" / "fhir")
    store.note(json.dumps({**RESULT, "id": "x1"}).encode(), "emr at 10.0.3.7")
    store.close()

    async def work() -> None:
        async with serving(tmp_path) as site:
            assert [one["id"] for one in site.intake.documents] == ["x1"]
            assert (await site.ask("GET", "Observation/x1")).status == 200

    asyncio.run(work())


def test_without_tls_and_on_a_connection_that_trickles_nobody_is_served(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path) as site:
            reader, writer = await asyncio.open_connection("127.0.0.1", site.port)
            writer.write(b"GET /fhir/metadata HTTP/1.1\r\nHost: x\r\n\r\n")
            assert b"HTTP" not in await reader.read()
            writer.close()
            tls = trusting(file=site.ca)
            reader, writer = await asyncio.open_connection("127.0.0.1", site.port, ssl=tls)
            writer.write(
                b"GET /fhir/metadata HTTP/1.1\r\nHost: x\r\n\r\nGET /nothing HTTP/1.1\r\nHost: x\r\n\r\n"
            )
            writer.write(b"\x00\x01 nonsense\r\n\r\n")  # behind two requests at once
            said = await reader.read()
            assert said.count(b"HTTP/1.1 ") == 3
            assert [said.count(code) for code in (b"200 OK", b"404 Not", b"400 Bad")] == [1, 1, 1]
            writer.close()

    asyncio.run(work())


def test_nobody_learns_of_types_that_the_token_does_not_name(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path, write=WRITES) as site:
            held(site, PATIENT, {**RESULT, "id": "r1"})
            results = "system/Observation.read"
            by_name = await site.ask("GET", "Observation?subject:Patient.family=doe", bearer=results)
            assert (by_name.status, "system/Patient.read" in by_name.body.decode()) == (403, True)
            both = f"{results} system/Patient.read"
            assert (await site.ask("GET", "Observation?patient.family=doe", bearer=both)).ids
            by_number = "Observation?patient.identifier=urn:mrn%7C4711"
            assert (await site.ask("GET", by_number, bearer=results)).ids
            condition = "identifier=urn:mrn%7C4711"
            writer = "system/Patient.write"
            there = await site.ask("POST", "Patient", PATIENT, bearer=writer, If_None_Exist=condition)
            assert (there.status, there.body) == (200, b"")
            assert "Patient/p1/_history/1" in there.headers["location"]

    asyncio.run(work())


def test_what_xml_cannot_have_is_said_without_it(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path) as site:
            held(site, {**PATIENT, "nickname": "Bobby"})
            answer = await site.ask("GET", "Patient/p1", Accept="application/fhir+xml")
            assert answer.status == 406
            assert b"<OperationOutcome" in answer.body
            assert b"Bobby" not in answer.body

    asyncio.run(work())


def test_the_rest_of_a_request_that_is_too_long_is_not_read() -> None:
    session = ServerSession()
    head = b"POST /fhir/Patient HTTP/1.1\r\nHost: x\r\nContent-Length: 9000000\r\n\r\n"
    assert session.receive(head, 0) == []
    came = [one for _ in range(90) for one in session.receive(b"x" * 100_000, 0)]
    assert [one.fault for one in came] == [413]
    assert session.answer(Response(status=413)) == []
    assert session.is_over
    assert session.receive(b"x" * 100_000, 0) == []
    assert b"Connection: close" in b"".join(session.to_send(0))


def test_half_a_question_for_the_head_alone_ends_no_other_connection(tmp_path: Path) -> None:
    """A refusal has a body, and an answer to HEAD has none."""

    async def work() -> None:
        async with serving(tmp_path) as site:
            context = trusting(file=site.ca)
            reader, writer = await asyncio.open_connection("127.0.0.1", site.port, ssl=context)
            writer.write(
                b"HEAD /fhir/Patient HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nZZ\r\n"
            )
            head, _, body = (await reader.read()).partition(b"\r\n\r\n")
            writer.close()
            assert (head.split(b" ")[1], body) == (b"400", b"")
            assert (await site.ask("GET", "metadata")).status == 200

    asyncio.run(work())
