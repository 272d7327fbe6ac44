"""Plans the fewest read requests for a device, and adapts the plan to avoid addresses that it rejects.

Plans are immutable: a rejected or accepted block produces a new `Plan`. Terms:
- *atom*: a range that is never split: one value, or all fields of one atomic group;
- *run*: overlapping atoms (typically bits of one register), which are read together;
- *block*: one request;
- *hole*: registers that the device has rejected as illegal;
- *cut*: a boundary that no request may cross.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import Final, NamedTuple

import msgspec

from drivers.modbus.address import Address
from drivers.modbus.wire import mbap
from drivers.modbus.wire.pdu import ADDRESS_COUNT, READ_BITS_MAX, READ_REGISTERS_MAX, Table

MAX_HOLE_DEFAULT: Final = 8  # unused registers or bits that may be read between two values
PROBE_INTERVAL_NS: Final = 3600 * 10**9  # interval between retries of rejected addresses
_READ_REQUEST_SIZE: Final = mbap.HEADER_SIZE + 5  # bytes
_READ_RESPONSE_SIZE: Final = mbap.HEADER_SIZE + 2  # bytes without the data


class Span(msgspec.Struct, frozen=True):
    """A range of one table: `count` items from `start`."""

    table: Table
    start: int
    count: int

    @property
    def end(self) -> int:
        """The first address after the range."""
        return self.start + self.count

    def __str__(self) -> str:
        first = Address(self.table, self.start)
        return str(first) if self.count == 1 else f"{first}..{self.end - 1}"


class RequestedValue(msgspec.Struct, frozen=True):
    """One value to read. `column` is the caller's index for it and `count` its size in registers or bits."""

    column: int
    table: Table
    start: int
    count: int = 1
    group: str | None = None  # fields of one group are read in one request


class Block(msgspec.Struct, frozen=True):
    """One read request. `columns` are the fields that it covers, in address order."""

    table: Table
    start: int
    count: int
    columns: tuple[int, ...]

    @property
    def span(self) -> Span:
        """The address range that the request reads."""
        return Span(self.table, self.start, self.count)


class Options(msgspec.Struct, frozen=True, kw_only=True):
    """The configured limits on a device's read requests."""

    max_hole: int = MAX_HOLE_DEFAULT  # maximum number of unused items read between two values; 0: none
    max_registers: int = READ_REGISTERS_MAX
    max_bits: int = READ_BITS_MAX
    forbidden: tuple[Span, ...] = ()  # ranges that are never read, not even to bridge a gap

    def read_max(self, table: Table) -> int:
        """Return the maximum number of items of `table` that one request may read."""
        return self.max_bits if table.has_bits else self.max_registers


class _Atom(NamedTuple):
    """An address range that is never split. Atoms sort by table, start and end, which form their key."""

    table: Table
    start: int
    end: int
    columns: tuple[int, ...]

    @property
    def key(self) -> tuple[int, int, int]:
        return self[:3]


class _Atoms:
    """The atoms of a plan. They are built on first use, because most devices never reject a request."""

    def __init__(self, fields: Iterable[RequestedValue]) -> None:
        self._fields: Final = fields

    @cached_property
    def ordered(self) -> tuple[_Atom, ...]:
        return tuple(sorted(_atoms(self._fields)))


class _Split(NamedTuple):
    """The two halves of a rejected block, and whether each has been read successfully."""

    left: Block
    right: Block
    left_accepted: bool = False
    right_accepted: bool = False


