"""Lookup tables, regular expressions, templates, times and segment steps of edits."""

from __future__ import annotations

from drivers.hl7.documents import KIND
from gateway.config.document_edits import Lookup, TimeConversion
from gateway.core.documents.document_editing import Content
from gateway.core.matching.regular_expression import RegularExpression
from gateway.features.documents.checks.lookup_tables import read_lookup_table
from gateway.pipeline.edit.templates import compile_template
from gateway.pipeline.edit.times import TimeConverter
from tests.parsers.entry import Entry, text

COVERS = (
    "gateway/features/documents/checks/lookup_tables.py",
    "gateway/core/matching/regular_expression.py",
    "gateway/pipeline/edit/times.py",
    "gateway/pipeline/edit/templates.py",
)
ORDERS = b"MSH|^~\\&|||||||ORU^R01|1\rPID|||7^a\rOBR\rOBX||TX|||a\rOBX||TX|||b\rOBR\rOBX||ED|||^^^Hex^41\r"
TABLES = [
    b'old,new\r\n007,"a, b"\r\n',
    'sep=;\nold;new\n="1";ü\n'.encode(),
    "old\tnew\na\tb\n".encode("utf-16"),
]


def lookup_table(data: bytes) -> None:
    read_lookup_table(data, Lookup(table="wards.csv"), lambda _found, _expected: None)


def replacement(data: bytes) -> None:
    pattern, _, template = text(data).partition("/")
    compiled = RegularExpression(pattern)
    compiled.replace("007 Süd", compiled.template(template), is_overdue=lambda: False)


def time_conversion(data: bytes) -> None:
    source, target, value = text(data).split("/")
    keys = {"from": source, "to": target, "from_zone": "Europe/Berlin", "to_zone": "UTC"}
    TimeConverter(TimeConversion.model_validate(keys), default_format="iso", fraction_digits=9).convert(value)


def new_segment(data: bytes) -> None:
    segment = KIND.segment_template(compile_template(text(data), lambda path: KIND.edit_path(path, "read")))
    KIND.draft(Content.of(ORDERS)).insert(segment, (), [None], is_before=False, envelope={})


def segment_steps(data: bytes) -> None:
    draft, results = KIND.draft(Content.of(data)), KIND.edit_path("OBX", "each")
    draft.join(KIND.segment_path(".5", "join", each="OBX"), " ", (), draft.scopes(results))
    draft.renumber(results)
    draft.transform_all(None, str.upper, [None])
    draft.split()
    for scope in draft.scopes(results)[-1:]:
        draft.extract([(KIND.segment_path(".5", "extract", each="OBX"), scope)])


def attachments(data: bytes) -> None:
    draft, path = KIND.draft(Content.of(data)), KIND.segment_path(".5", "extract", each="OBX")
    draft.extract((path, scope) for scope in draft.scopes(KIND.edit_path("OBX", "each")))


PIECES = b"MSH|^~\\&|\rOBX||ED|R||^^PDF^Base64^JVBERi0xLj\rOBX||ED|R||^^^Base64^QKJSVFT0Y=~^^^Hex^41\r"
ENTRIES = [
    Entry(attachments, [PIECES], (ValueError,)),
    Entry(
        time_conversion, [b"%d.%m.%Y %H:%M/iso/1.2.2026 8:05", b"compact/%Y%z/2026010108+0100"], (ValueError,)
    ),
    Entry(new_segment, [b"ZPI|{PID-3}^{{{PID-3.1}~\\T\\"], (ValueError,)),
    Entry(segment_steps, [ORDERS], (ValueError,)),
    Entry(lookup_table, TABLES, (ValueError,)),
    Entry(replacement, [b"^0+(\\d)/$1", b"(?P<a>S.)|x*/$<a>$$"], (ValueError,)),
]
