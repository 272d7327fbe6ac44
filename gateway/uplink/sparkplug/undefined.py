"""Sets aside values whose metrics the births no longer define, because a tag or device has changed."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, cast

import msgspec

from gateway.core.batch import Batch, columns_of
from gateway.core.point import Layout, Point
from gateway.kit.sparkplug.wire.node import EdgeNode
from gateway.kit.sparkplug.wire.topics import MessageType
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.pipeline.flow.outboxes.outbox_entry import EntrySource
from gateway.pipeline.flow.outboxes.rejected import Rejection
from gateway.pipeline.flow.outboxes.renamed_layout import as_recorded

_NAMED_TAGS: Final = 3  # tags that a reason lists by name


class UndefinedValues(msgspec.Struct, frozen=True):
    """The values of one record that cannot be sent, with their topic and reason in the store."""

    batch: Batch
    topic: bytes
    rejection: Rejection


def undefined_values(node: EdgeNode, batch: Batch) -> UndefinedValues:
    """Prepare a batch for the store. None of its values is a metric of the node.

    The store retries each topic separately. The topic therefore ends with the first missing tag, so that the
    values of a restored tag do not queue behind those of a tag that is still missing.
    """
    device, part = batch.layout.device, _compact(as_recorded(batch))
    topic = node.address.topic(MessageType.DDATA, device)
    if not node.data_topic(device):
        reason = f"no rule of this uplink publishes the device {device}: restore it, or discard its values"
        return UndefinedValues(part, topic.encode(), Rejection(reason))
    points = [batch.layout.points[column] for column in sorted(set(columns_of(batch)))]
    names = ", ".join(map(_describe, points[:_NAMED_TAGS]))
    if len(points) > _NAMED_TAGS:
        names += f" and {len(points) - _NAMED_TAGS} more"
    reason = (
        f"no rule of this uplink publishes {names}: restore the name, type and unit, or discard the values"
    )
    return UndefinedValues(part, f"{topic}/{points[0].tag}".encode(), Rejection(reason))


def _describe(point: Point) -> str:
    unit = point.unit and f", {point.unit}"
    return f"{point.name} ({(point.native_type or point.type).name.lower()}{unit})"


def _compact(part: Batch) -> Batch:
    """Return a copy with a layout of only its own points, because each stored record includes its layout."""
    old = part.layout
    numbers = {column: number for number, column in enumerate(sorted(set(columns_of(part))))}
    points = [
        Point(device=old.device, tag=point.tag, type=point.type, unit=point.unit, native=point.native)
        for point in map(old.points.__getitem__, numbers)
    ]
    return msgspec.structs.replace(
        part,
        layout=Layout(device=old.device, scan=old.scan, points=points),
        columns=tuple(map(numbers.__getitem__, columns_of(part))),
        read_ns=None,
    )


class PartlySent:
    """Acts as the outbox of a record of which only some values are sent.

    The others are set aside once the sent ones are confirmed, so a retransmission does not store them twice.
    Until then, the original outbox keeps the whole record.
    """

    __slots__ = ("_original", "_set_aside", "_unsent")

    def __init__(
        self, original: DeliveryEntry, unsent: Batch, set_aside: Callable[[DeliveryEntry, Batch], None]
    ) -> None:
        """`set_aside(original, unsent)` stores the other values, and then acknowledges `original`."""
        self._original: Final = original
        self._unsent: Final = unsent
        self._set_aside: Final = set_aside

    def entry(self) -> DeliveryEntry:
        """Return the entry to send in place of the original."""
        return msgspec.structs.replace(self._original, outbox=cast("EntrySource", self))

    @property
    def sent_bytes(self) -> int:
        """The size of the messages that were sent from the original outbox."""
        return self._original.outbox.sent_bytes

    @sent_bytes.setter
    def sent_bytes(self, size: int) -> None:
        self._original.outbox.sent_bytes = size

    def hold(self, _entry: DeliveryEntry) -> None:
        """Mark the record as possibly needing a resend."""
        self._original.outbox.hold(self._original)
        self._original.batch = self._unsent  # the sent values need not stay in memory

    def acknowledge(self, _entry: DeliveryEntry) -> None:
        """Set aside the values that were not sent."""
        self._set_aside(self._original, self._unsent)

    def requeue(self, _entry: DeliveryEntry) -> None:
        """Queue the whole record for retransmission."""
        self._original.outbox.requeue(self._original)
