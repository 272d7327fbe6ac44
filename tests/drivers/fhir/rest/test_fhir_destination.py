"""Each resource is stored exactly once, even if the FHIR server drops responses, rejects
requests or is busy.
"""

from __future__ import annotations

import asyncio
import json
import socket

import pytest

from drivers.fhir.rest.responses import RetryLaterError
from gateway.aio.http.client_session import ClientSession
from gateway.core.errors import LinkError, RemoteProtocolError
from tests.drivers.fhir.rest.fhir_servers import (
    CUT,
    ReceivedRequest,
    StubResponse,
    destination,
    identified_observation,
    observation,
    outcome,
    outgoing,
    serving,
    url_decode,
)
from tests.support.dead_port import dead_port
from tests.support.timeouts import within

pytestmark = pytest.mark.slow


def test_resources_arrive_unchanged_over_one_connection() -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port) as client:
            for number in range(20):
                data = json.dumps(identified_observation(number, str(number))).replace("4.1", "4.10").encode()
                assert await client.send(outgoing(data, number)) is None
                assert server.asked[-1].body == data
            assert len(server.resources_of_type("Observation")) == 20
            assert server.connections == 1
            request = server.asked[-1]
            assert request.headers["content-type"].startswith("application/fhir+json")
            assert url_decode(request.headers["if-none-exist"]) == "identifier=urn:lab|19"

    asyncio.run(work())


@pytest.mark.parametrize("knows_conditions", [True, False])
@pytest.mark.parametrize(
    "resource", [observation(1), identified_observation(1), {"resourceType": "Provenance"}]
)
def test_lost_response_creates_no_duplicate(resource: dict, knows_conditions: bool) -> None:
    """This also holds if the server ignores conditions or the resource has no identifier."""

    async def work() -> None:
        async with serving(knows_conditions=knows_conditions) as server, destination(server.port) as client:
            server.cut_after = {1}
            with pytest.raises(LinkError):
                await client.send(outgoing(resource))
            assert await client.send(outgoing(resource, again=True)) is None
            assert len(server.resources) == 1

    asyncio.run(work())


def test_a_server_that_closes_idle_connections_gets_the_next_resource_at_once() -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port) as client:
            assert await client.send(outgoing(observation(1), 1)) is None
            server.cut_after = {2}
            assert await client.send(outgoing(observation(2), 2)) is None
            assert len(server.resources) == 2

    asyncio.run(work())


def test_each_connection_has_a_request_in_flight() -> None:
    """The server responds to the first request only when both have arrived."""
    both_arrived = asyncio.Event()

    async def work() -> None:
        async with serving(delay=wait) as server, destination(server.port, connections=2) as client:
            sent = [client.send(outgoing(observation(number), number)) for number in (1, 2)]
            assert await within(5, asyncio.gather(*sent)) == [None, None]
            assert server.connections == 2

    async def wait(count: int) -> None:
        both_arrived.set() if count == 2 else await both_arrived.wait()

    asyncio.run(work())


def test_two_identical_documents_are_two_resources() -> None:
    """Without an identifier they are distinct, but resending the same document creates no duplicate."""

    async def work() -> None:
        async with serving() as server, destination(server.port) as client:
            for number in (1, 2, 1):
                assert await client.send(outgoing(observation(1), number)) is None
            assert len(server.resources) == 2

    asyncio.run(work())


@pytest.mark.parametrize("write", ["create", "update"])
def test_resent_document_with_new_content_is_not_silently_lost(write: str) -> None:
    """A map was corrected and an operator resends the document."""

    async def work() -> None:
        async with serving(knows_conditions=False) as server, destination(server.port, write=write) as client:
            assert await client.send(outgoing(observation(1), 1)) is None
            rejection = await client.send(outgoing(observation(2), 1, again=True))
            (stored,) = server.resources_of_type("Observation")
            if write == "create":
                assert "set `write: update` to replace it" in rejection
            assert (rejection, stored["code"]["text"]) == (
                (None, "K2") if write == "update" else (rejection, "K1")
            )

    asyncio.run(work())


