"""The register values of the simulated plant.

Every read is distinct, so every delivered value can be verified.

`SERIES` is a permutation of all 16-bit values, and a block of registers is a slice of it. A value gives its
position in the series, the position identifies the read, and slices are compared at C speed.

In mode `all`, read k of unit u returns, from register 0 up, the slice at
`(u * UNIT_STEP + k * READ_STEP) % MODULUS`. Every register changes with every read.

In mode `tenth`, registers r, r+10, r+20 … (r = 0 … 9) return the slice at
`(u * UNIT_STEP + r * RESIDUE_STEP + n * READ_STEP) % MODULUS`, with version `n = (k + 10 - r) // 10`.
Read k changes exactly the registers with r = k % 10.

k counts, from 1, the reads of a unit that start at address 0. Reads and versions are unique modulo MODULUS (a
prime). `plant.c` uses the same numbers.
"""

from __future__ import annotations

import enum
from typing import Final

MODULUS: Final = 65413
UNIT_STEP: Final = 571
RESIDUE_STEP: Final = 6551
READ_STEP: Final = 7919
RESIDUES: Final = 10
REGISTERS_MAX: Final = 123
WRITABLE_AT: Final = 1000
WRITABLE: Final = 16

SERIES: Final = tuple((x * 40503 + 12345) & 0xFFFF for x in range(65536))
POSITION: Final = {value: position for position, value in enumerate(SERIES)}
_UNDO_READ: Final = pow(READ_STEP, -1, MODULUS)


class Mode(enum.Enum):
    """The share of the plant's registers that changes from one read to the next."""

    ALL = "all"
    TENTH = "tenth"


def compute_version_at(position: int, *, unit: int, residue: int = 0) -> int:
    """Return the read (mode all) or version (mode tenth) whose slice starts at this position,
    modulo MODULUS.
    """
    return (position - unit * UNIT_STEP - residue * RESIDUE_STEP) * _UNDO_READ % MODULUS


def compute_position(version: int, *, unit: int, residue: int = 0) -> int:
    """Return the position in the series at which the slice of a read or version starts."""
    return (unit * UNIT_STEP + residue * RESIDUE_STEP + version * READ_STEP) % MODULUS


def compute_version_in_read(read: int, residue: int) -> int:
    """Return the version of a residue in the given read (mode tenth)."""
    return (read + RESIDUES - residue) // RESIDUES


def compute_first_read(version: int, residue: int) -> int:
    """Return the first read that has this version of a residue (mode tenth)."""
    return version * RESIDUES - RESIDUES + residue


def compute_registers(read: int, *, unit: int, count: int, mode: Mode) -> list[int]:
    """Return the register values of the given read of a unit."""
    if mode is Mode.ALL:
        position = compute_position(read, unit=unit)
        return list(SERIES[position : position + count])
    registers = [0] * count
    for residue in range(min(RESIDUES, count)):
        position = compute_position(compute_version_in_read(read, residue), unit=unit, residue=residue)
        addresses = range(residue, count, RESIDUES)
        registers[residue::RESIDUES] = SERIES[position : position + len(addresses)]
    return registers
