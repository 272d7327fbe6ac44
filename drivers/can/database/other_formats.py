"""Parses KCD, SYM and ARXML files with cantools, which is imported only when they are used.

cantools rejects a whole file for one invalid message. In that case the messages are parsed one at a time.

SYM format 5 is converted to format 6, the only one that cantools reads. Line numbers are preserved.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

import cantools.database

from drivers.can.database.arxml import load_arxml
from drivers.can.database.checks import validate_message
from drivers.can.database.model import Database, DatabaseProblem, Message, Selection, Signal
from drivers.can.database.text import Lines
from drivers.can.wire.frame import EXTENDED
from gateway.config.parsing.scalars import clip
from gateway.core.errors import ConfigError

_MESSAGES: Final = {  # patterns that match the text of one message
    "kcd": re.compile(r"<Message\b[^>]*/>|<Message\b.*?</Message>", re.DOTALL),
    "sym": re.compile(r"^\[[^\]\n]+\][^\[{]*", re.MULTILINE),
}
_NAMES: Final = {
    "kcd": re.compile(r"""\bname\s*=\s*["']([^"']*)"""),
    "sym": re.compile(r"\[([^\]\n]+)\]"),
    "arxml": re.compile(r"<SHORT-NAME>([^<]*)</SHORT-NAME>"),
}
_LINE: Final = re.compile(r"\bline (\d+)")
# the offending value at the end of an ARXML error
_OFFENDING_VALUE: Final = re.compile(r"'([^']+)'\.?$|: (/\S+)$")

logging.getLogger("cantools").setLevel(logging.ERROR)  # we report duplicate messages ourselves

_VERSION_5: Final = re.compile(r"^[ \t]*FormatVersion[ \t]*=[ \t]*5\b[^\n]*", re.MULTILINE)
_REWRITES: Final = tuple(
    (re.compile(pattern, re.MULTILINE), replacement)
    for pattern, replacement in (
        (r"^[ \t]*enum[ \t]+", "Enum="),
        (r"^[ \t]*DLC[ \t]*=", "Len="),
        (r"^[ \t]*Picture[ \t]*=[^\n]*", ""),  # how PCAN-Explorer displays a message
        # cantools rejects comments on these lines, and hexadecimal numbers that start with a letter.
        (r"^((?:Len|Type|CycleTime|Timeout|MinInterval)[ \t]*=[^/\n]*)//[^\n]*", r"\1"),
        (r"^([ \t]*ID[ \t]*=[ \t]*)(?=[A-F])", r"\g<1>0"),
        (r"^([ \t]*Mux[ \t]*=[^\n]*?\d+,\d+[ \t]+)(?=[A-F][0-9A-F]*h)", r"\g<1>0"),
        # cantools also rejects string default values and some display flags.
        (r'^([ \t]*Var[ \t]*=[^\n]*?)/d:"[^"\n]*"', r"\1"),
        (r"^([ \t]*(?:Var|Mux)[ \t]*=[^\n/]*?\d,\d[^\n/]*?)[ \t]-[bh]\b", r"\1"),
        (r'^([ \t]*Var[ \t]*=[^\n]*?/ln:)([^"\s]+)', r'\1"\2"'),
    )
)


def read_with_cantools(text: str, file: str, kind: str) -> Database:
    """Parse a KCD, SYM or ARXML file. Raises `ConfigError` if nothing in it can be parsed."""
    text = text.replace("\N{NO-BREAK SPACE}", " ")
    if kind == "sym":
        text = as_version_6(text)
    lines = Lines(text)
    problems: list[DatabaseProblem] = []
    try:
        parsed = _read(text, kind)
    except _CantoolsError as file_error:
        parsed = []
        for name, at, part in _parts(text, kind):
            if isinstance(part, _CantoolsError):
                location = f"{file}:{part.line or lines.number(at)}"
                expected = "a message that cantools can parse" if name else "references to existing elements"
                description = f"{name}: {part}" if name else str(part)
                problems.append(DatabaseProblem(location, description, expected, name, is_warning=not name))
            else:
                parsed += part
        if not parsed:
            location = f"{file}:{file_error.line}" if file_error.line else file
            raise ConfigError(f"{location}: {file_error}") from None
    line_numbers = {name[1]: lines.number(name.start()) for name in reversed([*_NAMES[kind].finditer(text)])}
    messages = []
    for source in parsed:
        location = f"{file}:{line_numbers[source.name]}" if source.name in line_numbers else file
        message, message_problems = validate_message(
            _message(source, location), {signal.name: location for signal in source.signals}
        )
        problems += message_problems
        if message is not None:
            messages.append(message)
    return Database(messages, problems)


class _CantoolsError(Exception):
    """cantools rejected the text. `line` is 0 if its error gives no line number."""

    def __init__(self, error: Exception) -> None:
        text = clip(" ".join(str(error).split()), 200)
        super().__init__(text)
        matched = _LINE.search(text)
        self.line = int(matched[1]) if matched else 0