def test_different_resource_with_same_identifier_is_not_silently_lost() -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port) as client:
            assert await client.send(outgoing(identified_observation(1), 1)) is None
            assert await client.send(outgoing(identified_observation(1), 2)) is None
            rejection = await client.send(outgoing(identified_observation(2), 3))
            assert "a different Observation" in rejection
            assert "write: update" in rejection
            assert len(server.resources) == 1

    asyncio.run(work())


def test_an_update_replaces_the_resource_with_the_identifier_or_the_id() -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port, write="update") as client:
            assert await client.send(outgoing(identified_observation(1), 1)) is None
            assert await client.send(outgoing(identified_observation(2), 2)) is None
            assert [stored["code"]["text"] for stored in server.resources_of_type("Observation")] == ["K2"]
            assert server.asked[-1].headers["if-match"] == 'W/"1"'
            assert await client.send(outgoing(observation(3, id="own"), 3)) is None
            assert server.resources["Observation/own"]["code"]["text"] == "K3"

    asyncio.run(work())


def div(text: str) -> dict[str, str]:
    return {"status": "generated", "div": f'<div xmlns="http://www.w3.org/1999/xhtml">{text}</div>'}


@pytest.mark.parametrize(
    "changed",
    [
        {"text": div("4.2")},
        {"meta": {"tag": [{"system": "urn:x", "code": "checked"}]}},
        {"meta": {"profile": ["http://lab.example/result"]}},
        {"valueQuantity": {"value": 4.1}},  # its unit was wrong
        {"interpretation": None},
    ],
)
def test_update_writes_every_change(changed: dict) -> None:
    """This includes a changed narrative or tag, and a removed element."""
    before = observation(1, id="own", text=div("4.1"), interpretation=[{"text": "high"}])
    after = {name: value for name, value in {**before, **changed}.items() if value is not None}

    async def work() -> None:
        async with serving() as server, destination(server.port, write="update") as client:
            for number, resource in enumerate((before, before, after, after)):
                assert await client.send(outgoing(resource, number)) is None
            stored = server.resources["Observation/own"]
            assert stored["meta"].pop("versionId") == "2"
            assert {**stored, "meta": stored["meta"] or None} == {"meta": None, **after}

    asyncio.run(work())


def test_server_additions_are_not_a_conflict() -> None:
    sent = observation(9, id="own", meta={"versionId": "1"})

    async def work() -> None:
        async with serving() as server, destination(server.port, write="update", conflict="refuse") as client:
            server.write("PUT", "Observation/own", observation(1), "", "")
            server.write("PUT", "Observation/own", {**sent, "text": div("of the server")}, "", "")
            assert await client.send(outgoing(sent, again=True)) is None
            assert "changed on the server" in await client.send(outgoing(sent))

    asyncio.run(work())


def test_lost_update_response_creates_no_new_version() -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port, write="update") as client:
            server.cut_after = {2}  # the first request checks whether it exists
            assert await client.send(outgoing(observation(1, id="own"))) is None
            assert [request.method for request in server.asked] == ["GET", "PUT", "GET"]
            assert server.resources["Observation/own"]["meta"]["versionId"] == "1"

    asyncio.run(work())


@pytest.mark.parametrize(("conflict", "text"), [("overwrite", "K9"), ("refuse", "K2")])
def test_conflicting_update_is_overwritten_or_rejected(conflict: str, text: str) -> None:
    """The document is based on version 1, but the server has version 2."""

    async def work() -> None:
        async with serving() as server, destination(server.port, write="update", conflict=conflict) as client:
            for number in (1, 2):
                assert server.write("PUT", "Observation/own", observation(number), "", "").status < 300
            sent = observation(9, id="own", meta={"versionId": "1"})
            rejection = await client.send(outgoing(sent))
            assert (rejection is None) is (conflict == "overwrite")
            assert server.resources["Observation/own"]["code"]["text"] == text

    asyncio.run(work())


def test_change_between_read_and_write_is_detected() -> None:
    def interfere(request: ReceivedRequest) -> StubResponse | None:
        if request.method == "PUT" and len(server.asked) == 2:
            server.write("PUT", "Observation/own", observation(5), "", "")
        return None

    async def work() -> None:
        nonlocal server
        async with serving(interfere) as server, destination(server.port, write="update") as client:
            server.write("PUT", "Observation/own", observation(1), "", "")
            assert await client.send(outgoing(observation(9, id="own"))) is None
            assert server.resources["Observation/own"]["meta"]["versionId"] == "3"
            assert [request.method for request in server.asked] == ["GET", "PUT", "GET", "PUT"]

    server = None
    asyncio.run(work())


