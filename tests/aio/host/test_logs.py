"""Log output: human-readable lines for terminals and files, structured entries for journald."""

from __future__ import annotations

import contextlib
import io
import json
import logging
import os
import re
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import TextIO

import pytest

from gateway.aio.host.journald import JournalHandler
from gateway.aio.host.logs import TerminalLines, log_levels, set_up_logs
from tests.aio.host.fake_journald import Journald
from tests.support.timeouts import scaled_timeout


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.fixture
def root() -> Iterator[logging.Logger]:
    """The root logger, restored after the test."""
    logger = logging.getLogger()
    before = (logger.handlers[:], logger.level)
    yield logger
    for handler in logger.handlers:
        if handler not in before[0]:
            handler.close()
    logger.handlers[:], level = before
    logger.setLevel(level)


def line(stream: io.StringIO, root: logging.Logger) -> str:
    set_up_logs(stream=stream)
    root.warning("link is down", extra={"link": "plc 1", "wait_s": 2})
    root.handlers[0].flush()
    return stream.getvalue()


@pytest.fixture
def journald(tmp_path: Path) -> Iterator[Journald]:
    """A fake journald in place of the system's."""
    fake = Journald(tmp_path / "journald")
    yield fake
    fake.socket.close()


@pytest.fixture
def collected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[TextIO]:
    """Standard error as systemd sets it up: $JOURNAL_STREAM identifies the file."""
    with (tmp_path / "stderr").open("w+") as stream:
        stat = os.fstat(stream.fileno())
        monkeypatch.setenv("JOURNAL_STREAM", f"{stat.st_dev}:{stat.st_ino}")
        yield stream


def test_journald_gets_a_message_and_structured_fields(
    root: logging.Logger, journald: Journald, collected: TextIO
) -> None:
    set_up_logs(stream=collected, journald=journald.path)
    root.warning("link is down", extra={"link": "plc 1", "wait_s": 2, "unit": 7})
    assert journald.entry() == {
        "MESSAGE": 'link is down  link="plc 1" wait_s=2 unit=7',
        "PRIORITY": "4",
        "SYSLOG_IDENTIFIER": "edge-gateway",
        "GATEWAY_LOGGER": "root",
        "GATEWAY_LINK": "plc 1",
        "GATEWAY_WAIT_S": "2",
        "GATEWAY_UNIT": "7",
    }


def test_exception_is_one_multi_line_entry(
    root: logging.Logger, journald: Journald, collected: TextIO
) -> None:
    set_up_logs(stream=collected, journald=journald.path)
    try:
        raise ValueError("first\nsecond")
    except ValueError:
        root.exception("it broke", extra={"text": "a\nb"})
    entry = journald.entry()
    assert entry["MESSAGE"].startswith('it broke  text="a\\nb"\nTraceback (most recent call last):\n')
    assert entry["MESSAGE"].endswith("ValueError: first\nsecond")
    assert (entry["PRIORITY"], entry["GATEWAY_TEXT"]) == ("3", "a\nb")


def test_blocked_journald_does_not_block_and_drops_are_reported(
    root: logging.Logger, journald: Journald, collected: TextIO
) -> None:
    set_up_logs(stream=collected, journald=journald.path)
    handler = root.handlers[0]
    assert isinstance(handler, JournalHandler)
    for number in range(5000):
        root.info("line", extra={"number": number})
    missing = handler.dropped
    assert missing > 0
    received = 0
    with contextlib.suppress(BlockingIOError):
        while True:
            assert journald.entry()["GATEWAY_NUMBER"] == str(received)
            received += 1
    assert received + missing == 5000
    root.info("line", extra={"number": 5000})
    assert journald.entry()["MESSAGE"] == f"{missing} log lines were dropped: journald did not accept them"
    assert journald.entry()["GATEWAY_NUMBER"] == "5000"
    assert handler.dropped == 0
    (level,) = log_levels()
    assert (level.depth, level.lost) == (0, missing)


