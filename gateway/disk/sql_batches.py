"""SQL statements that handle many rows at once.

`sqlite3` releases the GIL for each statement, also within `executemany`, and a busy event loop then keeps it
for milliseconds. A thread that runs one statement for each row falls behind such a loop. Batches have sizes
that are powers of two, so that only a few statements must be compiled and cached.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, islice
from typing import Final, TypeVar

T = TypeVar("T")
BATCH_ROWS: Final = 256


def batches(values: Iterable[T]) -> Iterator[list[T]]:
    """Yield lists of at most `BATCH_ROWS` values."""
    remaining = iter(values)
    while batch := list(islice(remaining, BATCH_ROWS)):
        yield batch


def placeholders(values: Sequence[object]) -> str:
    """Return a placeholder for each value, separated by commas."""
    return ",".join("?" * len(values))


def pad_values(values: list[T]) -> list[T]:
    """Return the values for an `IN` clause, with the last one repeated up to a power of two."""
    return values + values[-1:] * ((1 << (len(values) - 1).bit_length()) - len(values))


def insert_rows(database: sqlite3.Connection, insert: str, rows: Sequence[Sequence[object]]) -> None:
    """Insert rows of equal length. `insert` is the statement up to `VALUES`."""
    at = 0
    while at < len(rows):
        count = min(BATCH_ROWS, 1 << ((len(rows) - at).bit_length() - 1))
        values = ",".join([f"({placeholders(rows[0])})"] * count)
        database.execute(f"{insert} VALUES {values}", [*chain.from_iterable(rows[at : at + count])])
        at += count
