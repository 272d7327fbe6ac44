"""Lookup tables and regular expressions of edits."""

from __future__ import annotations

from gateway.config.document_edits import Lookup
from gateway.core.regular_expression import RegularExpression
from gateway.features.documents.lookup_tables import read_lookup_table
from tests.parsers.entry import Entry, text

COVERS = ("gateway/features/documents/lookup_tables.py", "gateway/core/regular_expression.py")
TABLES = [b'old,new\r\n007,"a, b"\r\n', b'sep=;\nold;new\n="1";\xfc\n', "old\tnew\na\tb\n".encode("utf-16")]


def lookup_table(data: bytes) -> None:
    read_lookup_table(data, Lookup(table="wards.csv"), lambda _found, _expected: None)


def replacement(data: bytes) -> None:
    pattern, _, template = text(data).partition("/")
    compiled = RegularExpression(pattern)
    compiled.replace("007 Süd", compiled.template(template), is_overdue=lambda: False)


ENTRIES = [
    Entry(lookup_table, TABLES, (ValueError,)),
    Entry(replacement, [b"^0+(\\d)/$1", b"(?P<a>S.)|x*/$<a>$$"], (ValueError,)),
]
