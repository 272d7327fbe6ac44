"""Reads tags with as few requests as the device accepts.

A request that fails twice as a whole is halved, down to ReadProperty. If a single tag turns out to be the
cause, it is read separately from then on, and the other tags return to large requests.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import repeat
from typing import Any, Final, NamedTuple, TypeAlias

from drivers.bacnet.link_plan import Item
from drivers.bacnet.remote import RemoteDevice
from drivers.bacnet.routed_line import ahead_of_scans
from drivers.bacnet.values import FAULT, Sample, is_missing, to_sample, with_status
from drivers.bacnet.wire.errors import Aborted, NoResponse, Rejected, ServiceError
from drivers.bacnet.wire.names import Property, RejectReason
from drivers.bacnet.wire.read_plan import ReadPlan
from drivers.bacnet.wire.services import PropertyError, Reference, Result
from drivers.bacnet.wire.values import BitString
from gateway.core import quality as q
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.encoding.float32 import shortest_singles
from gateway.core.errors import RemoteProtocolError

MISSING_RETRY_NS: Final = 10 * NS_PER_S  # for a property that makes a whole request fail
SILENT_RETRY_NS: Final = 30 * NS_PER_S  # for a property whose request gets no response
# Large requests are tried again after the first delay, and after the next ones if they keep failing.
REGROW_NS: Final = (60 * NS_PER_S, 600 * NS_PER_S, 3600 * NS_PER_S)
_OVERHEAD_BYTES: Final = 3 + 13  # the response header, and the device's system-status
_VALUE_BYTES: Final = {"string": 40, "double": 10, "bits": 10}  # estimates; other types take 5
_NORMAL_FLAGS: Final = frozenset({BitString(0, 4), BitString(1, 4)})  # nothing, or only in-alarm
_VERIFY_NS: Final = NS_PER_S  # how often the instance is verified while responses do not include it
_new_sample: Final[Callable[..., Any]] = partial(tuple.__new__, Sample)  # avoids a Python call for each value

Accept: TypeAlias = Callable[[Sequence[int], Sequence[Sample], int], None]  # columns, samples, monotonic time


class RequestSize:
    """The most tags in a request, for one list of tags. 0 means that they need ReadProperty."""

    def __init__(self, configured: int, clock: Clock) -> None:
        self._configured: Final = configured
        self._clock: Final = clock
        self._learned = configured
        self._until_ns = 0
        self._level = -1  # index into REGROW_NS
        self.cause = ""  # the error that led to the last reduction

    @property
    def warning(self) -> str:
        """A message while the size is reduced."""
        if (size := self.get()) == self._configured:
            return ""
        return f"requests are reduced to {f'{size} tags' if size > 1 else 'one tag'}: {self.cause}"

    def get(self) -> int:
        """Return the current size."""
        return self._learned if self._clock.monotonic_ns() < self._until_ns else self._configured

    def set(self, size: int) -> None:
        """Use this size until the full size is tried again."""
        now_ns = self._clock.monotonic_ns()
        if size >= self._configured:
            self._until_ns, self._level = 0, -1
            return
        if now_ns >= self._until_ns:
            is_recurring = now_ns < self._until_ns + REGROW_NS[self._level]
            self._level = min(self._level + 1, len(REGROW_NS) - 1) if is_recurring else 0
        self._learned, self._until_ns = size, now_ns + REGROW_NS[self._level]


class _Request(NamedTuple):
    columns: list[int]
    plan: ReadPlan


class _Isolated(NamedTuple):
    sample: Sample
    retry_ns: int


def response_bytes(item: Item) -> int:
    """Estimate an item's share of a ReadPropertyMultiple response."""
    index = 0 if item.reference.index is None else 3
    return 7 + 4 + index + _VALUE_BYTES.get(item.datatype, 5) + (7 if item.flags else 0)


def group_columns(items: Sequence[Item], columns: Sequence[int], size: int, apdu: int) -> Iterator[list[int]]:
    """Divide the columns into requests of at most `size` tags whose responses need no segmentation."""
    group: list[int] = []
    used = _OVERHEAD_BYTES
    for column in columns:
        needed = response_bytes(items[column])
        if group and (len(group) >= size or used + needed > apdu):
            yield group
            group, used = [], _OVERHEAD_BYTES
        group.append(column)
        used += needed
    if group:
        yield group


