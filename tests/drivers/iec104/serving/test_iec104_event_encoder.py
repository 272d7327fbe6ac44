"""Encoding events as ASDUs: type, time tag, packing and acknowledgement."""

from __future__ import annotations

from typing import Any

import pytest

from drivers.iec104.information import ObjectType, parse_type
from drivers.iec104.serving.event_encoder import EventEncoder
from drivers.iec104.serving.returns import Returns
from drivers.iec104.serving.served import ServedObject, event_type_of, type_without_timestamp
from drivers.iec104.timestamps import Zone
from drivers.iec104.wire.asdu import Asdu, Codec
from drivers.iec104.wire.terms import TypeId
from drivers.iec104.wire.timetag import decode_cp24, decode_cp56
from gateway.core import quality as q
from gateway.core.batch import Batch, BatchKind
from gateway.core.point import Layout, Point, ValueType
from gateway.core.values.conversion import Conversion
from gateway.core.values.point_kind import PointTraits
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry

TIME_NS = 1_771_000_000_123_000_000


class Box:
    """Records acknowledged entries."""

    def __init__(self) -> None:
        self.done: list[int] = []

    def acknowledge(self, entry: DeliveryEntry) -> None:
        self.done.append(entry.position[1])


def make_layout(*types: str) -> tuple[Layout, dict[int, tuple[ServedObject, ...]]]:
    points = [Point(device="d", tag=f"t{n}", type=ValueType.FLOAT) for n in range(len(types))]
    layout = Layout(device="d", scan="s", points=points)
    objects: dict[int, tuple[ServedObject, ...]] = {}
    for column, name in enumerate(types):
        object_type = parse_type(name)
        assert isinstance(object_type, ObjectType)
        served = ServedObject(
            point=points[column], layout=layout, column=column, common_address=1, address=10 + column,
            family=object_type.family, event_type=event_type_of(object_type.family, object_type.type_id),
            plain_type=type_without_timestamp(object_type.family, object_type.type_id),
            conversion=Conversion(
                point=PointTraits.of_type(points[column].type), wire=object_type.family.wire_form()
            ),
        )  # fmt: skip
        objects[column] = (served,)
    return layout, objects


def encode_batches(types: tuple[str, ...], *batches: dict[str, Any]) -> tuple[list[Asdu], Box, EventEncoder]:
    layout, objects = make_layout(*types)
    box, asdus = Box(), []
    encoder = EventEncoder(objects_of=lambda _: objects, codec=Codec(), zone=Zone(), returns=Returns())
    for number, batch in enumerate(batches, 1):
        built = Batch(layout=layout, received_ns=TIME_NS, **batch)
        position = (1, number)
        encoder.add(
            DeliveryEntry(box, after=(1, 0), position=position, batch=built, stream="", is_historical=False),
            encoder.other,  # type: ignore[arg-type]  # only receives acknowledgements
        )
    encoder.other.close()
    asdus += [pending.asdu for pending in encoder.other.ready]
    return asdus, box, encoder


def test_entries_share_an_asdu_and_are_acknowledged_with_it() -> None:
    layout, objects = make_layout("float")
    box = Box()
    encoder = EventEncoder(objects_of=lambda _: objects, codec=Codec(), zone=Zone(), returns=Returns())
    for number in range(1, 41):
        batch = Batch(layout=layout, values=(float(number),), received_ns=TIME_NS + number * 10**6)
        encoder.add(
            DeliveryEntry(
                box, after=(1, 0), position=(1, number), batch=batch, stream="", is_historical=False
            ),
            encoder.other,  # type: ignore[arg-type]  # as above
        )
    encoder.other.close()
    first, second, third = (encoder.other.ready.popleft() for _ in range(3))
    assert len(first.asdu.addresses) == Codec().capacity(TypeId.M_ME_TF_1)
    assert [value for pending in (first, second, third) for value in pending.asdu.columns[0]] == list(
        range(1, 41)
    )
    assert box.done == []
    first.confirm()
    assert box.done == list(range(1, len(first.entries) + 1))
    third.requeue()
    second.requeue()
    assert encoder.other.ready.popleft() is second, "not confirmed: they go first, in their order"


def test_a_threshold_never_hides_a_quality_or_the_loss_of_a_value() -> None:
    layout, objects = make_layout("float")
    encoder = EventEncoder(objects_of=lambda _: objects, codec=Codec(), zone=Zone(), returns=Returns())
    assert encoder.parameters.load(objects[0][0], 5.0, 1) == 1
    box, values = Box(), [(1.0, q.GOOD), (2.0, q.GOOD), (2.0, q.BAD), (3.0, q.GOOD), (float("nan"), q.GOOD)]
    for number, (value, quality) in enumerate(values, 1):
        batch = Batch(layout=layout, values=(value,), quality=quality, received_ns=TIME_NS)
        encoder.add(
            DeliveryEntry(
                box, after=(1, 0), position=(1, number), batch=batch, stream="", is_historical=False
            ),
            encoder.other,  # type: ignore[arg-type]  # as above
        )
    encoder.other.close()
    pending = encoder.other.ready.popleft()
    assert pending.asdu.columns[0][:3] == (1.0, 2.0, 3.0)
    assert len(pending.asdu.addresses) == 4
    assert box.done == [2], "an entry with nothing to send is acknowledged immediately"


