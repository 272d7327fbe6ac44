"""A queued document leaves with the edit of its current route, or not at all."""

from __future__ import annotations

import asyncio
import hashlib
import json

import msgspec
import pytest

from gateway.aio.tasks.backoff import Backoff
from gateway.config.referenced_files import any_connection
from gateway.core.documents.document import Document
from gateway.core.errors import LinkError
from gateway.features.documents.operations import DocumentOperationError
from gateway.features.documents.rollback import Routed
from gateway.features.documents.routes import Route
from gateway.features.documents.storage.decisions import Overrides
from gateway.features.documents.storage.store import Destination
from gateway.features.documents.translation import EDIT_REMOVED, EDITED, Translation
from tests.features.documents.folder_rig import ADT, route, run

pytestmark = pytest.mark.slow

ORU = ADT.replace(b"ADT^A01", b"ORU^R01") + b"OBR|1\rOBX|1|NM|8867-4^Heart rate^LN||60||||||F\r"


def edited(message, text):
    return message.replace(b"OLD", text.encode())


@pytest.mark.parametrize("padding", [0, 30_000, pytest.param(5_000_000, marks=pytest.mark.long)])
def test_the_original_is_stored_and_replay_uses_the_current_edit(tmp_path, padding):
    message = ADT + b"NTE|1||" + b"x" * padding + b"\r"

    async def scenario(site):
        await site.accept(message)
        assert await site.sent() == [edited(message, "A")]
        await site.reload(route("B"))
        await site.do("replay")
        assert await site.sent() == [edited(message, "B")]
        assert {stored.document.digest for stored in await site.records()} == {
            hashlib.sha256(message).hexdigest()
        }

    run(tmp_path, [route("A")], scenario)


BY_TYPE = [route("A", where={"MSH-9.1": "ADT"}), route("B", where={"MSH-9.1": "ORU"})]


@pytest.mark.parametrize(
    ("before", "after", "texts"),
    [
        ([route()], BY_TYPE, "AB"),
        (BY_TYPE, BY_TYPE[::-1], "AB"),
        (BY_TYPE, [route("C", where={"MSH-9.2": "A01"}), route("B", where={"MSH-9.2": "!A01"})], "CB"),
        (BY_TYPE, BY_TYPE[1:], "-B"),
        ([route()], BY_TYPE[1:], "-B"),
    ],
    ids=["added", "reordered", "changed", "removed", "narrowed"],
)
def test_queued_documents_after_a_restart_with_other_routes(tmp_path, before, after, texts):
    async def queue(site):
        await site.do("hold")
        await site.accept(ADT, ORU)

    async def deliver(site):
        await site.do("release")
        expected = [
            edited(message, text) for message, text in zip((ADT, ORU), texts, strict=True) if text != "-"
        ]
        assert await site.sent() == sorted(expected)
        assert site.documents.status().destinations[0].refused == texts.count("-")
        audit = "".join(path.read_text() for path in tmp_path.glob("audit/traffic-*.jsonl"))
        records = [record for record in map(json.loads, audit.splitlines()) if record["did"] == "delivered"]
        assert [(record["label"], record["sha256"]) for record in records] == [
            ("edited", hashlib.sha256(message).hexdigest()) for message in expected
        ]

    run(tmp_path, before, queue)
    run(tmp_path, after, deliver)


def test_queued_documents_keep_their_edit_when_the_source_is_renamed(tmp_path):
    async def scenario(site):
        await site.do("hold")
        await site.accept(ADT)
        site.source = "his"
        await site.reload(route("A", **{"from": "his"}))
        await site.do("release")
        assert await site.sent() == [edited(ADT, "A")]

    run(tmp_path, [route("A", **{"from": "ward"})], scenario)


def test_a_failed_edit_is_dead_lettered_and_retried_with_the_new_table(tmp_path):
    routes = [{"to": "lab", "edit": [{"set": {"MSH-3": "GW"}}, {"lookup": {"MSH-5": "names.csv"}}]}]
    (tmp_path / "names.csv").write_text("old,new\nOTHER,A\n")

    async def scenario(site):
        await site.accept(ADT)
        assert "edit step 2 (lookup MSH-5): " in await site.reason()
        (tmp_path / "names.csv").write_text("old,new\nOLD,B\n")
        await site.reload(*routes)
        await site.do("retry")
        assert await site.sent() == [edited(ADT, "B").replace(b"WARD", b"GW")]

    run(tmp_path, routes, scenario)


