"""Edits of real messages, compared with the `hl7` package. Skipped if the shared test data is missing."""

from __future__ import annotations

import random

import hl7
import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.hl7.wire.batches import split
from drivers.hl7.wire.message import prepare_for_sending
from tests.drivers.hl7.editing_rig import edit, message
from tests.drivers.hl7.input_rig import FOLDER, read_index


def parse(data):
    return hl7.parse(prepare_for_sending(data).decode("latin-1"))


def fields(parsed):
    """Return the non-empty fields by segment position and field number."""
    return {
        (position, number): str(field)
        for position, segment in enumerate(parsed)
        for number, field in enumerate(segment)
        if str(field)
    }


@given(st.text("ab |^~\\&#", min_size=1).map(lambda text: f"{text}."), st.tuples(*[st.integers(1, 3)] * 4))
def test_another_parser_reads_the_text_that_was_set(text, numbers):
    result = edit(message("ZA1|a^b&c~d|e"), {"set": {"ZA1-{}[{}].{}.{}".format(*numbers): text}})
    assert parse(result).extract_field("ZA1", 1, *numbers) == text


@pytest.mark.integration
@pytest.mark.outside_data(FOLDER)
@pytest.mark.parametrize("stride", [25, pytest.param(1, marks=pytest.mark.long)])
def test_an_edit_of_a_real_message_changes_only_what_it_names(stride):
    rows = [row for row in read_index() if row["broken_lines"] == "0"][::stride]
    assert len(rows) > 3
    for row in rows:
        data = (FOLDER / row["file"]).read_bytes()
        data = data if row["messages"] == "1" else split(data)[0]
        parsed, choices = parse(data), random.Random(row["file"])
        before = fields(parsed)
        names = [str(segment[0]) for segment in parsed]
        candidates = [key for key in before if key[1] > 2 and key not in {(0, 9), (0, 10), (0, 18)}]
        for position, number in choices.sample(candidates, 3):
            name = names[position]
            path = f"{name}[{names[: position + 1].count(name)}]-{number}"
            copied = edit(data, {"copy": {"MSH-8": path}})
            assert fields(parse(copied)) == {**before, (0, 8): before[position, number]}, (row["file"], path)
            assert edit(data, {"copy": {path: path}}) == data
            rest = {key: text for key, text in before.items() if key != (position, number)}
            removed = edit(data, {"remove": path})
            assert fields(parse(removed)) == rest, (row["file"], path)
            assert len(data) - len(removed) == len(before[position, number])
        kept = [str(segment) for segment in parsed if not str(segment).startswith(("Z", "NTE"))]
        assert list(map(str, parse(edit(data, {"remove": ["Z*", "NTE"]})))) == kept, row["file"]