def test_a_threshold_never_hides_the_state_after_a_takeover() -> None:
    layout, objects = make_layout("float")
    encoder = EventEncoder(objects_of=lambda _: objects, codec=Codec(), zone=Zone(), returns=Returns())
    encoder.parameters.load(objects[0][0], 5.0, 1)
    for value, kind in enumerate([BatchKind.SCAN, BatchKind.SCAN, BatchKind.SNAPSHOT]):
        batch = Batch(layout=layout, values=(float(value),), kind=kind, received_ns=TIME_NS)
        encoder.add(DeliveryEntry(Box(), (1, 0), (1, value), batch, "", is_historical=False), encoder.other)  # type: ignore[arg-type]  # as above
    encoder.other.close()
    pending = encoder.other.ready.popleft()
    assert pending.asdu.columns[0] == (0.0, 2.0)


def test_scan_is_grouped_by_type_and_events_keep_their_order() -> None:
    types = ("float", "single", "float", "single")
    scan, _, _ = encode_batches(types, {"values": (1.0, 0, 2.0, 1)})
    assert [(asdu.type_id, asdu.addresses) for asdu in scan] == [(30, (11, 13)), (36, (10, 12))]
    events, _, _ = encode_batches(
        types, {"values": (1.0, 0, 2.0), "columns": (0, 1, 2), "kind": BatchKind.EVENT}
    )
    assert [(asdu.type_id, asdu.addresses) for asdu in events] == [(36, (10,)), (30, (11,)), (36, (12,))]


@pytest.mark.parametrize(
    ("kind", "source_ns", "quality", "expected_ns", "is_substituted", "is_invalid"),
    [
        (BatchKind.SCAN, None, q.GOOD, TIME_NS, False, False),
        (BatchKind.EVENT, None, q.GOOD, TIME_NS, True, False),
        (BatchKind.EVENT, TIME_NS - 10**9, q.GOOD, TIME_NS - 10**9, False, False),
        (BatchKind.EVENT, TIME_NS, q.UNCERTAIN | q.CLOCK_NOT_SYNCHRONISED, TIME_NS, False, True),
        (BatchKind.SCAN, 10**20, q.GOOD, 946_684_800 * 10**9, False, True),
    ],
)
def test_time_tag_is_the_devices_or_marked_as_substituted(
    kind: BatchKind,
    source_ns: int | None,
    quality: int,
    expected_ns: int,
    is_substituted: bool,
    is_invalid: bool,
) -> None:
    batch = {"values": (1.0,), "kind": kind, "source_time_ns": source_ns, "time_quality": quality}
    (asdu,), _, _ = encode_batches(("float",), batch)
    tag = decode_cp56(asdu.column("time")[0])
    assert tag.civil_ms() == expected_ns // 10**6
    assert (tag.substituted, tag.invalid) == (is_substituted, is_invalid)


def test_explicitly_configured_types() -> None:
    row = {"values": (0.5,)}
    (untimed,), _, _ = encode_batches(("M_ME_NC_1",), row)
    assert (untimed.type_id, untimed.columns) == (13, ((0.5,), (0,)))
    (short,), _, _ = encode_batches(("M_ME_TC_1",), row)
    assert decode_cp24(short.column("time")[0]).millisecond == TIME_NS // 10**6 % 60_000
    (bare,), _, _ = encode_batches(("M_ME_ND_1",), row)
    assert bare.columns == ((0x4000,),)
    none, box, _ = encode_batches(("M_ME_ND_1",), {**row, "quality": q.BAD})
    assert (none, box.done) == ([], [1]), "it has no word for a bad value"


def test_out_of_range_value_is_sent_as_invalid() -> None:
    (asdu,), _, _ = encode_batches(("scaled",), {"values": (70_000,)})
    assert (asdu.column("sva"), asdu.column("qds")) == ((0,), (0x81,)), "IV and OV"


def test_unexposed_layout_is_acknowledged_immediately() -> None:
    layout, _ = make_layout("float")
    box, encoder = Box(), EventEncoder(objects_of=lambda _: {}, codec=Codec(), zone=Zone(), returns=Returns())
    batch = Batch(layout=layout, values=(1.0,), received_ns=1)
    encoder.add(
        DeliveryEntry(box, after=(1, 0), position=(1, 9), batch=batch, stream="", is_historical=True),
        encoder.other,
    )  # type: ignore[arg-type]  # as above
    assert (box.done, len(encoder.other.ready)) == ([9], 0)
