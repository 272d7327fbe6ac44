"""Tests for the output of `gateway explain` for an outstation's tag, and of `gateway plan` for its link."""

from __future__ import annotations

import pytest

from drivers.dnp3.explain import read_steps, write_steps
from drivers.dnp3.wire import objects as codec
from gateway.core.quality import describe
from tests.drivers.dnp3.remote_end import compile_parts

PARTS = compile_parts(
    """
links: {line: {driver: dnp3, host: 10.0.0.5, unsolicited: [1], poll: {class2: 10s}, integrity: 0s}}
devices:
  rtu:
    link: line
    remote: 10
    read: [{points: "ai:0-7", every: 30s}]
    tags:
      voltage: {at: "ai:2", range: [0, 100]}
      trip: {at: "bo:2", write: {mode: sbo}}
      text: {at: "os:0", type: bytes}
"""
)


def test_decoding_steps_from_objects_to_value_are_shown() -> None:
    data = codec.encode_one(codec.indexed_objects(32, 5, (7, 2), (1, 0x11), (1.0, 100.5)))
    read = read_steps(PARTS, "rtu", "voltage", data)
    assert (read.value, describe(read.quality)) == (100.5, "uncertain/out-of-range+substituted")
    assert [step.name for step in read.steps] == ["objects", "analog input"]
    assert read.steps[1].value == 100.5
    assert (
        read_steps(PARTS, "rtu", "text", codec.encode_one(codec.range_objects(110, 2, 0, (b"\1\2",)))).value
        == b"\1\2"
    )


@pytest.mark.parametrize("data", ["", "1e", "1e 05 00 03 03 01 00 00 80 3f", "01 02 00 02 02 81"])
def test_other_data_is_rejected_with_the_expected_form(data: str) -> None:
    with pytest.raises(ValueError, match="expected an object header of group 30 or 32 with point 2 in it"):
        read_steps(PARTS, "rtu", "voltage", bytes.fromhex(data))


def test_command_is_shown_as_the_requests_it_would_send() -> None:
    steps = write_steps(PARTS, "rtu", "trip", True, None)
    assert [step.name for step in steps] == ["select", "operate"]
    assert steps[0].value == "c0 03 0c 01 17 01 02 03 01 64 00 00 00 64 00 00 00 00"
    with pytest.raises(ValueError, match="found the read-only tag"):
        write_steps(PARTS, "rtu", "voltage", 1, None)


def test_plan_lists_requests_and_their_intervals() -> None:
    assert PARTS.reports() == (
        "1 outstation with 3 points; events of class 2 every 10s, class 1 unsolicited, read of ai:0-7 every "
        "30s, class 3 when it indicates pending events, all values at startup"
    )
