"""Recognises the notifications that the read after an outage has overtaken."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple, TypeAlias

from drivers.opcua.client.items import Item
from drivers.opcua.client.span import Mark, Span, mark_of, values_after
from drivers.opcua.wire.values import DataValue

_Samples: TypeAlias = list[tuple[Item, DataValue]]


class _Read(NamedTuple):
    mark: Mark
    outage_ns: float  # timestamp of the last live value; an earlier one means that the clock was set back
    gap: Span  # its start advances as values are passed on, from notifications or from the history


class OvertakenNotifications:
    """The tags whose current value was read although the server may still have earlier ones queued.

    A message that was prepared during an outage need not announce that more will follow.
    """

    def __init__(self) -> None:
        self.reads: Final[dict[Item, _Read]] = {}

    def expect(self, item: Item, data: DataValue, newest: Mark) -> None:
        """Record a read that is about to be passed on. `newest` is the last value known without it."""
        if data.source_time_ns and item.last is not None and item.last.source_time_ns:
            gap = item.gaps[-1] if item.awaits_live_value and mark_of(data) != newest else Span(newest)
            self.reads[item] = _Read(mark_of(data), item.last.source_time_ns, gap)

    def split(self, received: Iterable[tuple[Item, DataValue]]) -> tuple[_Samples, _Samples]:
        """Return the overtaken samples and the current ones, without those that were passed on before."""
        late: _Samples = []
        current: _Samples = []
        for item, data in received:
            read, mark = self.reads.get(item), mark_of(data)
            if read is not None and read.outage_ns < mark.time_ns < read.mark.time_ns:
                if values_after([data], read.gap.begin, is_known=False):
                    read.gap.begin = mark
                    late.append((item, data))
                continue
            self.reads.pop(item, None)
            if read is None or mark != read.mark or item.last is None or data.status != item.last.status:
                current.append((item, data))
        return late, current
