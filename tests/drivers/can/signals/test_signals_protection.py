"""Counters and checksums. The frames were made by another implementation, the package autosar-e2e."""

import pytest

from drivers.can.database.model import Message, Signal
from drivers.can.signals.keys import MessageKeys
from drivers.can.signals.protection import Protection, crc8

CHECKSUM = Signal(name="Crc", start=0, length=8)
COUNTER = Signal(name="Counter", start=8, length=4)
MESSAGE = Message(name="Brake", identifier=0x100, length=8, signals=(CHECKSUM, COUNTER))
DATA_IDS = list(range(0x10, 0x20))
FRAMES = [
    ({"profile": "e2e-1", "data_id": 0x123}, "0e33eb3c9250b797"),
    ({"profile": "e2e-1", "data_id": 0x123}, "4d94528b69636321"),
    ({"profile": "e2e-1", "data_id": 0x123}, "cc00000000000000"),
    ({"profile": "e2e-1", "data_id": 0x123, "data_id_mode": "alternating"}, "9163b55ef55b7bea"),
    ({"profile": "e2e-1", "data_id": 0x123, "data_id_mode": "alternating"}, "18849a9a9e925b79"),
    ({"profile": "e2e-1", "data_id": 0x123, "data_id_mode": "low"}, "9a332fa0fdb8b294"),
    ({"profile": "e2e-1", "data_id": 0x123, "data_id_mode": "nibble"}, "0b135e039f52a8e8"),
    ({"profile": "e2e-2", "data_id": DATA_IDS}, "61006542ec38008d"),
    ({"profile": "e2e-2", "data_id": DATA_IDS}, "7217fd3b27241631"),
]


def protection(**keys):
    model = MessageKeys.model_validate({"counter": "Counter", "checksum": "Crc", **keys})
    assert not list(model.problems())
    return Protection(MESSAGE, model, COUNTER, CHECKSUM)


def test_the_check_value_of_sae_j1850():
    assert crc8(b"123456789") == 0x4B


@pytest.mark.parametrize(("keys", "frame"), FRAMES)
def test_frames_of_a_peer_are_right_and_spoilt_ones_are_not(keys, frame):
    data = bytes.fromhex(frame)
    assert protection(**keys).fault_of(data) == ""
    for bit in range(64):
        spoilt = (int.from_bytes(data, "big") ^ 1 << bit).to_bytes(8, "big")
        assert protection(**keys).fault_of(spoilt) == "checksum"


@pytest.mark.parametrize(("keys", "frame"), FRAMES)
def test_a_frame_that_is_sent_has_the_next_counter_and_is_right(keys, frame):
    sender, receiver = protection(**keys), protection(**keys)
    data, counters = bytes.fromhex(frame), []
    for _ in range(40):
        data = sender.seal(data)
        assert receiver.fault_of(data) == ""
        counters.append(data[1] & 15)
    highest = 14 if keys["profile"] == "e2e-1" else 15
    first = counters[0]
    assert counters == [(first + turn) % (highest + 1) for turn in range(40)]


def test_a_repeated_or_skipped_counter_is_wrong_and_the_next_is_right():
    sender, receiver = protection(), protection()
    frames = [sender.seal(bytes(8)) for _ in range(6)]
    found = [receiver.fault_of(frames[index]) for index in (0, 0, 1, 4, 5)]
    assert found == ["", "counter", "", "counter", ""]


def test_a_frame_without_its_checksum_is_wrong():
    assert protection().fault_of(b"\x01") == "length"


@pytest.mark.parametrize(
    ("keys", "said"),
    [
        ({"data_id": 5}, "data_id without checksum"),
        ({"checksum": "Crc", "profile": "e2e-1"}, "e2e-1 without counter and data_id"),
        ({"checksum": "Crc", "counter": "C", "profile": "e2e-2", "data_id": 5}, "one number"),
        ({"checksum": "Crc", "data_id_mode": "low"}, "data_id_mode with sae-j1850"),
    ],
)
def test_keys_that_do_not_fit_together(keys, said):
    assert [one.found for one in MessageKeys.model_validate(keys).problems()] == [said]