def test_conditional_references_are_sent_as_a_transaction() -> None:
    """Servers resolve `Patient?identifier=…` only in transactions (FHIR R4, "Conditional References")."""
    resource = observation(1, subject={"reference": "Patient?identifier=urn:mrn|4711"})

    async def work() -> None:
        async with serving() as server, destination(server.port) as client:
            server.cut_after = {1}
            with pytest.raises(LinkError):
                await client.send(outgoing(resource))
            assert await client.send(outgoing(resource, again=True)) is None
            assert server.asked[0].resource["type"] == "transaction"
            assert len(server.resources) == 1

    asyncio.run(work())


@pytest.mark.parametrize("knows_conditions", [True, False])
@pytest.mark.parametrize("type_", ["transaction", "batch"])
def test_bundle_with_lost_response_creates_no_duplicates(type_: str, knows_conditions: bool) -> None:
    entries = [
        {"resource": observation(number), "request": {"method": "POST", "url": "Observation"}}
        for number in range(3)
    ]
    bundle = {"resourceType": "Bundle", "type": type_, "entry": entries}

    async def work() -> None:
        async with serving(knows_conditions=knows_conditions) as server, destination(server.port) as client:
            server.cut_after = {1}
            with pytest.raises(LinkError):
                await client.send(outgoing(bundle))
            if type_ == "batch":  # only part of it was done
                del server.resources["Observation/3"]
            assert await client.send(outgoing(bundle, again=True)) is None
            assert sorted(one["code"]["text"] for one in server.resources_of_type("Observation")) == [
                "K0",
                "K1",
                "K2",
            ]

    asyncio.run(work())


def test_rejection_has_codes_and_paths_but_no_patient_data() -> None:
    body = outcome("invariant", "Patient Jane Doe, 4711, is not there", "Observation.subject")

    async def work() -> None:
        async with serving(lambda _: StubResponse(422, body)) as server, destination(server.port) as client:
            rejection = await client.send(outgoing(observation(1)))
            phrases = {"Unprocessable Entity", "Unprocessable Content"}  # the name since Python 3.13
            assert rejection in {
                f"the server responded with 422 {phrase}: invariant at Observation.subject"
                for phrase in phrases
            }

    asyncio.run(work())


def test_retry_after_is_honoured() -> None:
    def busy(_request: ReceivedRequest) -> StubResponse | None:
        return StubResponse(429, None, (("Retry-After", "1"),)) if len(server.asked) == 1 else None

    async def work() -> None:
        nonlocal server
        loop = asyncio.get_running_loop()
        async with serving(busy) as server, destination(server.port) as client:
            started = loop.time()
            with pytest.raises(RetryLaterError, match="429 Too Many Requests"):
                await client.send(outgoing(observation(1)))
            assert await client.send(outgoing(observation(1), again=True)) is None
            assert loop.time() - started >= 1

    server = None
    asyncio.run(work())


def test_long_retry_after_is_reported_as_the_reason() -> None:
    busy = StubResponse(503, None, (("Retry-After", "Fri, 31 Dec 2100 23:59:59 GMT"),))

    async def work() -> None:
        async with serving(lambda _: busy) as server, destination(server.port) as client:
            for reason in ("503", "a pause: 3600 s remaining", "a pause: 3600 s remaining"):
                with pytest.raises(LinkError, match=reason):
                    await client.send(outgoing(observation(1)))
            assert len(server.asked) == 1

    asyncio.run(work())


def test_a_resource_in_xml_arrives_as_json_with_all_digits() -> None:
    xml = b"""\xef\xbb\xbf<?xml version="1.0"?>
    <Observation xmlns="http://hl7.org/fhir"><status value="final"/><code><text value="K"/></code>
    <valueQuantity><value value="4.10"/></valueQuantity></Observation>"""

    async def work() -> None:
        async with serving() as server, destination(server.port) as client:
            assert await client.send(outgoing(xml)) is None
            assert b'"value":4.10' in server.asked[0].body

    asyncio.run(work())


