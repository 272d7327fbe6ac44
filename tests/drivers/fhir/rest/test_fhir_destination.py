"""Resources to a FHIR server that loses answers, refuses, and is busy: each is there once."""

from __future__ import annotations

import asyncio
import json
import socket

import pytest

from drivers.fhir.rest.answers import TryLater
from gateway.aio.http.client_session import ClientSession
from gateway.core.errors import LinkError, RemoteProtocolError
from tests.dead_port import dead_port
from tests.drivers.fhir.rest.fhir_servers import (
    CUT,
    Asked,
    Said,
    decoded,
    destination,
    identified,
    observation,
    outcome,
    outgoing,
    serving,
)
from tests.patience import within


def test_a_resource_arrives_as_it_is_over_one_connection() -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port) as one:
            for number in range(20):
                data = json.dumps(identified(number, str(number))).replace("4.1", "4.10").encode()
                assert await one.send(outgoing(data, number)) is None
                assert server.asked[-1].body == data
            assert len(server.of("Observation")) == 20
            assert server.connections == 1
            asked = server.asked[-1]
            assert asked.headers["content-type"].startswith("application/fhir+json")
            assert decoded(asked.headers["if-none-exist"]) == "identifier=urn:lab|19"

    asyncio.run(work())


@pytest.mark.parametrize("knows_conditions", [True, False])
@pytest.mark.parametrize("resource", [observation(1), identified(1), {"resourceType": "Provenance"}])
def test_a_lost_answer_leads_to_no_second_resource(resource: dict, knows_conditions: bool) -> None:
    """Also at servers that ignore conditions, and where the resource has no identifier of its own."""

    async def work() -> None:
        async with serving(knows_conditions=knows_conditions) as server, destination(server.port) as one:
            server.cut_after = {1}
            with pytest.raises(LinkError):
                await one.send(outgoing(resource))
            assert await one.send(outgoing(resource, again=True)) is None
            assert len(server.resources) == 1

    asyncio.run(work())


def test_a_server_that_closes_idle_connections_gets_the_next_resource_at_once() -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port) as one:
            assert await one.send(outgoing(observation(1), 1)) is None
            server.cut_after = {2}
            assert await one.send(outgoing(observation(2), 2)) is None
            assert len(server.resources) == 2

    asyncio.run(work())


def test_each_of_several_connections_has_a_resource_under_way() -> None:
    """The server answers the first one only when both are there."""
    both = asyncio.Event()

    async def work() -> None:
        async with serving(delay=wait) as server, destination(server.port, connections=2) as one:
            sent = [one.send(outgoing(observation(number), number)) for number in (1, 2)]
            assert await within(5, asyncio.gather(*sent)) == [None, None]
            assert server.connections == 2

    async def wait(count: int) -> None:
        both.set() if count == 2 else await both.wait()

    asyncio.run(work())


def test_two_documents_that_say_the_same_are_two_resources() -> None:
    """Without an identifier nothing says that they are one; the same document sent again later is."""

    async def work() -> None:
        async with serving() as server, destination(server.port) as one:
            for number in (1, 2, 1):
                assert await one.send(outgoing(observation(1), number)) is None
            assert len(server.resources) == 2

    asyncio.run(work())


@pytest.mark.parametrize("write", ["create", "update"])
def test_a_document_that_is_sent_again_with_another_content_is_not_lost_in_silence(write: str) -> None:
    """A map was mended, and somebody has the document sent again."""

    async def work() -> None:
        async with serving(knows_conditions=False) as server, destination(server.port, write=write) as one:
            assert await one.send(outgoing(observation(1), 1)) is None
            refusal = await one.send(outgoing(observation(2), 1, again=True))
            (there,) = server.of("Observation")
            if write == "create":
                assert "`write: update` replaces it" in refusal
            assert (refusal, there["code"]["text"]) == (
                (None, "K2") if write == "update" else (refusal, "K1")
            )

    asyncio.run(work())


