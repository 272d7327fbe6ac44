"""HL7 v2, JSON and FHIR documents as edits read and write them."""

from __future__ import annotations

from drivers.fhir.documents import KIND as FHIR
from drivers.hl7.documents import KIND as HL7
from gateway.core.documents.document_editing import Content, EditableKind
from gateway.pipeline.translate.documents.json_document import KIND as JSON
from tests.parsers.entry import Entry

COVERS = ("drivers/hl7/editing", "drivers/fhir/editing", "gateway/pipeline/translate/json_editing")
MESSAGES = [
    b"MSH|^~\\&|A||||||ORU^R01|1|P|2.5||||||%b\rPID|||a\\H\\b\\X41\\^c&d~%b\r\nZA1|1\r" % pair
    for pair in [(b"8859/1", b"\xe9"), (b"BIG-5", b"\xa5|"), (b"~ISO IR87", b"\x1b$BF|\x1b(B"), (b"", b"e")]
]
RESOURCE = b'{"resourceType": "Patient", "name": [{"given": ["a", "b"], "_given": [null, {"id": "c"}]}]}'
XML = (
    b'<Patient xmlns="http://hl7.org/fhir"><text><div xmlns="http://www.w3.org/1999/xhtml"><p/></div></text>'
    b'<name><!-- a --><given value="a"/><given id="c" value="b"></given></name></Patient>'
)


def edit(kind: EditableKind, data: bytes, values: str, source: str, target: str, new: str) -> None:
    draft = kind.draft(Content.of(data))
    draft.texts(kind.edit_path(values, "read"), None)
    draft.transform(kind.edit_path(values, "write"), lambda text: text.replace("a", "z"), None)
    for copy in list(draft.copies(kind.edit_path(target, "write"), kind.edit_path(source, "read"), None)):
        copy.write()
    draft.set(kind.edit_path(new, "write"), "x", None)
    draft.remove(kind.edit_path(values, "remove"), None)
    draft.recode("UTF-8")
    result = draft.finish()
    try:
        kind.draft(result)
    except ValueError as error:
        raise AssertionError("the result cannot be edited again") from error


NAMES = ("name[*].given[*]", "name[0]", "contact[+].name", "name[0].given[+]")
ENTRIES = [
    Entry(
        lambda data: edit(HL7, data, "PID-3[*]", "PID-3.2", "PID-9", "PID-4[2].2"), MESSAGES, (ValueError,)
    ),
    Entry(lambda data: edit(JSON, data, *NAMES), [RESOURCE], (ValueError,)),
    Entry(lambda data: edit(FHIR, data, *NAMES), [RESOURCE, XML], (ValueError,)),
]