class Reader:
    """Reads fixed columns of a list of items from one device, one `read` at a time.

    A value is passed on only after the same or a later response has confirmed the device's instance.
    """

    def __init__(
        self,
        items: Sequence[Item],
        remote: RemoteDevice,
        size: RequestSize,
        clock: Clock,
        columns: Sequence[int] | None = None,
    ) -> None:
        self.items: Final = items
        self.columns: Final = range(len(items)) if columns is None else columns
        self._remote: Final = remote
        self._size: Final = size
        self._clock: Final = clock
        self._isolated: Final[dict[int, _Isolated]] = {}
        self._requests: list[_Request] = []
        self._planned_for: object = None
        # the state of the current read
        self._has_retried = False
        self._done: list[Sequence[int]] = []
        self._unverified: list[tuple[Sequence[int], Sequence[Sample], int]] = []
        self._verified_ns = 0

    def only(self, columns: Sequence[int]) -> Reader:
        """Return a reader for one read of some columns. Its failures do not reduce this one's requests."""
        reader = Reader(
            self.items, self._remote, RequestSize(self._size.get(), self._clock), self._clock, columns
        )
        reader._isolated.update(
            (column, self._isolated[column]) for column in columns if column in self._isolated
        )
        return reader

    async def read(self, accept: Accept) -> None:
        """Pass each column to `accept` once. Raises `LinkError` if the device is silent or was replaced."""
        await self._remote.bind()
        size_before, isolated_before = self._size.get(), set(self._isolated)
        self._has_retried, self._done, self._unverified = False, [], []
        self._verified_ns = self._clock.monotonic_ns()
        columns = self.columns
        while not await self._attempt(columns, accept):  # a failure reduces the size or isolates a tag
            columns = sorted(set(columns).difference(*self._done))
        if len(self._isolated) > len(isolated_before) and self._size.get() < size_before:
            self._size.set(size_before)
        if self._isolated:
            await self._read_isolated(isolated_before, accept)
        if self._unverified:
            await self._verify(accept)

    async def _attempt(self, columns: Sequence[int], accept: Accept) -> bool:
        """Read the columns that are not isolated. Return False after a failed request."""
        size = self._size.get()
        for request in self._plan(columns, size) if size else ():
            try:
                results = await self._remote.read_multiple(request.plan)
            except (ServiceError, RemoteProtocolError) as error:
                await self._adapt(request.columns, error, has_status=size > 1)
                return False
            at_ns = self._clock.monotonic_ns()
            self._done.append(request.columns)
            if size > 1:
                self._remote.accept_status(results[-1])
                accept(request.columns, await self._convert(request.columns, results), at_ns)
            else:
                await self._hold(
                    request.columns, await self._convert(request.columns, results), at_ns, accept
                )
        for column in () if size else columns:
            if column not in self._isolated:
                sample, at_ns = await self._read_alone(column, isolates_errors=False)
                if column not in self._isolated:
                    await self._hold([column], [sample], at_ns, accept)
        return True

    async def _hold(
        self, columns: Sequence[int], samples: Sequence[Sample], at_ns: int, accept: Accept
    ) -> None:
        """Keep the values of a response without the Device object until the next verification."""
        self._unverified.append((columns, samples, at_ns))
        if at_ns - self._verified_ns >= _VERIFY_NS:
            await self._verify(accept)

    async def _verify(self, accept: Accept) -> None:
        with ahead_of_scans():
            await self._remote.check()
        responses, self._unverified, self._verified_ns = self._unverified, [], self._clock.monotonic_ns()
        for response in responses:
            accept(*response)

    def _plan(self, columns: Sequence[int], size: int) -> list[_Request]:
        """Return the requests. Unless `size` is 1, each also reads the Device object."""
        key = columns, size, self._remote.max_apdu, tuple(self._isolated)
        if key != self._planned_for:
            self._planned_for, self._requests = key, []
            columns = [column for column in columns if column not in self._isolated]
            status = [self._remote.status] if size > 1 else []
            for group in group_columns(self.items, columns, size, self._remote.max_apdu):
                items = [self.items[column] for column in group]
                references = [part for item in items for part in (item.reference, item.flags) if part]
                self._requests.append(_Request(group, ReadPlan(references + status)))
        return self._requests

    async def _convert(self, columns: list[int], results: list[Result]) -> list[Sample]:
        """Convert one response. Real values with a normal status, the usual case, are rounded together."""
        others: dict[int, Sample] = {}
        reals: list[float] = []
        remaining, last_results = iter(results), self._remote.last_results
        for column in columns:
            item = self.items[column]
            value, flags = next(remaining), next(remaining) if item.flags else None
            if (
                type(value) is float
                and item.datatype == "real"
                and math.isfinite(value)
                and (flags is None or flags in _NORMAL_FLAGS)
            ):
                reals.append(value)
                last_results[item.tag] = value, flags
            else:
                others[column] = await self._sample(item, value, flags)
        fields = zip(shortest_singles(reals), repeat(q.GOOD), repeat(""))
        rounded: Iterator[Sample] = map(_new_sample, fields)
        return [others.get(column) or next(rounded) for column in columns] if others else list(rounded)

    async def _sample(self, item: Item, value: Result, flags: Result) -> Sample:
        reliability: Result = None
        if isinstance(flags, BitString) and flags.mask & FAULT:
            try:
                with ahead_of_scans():
                    reliability = await self._remote.read(
                        Reference(item.reference.object, Property.RELIABILITY)
                    )
            except (ServiceError, RemoteProtocolError):  # the value is bad anyway, only the detail is missing
                await self._remote.check_after_failure()
        self._remote.last_results[item.tag] = value, flags, reliability
        return with_status(to_sample(item.datatype, value), flags, reliability)

    async def _adapt(self, columns: list[int], error: Exception, *, has_status: bool) -> None:
        """Choose smaller requests after one has failed, unless the device is gone."""
        await self._remote.check_after_failure(retries=0 if isinstance(error, NoResponse) else None)
        self._size.cause = str(error)
        is_too_large = isinstance(error, Aborted) and error.is_too_large
        if isinstance(error, Rejected) and error.reason == RejectReason.UNRECOGNIZED_SERVICE:
            self._size.set(0)
        elif not (self._has_retried or is_too_large or isinstance(error, NoResponse)):
            self._has_retried = True  # a request that timed out has already had its retries
        elif len(columns) > 1 or has_status:
            self._size.set(max(1, len(columns) // 2))
        else:
            await self._read_alone(columns[0], isolates_errors=True)
            if columns[0] not in self._isolated:
                self._size.set(0)

    async def _read_isolated(self, earlier: set[int], accept: Accept) -> None:
        """Read the isolated tags that are due, and repeat the errors of the others.

        To limit the delay, at most one tag that is known to get no response is waited for.
        """
        now_ns, has_timed_out = self._clock.monotonic_ns(), False
        for column, (last, retry_ns) in sorted(self._isolated.items(), key=lambda entry: entry[1].retry_ns):
            is_due = column in earlier and retry_ns <= now_ns and not has_timed_out
            if is_due or not q.is_bad(last.quality):
                sample, at_ns = await self._read_alone(column, isolates_errors=True)
                has_timed_out |= sample.quality == q.BAD | q.COMM_LOST
                await self._hold([column], [sample], at_ns, accept)
            elif self._done and not self._unverified:
                accept([column], [last], self._clock.monotonic_ns())
            else:  # the device has not yet shown that it responds
                await self._hold([column], [last], self._clock.monotonic_ns(), accept)

    async def _read_alone(self, column: int, *, isolates_errors: bool) -> tuple[Sample, int]:
        """Return one item and its time with ReadProperty, and record whether it must be read separately."""
        item, remote = self.items[column], self._remote
        try:
            value = await remote.read(item.reference)
            is_error, at_ns = isinstance(value, PropertyError), self._clock.monotonic_ns()
            with ahead_of_scans():
                flags = await remote.read(item.flags) if item.flags and not is_error else None
        except NoResponse as error:
            await remote.check_after_failure()
            lost = Sample(None, q.BAD | q.COMM_LOST, str(error))
            return self._isolate(column, lost, SILENT_RETRY_NS), self._clock.monotonic_ns()
        except (ServiceError, RemoteProtocolError) as error:
            failed = Sample(None, q.BAD | q.DEVICE_FAILURE, str(error))
            return self._isolate(column, failed, 0), self._clock.monotonic_ns()
        sample = await self._sample(item, value, flags)
        if isolates_errors and (is_error or isinstance(flags, PropertyError)):
            is_absent = isinstance(value, PropertyError) and is_missing(value)
            return self._isolate(column, sample, MISSING_RETRY_NS if is_absent else 0), at_ns
        self._isolated.pop(column, None)
        return sample, at_ns

    def _isolate(self, column: int, sample: Sample, delay_ns: int) -> Sample:
        self._isolated[column] = _Isolated(sample, self._clock.monotonic_ns() + delay_ns)
        return sample


def first_problem(items: Sequence[Item], reasons: Mapping[int, str]) -> str:
    """Describe the first tag that is not good, and count the others. `reasons` has only these columns."""
    if not reasons:
        return ""
    column = min(reasons)
    others = f" (and {len(reasons) - 1:,} more)" if len(reasons) > 1 else ""
    return f"tag {items[column].tag} ({items[column].reference}): {reasons[column]}{others}"
