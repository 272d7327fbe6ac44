"""The benchmark checker detects wrong values, lost reads and duplicate reads."""

from __future__ import annotations

import msgspec
import pytest

from bench.harness.checker import Checker, split_packets
from bench.harness.formula import (
    MODULUS,
    Mode,
    compute_position,
    compute_registers,
    compute_version_at,
    compute_version_in_read,
)

TAGS = [f"r{number:03d}" for number in range(100)]


def payload(read: int, mode: Mode, *, unit: int = 7, **changed: object) -> bytes:
    """Return the device message for one read. In mode TENTH it has only the values that changed."""
    values = dict(zip(TAGS, compute_registers(read, unit=unit, count=100, mode=mode), strict=True))
    if mode is Mode.TENTH and read > 1:
        values = {tag: value for tag, value in values.items() if int(tag[1:]) % 10 == read % 10}
    return msgspec.json.encode({"e": 1, "n": read, "v": {**values, **changed}})


def feed(mode: Mode, *messages: bytes, topic: bytes = b"bench/dev007") -> dict[str, int]:
    checker = Checker(mode, 100, None)
    for message in messages:
        checker.verify_message(topic, message, 0)
    counted = msgspec.structs.asdict(checker.counters)
    return {name: counted[name] for name in ("points", "wrong", "missing", "late", "duplicates", "bad")}


def counts(points: int, **others: int) -> dict[str, int]:
    return {"points": points, "wrong": 0, "missing": 0, "late": 0, "duplicates": 0, "bad": 0} | others


@pytest.mark.parametrize("mode", Mode)
def test_each_read_has_distinct_values_that_identify_it(mode: Mode) -> None:
    for read in (1, 2, 10, 11, 12345, MODULUS - 1):
        before, now = (compute_registers(k, unit=3, count=100, mode=mode) for k in (read - 1, read))
        changed = [column for column in range(100) if before[column] != now[column]]
        assert changed == [column for column in range(100) if mode is Mode.ALL or column % 10 == read % 10]
        version = read if mode is Mode.ALL else compute_version_in_read(read, 4)
        residue = 0 if mode is Mode.ALL else 4
        position = compute_position(version, unit=3, residue=residue)
        assert compute_version_at(position, unit=3, residue=residue) == version % MODULUS


def test_no_errors_when_every_read_arrives_once() -> None:
    assert feed(Mode.ALL, *(payload(read, Mode.ALL) for read in range(1, 50))) == counts(4900)
    assert feed(Mode.TENTH, *(payload(read, Mode.TENTH) for read in range(1, 50))) == counts(100 + 48 * 10)


def test_single_wrong_value_is_detected() -> None:
    assert feed(Mode.ALL, payload(5, Mode.ALL, r050=1))["wrong"] == 1
    assert feed(Mode.ALL, payload(5, Mode.ALL, r050=1.5))["wrong"] == 1
    assert feed(Mode.ALL, payload(5, Mode.ALL, unknown=1))["wrong"] == 1
    assert feed(Mode.TENTH, payload(5, Mode.TENTH, r005=1))["wrong"] == 1
    assert feed(Mode.TENTH, payload(5, Mode.TENTH, r095=1))["wrong"] == 1


def test_values_of_two_reads_in_one_message_are_wrong() -> None:
    old = compute_registers(4, unit=7, count=100, mode=Mode.ALL)
    assert feed(Mode.ALL, payload(5, Mode.ALL, r099=old[99]))["wrong"] == 1


def test_lost_read_is_missing_until_it_arrives_late() -> None:
    first, second, third = (payload(read, Mode.ALL) for read in (1, 2, 3))
    assert feed(Mode.ALL, first, third) == counts(200, missing=1)
    assert feed(Mode.ALL, first, third, second) == counts(300, late=1)


def test_repeated_read_is_a_duplicate() -> None:
    first, second = (payload(read, Mode.ALL) for read in (1, 2))
    assert feed(Mode.ALL, first, second, second, first)["duplicates"] == 2


def test_nulls_are_bad_not_wrong() -> None:
    nothing = msgspec.json.encode({"e": 1, "n": 1, "v": dict.fromkeys(TAGS)})
    assert feed(Mode.ALL, nothing) == counts(0, bad=100)


def test_single_tags_are_checked_too() -> None:
    values = {read: compute_registers(read, unit=7, count=100, mode=Mode.ALL)[42] for read in (1, 2, 3)}
    messages = [msgspec.json.encode({"v": values[read]}) for read in (1, 2, 3)]
    topic = b"bench/dev007/r042"
    assert feed(Mode.ALL, *messages, topic=topic) == counts(3)
    assert feed(Mode.ALL, messages[0], messages[2], topic=topic) == counts(2, missing=1)
    assert feed(Mode.ALL, messages[0], b'{"v":70000}', topic=topic)["wrong"] == 1
    assert feed(Mode.ALL, b'{"v":null}', topic=topic) == counts(0, bad=1)


def test_stream_is_split_into_packets() -> None:
    stream = b"\x30\x03\0\1a" + b"\x40\x02\0\7" + b"\x32" + b"\x80\x01" + bytes(128)
    expected = [(0x30, b"\0\1a"), (0x40, b"\0\7"), (0x32, bytes(128))]
    assert split_packets(stream) == (expected, b"")
    parsed, rest = [], b""
    for byte in stream:
        more, rest = split_packets(rest + bytes((byte,)))
        parsed += more
    assert parsed == expected
