"""Scans and batch assembly: rejected reads are bisected in the same run, and batches hold no wrong values."""

from __future__ import annotations

import struct

from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.modbus.field import DataType, Field
from drivers.modbus.planner import PROBE_INTERVAL_NS, Block, Options, RequestedValue, make_plan
from drivers.modbus.polling.block_decoder import BlockDecoder, block_decoder
from drivers.modbus.polling.columns import Coded, Fields
from drivers.modbus.polling.device_scan import Device, ReadJob, Scan
from drivers.modbus.polling.scan import Assembly, BlockRead
from drivers.modbus.wire.client import Event, ExceptionResponse, Lost, Response
from drivers.modbus.wire.pdu import ExceptionCode, Table
from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, Value, ValueType

TABLE = Table.HOLDING_REGISTERS
NO_SUCH = q.BAD | q.NO_SUCH_ADDRESS


def layout(count: int) -> Layout:
    points = [Point(device="d", tag=f"t{n}", type=ValueType.INT) for n in range(count)]
    return Layout(device="d", scan="s", points=points)


class Bench:
    """A scan of uint16 and uint32 values against a device with illegal addresses."""

    def __init__(self, places: list[tuple[int, int]], *, max_hole: int, attempts: int = 1) -> None:
        """Create the scan. `places` holds the address and register count of each value."""
        self.fields = tuple(
            Field(type=DataType.UINT16 if count == 1 else DataType.UINT32, start=start)
            for start, count in places
        )
        values = [
            RequestedValue(column=column, table=TABLE, start=start, count=count)
            for column, (start, count) in enumerate(places)
        ]
        self.places = places
        self.device = Device(name="d", unit=1, timeout_ns=10**9, attempts=attempts)
        self.scan = Scan(
            device=self.device,
            layout=layout(len(places)),
            plan=make_plan(values, Options(max_hole=max_hole, max_registers=20)),
            get_decoder=self._decoder,
        )
        self.illegal: set[int] = set()
        self.asked = 0

    def _decoder(self, block: Block) -> BlockDecoder:
        codings = tuple(Coded(Field(type=field.type, start=0), field.count) for field in self.fields)
        return block_decoder(Fields(codings, [field.start for field in self.fields]), block)

    def respond(self, job: ReadJob) -> Event:
        _function, start, count = struct.unpack(">BHH", job.block.pdu)
        self.asked += 1
        if self.illegal.intersection(range(start, start + count)):
            return ExceptionResponse(job, ExceptionCode.ILLEGAL_DATA_ADDRESS, 0)
        return Response(job, struct.pack(f">{count}H", *range(start, start + count)), 0)

    def run(self, now_ns: int, order: list[int]) -> Batch:
        """Run the scan once. `order` selects which pending request gets the next response."""
        self.asked = 0
        jobs = self.scan.start(now_ns)
        step = 0
        while True:
            if not jobs:
                assert not self.scan.assembly.blocks
                break
            step += 1
            assert step < 2000
            job = jobs.pop(order[step % len(order)] % len(jobs) if order else 0)
            verdict = self.scan.handle_result(job, self.respond(job), now_ns)
            jobs += verdict.now
            if verdict.is_complete:
                assert not jobs
                break
        self.scan.finish()
        batch = self.scan.assembly.batch(received_ns=0, monotonic_ns=now_ns)
        self.scan.apply_plan()
        return batch

    def expected(self) -> list[tuple[Value, int]]:
        rows: list[tuple[Value, int]] = []
        for start, count in self.places:
            if self.illegal.intersection(range(start, start + count)):
                rows.append((None, NO_SUCH))
            else:
                rows.append((start if count == 1 else start << 16 | start + 1, q.GOOD))
        return rows


PLACES = st.lists(st.tuples(st.integers(0, 60), st.sampled_from([1, 2])), min_size=1, max_size=25)
ILLEGAL = st.sets(st.integers(0, 62), max_size=8)
ORDER = st.lists(st.integers(0, 20), max_size=12)


@settings(deadline=None)
@given(places=PLACES, max_hole=st.integers(0, 8), first=ILLEGAL, second=ILLEGAL, order=ORDER)
def test_only_illegal_tags_are_bad_in_the_run_that_detects_them(
    places: list[tuple[int, int]], max_hole: int, first: set[int], second: set[int], order: list[int]
) -> None:
    """Responses arrive in any order, as with several requests in flight.

    Then the illegal addresses change.
    """
    bench = Bench(places, max_hole=max_hole)
    now_ns = 10 * PROBE_INTERVAL_NS
    for illegal in (set(), first, second):
        bench.illegal = illegal
        if not illegal:
            bench.scan.on_reconnect()
        for run in range(4):
            now_ns += 10**9
            rows = [(value, quality) for _point, value, quality, _time in bench.run(now_ns, order).rows()]
            truth = bench.expected()
            for column, (row, expected) in enumerate(zip(rows, truth, strict=True)):
                # An address that has become legal may stay bad until it is probed again.
                is_remembered = row == (None, NO_SUCH) and column in bench.scan._plan.dead_columns
                assert row == expected or is_remembered
            if run == 3:
                refused_before = len([1 for _value, quality in rows if quality == NO_SUCH])
                assert refused_before >= len([1 for _value, quality in truth if quality == NO_SUCH])
    bench.illegal = second
    now_ns += 2 * PROBE_INTERVAL_NS  # after an hour every address is probed again
    for _ in range(3):
        now_ns += 10**9
        rows = [(value, quality) for _point, value, quality, _time in bench.run(now_ns, order).rows()]
    assert rows == bench.expected()


