"""A source rejects documents that cannot be translated, and a file of any size can be split."""

from __future__ import annotations

import asyncio
import base64
import json
from pathlib import Path

import pytest

from drivers.fhir.conversions import CONVERSIONS
from drivers.folder.config import FolderSource
from gateway.aio.clock import SystemClock
from gateway.config.document_models import DocumentsSpec, EndpointSpec
from gateway.config.mapfiles.documents import load_document_map
from gateway.core.documents.document import Document, DocumentTooLargeError, SingleDocumentError
from gateway.features.documents.delivery import split_files as document_files
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.endpoints import RunningSource
from gateway.features.documents.fields import FieldReader
from gateway.features.documents.route_translations import DocumentTranslations
from gateway.features.documents.routes import Route
from gateway.features.documents.storage.store import Destination
from gateway.features.documents.translation import Translation, translate_document
from gateway.pipeline.plan.document_kinds import DocumentKinds
from tests.drivers.fhir.validation.map_rig import MAPS, translator
from tests.features.documents.service_rig import run, source_of
from tests.support.declared_limits import reaches

ORU = (
    b"MSH|^~\\&|LAB|CLINIC|GW||20260131080000+0100||ORU^R01|1|P|2.5.1\rPID|||4711^^^CLINIC\r"
    b"OBR|1||S1|24331-1^Panel^LN|||20260131075500+0100\rOBX|1|NM|2823-3^Potassium^LN||4.1|mmol/L|||||F\r"
)
LIMIT = 300_000
MAP = "hl7/oru-to-fhir"


