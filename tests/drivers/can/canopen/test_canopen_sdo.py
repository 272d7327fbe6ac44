"""Tests for the SDO client and server, against the frames in the standard and against each other."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.can.wire.canopen.abort_codes import AbortCode, describe_abort
from drivers.can.wire.canopen.data_types import BY_CODE, DATA_TYPES
from drivers.can.wire.canopen.sdo_client import SdoClient, SdoResult
from drivers.can.wire.canopen.sdo_server import SdoAbortError, SdoServer
from gateway.core.errors import LocalProtocolError

SECOND = 10**9


def frame(text: str) -> bytes:
    return bytes.fromhex(text)


def client() -> SdoClient:
    return SdoClient(timeout_ns=SECOND)


def sent(sdo: SdoClient) -> list[str]:
    return [data.hex(" ") for data in sdo.to_send()]


class Objects:
    """Object dictionary of a simulated node."""

    def __init__(self, values: dict[tuple[int, int], bytes]) -> None:
        self.values = values
        self.server = SdoServer(self._read, self._write)

    def _read(self, index: int, subindex: int) -> bytes:
        if (index, subindex) not in self.values:
            raise SdoAbortError(AbortCode.NO_OBJECT)
        return self.values[index, subindex]

    def _write(self, index: int, subindex: int, value: bytes) -> None:
        self.values[index, subindex] = value


def finish(sdo: SdoClient, objects: Objects) -> SdoResult:
    """Relay frames between client and server until the transfer ends."""
    while True:
        for data in sdo.to_send():
            response = objects.server.receive(data)
            assert response is not None
            result = sdo.receive(response, 0)
            if result is not None:
                return result


# Frames as specified in CiA 301 §7.2.4.3


def test_short_value_is_read_with_one_response() -> None:
    sdo = client()
    sdo.read(0x6041, 0, 0)
    assert sent(sdo) == ["40 41 60 00 00 00 00 00"]
    result = sdo.receive(frame("4b 41 60 00 37 02 00 00"), 1)
    assert result == SdoResult(index=0x6041, subindex=0, data=b"\x37\x02")
    assert not sdo.is_busy
    assert sdo.deadline_ns() is None


def test_response_without_size_has_four_bytes() -> None:
    sdo = client()
    sdo.read(0x1000, 0, 0)
    result = sdo.receive(frame("42 00 10 00 92 01 02 00"), 1)
    assert result is not None
    assert result.data == frame("92 01 02 00")


def test_a_text_comes_in_segments_with_an_alternating_toggle() -> None:
    sdo = client()
    sdo.read(0x1008, 0, 0)
    sdo.to_send()
    assert sdo.receive(frame("41 08 10 00 0a 00 00 00"), 1) is None
    assert sent(sdo) == ["60 00 00 00 00 00 00 00"]
    assert sdo.receive(frame("00") + b"Pump dr", 2) is None
    assert sent(sdo) == ["70 00 00 00 00 00 00 00"]
    result = sdo.receive(frame("19") + b"ive\0\0\0\0", 3)
    assert result is not None
    assert result.data == b"Pump drive"


def test_a_long_value_is_written_in_segments() -> None:
    sdo = client()
    sdo.write(0x2000, 1, b"setpoint", 0)
    assert sent(sdo) == ["21 00 20 01 08 00 00 00"]
    assert sdo.receive(frame("60 00 20 01 00 00 00 00"), 1) is None
    assert sent(sdo) == ["00 73 65 74 70 6f 69 6e"]
    assert sdo.receive(frame("20 00 00 00 00 00 00 00"), 2) is None
    assert sent(sdo) == ["1d 74 00 00 00 00 00 00"]
    assert sdo.receive(frame("30 00 00 00 00 00 00 00"), 3) == SdoResult(index=0x2000, subindex=1)


def test_abort_from_node_reports_the_reason() -> None:
    sdo = client()
    sdo.write(0x6041, 0, b"\x01\x00", 0)
    assert sent(sdo) == ["2b 41 60 00 01 00 00 00"]
    result = sdo.receive(frame("80 41 60 00 02 00 01 06"), 1)
    assert result is not None
    assert result.is_refused
    assert result.reason == "the object is read-only (0x06010002)"


# Error handling


def test_timeout_ends_transfer_and_sends_abort() -> None:
    sdo = client()
    sdo.read(0x6041, 0, 0)
    sdo.to_send()
    assert sdo.deadline_ns() == SECOND
    assert sdo.on_deadline(SECOND - 1) is None
    result = sdo.on_deadline(SECOND)
    assert result is not None
    assert result.is_silent
    assert not result.is_refused
    assert sent(sdo) == ["80 41 60 00 00 00 04 05"]


def test_late_response_is_not_matched_to_another_object() -> None:
    sdo = client()
    sdo.read(0x6041, 0, 0)
    sdo.on_deadline(SECOND)
    sdo.read(0x6064, 0, SECOND)
    assert sdo.receive(frame("4b 41 60 00 37 02 00 00"), SECOND) is None
    assert sdo.receive(frame("80 41 60 00 00 00 02 06"), SECOND) is None
    result = sdo.receive(frame("43 64 60 00 01 00 00 00"), SECOND)
    assert result is not None
    assert result.data == frame("01 00 00 00")


def test_duplicate_frame_is_ignored() -> None:
    sdo = client()
    sdo.read(0x1008, 0, 0)
    for data in ("41 08 10 00 0a 00 00 00", "00 50 75 6d 70 20 64 72"):
        assert sdo.receive(frame(data), 1) is None
        assert sdo.receive(frame(data), 1) is None
    result = sdo.receive(frame("19 69 76 65 00 00 00 00"), 2)
    assert result is not None
    assert result.data == b"Pump drive"


@pytest.mark.parametrize(
    ("answers", "code"),
    [
        (["60 08 10 00 00 00 00 00"], AbortCode.COMMAND),
        (["41 08 10 00 01 00 01 00"], AbortCode.MEMORY),  # 65,537 bytes
        (["41 08 10 00 0a 00 00 00", "10 50 75 6d 70 20 64 72"], AbortCode.TOGGLE),
        (["41 08 10 00 0a 00 00 00", "0d 50 00 00 00 00 00 00"], AbortCode.LENGTH),  # ends too early
        (["41 08 10 00 0a 00 00 00", "00 50 75"], AbortCode.LENGTH),
        (["43 08 10 00 50"], AbortCode.LENGTH),
        (["41 08 10 00 0a 00 00 00", "20 00 00 00 00 00 00 00"], AbortCode.COMMAND),
    ],
)
def test_invalid_response_aborts_the_transfer(answers: list[str], code: AbortCode) -> None:
    sdo = client()
    sdo.read(0x1008, 0, 0)
    results = [sdo.receive(frame(response), 1) for response in answers]
    assert results[:-1] == [None] * (len(answers) - 1)
    assert results[-1] == SdoResult(index=0x1008, subindex=0, abort=code)
    assert sdo.to_send()[-1] == frame("80 08 10 00") + code.to_bytes(4, "little")
    sdo.read(0x1008, 0, 2)  # the next transfer can start


def test_one_transfer_at_a_time() -> None:
    sdo = client()
    sdo.read(0x1008, 0, 0)
    with pytest.raises(LocalProtocolError):
        sdo.write(0x1008, 0, b"", 0)


# Client and server


@given(st.binary(max_size=70))
def test_written_value_is_read_back(value: bytes) -> None:
    objects, sdo = Objects({}), client()
    sdo.write(0x2000, 3, value, 0)
    assert finish(sdo, objects) == SdoResult(index=0x2000, subindex=3)
    assert objects.values == {(0x2000, 3): value}
    sdo.read(0x2000, 3, 0)
    assert finish(sdo, objects).data == value


def test_server_aborts_on_unknown_object_or_command() -> None:
    objects, sdo = Objects({}), client()
    sdo.read(0x2000, 3, 0)
    assert finish(sdo, objects).abort == AbortCode.NO_OBJECT
    assert objects.server.receive(frame("a0 00 20 03 7f 00 00 00")) == frame("80 00 20 03 01 00 04 05")


@given(st.lists(st.binary(max_size=9), max_size=30))
def test_arbitrary_frames_do_not_raise(frames: list[bytes]) -> None:
    objects, sdo = Objects({(0x1008, 0): b"Pump drive"}), client()
    for data in frames:
        if not sdo.is_busy:
            sdo.read(0x1008, 0, 0)
        sdo.receive(data, 0)
        objects.server.receive(data)
        sdo.to_send()


# Data types


@pytest.mark.parametrize(
    ("name", "value", "data"),
    [
        ("bool", True, "01"),
        ("int8", -2, "fe"),
        ("int16", -2, "fe ff"),
        ("int24", -2, "fe ff ff"),
        ("uint16", 0x1234, "34 12"),
        ("uint40", 0x12_3456_789A, "9a 78 56 34 12"),
        ("int64", -(2**63), "00 00 00 00 00 00 00 80"),
        ("float32", 1.5, "00 00 c0 3f"),
        ("float64", -0.1, "9a 99 99 99 99 99 b9 bf"),
        ("string", "Pump", "50 75 6d 70"),
        ("unicode", "µA", "b5 00 41 00"),
        ("bytes", b"\x00\x01", "00 01"),
    ],
)
def test_values_are_encoded_and_decoded(name: str, value: object, data: str) -> None:
    kind = DATA_TYPES[name]
    assert kind.encode(value) == frame(data)
    assert kind.decode(frame(data)) == value
    assert BY_CODE[kind.code] is kind


@pytest.mark.parametrize(
    ("name", "value"),
    [("uint8", 256), ("uint8", -1), ("int8", 128), ("uint16", 1.5), ("uint8", "7"), ("string", 7),
     ("uint8", float("nan")), ("float32", 1e300), ("string", "漢"), ("int16", None)],
)  # fmt: skip
def test_value_that_does_not_fit_its_type_is_rejected(name: str, value: object) -> None:
    with pytest.raises(ValueError, match=r"found .*, expected"):
        DATA_TYPES[name].encode(value)


def test_too_few_bytes_are_rejected() -> None:
    with pytest.raises(ValueError, match="1 bytes for a uint16"):
        DATA_TYPES["uint16"].decode(b"\x01")
    assert DATA_TYPES["uint16"].decode(b"\x01\x02\x00\x00") == 0x0201  # devices pad to four bytes


@pytest.mark.parametrize("data", [b"D\xfcse", "Düse".encode(), b"D\xfcse\0\0\xff"])
def test_strings_are_decoded_from_device_encodings(data: bytes) -> None:
    assert DATA_TYPES["string"].decode(data) == "Düse"


@pytest.mark.interop
def test_abort_codes_and_types_match_the_canopen_package() -> None:
    datatypes = pytest.importorskip("canopen.objectdictionary.datatypes")
    exceptions = pytest.importorskip("canopen.sdo.exceptions")
    names = {"bool": "BOOLEAN", "string": "VISIBLE_STRING", "unicode": "UNICODE_STRING"}
    names |= {"bytes": "OCTET_STRING", "float32": "REAL32", "float64": "REAL64", "domain": "DOMAIN"}
    for name, kind in DATA_TYPES.items():
        other = names.get(name) or name.upper().replace("UINT", "UNSIGNED")
        other = other.replace("INT", "INTEGER") if other.startswith("INT") else other
        assert getattr(datatypes, other) == kind.code
    for code in exceptions.SdoAbortedError.CODES:
        assert not describe_abort(code).startswith("aborted"), hex(code)
