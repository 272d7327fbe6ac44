"""SMP messages framed as text lines and mixed with a board's console output."""

from hypothesis import given
from hypothesis import strategies as st

from firmware_bridge.wire.serial_lines import LINE_BYTES, LINE_BYTES_MAX, LineReader, write_lines
from tests.support.declared_limits import reaches

ECHO = bytes.fromhex("0a00000600000100a1616462686f")  # version 2, write, "d": "ho"


def test_a_short_message_is_one_line():
    """The line holds the length (16, including the CRC), the message and its CRC (polynomial 0x1021, initial
    value 0).
    """
    (line,) = write_lines(ECHO)
    assert line.startswith(b"\x06\x09ABAK")
    assert LineReader().receive(line) == [ECHO]


def test_long_message_is_split_into_lines_within_the_size_limit():
    message = bytes(range(256)) * 3
    lines = write_lines(message)
    assert [line[:2].hex() for line in lines] == ["0609", *["0414"] * (len(lines) - 1)]
    assert max(map(len, lines)) <= LINE_BYTES
    reader = LineReader()
    assert [parsed for line in lines for parsed in reader.receive(line)] == [message]


@given(st.binary(max_size=600), st.binary(max_size=300), st.integers(1, 50))
def test_messages_are_parsed_from_chunks_mixed_with_noise(message, noise, size):
    console = noise.replace(b"\x06\x09", b"").replace(b"\x04\x14", b"") + b"\n"
    stream = console + b"".join(write_lines(message)) + console + b"".join(write_lines(message))
    reader = LineReader()
    messages = [
        parsed for at in range(0, len(stream), size) for parsed in reader.receive(stream[at : at + size])
    ]
    assert messages == [message, message]


def test_console_output_inside_a_line_corrupts_only_that_message():
    first, second = write_lines(bytes(150))
    reader = LineReader()
    assert reader.receive(first + b"[00:01] <inf> motor: on\n" + second) == [bytes(150)]
    assert reader.receive(first[:40] + b"<err> hot\r\n" + second) == []
    assert reader.corrupt == 1
    assert reader.receive(b"uart:~$ " + write_lines(ECHO)[0]) == [ECHO]


def test_message_after_an_incomplete_one_is_parsed():
    first, second = write_lines(bytes(150))
    reader = LineReader()
    assert reader.receive(first) == []
    assert reader.receive(write_lines(ECHO)[0]) == [ECHO]
    assert reader.corrupt == 1
    assert reader.receive(second) == []


def test_wrong_checksum_or_length_is_discarded():
    reader = LineReader()
    assert reader.receive(write_lines(ECHO)[0].replace(b"ABAK", b"ABAL")) == []
    assert reader.receive(b"\x06\x09//8A\n") == []
    assert reader.receive(b"\x06\x09AAEA\n") == []
    assert reader.corrupt == 3


@reaches("firmware_bridge.wire.serial_lines.LINE_BYTES_MAX")
def test_unterminated_line_does_not_grow_the_buffer():
    reader = LineReader()
    for _ in range(100):
        reader.receive(bytes(1000))
    assert len(reader._line) <= LINE_BYTES_MAX
    assert reader.receive(b"\n" + write_lines(ECHO)[0]) == [ECHO]
