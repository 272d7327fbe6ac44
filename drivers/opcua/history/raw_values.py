"""Raw values of one tag, forwards and backwards, a page at a time (Part 11, 6.5.3)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from drivers.opcua import structures
from drivers.opcua.history.continuation import Chunk, RemainingHistory
from drivers.opcua.history.past_values import HistoryReader, time_of
from drivers.opcua.subscriptions.refusing import Refused
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import DataValue, NodeId

READ_AHEAD: Final = 1000  # values for the next pages: each question waits until the disk has what came before
VALUES_MAX: Final = 10_000  # of one node in an answer


class Answer(NamedTuple):
    """Some values, and what is left."""

    values: Sequence[DataValue]
    rest: RemainingHistory | None = None


async def read_raw(
    past: HistoryReader,
    node: NodeId,
    details: structures.ReadRawModifiedDetails,
    rest: RemainingHistory | None,
    now_ns: int,
) -> Answer:
    start_ns, end_ns, count = details.start_time, details.end_time, details.num_values_per_node
    if (start_ns is None) + (end_ns is None) + (count == 0) > 1:
        raise Refused(StatusCode.BadHistoryOperationInvalid)  # two of the three are needed (Part 11, 6.5.3.1)
    limit = min(count or VALUES_MAX, VALUES_MAX)
    is_backwards = start_ns is None or (end_ns is not None and end_ns < start_ns)
    if is_backwards:
        # From the start itself down to the end, which is not included.
        low_ns = 0 if start_ns is None or end_ns is None else end_ns + 1
        high_ns = (end_ns if start_ns is None else start_ns) or now_ns
        return Answer(*await _backwards(past, rest or RemainingHistory(node, low_ns, high_ns + 1), limit))
    assert start_ns is not None  # else it goes backwards
    to_ns = now_ns if end_ns is None else max(end_ns, start_ns + 1)
    values, rest = await _forwards(past, rest or RemainingHistory(node, start_ns, to_ns), limit)
    if details.return_bounds and rest is None:
        values = await _with_bounds(past, values, start_ns, to_ns, now_ns)
    return Answer(values, rest)


async def _backwards(
    past: HistoryReader, rest: RemainingHistory, limit: int
) -> tuple[list[DataValue], RemainingHistory | None]:
    values = [] if rest.ready is None else list(rest.ready.values)
    if len(values) <= limit:  # there may be more than was read already
        found = await past.latest(rest.from_ns, rest.to_ns, max(limit, READ_AHEAD) + rest.skip + 1)
        values = found[::-1][rest.skip :]
    given, left = values[:limit], values[limit:]
    if not left:
        return given, None
    last_ns = time_of(given[-1])
    same = sum(time_of(one) == last_ns for one in given)
    skip = same + (rest.skip if last_ns == rest.to_ns - 1 else 0)
    return given, rest._replace(to_ns=last_ns + 1, skip=skip, ready=Chunk(left))


async def _forwards(
    past: HistoryReader, rest: RemainingHistory, limit: int
) -> tuple[list[DataValue], RemainingHistory | None]:
    values: list[DataValue] = []
    while True:
        chunk = rest.ready
        if chunk is None:
            page = await past.page(rest.from_ns, rest.to_ns, limit=max(limit, READ_AHEAD), after=rest.after)
            chunk = Chunk(past.values(page.rows), page.after)  # type: ignore[arg-type]  # without `every` there are no buckets
        own = chunk.values[rest.skip : rest.skip + limit - len(values)]
        values += own
        rest = rest._replace(skip=rest.skip + len(own), ready=chunk)
        if rest.skip < len(chunk.values):
            return values, rest
        if not chunk.then:
            return values, None
        rest = rest._replace(after=chunk.then, skip=0, ready=None)
        if len(values) == limit:
            return values, rest


async def _with_bounds(
    past: HistoryReader, values: list[DataValue], start_ns: int, end_ns: int, now_ns: int
) -> list[DataValue]:
    """What held at the start, and what came at the end (Part 11, 6.5.3.2)."""
    if not values or time_of(values[0]) != start_ns:
        values = [await past.before(start_ns) or _no_bound(start_ns), *values]
    return [*values, await past.from_(end_ns, now_ns) or _no_bound(end_ns)]


def _no_bound(at_ns: int) -> DataValue:
    return DataValue(None, StatusCode.BadBoundNotFound, at_ns, at_ns)
