"""Messages as hospitals' systems really send them, of the shared material; skipped where it is missing."""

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
from drivers.hl7.wire.header import read_header
from drivers.hl7.wire.message import MARK, as_sent, parse
from gateway.core.document import ABSENT
from tests.drivers.hl7.input_rig import FOLDER, listed

pytestmark = pytest.mark.skipif(not FOLDER.is_dir(), reason="../shared/medical/hl7 is missing")


@pytest.mark.parametrize("row", listed(), ids=lambda row: row["file"])
def test_every_message_is_read_whole_and_leaves_as_it_came(row: dict[str, str]) -> None:
    data = (FOLDER / row["file"]).read_bytes()
    messages = split(data)
    assert len(messages) == int(row["messages"])
    assert b"".join(messages) == data.removeprefix(MARK)
    found = [parse(one, is_lenient=True) for one in messages]
    names = [segment[0] for one in found for segment in one.segments]
    segments = [name for name in names if re.fullmatch("[A-Z][A-Z0-9]{2}", name)]
    assert (len(segments), len(names) - len(segments)) == (int(row["segments"]), int(row["broken_lines"]))
    assert sum(name[:1] == "Z" for name in names) == int(row["z_segments"])
    said = [*found[0].first("MSH"), *[""] * 20]
    assert (said[9], said[12].split("^")[0], said[18]) == (row["type"], row["version"], row["charset"])
    headers = data.count(b"MSH|")
    assert headers == len(messages)
    if b"\n" not in data and not row["mark"]:
        assert as_sent(data) == data
    if len(messages) == 1:
        again = as_sent(data)
        assert b"\n" not in again
        assert parse(again, is_lenient=True).segments == found[0].segments
        assert KIND.select("MSH-9.1")(KIND.look(data)) == row["type"].split("^")[0]
        title = KIND.title(KIND.look(data))
        if again.startswith(b"MSH") and title.isascii():  # as a source says it, which has read no more
            assert read_header(again).title("ascii") == title


def trees() -> list[Path]:
    return sorted((FOLDER / "vendors").glob("*.tree.json"))


def segments_of(node: Any) -> Iterator[tuple[str, dict[str, Any]]]:
    """(name, fields) in their order, through the groups of the message's structure."""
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
    """(place, text) of a field, a component or a subcomponent; a dict has the next level by number."""
    if isinstance(node, dict):
        for key, children in node.items():
            for child in children if isinstance(children, list) else [children]:
                yield from texts_of(f"{path}{joint}{key.rpartition('.')[2]}", child, joint=".")
    else:
        yield path, str(node)


def one_segment(part: Part) -> Iterator[Part]:
    """Field after field of a message as HAPI saw it where segments end with LF: as a single long MSH.

    The last field of a segment, the line end and the name of the next one are one field there.
    """
    segments = part.message.segments
    names = [*(segment[0] for segment in segments[1:]), ""]
    for number, (segment, behind) in enumerate(zip(segments, names, strict=True)):
        *fields, last = segment[1 if number else 3 :]  # MSH-1 and MSH-2 are delimiters
        for field in (*fields, f"{last}\n{behind}"):
            yield Part({"ZZZ": ("ZZZ", field)}, part.message)


@pytest.mark.parametrize("path", trees(), ids=lambda path: path.name)
def test_hapi_reads_the_same_fields(path: Path) -> None:
    data = path.with_name(path.name[: -len(".tree.json")]).read_bytes()
    part = KIND.look(data)
    fields_as_one = list(one_segment(part)) if b"\r" not in data else []
    counts: Counter[str] = Counter()
    compared = 0
    for name, fields in segments_of(json.loads(path.read_text())):
        counts[name] += 1
        for key, repetitions in fields.items():
            field = int(key.rpartition(".")[2])
            for number, repetition in enumerate(repetitions, 1):
                place = f"{name}[{counts[name]}]-{field}[{number}]"
                if fields_as_one and field > 2:
                    part, place = fields_as_one[field - 3], f"ZZZ-1[{number}]"
                for where, text in texts_of(place, repetition, joint="."):
                    found = KIND.select(where)(part)
                    assert ("" if found is ABSENT else found.strip()) == text.strip(), (key, where)
                    compared += 1
    assert compared > 30
