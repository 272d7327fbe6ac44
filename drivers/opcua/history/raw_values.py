"""Read the raw values of one tag page by page, forwards or backwards (Part 11, 6.5.3)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from drivers.opcua import structures
from drivers.opcua.history.continuation import Chunk, RemainingHistory
from drivers.opcua.history.past_values import HistoryReader, time_of
from drivers.opcua.subscriptions.errors import SubscriptionError
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import DataValue, NodeId

READ_AHEAD: Final = 1000  # values to prefetch, because each query waits until earlier values are on disk
VALUES_MAX: Final = 10_000  # per node in one response


class ValuePage(NamedTuple):
    """A page of values, and the remainder of the read if there is one."""

    values: Sequence[DataValue]
    rest: RemainingHistory | None = None


async def read_raw(
    past: HistoryReader,
    node: NodeId,
    details: structures.ReadRawModifiedDetails,
    rest: RemainingHistory | None,
    now_ns: int,
) -> ValuePage:
    start_ns, end_ns, count = details.start_time, details.end_time, details.num_values_per_node
    if start_ns is None and end_ns is None:
        # Part 11, 6.5.3.1 also requires a count with a single time, but asyncua's client sends none.
        raise SubscriptionError(StatusCode.BadHistoryOperationInvalid)
    limit = min(count or VALUES_MAX, VALUES_MAX)
    is_backwards = start_ns is None or (end_ns is not None and end_ns < start_ns)
    bound: list[DataValue] = []
    if rest is None:
        rest = _initial_range(node, start_ns, end_ns, now_ns, is_backwards=is_backwards)
        if details.return_bounds:
            bound = await _start_bound(past, rest, now_ns, is_backwards=is_backwards)
    values, remaining = bound, rest
    if len(bound) < limit and not rest.needs_end_bound:  # bounds count as values (Part 11, 4.4)
        more, left = await (_backwards if is_backwards else _forwards)(past, rest, limit - len(bound))
        values = [*bound, *more]
        if left is None and not details.return_bounds:
            return ValuePage(values)
        remaining = left or rest._replace(ready=None, needs_end_bound=True)
    if len(values) == limit or not remaining.needs_end_bound:
        return ValuePage(values, remaining)
    return ValuePage([*values, await _end_bound(past, rest, now_ns, is_backwards=is_backwards)])


def _initial_range(
    node: NodeId, start_ns: int | None, end_ns: int | None, now_ns: int, *, is_backwards: bool
) -> RemainingHistory:
    """Return the range of a first request.

    It includes the start and excludes the end, in either direction.
    """
    if is_backwards:
        low_ns = 0 if start_ns is None or end_ns is None else end_ns + 1
        return RemainingHistory(node, low_ns, ((end_ns if start_ns is None else start_ns) or now_ns) + 1)
    assert start_ns is not None
    return RemainingHistory(node, start_ns, max(now_ns if end_ns is None else end_ns, start_ns + 1))


async def _backwards(
    past: HistoryReader, rest: RemainingHistory, limit: int
) -> tuple[list[DataValue], RemainingHistory | None]:
    values = [] if rest.ready is None else list(rest.ready.values)
    if len(values) <= limit:  # there may be more than the prefetched values
        latest = await past.latest(rest.from_ns, rest.to_ns, max(limit, READ_AHEAD) + rest.skip + 1)
        values = latest[::-1][rest.skip :]
    page_values, left = values[:limit], values[limit:]
    if not left:
        return page_values, None
    last_ns = time_of(page_values[-1])
    same = sum(time_of(value) == last_ns for value in page_values)
    skip = same + (rest.skip if last_ns == rest.to_ns - 1 else 0)
    return page_values, rest._replace(to_ns=last_ns + 1, skip=skip, ready=Chunk(left))


async def _forwards(
    past: HistoryReader, rest: RemainingHistory, limit: int
) -> tuple[list[DataValue], RemainingHistory | None]:
    values: list[DataValue] = []
    while True:
        chunk = rest.ready
        if chunk is None:
            page = await past.page(rest.from_ns, rest.to_ns, limit=max(limit, READ_AHEAD), after=rest.after)
            chunk = Chunk(past.values(page.rows), page.after)  # type: ignore[arg-type]  # without `every` there are no buckets
        selected = chunk.values[rest.skip : rest.skip + limit - len(values)]
        values += selected
        rest = rest._replace(skip=rest.skip + len(selected), ready=chunk)
        if rest.skip < len(chunk.values):
            return values, rest
        if not chunk.then:
            return values, None
        rest = rest._replace(after=chunk.then, skip=0, ready=None)
        if len(values) == limit:
            return values, rest


async def _start_bound(
    past: HistoryReader, full_range: RemainingHistory, now_ns: int, *, is_backwards: bool
) -> list[DataValue]:
    """Return the value just outside the start, unless one was recorded at the start itself."""
    start_ns = full_range.to_ns - 1 if is_backwards else full_range.from_ns
    following = await past.at_or_after(start_ns, now_ns)
    if following is not None and time_of(following) == start_ns:
        return []
    return [(following if is_backwards else await past.before(start_ns)) or _no_bound(start_ns)]


async def _end_bound(
    past: HistoryReader, rest: RemainingHistory, now_ns: int, *, is_backwards: bool
) -> DataValue:
    """Return the value at the end, or the first one beyond it."""
    if is_backwards:
        return await past.before(rest.from_ns) or _no_bound(max(0, rest.from_ns - 1))
    return await past.at_or_after(rest.to_ns, now_ns) or _no_bound(rest.to_ns)


def _no_bound(at_ns: int) -> DataValue:
    return DataValue(None, StatusCode.BadBoundNotFound, at_ns, at_ns)
