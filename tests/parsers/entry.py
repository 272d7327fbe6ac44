"""The building blocks of a fuzz target. This module does not need atheris.

A target is a module in `targets/` with `COVERS`, the packages and modules that it fuzzes, and `ENTRIES`. The
first byte of an input selects the entry. Append new entries, so that a stored corpus stays useful.
"""

from __future__ import annotations

import contextlib
import importlib
import logging
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

SEPARATOR = b"\xfe~\xfe"
CHUNKS_MAX = 64
STEP_NS = 10_000_000
EXTREMES = (-1, 1 << 31, 1 << 32, (1 << 63) - 1, (1 << 64) - 1)


class Entry(NamedTuple):
    """An entry point of a parser: a function, valid inputs for it, and the errors that it documents."""

    parse: Callable[[bytes], object]
    seeds: Sequence[bytes]
    errors: tuple[type[Exception], ...] = ()


def target_names() -> list[str]:
    """Return the names of all targets."""
    return sorted(path.stem for path in Path(__file__).with_name("targets").glob("[a-z]*.py"))


def load(name: str) -> Any:
    """Import a target."""
    return importlib.import_module(f"tests.parsers.targets.{name}")


def seeds_of(entries: Sequence[Entry]) -> Iterator[bytes]:
    """Yield every seed, prefixed with the number of its entry."""
    for number, entry in enumerate(entries):
        for seed in entry.seeds:
            yield bytes([number]) + seed


def feed(entries: Sequence[Entry], data: bytes) -> None:
    """Run one input. Any exception that escapes is a finding."""
    if data:
        entry = entries[data[0] % len(entries)]
        with contextlib.suppress(*entry.errors):
            entry.parse(data[1:])


def split_chunks(data: bytes) -> list[bytes]:
    """Split an input into reads or frames. The fuzzer moves the boundaries by moving `SEPARATOR`."""
    return [chunk for chunk in data.split(SEPARATOR, CHUNKS_MAX) if chunk]


def join_chunks(parts: Iterable[bytes]) -> bytes:
    """Build the input that `split_chunks` splits into `parts`."""
    return SEPARATOR.join(parts)


def edit_scalars(message: bytes, edits: bytes) -> bytes:
    """Change scalars of a MessagePack array. Each pair of bytes selects a scalar and its new value.

    Unlike most changes to the bytes of a message, this gives one that can be decoded.
    """
    root = msgspec.msgpack.decode(message)
    positions = list(_scalars(root))
    for selector, choice in zip(edits[::2], edits[1::2], strict=False) if positions else ():
        array, index = positions[selector % len(positions)]
        match array[index]:
            case bool():
                array[index] = bool(choice & 1)
            case int():
                array[index] = EXTREMES[choice % len(EXTREMES)] if choice & 0x80 else choice % 32
            case bytes() | str():
                array[index] = array[index][:choice]
    return msgspec.msgpack.encode(root)


def _scalars(array: list[Any]) -> Iterator[tuple[list[Any], int]]:
    for index, item in enumerate(array):
        yield from _scalars(item) if isinstance(item, list) else [(array, index)]


def text(data: bytes) -> str:
    """Decode an input for a parser of text."""
    return data.decode(errors="replace")


class _Errors(logging.Handler):
    def __init__(self) -> None:
        super().__init__()
        self.errors: list[BaseException] = []

    def emit(self, record: logging.LogRecord) -> None:
        if record.exc_info and record.exc_info[1]:
            self.errors.append(record.exc_info[1])


@contextlib.contextmanager
def raising_logged_errors() -> Iterator[None]:
    """Raise the first exception that a catch-all handler logged, so that it becomes a finding."""
    handler, logger = _Errors(), logging.getLogger("gateway")
    logger.addHandler(handler)
    try:
        yield
    finally:
        logger.removeHandler(handler)
    if handler.errors:
        raise handler.errors[0]


def drive(session: Any, reads: Iterable[bytes]) -> list[Any]:
    """Pass reads to a session, let its next timeout expire, and disconnect it. Return its events."""
    events, now_ns = [], 0
    session.to_send(now_ns)
    for data in reads:
        now_ns += STEP_NS
        events += session.receive(data, now_ns)
        session.to_send(now_ns)
    if (deadline_ns := session.deadline_ns()) is not None:
        now_ns = max(now_ns, deadline_ns)
        events += session.on_deadline(now_ns)
        session.to_send(now_ns)
    return events + session.lost(now_ns)
