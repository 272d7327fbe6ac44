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
    """SPN 100, FMI 1, occurrence count 3. The amber lamp is on and the red lamp flashes fast."""
    report = parse(bytes.fromhex("14DF 64000103 FFFF"))
    assert report == FaultReport(
        {**OFF, "red_stop": "fast flash", "amber_warning": "on"}, (TroubleCode(100, 1, 3),)
    )


@pytest.mark.parametrize(
    "data", ["00FF00000000FFFF", "0000000000000000", "00FFFFFFFFFFFFFF", "00FF00000000", "00FF000000000000"]
)
def test_all_zero_message_has_no_faults(data: str) -> None:
    report = parse(bytes.fromhex(data))
    assert report == FaultReport(OFF, ())


def test_several_faults_with_trailing_padding() -> None:
    data = bytes.fromhex("00FF 64000103 6E000002 BE00027F FFFFFF")
    report = parse(data)
    assert report is not None
    assert report.codes == (TroubleCode(100, 1, 3), TroubleCode(110, 0, 2), TroubleCode(190, 2, None))


def test_unavailable_lamps_are_none() -> None:
    report = parse(bytes.fromhex("FFFF00000000FFFF"))
    assert report is not None
    assert set(report.lamps.values()) == {None}


@pytest.mark.parametrize(
    ("version", "data"),
    [(1, "9D50A385"), (2, "509DA385"), (3, "8576A385"), (4, "8576A305")],
)
def test_legacy_spn_conversion_methods(version: int, data: str) -> None:
    """SPN 292485 (0x47685), FMI 3, in the byte orders of each version."""
    spns = {1: 0x9D << 11 | 0x50 << 3 | 5, 2: 0x9D << 11 | 0x50 << 3 | 5, 3: 0x57685, 4: 0x57685}
    report = parse(bytes.fromhex("00FF" + data + "FFFF"), old_version=version)
    assert report is not None
    assert report.codes == (TroubleCode(spns[version], 3, 5, is_old=version != 4),)


@pytest.mark.parametrize("data", [b"", b"\0", bytes(5)])
def test_short_data_parses_to_none(data: bytes) -> None:
    assert parse(data) is None


codes = st.builds(
    TroubleCode,
    st.integers(1, SPN_MAX - 1),
    st.integers(0, 31),
    st.one_of(st.none(), st.integers(0, 126)),
)


@given(st.lists(codes, max_size=30, unique_by=lambda code: code.key))
def test_encode_and_parse_round_trip(faults: list[TroubleCode]) -> None:
    report = parse(encode(faults, lamps={"protect": "slow flash"}))
    assert report is not None
    assert set(report.codes) == set(faults)
    assert report.lamps == {**OFF, "protect": "slow flash"}


@given(st.binary(max_size=64))
def test_arbitrary_bytes_parse_to_report_or_none(data: bytes) -> None:
    report = parse(data)
    assert (report is None) == (len(data) < 6)


def test_failure_modes_have_descriptions() -> None:
    assert failure_mode(1) == "below normal, most severe"
    assert failure_mode(31) == "condition exists"
    assert failure_mode(25) == "reserved"