def test_another_resource_with_the_same_identifier_is_not_lost_in_silence() -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port) as one:
            assert await one.send(outgoing(identified(1), 1)) is None
            assert await one.send(outgoing(identified(1), 2)) is None
            refusal = await one.send(outgoing(identified(2), 3))
            assert "another Observation" in refusal
            assert "write: update" in refusal
            assert len(server.resources) == 1

    asyncio.run(work())


def test_an_update_replaces_the_resource_with_the_identifier_or_the_id() -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port, write="update") as one:
            assert await one.send(outgoing(identified(1), 1)) is None
            assert await one.send(outgoing(identified(2), 2)) is None
            assert [found["code"]["text"] for found in server.of("Observation")] == ["K2"]
            assert server.asked[-1].headers["if-match"] == 'W/"1"'
            assert await one.send(outgoing(observation(3, id="own"), 3)) is None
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
def test_an_update_brings_every_change(changed: dict) -> None:
    """Also where only the narrative or a label is another, or something is not said any more."""
    before = observation(1, id="own", text=div("4.1"), interpretation=[{"text": "high"}])
    after = {name: one for name, one in {**before, **changed}.items() if one is not None}

    async def work() -> None:
        async with serving() as server, destination(server.port, write="update") as one:
            for number, resource in enumerate((before, before, after, after)):
                assert await one.send(outgoing(resource, number)) is None
            there = server.resources["Observation/own"]
            assert there["meta"].pop("versionId") == "2"
            assert {**there, "meta": there["meta"] or None} == {"meta": None, **after}

    asyncio.run(work())


def test_what_a_server_adds_to_ours_is_no_change_by_somebody_else() -> None:
    ours = observation(9, id="own", meta={"versionId": "1"})

    async def work() -> None:
        async with serving() as server, destination(server.port, write="update", conflict="refuse") as one:
            server.write("PUT", "Observation/own", observation(1), "", "")
            server.write("PUT", "Observation/own", {**ours, "text": div("of the server")}, "", "")
            assert await one.send(outgoing(ours, again=True)) is None
            assert "changed on the server" in await one.send(outgoing(ours))

    asyncio.run(work())


def test_a_lost_answer_to_an_update_makes_no_new_version() -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port, write="update") as one:
            server.cut_after = {2}  # the first one looks whether it is there
            assert await one.send(outgoing(observation(1, id="own"))) is None
            assert [asked.method for asked in server.asked] == ["GET", "PUT", "GET"]
            assert server.resources["Observation/own"]["meta"]["versionId"] == "1"

    asyncio.run(work())


@pytest.mark.parametrize(("conflict", "text"), [("overwrite", "K9"), ("refuse", "K2")])
def test_what_somebody_else_changed_is_overwritten_or_ours_refused(conflict: str, text: str) -> None:
    """The document was made of version 1; version 2 is there."""

    async def work() -> None:
        async with serving() as server, destination(server.port, write="update", conflict=conflict) as one:
            for number in (1, 2):
                assert server.write("PUT", "Observation/own", observation(number), "", "").status < 300
            ours = observation(9, id="own", meta={"versionId": "1"})
            refusal = await one.send(outgoing(ours))
            assert (refusal is None) is (conflict == "overwrite")
            assert server.resources["Observation/own"]["code"]["text"] == text

    asyncio.run(work())


def test_a_change_between_looking_and_writing_is_seen() -> None:
    def interfere(asked: Asked) -> Said | None:
        if asked.method == "PUT" and len(server.asked) == 2:
            server.write("PUT", "Observation/own", observation(5), "", "")
        return None

    async def work() -> None:
        nonlocal server
        async with serving(interfere) as server, destination(server.port, write="update") as one:
            server.write("PUT", "Observation/own", observation(1), "", "")
            assert await one.send(outgoing(observation(9, id="own"))) is None
            assert server.resources["Observation/own"]["meta"]["versionId"] == "3"
            assert [asked.method for asked in server.asked] == ["GET", "PUT", "GET", "PUT"]

    server = None
    asyncio.run(work())


