"""Compare decoding and encoding with cantools for every message of every shared database that it can load."""

import logging
import math
import random

import pytest

from drivers.can.database.load import load_databases
from drivers.can.signals.decoding import NOT_SELECTED, compile_decoder
from drivers.can.signals.encoding import compose
from gateway.core.quality import BAD
from tests.support.outside_data import SHARED
from tests.support.seeds import sample

DATABASES = SHARED / "can" / "dbc"
FILES = sorted(path for path in DATABASES.glob("*/*.*") if path.suffix in {".dbc", ".kcd", ".sym", ".arxml"})
PAYLOADS = 20

pytestmark = [
    pytest.mark.integration,
    pytest.mark.outside_data(DATABASES),
]


def cantools_messages(file):
    cantools = pytest.importorskip("cantools")
    logging.getLogger("cantools").setLevel(logging.ERROR)
    try:
        database = cantools.database.load_file(file, strict=False)
    except cantools.database.UnsupportedDatabaseFormatError:
        pytest.skip("cantools refuses the file")
    return {
        (message.name, message.frame_id): message for message in database.messages if not message.is_container
    }


def payload(message, dice):
    """Return a random payload whose multiplexer values select at least one signal."""
    data = dice.randbytes(message.length)
    chosen = {}
    for signal in dice.sample(message.signals, len(message.signals)):
        if signal.selection:
            multiplexer = message.by_name[signal.selection.multiplexer]
            value = signal.selection.first * multiplexer.scale + multiplexer.offset
            chosen.setdefault(multiplexer.name, value)
    for name, value in chosen.items():  # one at a time, because multiplexers can be nested
        data = compose(message, {name: value}, data, made_later=message.by_name)
    return data


def decoded_by_cantools(message, data):
    """Decode with cantools. Return None if it rejects the frame because of an unknown multiplexer value."""
    from cantools.database import DecodeError

    try:
        return message.decode(data, decode_choices=False)
    except DecodeError:
        return None


def is_same(actual, expected):
    return math.isclose(actual, expected, rel_tol=1e-12, abs_tol=1e-9)


@pytest.mark.parametrize("file", sample(FILES, every=8), ids=lambda path: path.name)
def test_values_and_frames_match_cantools(file):
    peers = cantools_messages(file)
    messages = load_databases([file]).messages
    dice, compared = random.Random(file.name), 0
    assert {(message.name, message.identifier & 0x1FFFFFFF) for message in messages} == set(peers)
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
            present = {name for name, code in zip(names, qualities, strict=True) if code != NOT_SELECTED}
            assert present == set(expected), message
            good = {}
            for name, value, code in zip(names, values, qualities, strict=True):
                if not code & BAD:
                    assert is_same(value, expected[name]), (message.name, name)
                    good[name] = value
                    compared += 1
            composed = compose(message, writable_values(message, good), data)
            assert composed == data, message
    assert compared or not any(
        signal.end <= message.length for message in messages for signal in message.signals
    )


def writable_values(message, values):
    """Return the values that a command may set. Random payloads are often outside the database's range."""
    allowed = {}
    for name, value in values.items():
        signal = message.by_name[name]
        low = -math.inf if signal.low is None else signal.low
        high = math.inf if signal.high is None else signal.high
        is_exact = not (signal.is_float and signal.offset)  # the offset would round small floats away
        if is_exact and low <= value <= high:
            allowed[name] = value
    return allowed


@pytest.mark.parametrize("file", sample(FILES, every=3), ids=lambda path: path.name)
def test_message_definitions_match_cantools(file):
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
            if "".join(names.values()).isascii():  # cantools decodes UTF-8 with a different encoding
                assert dict(signal.labels) == names
            assert (signal.scale, signal.offset, signal.spn) == (other.scale, other.offset, other.spn)
            assert (signal.selection is None) is (other.multiplexer_ids is None)


def test_database_rejected_by_cantools_loads_without_invalid_messages():
    database = load_databases([DATABASES / "opendbc" / "toyota_2017_ref_pt.dbc"])
    left_out = [problem for problem in database.problems if not problem.is_warning]
    assert (len(database.messages), len(left_out)) == (111, 32)
    assert str(left_out[0]).startswith(
        "toyota_2017_ref_pt.dbc:387: found the identifier 0x40140639 of BDB1F01_14,"
    )
    assert left_out[0].about not in database.by_name
