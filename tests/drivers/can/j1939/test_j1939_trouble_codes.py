"""DM1 and DM2: lamps and trouble codes."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.can.wire.j1939.trouble_codes import (
    SPN_MAX,
    FaultReport,
    TroubleCode,
    encode,
    failure_mode,
    parse,
)

OFF = {"malfunction": "off", "red_stop": "off", "amber_warning": "off", "protect": "off"}


def test_one_fault_with_its_lamps() -> None:
    """SPN 100, FMI 1, three times; the amber lamp is on and the red one flashes fast."""
    found = parse(bytes.fromhex("14DF 64000103 FFFF"))
    assert found == FaultReport(
        {**OFF, "red_stop": "fast flash", "amber_warning": "on"}, (TroubleCode(100, 1, 3),)
    )


@pytest.mark.parametrize(
    "data", ["00FF00000000FFFF", "0000000000000000", "00FFFFFFFFFFFFFF", "00FF00000000", "00FF000000000000"]
)
def test_a_message_of_zeros_is_no_fault(data: str) -> None:
    found = parse(bytes.fromhex(data))
    assert found == FaultReport(OFF, ())


def test_several_faults_and_bits_that_fill_the_last_frame() -> None:
    data = bytes.fromhex("00FF 64000103 6E000002 BE00027F FFFFFF")
    found = parse(data)
    assert found is not None
    assert found.codes == (TroubleCode(100, 1, 3), TroubleCode(110, 0, 2), TroubleCode(190, 2, None))


def test_lamps_that_a_node_does_not_have() -> None:
    found = parse(bytes.fromhex("FFFF00000000FFFF"))
    assert found is not None
    assert set(found.lamps.values()) == {None}


@pytest.mark.parametrize(
    ("version", "data"),
    [(1, "9D50A385"), (2, "509DA385"), (3, "8576A385"), (4, "8576A305")],
)
def test_spns_of_old_devices(version: int, data: str) -> None:
    """SPN 292485 (0x47685), FMI 3, in the byte orders of each version."""
    spns = {1: 0x9D << 11 | 0x50 << 3 | 5, 2: 0x9D << 11 | 0x50 << 3 | 5, 3: 0x57685, 4: 0x57685}
    found = parse(bytes.fromhex("00FF" + data + "FFFF"), old_version=version)
    assert found is not None
    assert found.codes == (TroubleCode(spns[version], 3, 5, is_old=version != 4),)


@pytest.mark.parametrize("data", [b"", b"\0", bytes(5)])
def test_what_is_too_short_is_no_report(data: bytes) -> None:
    assert parse(data) is None


codes = st.builds(
    TroubleCode,
    st.integers(1, SPN_MAX - 1),
    st.integers(0, 31),
    st.one_of(st.none(), st.integers(0, 126)),
)


@given(st.lists(codes, max_size=30, unique_by=lambda code: code.key))
def test_what_is_encoded_is_read_again(faults: list[TroubleCode]) -> None:
    found = parse(encode(faults, lamps={"protect": "slow flash"}))
    assert found is not None
    assert set(found.codes) == set(faults)
    assert found.lamps == {**OFF, "protect": "slow flash"}


@given(st.binary(max_size=64))
def test_any_bytes_are_a_report_or_none(data: bytes) -> None:
    found = parse(data)
    assert (found is None) == (len(data) < 6)


def test_each_failure_mode_has_words() -> None:
    assert failure_mode(1) == "below normal, most severe"
    assert failure_mode(31) == "condition exists"
    assert failure_mode(25) == "reserved"
