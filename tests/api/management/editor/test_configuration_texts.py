"""A file edited in a browser is unchanged except for the edits."""

from __future__ import annotations

import pytest

from gateway.api.management.editor.configuration_diff import diff_of
from gateway.api.management.editor.configuration_texts import SecretMasker, decode_text, encode_text
from gateway.api.request import ApiError


def in_browser(data: bytes) -> str:
    return decode_text(data).replace("\r\n", "\n")


@pytest.mark.parametrize(
    "data",
    [
        b"a: 1\r\nb: 2\r\n",
        b"a: 1\r\nb: 2",
        b"\xef\xbb\xbfa: \xc3\xa4\nb: 2\n",
        b"unit: \xb0C\nb: 2\n",  # Latin-1, as spreadsheets save it
        b"a: 1\nb: 2\r\nc: 3\nd: 4\r\n",
        b"",
    ],
)
def test_encoding_and_line_endings_are_preserved(data: bytes) -> None:
    assert encode_text("x.yaml", in_browser(data), data) == data


def test_changed_lines_get_the_most_common_line_ending_and_others_keep_theirs() -> None:
    before = b"a: 1\nb: 2\r\nc: 3\nd: 4\r\ne: 5\r\n"
    assert encode_text("x", "a: 1\nnew: 0\nb: 2\nc: 3\nd: 5\ne: 5\n", before) == (
        b"a: 1\nnew: 0\r\nb: 2\r\nc: 3\nd: 5\r\ne: 5\r\n"
    )


def test_unencodable_character_is_reported_with_its_line() -> None:
    with pytest.raises(ApiError, match=r"x\.yaml:2: found 'Ω'"):
        encode_text("x.yaml", "a: 1\nunit: kΩ\n", b"unit: \xb0C\n")


def test_secrets_are_hidden_and_restored() -> None:
    secrets = SecretMasker(b"key")
    text = 'url: mqtt://gw:s3cret@broker\npassword: "a b"  # comment\npassword_file: credential:mqtt\n'
    hidden = secrets.hide(text)
    assert "s3cret" not in hidden
    assert "a b" not in hidden
    assert "# comment\npassword_file: credential:mqtt\n" in hidden
    edited = hidden.replace("broker", "other")
    assert secrets.restore("x", edited, [text.encode()]) == text.replace("broker", "other")
    with pytest.raises(ApiError, match=r"x:1: found .hidden-.*enter it again"):
        SecretMasker(b"other").restore("x", hidden, [text.encode()])


def test_diff_shows_changed_lines_with_context() -> None:
    before = "".join(f"{number}\n" for number in range(1, 30_000))
    diff = diff_of("x", before, before.replace("\n20000\n", "\nnew\nlines\n"))
    assert (diff.state, diff.added, diff.removed) == ("changed", 2, 1)
    assert [(line.kind, line.number, line.text) for line in diff.lines] == [
        ("@", 19_997, ""),
        *((" ", number, str(number)) for number in range(19_997, 20_000)),
        ("-", 20_000, "20000"),
        ("+", 20_000, "new"),
        ("+", 20_001, "lines"),
        *((" ", number + 1, str(number)) for number in range(20_001, 20_004)),
    ]
    assert diff_of("x", "a\r\n", "a\n").lines == ()
    assert diff_of("x", None, "a").state == "new"
    assert diff_of("x", "a", None).removed == 1