class Plan(msgspec.Struct, frozen=True, kw_only=True):
    """The read requests of one device and scan class, adapted to rejections. Created by `make_plan`."""

    blocks: tuple[Block, ...]  # read in every scan
    probes: tuple[Block, ...]  # read once in addition to the scan, to retry previously rejected addresses
    holes: tuple[Span, ...]
    # fields whose address the device rejects; their quality is bad/no-such-address
    dead_columns: frozenset[int]
    probed_ns: int
    _options: Options
    _all: _Atoms
    _dead: frozenset[_Atom]
    _cuts: frozenset[tuple[int, int, int]]  # atom keys at which a new block must start
    _splits: tuple[_Split, ...]

    @property
    def _atoms(self) -> tuple[_Atom, ...]:
        return self._all.ordered

    @property
    def is_learning(self) -> bool:
        """Whether successful reads must be reported to `after_success`. If false, skip the calls."""
        return bool(self._splits or self.probes)

    def after_rejection(self, block: Block) -> Plan:
        """Return the plan after the device rejected a block with "illegal data address".

        If the block is a single atom, that atom is marked as dead. Otherwise the block is read in two halves
        from now on. A block that is no longer in the plan changes nothing.
        """
        if block in self.probes:
            return self._after(probes=tuple(probe for probe in self.probes if probe != block))
        if block not in self.blocks:
            return self
        splits = tuple(split for split in self._splits if block not in {split.left, split.right})
        atoms = self._atoms_of(block)
        if len(atoms) > 1:
            left, right = (
                _build_block(half) for half in (atoms[: len(atoms) // 2], atoms[len(atoms) // 2 :])
            )
            position = self.blocks.index(block)
            blocks = (*self.blocks[:position], left, right, *self.blocks[position + 1 :])
            return self._after(blocks=blocks, splits=(*splits, _Split(left, right)))
        dead = self._dead | set(atoms)
        blocks = tuple(other for other in self.blocks if other != block)
        return self._after(blocks=blocks, splits=splits, dead=dead)

    def halves_of(self, block: Block) -> tuple[Block, ...]:
        """Return the halves of a rejected block, or an empty tuple if it cannot be split further.

        The block need not be in the plan any more. Fields already known to be rejected are omitted.
        """
        atoms = self._atoms_of(block)
        alive = [atom for atom in atoms if atom not in self._dead]
        if len(atoms) == 1 or not alive:
            return ()
        middle = len(alive) // 2
        return tuple(_build_block(half) for half in (alive[:middle], alive[middle:]) if half)

    def after_success(self, block: Block) -> Plan:
        """Return the plan after a block was read successfully."""
        if block in self.probes:
            atoms = self._atoms_of(block)
            probes = tuple(probe for probe in self.probes if probe != block)
            return self._after(probes=probes, dead=self._dead - set(atoms), splits=())
        for split in self._splits:
            if block in {split.left, split.right}:
                break
        else:
            return self
        others = tuple(other for other in self._splits if other is not split)
        split = split._replace(
            left_accepted=split.left_accepted or block == split.left,
            right_accepted=split.right_accepted or block == split.right,
        )
        if not (split.left_accepted and split.right_accepted):
            return self._after(splits=(*others, split))
        # Both halves are readable, so the gap between them or the total size is the cause. Keep them
        # separate.
        cut = self._atoms_of(split.right)[0].key
        return self._after(splits=others, cuts=self._cuts | {cut})

    def probe_due(self, now_ns: int) -> bool:
        """Return whether rejections have changed the plan and the last probe was at least an hour ago."""
        return self.has_learned and now_ns - self.probed_ns >= PROBE_INTERVAL_NS

    @property
    def has_learned(self) -> bool:
        """Whether rejections have changed the plan."""
        return bool(self._dead or self._cuts or self._splits)

    def probe(self, now_ns: int) -> Plan:
        """Return a plan that retries all rejected addresses once and rejoins blocks that were split.

        Used after a reconnect and when `probe_due`: the device may have been replaced, or the rejection may
        have been temporary.
        """
        probes = tuple(_build_block((atom,)) for atom in sorted(self._dead))
        return self._after(probes=probes, probed_ns=now_ns, cuts=frozenset(), splits=())

    def _atoms_of(self, block: Block) -> tuple[_Atom, ...]:
        columns = set(block.columns)
        return tuple(a for a in self._atoms if a.table == block.table and not columns.isdisjoint(a.columns))

    def _after(
        self,
        *,
        blocks: tuple[Block, ...] | None = None,
        probes: tuple[Block, ...] | None = None,
        dead: frozenset[_Atom] | None = None,
        cuts: frozenset[tuple[int, int, int]] | None = None,
        splits: tuple[_Split, ...] | None = None,
        probed_ns: int | None = None,
    ) -> Plan:
        """Return an updated copy. Unless a bisection is in progress, rebuild the blocks around the holes."""
        dead = self._dead if dead is None else dead
        cuts = self._cuts if cuts is None else cuts
        splits = self._splits if splits is None else splits
        holes = tuple(Span(atom.table, atom.start, atom.end - atom.start) for atom in sorted(dead))
        if not splits:
            alive = [atom for atom in self._atoms if atom not in dead]
            blocks = _pack_blocks(alive, self._options, holes=holes, cuts=cuts)
        return Plan(
            blocks=self.blocks if blocks is None else blocks,
            probes=self.probes if probes is None else probes,
            holes=holes,
            dead_columns=frozenset(column for atom in dead for column in atom.columns),
            probed_ns=self.probed_ns if probed_ns is None else probed_ns,
            _options=self._options,
            _all=self._all,
            _dead=dead,
            _cuts=cuts,
            _splits=splits,
        )


class Cost(NamedTuple):
    """The cost of one scan. Byte counts cover complete Modbus TCP frames, without TCP/IP headers."""

    requests: int
    registers: int
    bits: int
    request_bytes: int
    answer_bytes: int


def cost(blocks: Iterable[Block]) -> Cost:
    """Return the cost of reading these blocks once."""
    requests = registers = bits = response_bytes = 0
    for block in blocks:
        requests += 1
        response_bytes += _READ_RESPONSE_SIZE
        if block.table.has_bits:
            bits += block.count
            response_bytes += (block.count + 7) // 8
        else:
            registers += block.count
            response_bytes += block.count * 2
    return Cost(requests, registers, bits, requests * _READ_REQUEST_SIZE, response_bytes)


def make_plan(fields: Iterable[RequestedValue], options: Options, *, now_ns: int = 0) -> Plan:
    """Plan the fewest blocks that read all fields. The plan keeps `fields` and iterates over it again.

    Raises ValueError with a user-facing message if a limit is out of range, if a field is beyond the end of
    the table, longer than one request or in a forbidden range, or if a group spans two tables.
    """
    _check_options(options)
    atoms = _Atoms(fields)
    blocks = _pack_simple(fields, options)
    if blocks is None:
        for atom in atoms.ordered:
            _check_atom(atom, options)
        blocks = _pack_blocks(atoms.ordered, options, holes=(), cuts=frozenset())
    return Plan(
        blocks=blocks,
        probes=(),
        holes=(),
        dead_columns=frozenset(),
        probed_ns=now_ns,
        _options=options,
        _all=atoms,
        _dead=frozenset(),
        _cuts=frozenset(),
        _splits=(),
    )


def _check_options(options: Options) -> None:
    for name, value, low, high in (
        ("max_hole", options.max_hole, 0, READ_BITS_MAX),
        ("max_registers", options.max_registers, 1, READ_REGISTERS_MAX),
        ("max_bits", options.max_bits, 1, READ_BITS_MAX),
    ):
        if not low <= value <= high:
            raise ValueError(f"{name}: found {value}, expected {low}..{high}")


def _atoms(fields: Iterable[RequestedValue]) -> list[_Atom]:
    """Build atoms by merging fields that have the same address range or belong to the same group."""
    columns_by_range: dict[tuple[Table, int, int], list[int]] = {}
    groups: dict[str, list[RequestedValue]] = {}
    for field in fields:
        if field.group is None:
            columns_by_range.setdefault((field.table, field.start, field.start + field.count), []).append(
                field.column
            )
        else:
            groups.setdefault(field.group, []).append(field)
    atoms = [
        _Atom(table, start, end, tuple(columns)) for (table, start, end), columns in columns_by_range.items()
    ]
    for name, members in groups.items():
        tables = {member.table for member in members}
        if len(tables) > 1:
            table_names = ", ".join(sorted(table.name.lower().replace("_", " ") for table in tables))
            raise ValueError(f"atomic group {name!r}: found {table_names}, expected all in one table")
        start = min(member.start for member in members)
        end = max(member.start + member.count for member in members)
        columns = tuple(member.column for member in sorted(members, key=lambda member: member.start))
        atoms.append(_Atom(tables.pop(), start, end, columns))
    return atoms


def _check_atom(atom: _Atom, options: Options) -> None:
    span = Span(atom.table, atom.start, atom.end - atom.start)
    if not (0 <= atom.start < atom.end <= ADDRESS_COUNT):
        raise ValueError(
            f"{span}: found addresses outside the table, expected all within 0..{ADDRESS_COUNT - 1}"
        )
    if span.count > options.read_max(atom.table):
        unit = "bits" if atom.table.has_bits else "registers"
        limit = options.read_max(atom.table)
        raise ValueError(
            f"{span}: found {span.count} {unit} that must be read together, expected at most {limit}"
        )
    for forbidden in options.forbidden:
        if _overlaps(forbidden, atom.table, atom.start, atom.end):
            raise ValueError(
                f"{span}: found an overlap with the forbidden range {forbidden}; expected addresses "
                "outside it"
            )


def _overlaps(span: Span, table: Table, start: int, end: int) -> bool:
    return span.table == table and span.start < end and start < span.end


def _pack_blocks(
    atoms: Sequence[_Atom], options: Options, *, holes: Sequence[Span], cuts: frozenset[tuple[int, int, int]]
) -> tuple[Block, ...]:
    """Pack atoms into blocks greedily from the lowest address, making each block as long as allowed.

    The number of blocks is minimal: runs are disjoint and sorted, and every part of an allowed sequence of
    runs is allowed (it is shorter, with fewer gaps), so ending a block earlier never lets a later one end
    later.
    """
    barriers = (*options.forbidden, *holes)
    blocks: list[Block] = []
    run: list[_Atom] = []
    end = 0
    for next_run in _runs(atoms, options, cuts):
        next_end = max(atom.end for atom in next_run)
        if (
            run
            and next_run[0].key not in cuts
            and _may_join(run[0], end, next_run[0], next_end, options, barriers)
        ):
            run += next_run
            end = max(end, next_end)
        else:
            if run:
                blocks.append(_build_block(run))
            run, end = next_run, next_end
    if run:
        blocks.append(_build_block(run))
    return tuple(blocks)


def _pack_simple(fields: Iterable[RequestedValue], options: Options) -> tuple[Block, ...] | None:
    """Return the same blocks as `_pack_blocks` in one pass, without building atoms.

    Return None if there are groups or forbidden ranges, or if the fields are invalid, out of order, or
    overlap in part.
    """
    if options.forbidden:
        return None
    blocks: list[Block] = []
    columns: list[int] = []
    table, first, previous, end, read_max = None, 0, 0, 0, 0
    for field in fields:
        start = field.start
        stop = start + field.count
        is_same_table = field.table is table
        if is_same_table and start < end and (start, stop) != (previous, end):
            return None
        if not is_same_table or stop - first > read_max or start - end > options.max_hole:
            if table is not None:
                if field.table < table:
                    return None
                blocks.append(Block(table, first, end - first, tuple(columns)))
            table, first, columns, read_max = field.table, start, [], options.read_max(field.table)
        if field.group is not None or not 0 <= start < stop <= ADDRESS_COUNT or field.count > read_max:
            return None
        columns.append(field.column)
        previous, end = start, stop
    if table is not None:
        blocks.append(Block(table, first, end - first, tuple(columns)))
    return tuple(blocks)


def _runs(
    atoms: Sequence[_Atom], options: Options, cuts: frozenset[tuple[int, int, int]]
) -> list[list[_Atom]]:
    """Group overlapping atoms into runs. A run that exceeds one request is split into single atoms."""
    runs: list[list[_Atom]] = []
    end = 0
    for atom in atoms:
        last = runs[-1] if runs else None
        if last and last[0].table == atom.table and atom.start < end and atom.key not in cuts:
            last.append(atom)
            end = max(end, atom.end)
        else:
            runs.append([atom])
            end = atom.end
    return [part for run in runs for part in _parts(run, options)]


def _parts(run: list[_Atom], options: Options) -> list[list[_Atom]]:
    return [run] if _build_block(run).count <= options.read_max(run[0].table) else [[atom] for atom in run]


def _may_join(
    first: _Atom, end: int, next_first: _Atom, next_end: int, options: Options, barriers: Sequence[Span]
) -> bool:
    """Return whether one request may span `first` to `next_end`, across the gap from
    `end` to `next_first`.
    """
    table, gap_end = first.table, next_first.start
    return (
        table == next_first.table
        and max(end, next_end) - first.start <= options.read_max(table)
        and gap_end - end <= options.max_hole
        and not (end < gap_end and any(_overlaps(barrier, table, end, gap_end) for barrier in barriers))
    )


def _build_block(atoms: Sequence[_Atom]) -> Block:
    start = atoms[0].start
    end = max(atom.end for atom in atoms)
    columns = tuple(column for atom in atoms for column in atom.columns)
    return Block(atoms[0].table, start, end - start, columns)
