"""Wireshark decodes every variation that we encode, with the same values and valid checksums."""

from __future__ import annotations

import datetime
import re
from pathlib import Path

import pytest

from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.layouts import BITS, LAYOUTS, RELATIVE
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import Function
from tests.drivers.dnp3.outstation_rig import dissect

WHEN_MS = (1_772_600_767_890, 1)
VALUES = {"flags": (0x81, 0x05), "time": WHEN_MS, "delay": (5, 60_000), "code": (0x41, 0x03)}
# Wireshark 4.0 cannot decode these: integer frozen analogs, their events, and some others.
NOT_DISSECTED = {
    *((31, variation) for variation in range(1, 7)), *((33, variation) for variation in range(1, 5)),
    (4, 3), (50, 2), (50, 4), (51, 2), (52, 1), (120, 3), (120, 4), (121, 1), (122, 1), (122, 2),
    (81, 1), (101, 1), (101, 2), (101, 3), (102, 1),
}  # fmt: skip

MISREAD = {(43, 1), (43, 3)}  # Wireshark 4.0 advances by only two octets after their four-octet value


def sample(group: int, variation: int) -> Objects:
    """Return two points of this variation, or one object if it has no index."""
    if (group, variation) in BITS:
        return codec.range_objects(group, variation, 7, [1, 0])
    columns = [VALUES.get(name, (1, 2)) for name in LAYOUTS[group, variation].fields]
    if group in (50, 51, 52, 120):
        return codec.single(group, variation, *[column[0] for column in columns])
    if group in (1, 3, 10, 20, 21, 30, 31, 34, 40):
        return codec.range_objects(group, variation, 7, *columns)
    return codec.indexed_objects(group, variation, [7, 300], *columns)


def points(packet: str) -> list[str]:
    """Return the dissection line of each point."""
    return re.findall(r"Point Number (\d+.*)", packet)


def format_time(ms: int) -> str:
    moment = datetime.datetime.fromtimestamp(ms // 1000, datetime.UTC)
    return f"{moment:%b} {moment.day:2}, {moment:%Y %H:%M:%S}.{ms % 1000:03}000000"


@pytest.mark.interop
def test_wireshark_reads_every_variation_with_the_same_values(tmp_path: Path) -> None:
    variations = [*LAYOUTS, *BITS]
    sent = []
    for key in variations:
        common = [codec.single(51, 1, WHEN_MS[0] - 5)] if key in RELATIVE else []
        sent.append(codec.encode([*common, sample(*key)]))
    responses = [fragments.encode(Fragment(Function.RESPONSE, 3, encoded)) for encoded in sent]
    strange = set()
    for key, packet in zip(variations, dissect(tmp_path, responses), strict=True):
        assert "incorrect" not in packet, key
        assert "[correct]" in packet, key
        if key in MISREAD:
            continue
        if "Unknown Data Chunk" in packet or "Malformed" in packet:
            strange.add(key)
            continue
        objects = sample(*key)
        for number, line in enumerate(points(packet)[-len(objects.indexes) :]):
            if key[0] in (50, 51, 52, 12, 80):
                continue  # compared below, or without a value in its line
            assert int(re.match(r"\d+", line)[0]) == objects.indexes[number], key  # type: ignore[index]  # \d+ is there
            if "value" in objects.fields:
                assert re.search(rf"(Value|Count): {objects.column('value')[number]}\b", line), (key, line)
            if "flags" in objects.fields:
                assert ("Comm Fail" in line) == bool(number), (key, line)
            times = objects.times_ms()
            if times is not None:
                assert f"Timestamp: {format_time(times[number])}" in line, (key, line)
    assert strange == NOT_DISSECTED


@pytest.mark.interop
def test_wireshark_reads_controls_times_and_strings(tmp_path: Path) -> None:
    sent = [
        codec.indexed_objects(12, 1, [7], [0x41], [2], [250], [1500], [4]),
        codec.single(50, 1, WHEN_MS[0]),
        codec.single(52, 2, 1234),
        codec.indexed_objects(111, 5, [9], [b"gauge"]),
        codec.indexed_objects(41, 3, [3], [-2.5], [0]),
    ]
    octets = [fragments.encode(Fragment(Function.RESPONSE, 3, codec.encode_one(header))) for header in sent]
    crob, moment, delay, string, analog = dissect(tmp_path, octets)
    for text in (
        "[Pulse On] [Close]",
        "Count: 2",
        "On Time: 250",
        "Off Time: 1500",
        "Not Supported For This Point",
    ):
        assert text in crob
    assert f"Timestamp: {format_time(WHEN_MS[0])}" in moment
    assert "Time Delay: 1234ms" in delay
    assert "Octet String" in string
    assert "-2.5" in analog
