"""Lookup tables give the same result however a spreadsheet saved them, or an error that names the cause."""

from __future__ import annotations

import pytest

from gateway.config.document_edits import Lookup
from gateway.features.documents.checks.lookup_tables import read_lookup_table
from tests.support.declared_limits import reaches

TABLE = {"007": "Süd, links", "B": ""}


def read(data, warnings=None, **keys):
    def warn(found, _expected):
        warnings.append(found)

    data = data.encode() if isinstance(data, str) else data
    return read_lookup_table(data, Lookup(table="t.csv", **keys), warn)


@pytest.mark.parametrize(
    "data",
    [
        'old,new\n007,"Süd, links"\nB,\n',
        "\ufeffold;new\r\n007;Süd, links\r\nB;\r\n;\r\n\r\n\x1a",
        "old, or former;new;;\r007;Süd, links;;\rB;;;\r",
        'sep=;\r\nold;new\r\n="007"; Süd, links \r\nB;\r\nB;\r\n',
        "old\tnew\r\n007\tSüd, links\r\nB\t\r\n".encode("utf-16"),
    ],
)
def test_dialects(data):
    assert read(data) == TABLE


def test_a_missing_header_gets_a_warning():
    assert read("4A;5W\n007;Süd, links\nB;\n", warnings := []) == TABLE
    assert "read as the header" in warnings[0]


def test_a_pasted_key_equals_the_typed_one():
    assert read("old,new\n\u200e007\u200f,'+1\n") == {"007": "+1"}


def test_columns_are_chosen_by_title():
    assert read("Name,Old,New\nx,a,b\n", key="old", value="new") == {"a": "b"}
    assert read("old,new\na,b\n", key="new") == read("old,new\na,b\n", value="old") == {"b": "a"}


@pytest.mark.parametrize(
    ("data", "message"),
    [
        ("", "fewer than two columns"),
        ("old,new\n", "no row below the header"),
        ("a,b,c\n1,2,3\n", "3 columns in t.csv, expected `value`"),
        ("old,new\nDOE,1\nx,2\nDOE,3\n", "key of row 2 again in row 4 of t.csv"),
        ("old,new\nx,1\nDOE\n", "1 cells in row 3"),
        ("old,new\nx,DOE,JANE\n", "3 cells in row 2"),
        ("old,new\n,DOE\n", "empty key in row 2"),
        ("old,new\nDOE,#N/A\n", "spreadsheet error #N/A in row 2"),
        ("old;new\n1,23457E+15;DOE\n", "has rounded"),
        ('old,new\nx,"DOE\n', "an unclosed quote in t.csv:2:1, expected a closing quote"),
        (b"PK\x03\x04", "a workbook"),
        (b"old,new\nx,\0y\n", "zero byte in t.csv"),
    ],
)
def test_errors_quote_no_cells(data, message):
    with pytest.raises(ValueError, match=f"^found .*{message}") as raised:
        read(data)
    assert "DOE" not in str(raised.value)


@reaches("gateway.features.documents.checks.lookup_tables.ROWS_MAX")
def test_row_limit(monkeypatch):
    monkeypatch.setattr("gateway.features.documents.checks.lookup_tables.ROWS_MAX", 2)
    assert len(read("old,new\na,1\nb,2\n")) == 2
    with pytest.raises(ValueError, match="more than 2 rows"):
        read("old,new\na,1\nb,2\nc,3\n")


@pytest.mark.parametrize(("encoding", "word"), [("cp1252", "Größe"), ("gbk", "内科"), ("cp932", "ﾅｲｶ")])
def test_a_code_page_is_never_guessed(encoding, word):
    data = f"old;new\na;{word}\n".encode(encoding)
    with pytest.raises(ValueError, match=r"not UTF-8 in t\.csv:2:1, expected .* CSV UTF-8, or `encoding`"):
        read(data)
    assert read(data, encoding=encoding) == {"a": word}


@pytest.mark.parametrize(
    ("encoding", "word"), [("cp1251", "Хирургия"), ("cp1250", "Łóżko"), ("cp949", "내과")]
)
def test_a_named_encoding_applies_unless_the_file_has_a_byte_order_mark(encoding, word):
    for saved in (encoding, "utf-8-sig", "utf-16"):
        assert read(f"old,new\na,{word}\n".encode(saved), encoding=encoding) == {"a": word}
    assert Lookup(table="t.csv", encoding=encoding).columns != Lookup(table="t.csv").columns


def test_a_table_that_is_saved_as_utf_8_is_not_read_in_its_earlier_code_page():
    with pytest.raises(ValueError, match="UTF-8 text in"):
        read("old,new\na,Süd\n", encoding="cp1250")
    assert read("old,new\na,Süd\n", encoding="utf-8") == {"a": "Süd"}


@pytest.mark.parametrize("separator", ";\t|")
@pytest.mark.parametrize("comma", [",", ", "])
def test_a_comma_in_every_row_is_text_beside_another_separator(separator, comma):
    table = f"ward{separator}name{comma}first\nICU{separator}Müller{comma}Hans\n"
    assert read(table) == {"ICU": f"Müller{comma}Hans"}


@pytest.mark.parametrize(
    ("encoding", "message"),
    [("zlib", "encoding 'zlib'"), ("russian", "encoding 'russian'"), ("utf-8", "the byte 0xfc in t.csv:2")],
)
def test_a_wrong_encoding_is_an_error(encoding, message):
    with pytest.raises(ValueError, match=f"^found {message}"):
        read(b"old,new\na,S\xfcd\n", encoding=encoding)