def test_missing_journald_socket_falls_back_to_json_with_priority(
    root: logging.Logger, collected: TextIO, tmp_path: Path
) -> None:
    set_up_logs(stream=collected, journald=str(tmp_path / "nowhere"))
    root.warning("link is down", extra={"link": "plc 1", "wait_s": 2})
    root.handlers[0].flush()
    collected.seek(0)
    text = collected.read()
    assert text.startswith("<4>")
    expected = {"level": "warning", "logger": "root", "message": "link is down", "link": "plc 1", "wait_s": 2}
    assert json.loads(text[3:]) == expected


def test_file_gets_readable_lines_despite_inherited_journal_stream(
    root: logging.Logger, collected: TextIO, tmp_path: Path
) -> None:
    with (tmp_path / "log").open("w+") as stream:
        set_up_logs(stream=stream)
        root.warning("link is down", extra={"link": "plc 1"})
        root.handlers[0].flush()
        stream.seek(0)
        assert stream.read().endswith(' WARNING link is down  link="plc 1"\n')


def test_terminal_gets_readable_lines_despite_inherited_journal_stream(
    root: logging.Logger, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("JOURNAL_STREAM", "8:1")
    monkeypatch.setenv("NO_COLOR", "1")
    text = line(Terminal(), root)
    assert text.endswith(' WARNING link is down  link="plc 1" wait_s=2\n')


class Stuck(io.StringIO):
    """A terminal that has been paused with Ctrl-S."""

    def __init__(self) -> None:
        super().__init__()
        self.resumed = threading.Event()

    def write(self, text: str) -> int:
        self.resumed.wait(scaled_timeout(10))
        return super().write(text)


def test_blocked_stream_does_not_block_and_drops_are_reported(
    root: logging.Logger, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gateway.aio.host.log_writer.QUEUED_BYTES_MAX", 300)
    monkeypatch.setattr("gateway.aio.host.log_writer.DRAIN_S", 0.01)
    stream = Stuck()
    set_up_logs(stream=stream)
    for number in range(20):
        root.warning("line", extra={"number": number})
    (level,) = log_levels()
    assert 0 < level.depth <= level.limit == 300
    assert 0 < level.lost < 20
    root.handlers[0].flush()  # times out
    monkeypatch.setattr("gateway.aio.host.log_writer.DRAIN_S", 10)
    stream.resumed.set()
    root.handlers[0].flush()
    root.warning("last")
    root.handlers[0].flush()
    text = stream.getvalue()
    written = len(re.findall("WARNING line", text))
    assert written == 20 - level.lost
    reported = re.findall(r"log lines were dropped: standard error was blocked  lines=(\d+)", text)
    assert sum(map(int, reported)) == level.lost, "at once, or in two parts where the thread began late"
    assert "WARNING last\n" in text


def test_line_written_to_a_broken_pipe_is_counted_as_lost(root: logging.Logger) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    with os.fdopen(writer, "w") as stream:
        set_up_logs(stream=stream)
        root.warning("nobody hears this")
        root.handlers[0].flush()
    (level,) = log_levels()
    assert (level.depth, level.lost) == (0, 1)


def test_control_characters_from_devices_are_escaped() -> None:
    record = logging.makeLogRecord({"msg": "identified", "levelname": "INFO", "device": "EM-3\x1b[31m\x9b2J"})
    line = TerminalLines(has_colour=False).format(record)
    assert line.isprintable()
    assert r'device="EM-3\u001b[31m\u009b2J"' in line


def test_logging_resumes_after_journald_has_restarted(root, journald, collected):
    set_up_logs(stream=collected, journald=journald.path)
    journald.socket.close()
    Path(journald.path).unlink()
    root.info("lost")
    restarted = Journald(Path(journald.path))
    with restarted.socket:
        root.info("first")
        assert restarted.entry()["MESSAGE"].startswith("1 log line")
        assert restarted.entry()["MESSAGE"] == "first"