@pytest.mark.parametrize(
    ("stub_response", "reason"),
    [
        (StubResponse(503), "503"),
        (StubResponse(500, outcome("exception")), "exception"),
        (StubResponse(401), "the gateway is not authorised"),
        (StubResponse(404), "is this the URL of a FHIR server"),
        (StubResponse(307, None, (("Location", "http://elsewhere.example/r5/Observation"),)), "http://elsewhere.example/r5:"),
        (CUT, "before the response"),
    ],
)  # fmt: skip
def test_transient_errors_are_retried(stub_response: StubResponse, reason: str) -> None:
    async def work() -> None:
        async with serving(lambda _: stub_response) as server, destination(server.port) as client:
            with pytest.raises(LinkError, match=reason):
                await client.send(outgoing(observation(1)))
            assert len(server.asked) == 1

    asyncio.run(work())


def test_refused_connection_and_timeout_are_reported() -> None:
    async def work() -> None:
        async with destination(dead_port()) as client:
            with pytest.raises(LinkError, match="nothing is listening on that port"):
                await client.send(outgoing(observation(1)))
        with socket.create_server(("127.0.0.1", 0)) as unresponsive:
            async with destination(unresponsive.getsockname()[1], timeout="100ms") as client:
                with pytest.raises(TimeoutError, match=r"no response within 0\.1 s"):
                    await client.send(outgoing(observation(1)))

    asyncio.run(work())


@pytest.mark.parametrize(
    "data", [b"", b"MSH|^~\\&|", b"[]", b'{"resourceType": "Person1"}', b'{"a":' * 10_000]
)
def test_non_resource_is_rejected_without_a_request(data: bytes) -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port) as client:
            assert await client.send(outgoing(data))
            assert not server.asked

    asyncio.run(work())


@pytest.mark.parametrize("id_", ["a b", "ü", "1?x=2", "../1", ""])
def test_id_that_is_invalid_in_a_url_is_rejected(id_: str) -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port, write="update") as client:
            rejection = await client.send(outgoing(observation(1, id=id_)))
            assert "expected 1 to 64 letters" in rejection
            assert server.asked == []

    asyncio.run(work())


def test_login_page_does_not_count_as_delivery() -> None:
    async def work() -> None:
        page = StubResponse(200, "<html>", (("Content-Type", "text/html; charset=utf-8"),))
        async with serving(lambda _request: page) as server, destination(server.port) as client:
            with pytest.raises(LinkError, match="an HTML page"):
                await client.send(outgoing(observation(1)))

    asyncio.run(work())


def test_unsolicited_response_matches_no_request() -> None:
    """Proxies send 408 before they close a connection that is idle."""
    session = ClientSession(body_bytes_max=1000)
    with pytest.raises(RemoteProtocolError, match="unsolicited response with status 408"):
        session.receive(b"HTTP/1.1 408 Request Timeout\r\nContent-Length: 0\r\n\r\n", 0)
    requesting = ClientSession(body_bytes_max=1000)
    requesting.request("GET", "/", [("Host", "x")], b"")
    assert [
        response.status for response in requesting.receive(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n", 0)
    ] == [200]


def test_bundle_with_malformed_type_is_sent_unchanged() -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port) as client:
            assert await client.send(outgoing({"resourceType": "Bundle", "type": ["batch"]})) is None
            assert server.resources_of_type("Bundle")[0]["type"] == ["batch"]

    asyncio.run(work())


def test_malformed_search_response_counts_as_no_match() -> None:
    """The document is still sent, and no exception stops its queue."""
    malformed = {"resourceType": "Provenance", "meta": {"tag": 5}}
    bundles = iter(
        [
            {"resourceType": "Bundle", "entry": [{"resource": malformed}], "link": 5},
            {"resourceType": "Bundle", "entry": 5},
        ]
    )

    def instead(request: ReceivedRequest) -> StubResponse | None:
        return StubResponse(200, next(bundles)) if request.method == "GET" else None

    async def work() -> None:
        async with serving(instead) as server, destination(server.port) as client:
            for number in (1, 2):
                assert await client.send(outgoing(malformed, number, again=True)) is None
            assert len(server.resources_of_type("Provenance")) == 2

    asyncio.run(work())
