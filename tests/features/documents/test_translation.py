"""Tests of the output of document maps: which parts are sent, rejected and resent."""

from __future__ import annotations

import asyncio

import msgspec
import pytest

from gateway.core.contracts.document_transport import ConfirmationFollows, OutgoingDocument
from gateway.core.documents.document import DOCUMENT_BYTES_MAX, Document
from gateway.core.errors import LinkError
from gateway.features.documents.records import StoredDocument
from gateway.features.documents.route_translations import DocumentTranslations, PartialDelivery
from gateway.features.documents.routes import Route, Routes
from gateway.features.documents.storage.parts import SentParts
from gateway.features.documents.translation import NO_MAP, Translation, inapplicable_maps, translate_document
from gateway.pipeline.plan.document_kinds import DocumentKinds
from gateway.pipeline.translate.documents.document import DocumentTranslator, compile_document_map
from gateway.pipeline.translate.documents.document_spec import DocumentSpec, FieldSpec, OutputSpec
from tests.disk.faulty import FaultyFileSystem
from tests.features.documents.support import Bench

DOCUMENT = Document.of("json", b'{"kind":"a","list":[{"n":1},{"n":2},{"n":3}]}')


def translator(*, kind: str = "a", topic: str = "t/{n}") -> DocumentTranslator:
    spec = DocumentSpec(
        type="json",
        when=(("kind", (kind,)),),
        each="list",
        fields=(FieldSpec(name="n", at="list.n"),),
        outputs=(OutputSpec(topic=topic),),
    )
    return compile_document_map(spec, DocumentKinds(), gateway="gw", site="site")


def texts(maps: tuple[str, ...], parts: tuple[int, ...] = ()) -> dict[int, bytes]:
    outputs = translate_document(
        DOCUMENT, Translation(maps=maps, parts=parts), {"m": translator()}, lambda _most: DOCUMENT.data
    )
    return {number: output.document.data for number, output in outputs.items()}


def test_output_includes_each_map_and_optionally_the_original() -> None:
    assert texts(("m",)) == {1: b'{"n":1}', 2: b'{"n":2}', 3: b'{"n":3}'}
    assert texts((NO_MAP, "m"))[1] == DOCUMENT.data
    assert texts((NO_MAP, "m"), parts=(1, 4)) == {1: DOCUMENT.data, 4: b'{"n":3}'}


def test_all_parts_are_sent_if_the_map_now_produces_fewer() -> None:
    assert len(texts(("m",), parts=(2, 9))) == 3