@pytest.mark.parametrize("keys", [{}, {"map": "oru-r01-to-observation"}], ids=["edited", "mapped"])
def test_only_the_route_with_an_unusable_table_waits(tmp_path, keys):
    lookup = {"to": "lab", "where": {"MSH-9.1": "ORU"}, "edit": [{"lookup": {"MSH-5": "names.csv"}}], **keys}
    routes = [route("A", where={"MSH-9.1": "ADT"}), lookup]
    (tmp_path / "names.csv").write_bytes(b"old,new\nOLD,B\nS,S\xfcd\n")

    async def scenario(site):
        await site.documents.reload(site.spec(routes, may_stop=any_connection))
        await site.accept(ADT)
        assert await site.sent() == [edited(ADT, "A")]
        await site.accept(ORU)
        while "names.csv is unusable" not in (queue := site.documents.status().destinations[0]).reason:
            assert queue.waiting == 1
            await asyncio.sleep(0.002)
        (tmp_path / "names.csv").write_text("old,new\nOLD,B\n")
        await site.reload(*routes)
        assert (delayed := await site.sent())
        await site.accept(ORU)
        assert await site.sent() == delayed
        assert site.documents.status().destinations[0].refused == 0

    run(tmp_path, routes[:1], scenario)


def test_a_document_loses_its_edit_only_by_a_retry_after_the_warning(tmp_path):
    async def scenario(site):
        await site.accept(ADT)
        assert "PV1" in await site.reason()
        await site.reload(route())
        await site.do("retry")
        assert await site.reason() == EDIT_REMOVED
        await site.do("retry")
        assert await site.sent() == [ADT]
        assert not (await site.records())[-1].translations

    run(tmp_path, [{"to": "lab", "edit": [{"set": {"PV1-2": "I"}}]}], scenario)


def test_the_original_beside_a_map_is_edited_on_every_attempt(tmp_path, monkeypatch):
    monkeypatch.setattr(
        "gateway.features.documents.delivery.sender.Backoff", lambda **_: Backoff(first_s=0.001, limit_s=1)
    )
    mapped = route(map="oru-r01-to-observation")

    async def scenario(site):
        transport, attempts = site.documents._destinations["lab"].transport, []
        send = transport.send

        async def fail_once(document):
            attempts.append(b"".join(document.chunks()))
            assert document.document == msgspec.structs.replace(
                Document.of(document.document.type, attempts[-1]), received_ns=document.document.received_ns
            )
            if len(attempts) == 1:
                await site.reload(route("B"), mapped)
                raise LinkError("down")
            return await send(document)

        transport.send = fail_once
        await site.accept(ORU)
        assert len(await site.sent()) == 3  # the map writes two documents
        assert attempts[:2] == [edited(ORU, "A"), edited(ORU, "B")]
        assert json.loads(attempts[3])["resourceType"] == "Observation"

    run(tmp_path, [route("A"), mapped], scenario)


def test_stored_state_stays_compatible_with_versions_without_edits():
    class OlderTranslation(msgspec.Struct):
        maps: tuple[str, ...]

    stored = msgspec.json.encode(Translation(maps=("",)).with_edit("1234"))
    assert msgspec.json.decode(stored, type=OlderTranslation).maps == (EDITED,)
    routed = Routed(destinations=[Destination(name="lab")], routes=[Route(to=("lab",))], route=None, types={})
    encoded = b'{"map":"","sources":[],"to":[],"types":[],"where":{}}'
    assert routed.digests() == {"lab": hashlib.sha256(encoded).hexdigest()}


def test_a_retry_uses_the_map_of_the_current_configuration(tmp_path, monkeypatch):
    monkeypatch.setattr(
        "gateway.features.documents.delivery.sender.Backoff", lambda **_: Backoff(first_s=0.001, limit_s=1)
    )
    mapped = route(map="oru-r01-to-observation")

    async def scenario(site):
        transport = site.documents._destinations["lab"].transport
        send = transport.send

        async def fail_once(_document):
            transport.send = send
            await site.reload(route())
            raise LinkError("down")

        transport.send = fail_once
        await site.accept(ORU)
        assert "no longer used by any route" in await site.reason()
        await site.reload(route(where={"MSH-9.1": "ADT"}))
        await site.do("retry")
        assert (await site.reason()).startswith("held back: no route sends")
        await site.reload(route())
        await site.do("retry")
        assert await site.sent() == [ORU]

    run(tmp_path, [mapped], scenario)


def test_replay_refuses_documents_whose_edit_is_unknown(tmp_path):
    async def scenario(site):
        await site.accept(ORU, ADT)
        await site.sent()
        await site.reload(route("A", where={"MSH-9.1": "ORU"}))
        with pytest.raises(DocumentOperationError, match=r"no route sends document .* to lab"):
            await site.do("replay", overrides=Overrides(ignores_routes=True))
        assert await site.sent() == []
        assert site.documents.status().destinations[0].refused == 0

    run(tmp_path, [route("A")], scenario)


def test_reading_a_document_counts_as_activity_of_its_destination(tmp_path):
    async def scenario(site):
        await site.accept(ADT)
        await site.sent()
        (destination,) = (part for part in site.documents.components() if part.id == "destination/lab")
        assert destination.activity > 0

    run(tmp_path, [route("A")], scenario)
