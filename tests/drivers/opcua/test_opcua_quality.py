"""Conversion between qualities and status codes, and from a reading to a DataValue."""

import pytest

from drivers.opcua.quality import data_value, quality_to_status, status_to_quality
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, DataValue, Variant
from gateway.core import quality as q


@pytest.mark.parametrize(
    ("quality", "status"),
    [
        ("good", StatusCode.Good),
        ("good/substituted", StatusCode.GoodLocalOverride),
        ("uncertain/substituted", StatusCode.UncertainSubstituteValue),
        ("uncertain/comm-lost", StatusCode.UncertainNoCommunicationLastUsableValue),
        ("uncertain/stale", StatusCode.UncertainLastUsableValue),
        ("uncertain/out-of-range", StatusCode.UncertainEngineeringUnitsExceeded),
        ("uncertain", StatusCode.Uncertain),
        ("bad/not-yet-read", StatusCode.BadWaitingForInitialData),
        ("bad/comm-lost", StatusCode.BadNoCommunication),
        ("bad/device-failure", StatusCode.BadDeviceFailure),
        ("bad/config-fault", StatusCode.BadConfigurationError),
        ("bad/no-such-address", StatusCode.BadNotFound),
        ("bad/invalid", StatusCode.Bad),
    ],
)
def test_quality_and_status_round_trip(quality, status):
    assert quality_to_status(q.parse(quality)) == status
    assert q.describe(status_to_quality(status)) == quality


def test_every_quality_maps_to_status_of_same_severity():
    reasons = sum(q.REASON_NAMES)
    for level, severity in ((q.GOOD, 0), (q.UNCERTAIN, 1), (q.BAD, 2)):
        assert {quality_to_status(level | reason) >> 30 for reason in (*q.REASON_NAMES, reasons)} - {
            severity
        } == (
            {0} if level == q.UNCERTAIN else set()  # the value is good if only the clock is uncertain
        )


@pytest.mark.parametrize(
    ("status", "quality"),
    [
        (StatusCode.GoodClamped, "good"),  # any code: the two highest bits decide
        (0x40FF0000, "uncertain"),
        (0x80FF0000, "bad/invalid"),
        (0xC0000000, "bad/invalid"),  # reserved by the standard
        (StatusCode.Good | 0x480, "good"),  # the overflow bit does not affect the quality
        (StatusCode.BadTimeout, "bad/comm-lost"),
    ],
)
def test_third_party_status_codes_keep_their_severity(status, quality):
    assert q.describe(status_to_quality(status)) == quality


def test_a_bad_reading_has_no_value_and_an_uncertain_one_has():
    stale = data_value(BuiltInType.DOUBLE, 21.5, q.UNCERTAIN | q.STALE, 5, 7)
    assert stale == DataValue(
        Variant(BuiltInType.DOUBLE, 21.5),
        StatusCode.UncertainLastUsableValue,
        source_time_ns=5,
        server_time_ns=7,
    )
    lost = data_value(BuiltInType.DOUBLE, None, q.BAD | q.COMM_LOST, None, 7)
    assert lost == DataValue(None, StatusCode.BadNoCommunication, source_time_ns=None, server_time_ns=7)
    assert data_value(BuiltInType.DOUBLE, None, q.BAD | q.NOT_YET_READ, None, 0).server_time_ns is None


def test_source_time_is_omitted_if_clock_is_not_synchronised():
    doubtful = data_value(BuiltInType.BOOLEAN, True, q.UNCERTAIN | q.CLOCK_NOT_SYNCHRONISED, 5, 7)
    assert doubtful == DataValue(Variant(BuiltInType.BOOLEAN, True), 0, source_time_ns=None, server_time_ns=7)


@pytest.mark.parametrize("number", [1 << 63, -(1 << 63) - 1])
def test_number_outside_int64_is_out_of_range(number):
    assert data_value(BuiltInType.INT64, number, q.GOOD, None, 7) == DataValue(
        None, StatusCode.BadOutOfRange, server_time_ns=7
    )
    inside = number - 1 if number > 0 else number + 1
    assert data_value(BuiltInType.INT64, inside, q.GOOD, None, 7).value == Variant(BuiltInType.INT64, inside)
