"""Real messages from hospital systems, taken from the shared test data; skipped if it is missing."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from drivers.hl7.documents import KIND, Part
from drivers.hl7.wire.batches import split
from drivers.hl7.wire.blocks import BYTE_ORDER_MARK
from drivers.hl7.wire.header import read_header
from drivers.hl7.wire.message import parse, prepare_for_sending
from gateway.core.documents.document import ABSENT
from tests.drivers.hl7.input_rig import FOLDER, read_index

pytestmark = [
    pytest.mark.integration,
    pytest.mark.outside_data(FOLDER),
]


@pytest.mark.parametrize("row", read_index(), ids=lambda row: row["file"])
def test_every_message_is_parsed_fully_and_sent_unchanged(row: dict[str, str]) -> None:
    data = (FOLDER / row["file"]).read_bytes()
    messages = split(data)
    assert len(messages) == int(row["messages"])
    assert b"".join(messages) == data.removeprefix(BYTE_ORDER_MARK)
    parsed = [parse(message, is_lenient=True) for message in messages]
    names = [segment[0] for message in parsed for segment in message.segments]
    segments = [name for name in names if re.fullmatch("[A-Z][A-Z0-9]{2}", name)]
    assert (len(segments), len(names) - len(segments)) == (int(row["segments"]), int(row["broken_lines"]))
    assert sum(name[:1] == "Z" for name in names) == int(row["z_segments"])
    header_fields = [*parsed[0].first("MSH"), *[""] * 20]
    assert (header_fields[9], header_fields[12].split("^")[0], header_fields[18]) == (
        row["type"],
        row["version"],
        row["charset"],
    )
    headers = data.count(b"MSH|")
    assert headers == len(messages)
    if b"\n" not in data and not row["mark"]:
        assert prepare_for_sending(data) == data
    if len(messages) == 1:
        normalised = prepare_for_sending(data)
        assert b"\n" not in normalised
        assert parse(normalised, is_lenient=True).segments == parsed[0].segments
        assert KIND.select("MSH-9.1")(KIND.look(data)) == row["type"].split("^")[0]
        title = KIND.title(KIND.look(data))
        # a source builds the title from the header alone
        if normalised.startswith(b"MSH") and title.isascii():
            assert read_header(normalised).title("ascii") == title


def trees() -> list[Path]:
    return sorted((FOLDER / "vendors").glob("*.tree.json"))


def segments_of(node: Any) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield (name, fields) in order, descending into the message's groups."""
    if isinstance(node, list):
        for child in node:
            yield from segments_of(child)
    elif isinstance(node, dict):
        for name, children in node.items():
            if len(name) == 3:
                yield from ((name, fields) for fields in children)
            else:
                yield from segments_of(children)


def texts_of(path: str, node: Any, *, joint: str) -> Iterator[tuple[str, str]]:
    """Yield (path, text) for a field, component or subcomponent; a dict holds the next level by number."""
    if isinstance(node, dict):
        for key, children in node.items():
            for child in children if isinstance(children, list) else [children]:
                yield from texts_of(f"{path}{joint}{key.rpartition('.')[2]}", child, joint=".")
    else:
        yield path, str(node)


def single_segment_fields(part: Part) -> Iterator[Part]:
    """Yield the fields as HAPI parsed a message whose segments end with LF: as one long MSH.

    A segment's last field, the line end and the next segment's name form one field.
    """
    segments = part.message.segments
    names = [*(segment[0] for segment in segments[1:]), ""]
    for number, (segment, next_name) in enumerate(zip(segments, names, strict=True)):
        *fields, last = segment[1 if number else 3 :]  # MSH-1 and MSH-2 are delimiters
        for field in (*fields, f"{last}\n{next_name}"):
            yield Part({"ZZZ": ("ZZZ", field)}, part.message)


@pytest.mark.parametrize("path", trees(), ids=lambda path: path.name)
def test_hapi_reads_the_same_fields(path: Path) -> None:
    data = path.with_name(path.name[: -len(".tree.json")]).read_bytes()
    part = KIND.look(data)
    flat_fields = list(single_segment_fields(part)) if b"\r" not in data else []
    counts: Counter[str] = Counter()
    compared = 0
    for name, fields in segments_of(json.loads(path.read_text())):
        counts[name] += 1
        for key, repetitions in fields.items():
            field = int(key.rpartition(".")[2])
            for number, repetition in enumerate(repetitions, 1):
                field_path = f"{name}[{counts[name]}]-{field}[{number}]"
                if flat_fields and field > 2:
                    part, field_path = flat_fields[field - 3], f"ZZZ-1[{number}]"
                for leaf_path, text in texts_of(field_path, repetition, joint="."):
                    value = KIND.select(leaf_path)(part)
                    assert ("" if value is ABSENT else value.strip()) == text.strip(), (key, leaf_path)
                    compared += 1
    assert compared > 30