def test_known_illegal_addresses_are_not_requested_again() -> None:
    bench = Bench([(n, 1) for n in range(16)], max_hole=0)
    bench.illegal = {5}
    bench.run(10**9, [])
    assert bench.asked == 9  # the block, then bisection down to the illegal address: 1 + 2 * 4
    bench.run(2 * 10**9, [])
    assert bench.asked == 2  # below and above it


def test_unchanged_response_returns_identical_values_object() -> None:
    bench = Bench([(0, 1), (1, 1), (40, 1)], max_hole=0)
    assert bench.run(0, []).values is bench.run(1, []).values


def test_link_loss_keeps_received_values_and_marks_the_rest_bad() -> None:
    bench = Bench([(0, 1), (40, 1)], max_hole=0)
    first, second = bench.scan.start(0)
    bench.scan.handle_result(first, bench.respond(first), 0)
    assert bench.scan.handle_result(second, Lost(second, was_sent=True), 0).is_complete
    bench.scan.finish()
    batch = bench.scan.assembly.batch(received_ns=0, monotonic_ns=0)
    assert [(v, qual) for _p, v, qual, _t in batch.rows()] == [(0, q.GOOD), (None, q.BAD | q.COMM_LOST)]


# --- assembly -----------------------------------------------------------------------------------------------


def block(columns: tuple[int, ...], quality: int | tuple[int, ...] = q.GOOD) -> BlockRead:
    def decode(data: bytes) -> tuple[tuple[Value, ...], int | tuple[int, ...]]:
        return tuple(data[: len(columns)]), quality

    return BlockRead(block=None, pdu=b"", decode=decode, columns=columns)


def test_unreadable_value_is_none_and_never_the_previous_value() -> None:
    assembly = Assembly(layout(3))
    first, second = block((0, 1)), block((2,))
    assembly.set_blocks([first, second], missing={})
    first.decode_response(b"\x01\x02")
    second.decode_response(b"\x03")
    assert assembly.batch(received_ns=0, monotonic_ns=0).values == (1, 2, 3)
    first.fail(q.BAD | q.DEVICE_FAILURE)
    batch = assembly.batch(received_ns=0, monotonic_ns=0)
    assert batch.values == (None, None, 3)
    assert batch.quality == (q.BAD | q.DEVICE_FAILURE, q.BAD | q.DEVICE_FAILURE, q.GOOD)
    first.decode_response(b"\x01\x02")  # the same bytes as before the failure
    assert assembly.batch(received_ns=0, monotonic_ns=0).values == (1, 2, 3)
    lost = assembly.lost(received_ns=0, monotonic_ns=0, quality=q.BAD | q.COMM_LOST)
    assert (lost.values, lost.quality) == ((None, None, None), q.BAD | q.COMM_LOST)


def test_columns_out_of_order_and_unread_columns() -> None:
    assembly = Assembly(layout(4))
    first, second = block((3, 0)), block((1,), quality=(q.UNCERTAIN | q.OUT_OF_RANGE,))
    assembly.set_blocks([first, second], missing={2: NO_SUCH})
    first.decode_response(b"\x09\x08")
    second.decode_response(b"\x07")
    batch = assembly.batch(received_ns=5, monotonic_ns=6)
    assert batch.values == (8, 7, None, 9)
    assert batch.quality == (q.GOOD, q.UNCERTAIN | q.OUT_OF_RANGE, NO_SUCH, q.GOOD)
    assert (batch.received_ns, batch.monotonic_ns) == (5, 6)


def test_uniform_quality_stays_a_single_number() -> None:
    assembly = Assembly(layout(2))
    first, second = block((0,)), block((1,))
    assembly.set_blocks([first, second], missing={})
    first.decode_response(b"\x01")
    second.decode_response(b"\x02")
    assert assembly.batch(received_ns=0, monotonic_ns=0).quality == q.GOOD
    second.fail(q.BAD)
    assert assembly.batch(received_ns=0, monotonic_ns=0).quality == (q.GOOD, q.BAD)
