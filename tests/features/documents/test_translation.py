"""What maps write of a document: which parts are sent, refused, sent again."""

from __future__ import annotations

import asyncio

import pytest

from gateway.core.document import DOCUMENT_BYTES_MAX, Document
from gateway.core.document_transport import ConfirmationFollows, OutgoingDocument
from gateway.core.errors import LinkError
from gateway.features.documents.records import REFUSED, StoredDocument
from gateway.features.documents.route_translations import DocumentTranslations, PartialDelivery
from gateway.features.documents.routes import Route, Routes
from gateway.features.documents.translation import AS_IT_IS, Translation, unfit, written
from gateway.pipeline.plan.document_kinds import DocumentKinds
from gateway.pipeline.translate.document import DocumentTranslator, compile_document_map
from gateway.pipeline.translate.document_spec import DocumentSpec, FieldSpec, OutputSpec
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
    found = written(
        DOCUMENT, Translation(maps=maps, parts=parts), {"m": translator()}, lambda _most: DOCUMENT.data
    )
    return {number: one.document.data for number, one in found.items()}


def test_each_map_of_a_destination_writes_and_the_document_itself_can_be_among_them() -> None:
    assert texts(("m",)) == {1: b'{"n":1}', 2: b'{"n":2}', 3: b'{"n":3}'}
    assert texts((AS_IT_IS, "m"))[1] == DOCUMENT.data
    assert texts((AS_IT_IS, "m"), parts=(1, 4)) == {1: DOCUMENT.data, 4: b'{"n":3}'}


def test_all_is_sent_where_the_map_writes_less_than_it_did() -> None:
    assert len(texts(("m",), parts=(2, 9))) == 3


@pytest.mark.parametrize(
    ("maps", "reason"),
    [((), "no route takes it there"), (("gone",), "map gone: no route names it any more")],
)
def test_what_cannot_be_translated_is_no_document(maps: tuple[str, ...], reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        texts(maps)


def test_a_map_is_asked_whether_it_is_for_a_document() -> None:
    maps = [("m", translator()), ("other", translator(kind="b"))]
    assert unfit(DOCUMENT, maps, lambda _most: DOCUMENT.data) == {"other"}
    assert unfit(Document.of("hl7v2", b""), maps, lambda _most: b"") == {"m", "other"}
    broken = Document.of("json", b"{")  # its reason is given where it was to be sent
    assert unfit(broken, maps, lambda _most: b"{") == set()


def test_a_map_is_not_asked_to_write_a_long_message_of_another_type() -> None:
    spec = DocumentSpec(type="hl7v2", when=(("MSH-9.1", ("ADT",)),), outputs=(OutputSpec(topic="t"),))
    maps = [("adt", compile_document_map(spec, DocumentKinds(), gateway="gw", site="site"))]
    pages = b"J" * DOCUMENT_BYTES_MAX
    for kind, expected in (b"ORU", {"adt"}), (b"ADT", set()):
        data = b"MSH|^~\\&|||||||" + kind + b"\rOBX|1|ED|a||" + pages + b"\r"
        assert unfit(Document.of("hl7v2", data), maps, lambda _most, data=data: data) == expected


def test_routes_say_which_maps_write_for_whom() -> None:
    routes = Routes(
        [Route(to=("lab", "all")), Route(to=("lab",), map="m"), Route(to=("some",), map="n")],
        destinations=["all", "lab", "some"],
    )
    found = routes.destinations("json", {}, unfit={"n"})
    assert {name: one.maps for name, one in found.items()} == {"all": ("",), "lab": ("", "m")}
    assert [routes.takes_whole(name) for name in ("all", "lab", "some", "other")] == [True, True, False, True]


class _Peer:
    """A destination that is told what to answer."""

    def __init__(self, *answers: str | Exception | None) -> None:
        self.answers = list(answers)
        self.got: list[tuple[str, bool]] = []

    async def send(self, document: OutgoingDocument) -> str | None:
        self.got.append((document.id, document.may_be_repeated))
        answer = self.answers.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return answer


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
        asyncio.run(delivery.send(peer))
    assert delivery.left == (2, 3)
    assert asyncio.run(delivery.send(peer)) is None
    assert peer.got == [("1", False), ("2", False), ("2", True), ("3", False)]


def test_where_one_part_is_refused_the_others_arrive() -> None:
    delivery = PartialDelivery(parts(3), may_be_repeated=True)
    peer = _Peer(None, "no such code", None, None)
    assert asyncio.run(delivery.send(peer)) == "1 of 3 parts: no such code"
    assert delivery.left == (2,)
    assert peer.got == [("1", True), ("2", True), ("3", True)]
    assert asyncio.run(delivery.send(peer)) is None  # the queue was held for it, and somebody has released it
    assert peer.got[3:] == [("2", True)]


def test_parts_whose_confirmation_follows_hold_up_no_other_and_are_sent_again_alone() -> None:
    async def main() -> None:
        answers = [asyncio.Future() for _ in range(2)]
        first, second = map(ConfirmationFollows, answers)
        peer = _Peer(first, LinkError("down"), second, None, None)
        delivery = PartialDelivery(parts(3), may_be_repeated=False)
        with pytest.raises(LinkError):
            await delivery.send(peer)
        with pytest.raises(ConfirmationFollows) as later:
            await delivery.send(peer)
        assert [name for name, _ in peer.got] == ["1", "2", "2", "3"]  # the first is there, and not confirmed
        answers[0].set_exception(LinkError("lost"))
        answers[1].set_result("no such code")
        with pytest.raises(LinkError, match="lost"):
            await later.value.answer
        assert delivery.left == (1, 2)
        assert await delivery.send(peer) == "1 of 3 parts: no such code"
        assert peer.got[4:] == [("1", True)]
        assert delivery.left == (2,)

    asyncio.run(main())


def test_the_journal_keeps_what_is_still_to_be_sent_through_a_restart_and_a_retry() -> None:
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
    bench.store.refuse(queue, delivery, "no such code", parts=(2,))
    bench.close()

    bench = Bench(disk)
    aside = bench.store.queues["lab" + REFUSED]
    bench.store.move(aside, aside.read(), "lab")
    bench.store.journal.commit()
    assert bench.store.queues["lab"].read().stored.translations["lab"] == Translation(maps=("m",), parts=(2,))
    bench.close()


def test_a_large_document_is_sent_in_pieces_beside_what_maps_write() -> None:
    large = Document(type="json", digest="d", size_bytes=len(DOCUMENT.data), spool="d")
    stored = StoredDocument(position=(7, 1), document=large, label="report", file_name="a.b.json")
    pieces = [DOCUMENT.data[:10], DOCUMENT.data[10:]]
    translations = DocumentTranslations(DocumentKinds())
    translations._translators = {"m": translator()}

    async def main() -> dict[int, OutgoingDocument]:
        try:
            return await translations.written(
                stored, Translation(maps=(AS_IT_IS, "m"), parts=(1, 2)), lambda: iter(pieces)
            )
        finally:
            translations.close()

    found = asyncio.run(main())
    assert [(number, one.id, one.file_name) for number, one in found.items()] == [
        (1, "7-1-1", "a.b.json"),
        (2, "7-1-2", "a.b.json"),
    ]
    assert [list(one.chunks()) for one in found.values()] == [pieces, [b'{"n":1}']]
    assert list(found[2].chunks()) == [b'{"n":1}']  # again, after a lost connection