def test_references_by_identifier_go_as_a_transaction() -> None:
    """Only there servers look for `Patient?identifier=…` (FHIR R4, "Conditional References")."""
    resource = observation(1, subject={"reference": "Patient?identifier=urn:mrn|4711"})

    async def work() -> None:
        async with serving() as server, destination(server.port) as one:
            server.cut_after = {1}
            with pytest.raises(LinkError):
                await one.send(outgoing(resource))
            assert await one.send(outgoing(resource, again=True)) is None
            assert server.asked[0].resource["type"] == "transaction"
            assert len(server.resources) == 1

    asyncio.run(work())


@pytest.mark.parametrize("knows_conditions", [True, False])
@pytest.mark.parametrize("type_", ["transaction", "batch"])
def test_a_bundle_with_a_lost_answer_creates_nothing_twice(type_: str, knows_conditions: bool) -> None:
    entries = [
        {"resource": observation(number), "request": {"method": "POST", "url": "Observation"}}
        for number in range(3)
    ]
    bundle = {"resourceType": "Bundle", "type": type_, "entry": entries}

    async def work() -> None:
        async with serving(knows_conditions=knows_conditions) as server, destination(server.port) as one:
            server.cut_after = {1}
            with pytest.raises(LinkError):
                await one.send(outgoing(bundle))
            if type_ == "batch":  # only part of it was done
                del server.resources["Observation/3"]
            assert await one.send(outgoing(bundle, again=True)) is None
            assert sorted(one["code"]["text"] for one in server.of("Observation")) == ["K0", "K1", "K2"]

    asyncio.run(work())


def test_a_refusal_names_codes_and_places_and_no_patient() -> None:
    said = outcome("invariant", "Patient Jane Doe, 4711, is not there", "Observation.subject")

    async def work() -> None:
        async with serving(lambda _: Said(422, said)) as server, destination(server.port) as one:
            refusal = await one.send(outgoing(observation(1)))
            words = {"Unprocessable Entity", "Unprocessable Content"}  # its name since Python 3.13
            assert refusal in {
                f"the server answers 422 {one}: invariant at Observation.subject" for one in words
            }

    asyncio.run(work())


def test_a_busy_server_gets_the_time_that_it_asks_for() -> None:
    def busy(_asked: Asked) -> Said | None:
        return Said(429, None, (("Retry-After", "1"),)) if len(server.asked) == 1 else None

    async def work() -> None:
        nonlocal server
        loop = asyncio.get_running_loop()
        async with serving(busy) as server, destination(server.port) as one:
            begun = loop.time()
            with pytest.raises(TryLater, match="429 Too Many Requests"):
                await one.send(outgoing(observation(1)))
            assert await one.send(outgoing(observation(1), again=True)) is None
            assert loop.time() - begun >= 1

    server = None
    asyncio.run(work())


def test_a_long_pause_is_a_reason_that_people_see() -> None:
    busy = Said(503, None, (("Retry-After", "Fri, 31 Dec 2100 23:59:59 GMT"),))

    async def work() -> None:
        async with serving(lambda _: busy) as server, destination(server.port) as one:
            for reason in ("503", "a pause of 3600 s more", "a pause of 3600 s more"):
                with pytest.raises(LinkError, match=reason):
                    await one.send(outgoing(observation(1)))
            assert len(server.asked) == 1

    asyncio.run(work())


def test_a_resource_in_xml_arrives_as_json_with_all_digits() -> None:
    xml = b"""\xef\xbb\xbf<?xml version="1.0"?>
    <Observation xmlns="http://hl7.org/fhir"><status value="final"/><code><text value="K"/></code>
    <valueQuantity><value value="4.10"/></valueQuantity></Observation>"""

    async def work() -> None:
        async with serving() as server, destination(server.port) as one:
            assert await one.send(outgoing(xml)) is None
            assert b'"value":4.10' in server.asked[0].body

    asyncio.run(work())


