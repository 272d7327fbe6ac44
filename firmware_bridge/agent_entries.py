"""The types of the entries in the agent's lists, as written by `agent/answers.c`.

Each entry is itself a list.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Annotated, Final, TypeAlias, TypeVar

import msgspec

from firmware_bridge.wire.cbor import Value
from gateway.core.errors import RemoteProtocolError

OptionalInt: TypeAlias = int | None
_State: TypeAlias = Annotated[int, msgspec.Meta(ge=0, le=4)]
Number: TypeAlias = bool | int | float

TASK: Final = tuple[int, str, int, _State, OptionalInt, OptionalInt, OptionalInt]
"""A task: number, name, priority, state, stack size, minimum free stack, run time."""
HEAP: Final = tuple[str, OptionalInt, OptionalInt, OptionalInt, OptionalInt]
"""A heap: name, size, free bytes, minimum free bytes, largest free block."""
POOL: Final = tuple[str, int, int, int, OptionalInt]
"""A memory pool: name, block size, total blocks, free blocks, minimum free blocks."""
INTERRUPT: Final = tuple[int, str, OptionalInt, OptionalInt, bool | int]
"""An interrupt: number, name, count, longest duration, whether it is masked."""
JOB: Final = tuple[str, int, int, int, int, int, int, int]
"""A job: name, period, deadline, runs, missed deadlines, longest run, latest start, task number."""
TIMER: Final = tuple[str, int, OptionalInt]
"""A timer: name, period, remaining time."""
LOG_LINE: Final = tuple[str, int, int]
"""A log line: text, its numeric argument, time of writing."""
LOCK: Final = tuple[str, OptionalInt, int, int, int]
"""A lock: name, owner, waiting tasks, priority inversions, longest wait."""
POINT: Final = tuple[str, str, int, bool | int]
"""A point: name, unit, type, whether it is writable."""
VALUE: Final = tuple[int, Number | None, int]
"""A value: point number, value, time when it was set."""
EVENT: Final = tuple[int, int, int, int]
"""An event: kind, number of the affected object, value, time."""

T = TypeVar("T")


def entries(response: Mapping[str, Value], key: str, kind: type[T]) -> Iterator[T]:
    """Yield the entries under `key`, converted to `kind`.

    Raises `RemoteProtocolError` for a malformed entry.
    """
    raw_entries = response.get(key)
    if not isinstance(raw_entries, list):
        raise RemoteProtocolError(f"a response without {key!r}")
    for entry in raw_entries:
        try:
            yield msgspec.convert(entry, kind)
        except msgspec.ValidationError as error:
            raise RemoteProtocolError(f"an invalid entry in {key!r}: {error}") from None