@pytest.mark.parametrize(
    ("maps", "reason"),
    [
        ((), "no route sends this document to this destination"),
        (("gone",), "map gone: no longer used by any route"),
    ],
)
def test_translation_without_a_route_or_map_is_an_error(maps: tuple[str, ...], reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        texts(maps)


def test_maps_that_do_not_match_a_document_are_unfit() -> None:
    maps = [("m", translator()), ("other", translator(kind="b"))]
    assert inapplicable_maps(DOCUMENT, maps, lambda _most: DOCUMENT.data) == {"other"}
    assert inapplicable_maps(Document.of("hl7v2", b""), maps, lambda _most: b"") == {"m", "other"}
    broken = Document.of("json", b"{")  # its error is reported at the destination
    assert inapplicable_maps(broken, maps, lambda _most: b"{") == set()


def test_long_message_of_another_type_does_not_match_the_map() -> None:
    spec = DocumentSpec(type="hl7v2", when=(("MSH-9.1", ("ADT",)),), outputs=(OutputSpec(topic="t"),))
    maps = [("adt", compile_document_map(spec, DocumentKinds(), gateway="gw", site="site"))]
    pages = b"J" * DOCUMENT_BYTES_MAX
    for kind, expected in (b"ORU", {"adt"}), (b"ADT", set()):
        data = b"MSH|^~\\&|||||||" + kind + b"\rOBX|1|ED|a||" + pages + b"\r"
        assert inapplicable_maps(Document.of("hl7v2", data), maps, lambda _most, data=data: data) == expected


def test_routes_determine_the_maps_of_each_destination() -> None:
    routes = Routes(
        [Route(to=("lab", "all")), Route(to=("lab",), map="m"), Route(to=("some",), map="n")],
        destinations=["all", "lab", "some"],
    )
    translations = routes.destinations("json", {}, unfit={"n"})
    assert {name: translation.maps for name, translation in translations.items()} == {
        "all": ("",),
        "lab": ("", "m"),
    }
    assert [routes.accepts_unmapped(name) for name in ("all", "lab", "some", "other")] == [
        True,
        True,
        False,
        True,
    ]


class _Peer:
    """A destination with scripted responses."""

    def __init__(self, *responses: str | Exception | None) -> None:
        self.responses = list(responses)
        self.received: list[tuple[str, bool]] = []

    async def send(self, document: OutgoingDocument) -> str | None:
        self.received.append((document.id, document.may_be_repeated))
        response = self.responses.pop(0)
        if isinstance(response, Exception):
            raise response
        return response


def parts(count: int) -> dict[int, OutgoingDocument]:
    return {
        number: OutgoingDocument(
            id=str(number),
            document=DOCUMENT,
            label="",
            file_name="",
            may_be_repeated=False,
            chunks=lambda: iter(()),
        )
        for number in range(1, count + 1)
    }


def test_after_an_interruption_only_the_rest_is_sent() -> None:
    peer = _Peer(None, LinkError("down"), None, None)
    delivery = PartialDelivery(parts(3), may_be_repeated=False)
    with pytest.raises(LinkError):
        asyncio.run(delivery.send(peer.send))
    assert delivery.left == (2, 3)
    assert asyncio.run(delivery.send(peer.send)) is None
    assert peer.received == [("1", False), ("2", False), ("2", True), ("3", False)]


def test_other_parts_are_delivered_if_one_is_rejected() -> None:
    delivery = PartialDelivery(parts(3), may_be_repeated=True)
    peer = _Peer(None, "no such code", None, None)
    assert asyncio.run(delivery.send(peer.send)) == "1 of 3 parts: no such code"
    assert delivery.left == (2,)
    assert peer.received == [("1", True), ("2", True), ("3", True)]
    assert asyncio.run(delivery.send(peer.send)) is None  # the queue was held for this part, then released
    assert peer.received[3:] == [("2", True)]


def test_unconfirmed_parts_do_not_block_others_and_are_resent_individually() -> None:
    async def main() -> None:
        confirmations = [asyncio.Future() for _ in range(2)]
        first, second = map(ConfirmationFollows, confirmations)
        peer = _Peer(first, LinkError("down"), second, None, None)
        delivery = PartialDelivery(parts(3), may_be_repeated=False)
        with pytest.raises(LinkError):
            await delivery.send(peer.send)
        with pytest.raises(ConfirmationFollows) as later:
            await delivery.send(peer.send)
        assert [name for name, _ in peer.received] == [
            "1",
            "2",
            "2",
            "3",
        ]  # the first was sent but is unconfirmed
        confirmations[0].set_exception(LinkError("lost"))
        confirmations[1].set_result("no such code")
        with pytest.raises(LinkError, match="lost"):
            await later.value.answer
        assert delivery.left == (1, 2)
        assert await delivery.send(peer.send) == "1 of 3 parts: no such code"
        assert peer.received[4:] == [("1", True)]
        assert delivery.left == (2,)

    asyncio.run(main())


def test_unsent_parts_survive_a_restart_and_a_retry() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    bench.put(
        "report",
        "lab",
        "archive",
        translations={"lab": Translation(maps=("m",)), "archive": Translation(maps=("",))},
    )
    queue = bench.store.queues["lab"]
    delivery = queue.read()
    assert delivery.stored.translations == {"lab": Translation(maps=("m",))}
    bench.store.settle(queue, delivery, "no such code", parts=SentParts((1,), (2,)))
    bench.close()

    bench = Bench(disk)
    [stored] = bench.store.dead_letters["lab"].records()
    assert stored.translations["lab"] == Translation(maps=("m",), parts=(2,))
    bench.close()


def test_large_document_is_sent_in_chunks_alongside_the_map_output() -> None:
    large = Document(type="json", digest="d", size_bytes=len(DOCUMENT.data), spool="d")
    stored = StoredDocument(position=(7, 1), document=large, label="report", file_name="a.b.json")
    chunks = [DOCUMENT.data[:10], DOCUMENT.data[10:]]
    translations = DocumentTranslations(DocumentKinds())
    translations._translators = {"m": translator()}

    async def main() -> dict[int, OutgoingDocument]:
        try:
            return await translations.written(
                stored, Translation(maps=(NO_MAP, "m"), parts=(1, 2)), lambda: iter(chunks), edited={}
            )
        finally:
            translations.close()

    outputs = asyncio.run(main())
    assert [(number, output.id, output.file_name) for number, output in outputs.items()] == [
        (1, "7-1-1", "a.b.json"),
        (2, "7-1-2", "a.b.json"),
    ]
    assert [list(output.chunks()) for output in outputs.values()] == [chunks, [b'{"n":1}']]
    assert list(outputs[2].chunks()) == [b'{"n":1}']  # can be read again after a lost connection


@pytest.mark.parametrize(("count", "expected"), [(3, ["new 2", "new 3"]), (2, ["new 1", "new 2"])])
def test_undelivered_parts_are_replaced_after_a_reload(count, expected) -> None:
    peer = _Peer(None, LinkError("down"), None, None)
    delivery = PartialDelivery(parts(3), may_be_repeated=False)
    with pytest.raises(LinkError):
        asyncio.run(delivery.send(peer.send))
    new = {number: msgspec.structs.replace(part, id=f"new {number}") for number, part in parts(count).items()}
    assert asyncio.run(delivery.updated(new, 1).send(peer.send)) is None
    assert [name for name, _ in peer.received[2:]] == expected