@pytest.mark.parametrize(
    ("said", "reason"),
    [
        (Said(503), "503"),
        (Said(500, outcome("exception")), "exception"),
        (Said(401), "does not let the gateway in"),
        (Said(404), "is the address that of a FHIR server"),
        (Said(307, None, (("Location", "http://elsewhere.example/r5/Observation"),)), "http://elsewhere.example/r5:"),
        (CUT, "before it answered"),
    ],
)  # fmt: skip
def test_what_may_pass_is_sent_again(said: Said, reason: str) -> None:
    async def work() -> None:
        async with serving(lambda _: said) as server, destination(server.port) as one:
            with pytest.raises(LinkError, match=reason):
                await one.send(outgoing(observation(1)))
            assert len(server.asked) == 1

    asyncio.run(work())


def test_a_dead_server_and_a_silent_one_are_named() -> None:
    async def work() -> None:
        async with destination(dead_port()) as one:
            with pytest.raises(LinkError, match="nothing listens there"):
                await one.send(outgoing(observation(1)))
        with socket.create_server(("127.0.0.1", 0)) as silent:
            async with destination(silent.getsockname()[1], timeout="100ms") as one:
                with pytest.raises(TimeoutError, match=r"no answer within 0\.1 s"):
                    await one.send(outgoing(observation(1)))

    asyncio.run(work())


@pytest.mark.parametrize(
    "data", [b"", b"MSH|^~\\&|", b"[]", b'{"resourceType": "Person1"}', b'{"a":' * 10_000]
)
def test_what_is_no_resource_is_refused_without_asking(data: bytes) -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port) as one:
            assert await one.send(outgoing(data))
            assert not server.asked

    asyncio.run(work())


@pytest.mark.parametrize("id_", ["a b", "ü", "1?x=2", "../1", ""])
def test_an_id_that_cannot_stand_in_an_address_is_refused(id_: str) -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port, write="update") as one:
            refusal = await one.send(outgoing(observation(1, id=id_)))
            assert "expected 1 to 64 letters" in refusal
            assert server.asked == []

    asyncio.run(work())


def test_a_login_page_is_no_delivery() -> None:
    async def work() -> None:
        page = Said(200, "<html>", (("Content-Type", "text/html; charset=utf-8"),))
        async with serving(lambda _asked: page) as server, destination(server.port) as one:
            with pytest.raises(LinkError, match="a page for people"):
                await one.send(outgoing(observation(1)))

    asyncio.run(work())


def test_an_answer_that_nobody_asked_for_counts_for_no_request() -> None:
    """Proxies send 408 before they close a connection that is idle."""
    session = ClientSession(body_bytes_max=1000)
    with pytest.raises(RemoteProtocolError, match="408 that nobody asked for"):
        session.receive(b"HTTP/1.1 408 Request Timeout\r\nContent-Length: 0\r\n\r\n", 0)
    asking = ClientSession(body_bytes_max=1000)
    asking.request("GET", "/", [("Host", "x")], b"")
    assert [one.status for one in asking.receive(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n", 0)] == [200]


def test_a_bundle_whose_type_has_another_shape_is_sent_as_it_is() -> None:
    async def work() -> None:
        async with serving() as server, destination(server.port) as one:
            assert await one.send(outgoing({"resourceType": "Bundle", "type": ["batch"]})) is None
            assert server.of("Bundle")[0]["type"] == ["batch"]

    asyncio.run(work())


def test_what_a_server_says_in_another_shape_is_no_result() -> None:
    """The document is sent all the same, and no fault ends its queue."""
    odd = {"resourceType": "Provenance", "meta": {"tag": 5}}
    bundles = iter(
        [
            {"resourceType": "Bundle", "entry": [{"resource": odd}], "link": 5},
            {"resourceType": "Bundle", "entry": 5},
        ]
    )

    def instead(asked: Asked) -> Said | None:
        return Said(200, next(bundles)) if asked.method == "GET" else None

    async def work() -> None:
        async with serving(instead) as server, destination(server.port) as one:
            for number in (1, 2):
                assert await one.send(outgoing(odd, number, again=True)) is None
            assert len(server.of("Provenance")) == 2

    asyncio.run(work())
