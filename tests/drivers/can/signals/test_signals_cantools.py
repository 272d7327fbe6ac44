"""Values equal to those of cantools, for every message of every shared database that it loads, both ways."""

import logging
import math
import random
from pathlib import Path

import pytest

from drivers.can.database.load import load_databases
from drivers.can.signals.decoding import ELSEWHERE, compile_decoder
from drivers.can.signals.encoding import compose
from gateway.core.quality import BAD

SHARED = Path(__file__).parents[5] / "shared" / "can" / "dbc"
FILES = sorted(one for one in SHARED.glob("*/*.*") if one.suffix in {".dbc", ".kcd", ".sym", ".arxml"})
PAYLOADS = 20

pytestmark = pytest.mark.skipif(not FILES, reason="the shared databases are not there")


def cantools_messages(file):
    cantools = pytest.importorskip("cantools")
    logging.getLogger("cantools").setLevel(logging.ERROR)
    try:
        found = cantools.database.load_file(file, strict=False)
    except cantools.database.UnsupportedDatabaseFormatError:
        pytest.skip("cantools refuses the file")
    return {(one.name, one.frame_id): one for one in found.messages if not one.is_container}


def payload(message, dice):
    """Random, but with values of the multiplexers that some signal belongs to."""
    data = dice.randbytes(message.length)
    chosen = {}
    for signal in dice.sample(message.signals, len(message.signals)):
        if signal.selection:
            multiplexer = message.by_name[signal.selection.multiplexer]
            value = signal.selection.first * multiplexer.scale + multiplexer.offset
            chosen.setdefault(multiplexer.name, value)
    for name, value in chosen.items():  # one by one: some belong to a value of another
        data = compose(message, {name: value}, data, made_later=message.by_name)
    return data


def decoded_by_cantools(message, data):
    """None where cantools knows no such multiplexer value: it then refuses the whole frame."""
    from cantools.database import DecodeError

    try:
        return message.decode(data, decode_choices=False)
    except DecodeError:
        return None


def is_same(found, expected):
    return math.isclose(found, expected, rel_tol=1e-12, abs_tol=1e-9)


@pytest.mark.long
@pytest.mark.parametrize("file", FILES, ids=lambda one: one.name)
def test_values_and_frames_are_those_of_cantools(file):
    peers = cantools_messages(file)
    messages = load_databases([file]).messages
    dice, compared = random.Random(file.name), 0
    assert {(one.name, one.identifier & 0x1FFFFFFF) for one in messages} == set(peers)
    for message in messages:
        peer = peers[message.name, message.identifier & 0x1FFFFFFF]
        names = [signal.name for signal in message.signals]
        decode = compile_decoder(message, names)
        for _ in range(PAYLOADS):
            data = payload(message, dice)
            expected = decoded_by_cantools(peer, data)
            values, quality = decode(data)
            if expected is None:
                continue
            qualities = [quality] * len(names) if quality == 0 else quality
            there = {name for name, one in zip(names, qualities, strict=True) if one != ELSEWHERE}
            assert there == set(expected), message
            good = {}
            for name, value, one in zip(names, values, qualities, strict=True):
                if not one & BAD:
                    assert is_same(value, expected[name]), (message.name, name)
                    good[name] = value
                    compared += 1
            composed = compose(message, unlimited(message, good), data)
            assert composed == data, message
    assert compared or not any(one.end <= message.length for message in messages for one in message.signals)


def unlimited(message, values):
    """Those that a command may set: random payloads are often outside the range of the database."""
    allowed = {}
    for name, value in values.items():
        signal = message.by_name[name]
        low = -math.inf if signal.low is None else signal.low
        high = math.inf if signal.high is None else signal.high
        is_exact = not (signal.is_float and signal.offset)  # else small numbers are lost in the sum
        if is_exact and low <= value <= high:
            allowed[name] = value
    return allowed


@pytest.mark.parametrize("file", FILES, ids=lambda one: one.name)
def test_messages_are_described_as_by_cantools(file):
    peers = cantools_messages(file)
    for message in load_databases([file]).messages:
        peer = peers[message.name, message.identifier & 0x1FFFFFFF]
        assert message.cycle_ns == (peer.cycle_time or 0) * 1_000_000
        assert (message.length, message.is_j1939, message.is_fd) == (
            peer.length, peer.protocol == "j1939", bool(peer.is_fd),
        )  # fmt: skip
        described = {signal.name: signal for signal in peer.signals}
        assert message.by_name.keys() == described.keys()
        for signal in message.signals:
            other = described[signal.name]
            names = {raw: str(text) for raw, text in (other.choices or {}).items()}
            assert dict(signal.labels).keys() == names.keys()
            if "".join(names.values()).isascii():  # cantools reads UTF-8 as another encoding
                assert dict(signal.labels) == names
            assert (signal.scale, signal.offset, signal.spn) == (other.scale, other.offset, other.spn)
            assert (signal.selection is None) is (other.multiplexer_ids is None)


def test_a_database_that_cantools_refuses_works_without_its_faulty_messages():
    database = load_databases([SHARED / "opendbc" / "toyota_2017_ref_pt.dbc"])
    left_out = [one for one in database.problems if not one.is_warning]
    assert (len(database.messages), len(left_out)) == (111, 32)
    assert str(left_out[0]).startswith(
        "toyota_2017_ref_pt.dbc:387: found the identifier 0x40140639 of BDB1F01_14,"
    )
    assert left_out[0].about not in database.by_name