def report(size: int) -> bytes:
    return (
        ORU + b"OBX|2|ED|11502-2^Report^LN||^application^pdf^Base64^" + b"QU/D" * (size // 4) + b"||||||F\r"
    )


@pytest.fixture(autouse=True)
def small_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (
        "pipeline.translate.documents.document",
        "features.documents.translation",
        "features.documents.delivery.split_files",
    ):
        monkeypatch.setattr(f"gateway.{module}.DOCUMENT_BYTES_MAX", LIMIT)
    for module in (
        "gateway.pipeline.translate.documents.document",
        "gateway.pipeline.translate.documents.json_document",
        "drivers.hl7.wire.batches",
    ):
        monkeypatch.setattr(f"{module}.ATTACHED_BYTES_MAX", 4 * LIMIT)


def test_message_with_a_large_attachment_is_translated_completely() -> None:
    data = report(3 * LIMIT)
    spooled = Document(type="hl7v2", digest="0" * 64, size_bytes=len(data), spool="x")
    outputs = translate_document(
        spooled, Translation(maps=("m",)), {"m": translator(MAP)}, lambda _most: data
    )
    assert b"2823-3" in outputs[1].document.data
    assert b'"%s"' % (b"QU/D" * (3 * LIMIT // 4)) in outputs[1].document.data


@reaches(
    "gateway.core.documents.document.DOCUMENT_BYTES_MAX", "gateway.core.documents.document.ATTACHED_BYTES_MAX"
)
def test_source_rejects_documents_that_no_route_can_deliver(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("drivers.hl7.wire.message.SEGMENTS_MAX", 10_000)
    too_large = {
        f"expected at most {4 * LIMIT}": report(4 * LIMIT),
        "excluding attachments": ORU + (b"NTE|" + b"x" * 1000 + b"\r") * 400,
        "more than 10000 segments": ORU + b"NTE|\r" * 50_000,
    }
    translations = DocumentTranslations({})
    maps = {"m": load_document_map(MAPS / f"{MAP}.yaml")}
    translations.use(
        DocumentsSpec(keep_ns=0, max_bytes=0, sources={}, destinations={}, routes=(), maps=maps), None
    )
    model = FolderSource.model_validate({"driver": "folder", "path": "/nowhere", "type": "hl7v2"})
    reader = FieldReader(DocumentKinds()["hl7v2"], ())

    async def main() -> None:
        service = DocumentService(tmp_path, clock=SystemClock())
        ends, mapped = [Destination(name="lab"), Destination(name="archive")], Route(to=("lab",), map="m")
        await service.start(ends, [mapped])
        spec = EndpointSpec(name="in", driver="folder", model=model)
        source = RunningSource(spec, service, lambda: reader, translations)
        try:
            await source.accept(report(3 * LIMIT))
            for reason, data in too_large.items():
                with pytest.raises(ValueError, match=f"map m: .*{reason}"):
                    await source.accept(data)
            service.reload(ends, [mapped, Route(to=("archive",))])
            await source.accept(report(4 * LIMIT))
            assert (source.accepted, source.refused) == (2, 3)
        finally:
            source.close()
            await service.stop()

    asyncio.run(main())


def test_a_file_above_the_limit_of_documents_is_split_in_order(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(document_files, "DOCUMENT_BYTES_MAX", 1000)
    monkeypatch.setattr(document_files, "BATCH_DOCUMENTS", 7)
    messages = [b"MSH|^~\\&|A|B|||||ADT^A01|%d|P|2.5\r" % number for number in range(50)]
    messages[20] += b"NTE|" + b"x" * 1000 + b"\r"  # through the spool

    async def work(service: DocumentService) -> None:
        source, store = source_of(service, "MSH-9.2"), service.require_open()[0]
        with pytest.raises(ValueError, match="document 51 of the file"):
            await source.accept([*messages, b"MSH|||||||\r"], may_be_several=True)
        await source.accept(messages, may_be_several=True)
        assert [store.spool.read(stored.document) for stored in store.documents()] == messages
        assert source.accepted == len(messages)
        source.close()

    run(tmp_path, work)


@pytest.mark.parametrize("type_", ["json", "fhir"])
def test_json_lines_are_split_across_chunks(type_: str) -> None:
    split = DocumentKinds()[type_].split_chunks
    assert list(split([b'{"a"', b": 1}\r", b'\n\n{"a": 2}'])) == [b'{"a": 1}', b'{"a": 2}']
    with pytest.raises(SingleDocumentError):
        list(split([b'{"a":\n', b"1}"]))
    with pytest.raises(SingleDocumentError):  # it keeps its line end
        list(split([b'{"a": 1}\n']))


@pytest.mark.parametrize("type_", ["json", "hl7v2"])
def test_one_document_of_a_file_cannot_fill_the_memory(type_: str) -> None:
    with pytest.raises(DocumentTooLargeError, match="the limit for `split`"):
        list(DocumentKinds()[type_].split_chunks([b"MSH|", *[b"x" * LIMIT] * 5]))


def test_base64_is_checked_and_written_across_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("drivers.fhir.conversions._BLOCK", 12)
    for size in range(40):
        text = base64.b64encode(b"x" * size).decode()
        assert CONVERSIONS["text-as-base64"]("x" * size) == text
        assert CONVERSIONS["base64"]("\n".join(text)) == text
    for damaged in ("QUJDQUJDQQ==" + "QUJD" * 9, "QUJ!" + "QUJD" * 9, "QUJD" * 9 + "Q"):
        with pytest.raises(ValueError, match="expected base64"):
            CONVERSIONS["base64"](damaged)


def test_references_do_not_search_the_whole_bundle() -> None:
    class Entries(list):
        passes = 0

        def __iter__(self):
            self.passes += 1
            return super().__iter__()

    kind = DocumentKinds()["fhir"]
    entries = [{"resource": {"resourceType": "Patient", "id": str(number)}} for number in range(20)]
    links = [{"reference": f"Patient/{number}"} for number in range(20)]
    (node,) = kind.parse_nodes(json.dumps({"entry": entries, "link": links}).encode(), "")
    node.root["entry"] = counted = Entries(node.root["entry"])
    assert [match.item for match in kind.nodes("link[*].resolve().id")(node)] == [str(n) for n in range(20)]
    assert counted.passes == 1