def _read(text: str, kind: str) -> list[Any]:
    try:
        database: Any = cantools.database.load_string(text, kind, strict=False)
    except Exception as error:  # noqa: BLE001 - cantools can raise any exception
        raise _CantoolsError(error) from None
    if kind == "arxml" and "ECUC-VALUE-COLLECTION" in text:  # cantools misreads some types in ECU extracts
        messages, _ = load_arxml(text)
    else:
        messages = database.messages
    return [unpacked for message in messages for unpacked in _skip_container(message)]


def _parts(text: str, kind: str) -> Iterator[tuple[str, int, list[Any] | _CantoolsError]]:
    """Parse a rejected file message by message. Yield the name, the offset, and the messages or the error."""
    if kind == "arxml":
        yield from _parts_of_arxml(text)
        return
    for name, at, alone in _isolate_messages(text, kind):
        try:
            yield name, at, _read(alone, kind)
        except _CantoolsError as error:
            yield name, at, error


def _parts_of_arxml(text: str) -> Iterator[tuple[str, int, list[Any] | _CantoolsError]]:
    try:
        messages, problems = load_arxml(text)
    except Exception:  # noqa: BLE001 - `_read` has already reported the error
        return
    yield "", 0, [unpacked for message in messages for unpacked in _skip_container(message)]
    for name, error in problems:
        offending = _OFFENDING_VALUE.search(str(error))
        offsets = [text.find(f">{offending[1] or offending[2]}<")] if offending else []
        offsets += [text.find(f"/{name}</FRAME-REF>"), text.find(f"<SHORT-NAME>{name}<"), 0]
        yield name, next(offset for offset in offsets if offset >= 0), _CantoolsError(error)


def _skip_container(message: Any) -> Iterable[Any]:
    """Return the message, or nothing if it is an AUTOSAR container.

    The messages in a container have no fixed position in the frame, so they are skipped.
    """
    return () if message.is_container else (message,)


def _isolate_messages(text: str, kind: str) -> Iterator[tuple[str, int, str]]:
    """Yield each message's name, offset, and a copy of the text with only that message and the same line
    numbers.
    """
    if kind not in _MESSAGES:
        return
    blocks: dict[str, list[re.Match[str]]] = {}
    for number, block in enumerate(_MESSAGES[kind].finditer(text)):
        name = _NAMES[kind].search(block[0])
        # In a SYM file, the blocks of a multiplexed message share one name.
        key = name[1] if name and kind == "sym" else f"{number}"
        blocks.setdefault(key, []).append(block)
    everything = [block for parts in blocks.values() for block in parts]
    for parts in blocks.values():
        chunks, end = [], 0
        for block in sorted(everything, key=lambda matched: matched.start()):
            chunks.append(text[end : block.start()])
            chunks.append(block[0] if block in parts else "\n" * block[0].count("\n"))
            end = block.end()
        name = _NAMES[kind].search(parts[0][0])
        yield name[1] if name else "?", parts[0].start(), "".join(chunks) + text[end:]


def _message(source: Any, location: str) -> Message:
    return Message(
        name=source.name,
        identifier=source.frame_id | (EXTENDED if source.is_extended_frame else 0),
        length=source.length,
        signals=tuple(_signal(signal) for signal in source.signals),
        is_j1939=source.protocol == "j1939",
        is_fd=bool(source.is_fd),
        cycle_ns=int((source.cycle_time or 0) * 1_000_000),
        senders=tuple(source.senders),
        comment=source.comment or "",
        place=location,
    )


def _signal(source: Any) -> Signal:
    labels: Mapping[int, object] = source.choices or {}
    selection = None
    if source.multiplexer_ids is not None:
        selection = Selection(source.multiplexer_signal or "", _ranges(source.multiplexer_ids))
    return Signal(
        name=source.name,
        start=source.start,
        length=source.length,
        is_big_endian=source.byte_order == "big_endian",
        is_signed=source.is_signed,
        is_float=source.is_float,
        scale=_int_if_integral(source.scale),
        offset=_int_if_integral(source.offset),
        unit=source.unit or "",
        low=source.minimum,
        high=source.maximum,
        labels=tuple((value, str(text)) for value, text in labels.items()),
        selection=selection,
        is_multiplexer=source.is_multiplexer,
        start_value=source.raw_initial,
        invalid=() if source.raw_invalid is None else (int(source.raw_invalid),),
        spn=source.spn,
        comment=source.comment or "",
    )


def _int_if_integral(number: float) -> int | float:
    return int(number) if float(number).is_integer() else number


def _ranges(values: Iterable[int]) -> tuple[range, ...]:
    ranges: list[range] = []
    for value in sorted(values):
        if ranges and ranges[-1].stop == value:
            ranges[-1] = range(ranges[-1].start, value + 1)
        else:
            ranges.append(range(value, value + 1))
    return tuple(ranges)


def as_version_6(text: str) -> str:
    """Convert the text from SYM format 5 to format 6. Any other text is returned unchanged."""
    text, count = _VERSION_5.subn("FormatVersion=6.0 // Do not edit this line!", text, count=1)
    if not count:
        return text
    for pattern, replacement in _REWRITES:
        text = pattern.sub(replacement, text)
    return text + "\n"  # a final comment must end with a newline
