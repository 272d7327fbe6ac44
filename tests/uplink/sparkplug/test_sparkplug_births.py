"""What births declare: UInt64 where a value needs it, and aliases only if enabled."""

from __future__ import annotations

import pytest

from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.kit.mqtt.wire.packets import Packet, Publish
from gateway.kit.sparkplug.wire.columns import BirthRow
from gateway.kit.sparkplug.wire.commands import MetricCommand
from gateway.kit.sparkplug.wire.node import EdgeNode
from gateway.kit.sparkplug.wire.payload import (
    DataType,
    Metric,
    Payload,
    decode_payload,
    encode_payload,
    value_of,
)
from gateway.kit.sparkplug.wire.topics import Address
from tests.support.virtual_time import run
from tests.uplink.sparkplug.uplink_rig import UplinkRig

LARGEST = 2**64 - 1
METER = Layout(device="meter", scan="s", points=[Point(device="meter", tag="count", type=ValueType.INT)])


def decode_as_host(packets: list[Packet], datatype: DataType) -> list[tuple[str, DataType, object]]:
    messages = []
    for packet in packets:
        if isinstance(packet, Publish) and packet.topic.endswith("/meter"):
            [metric] = decode_payload(packet.payload).metrics
            datatype = DataType(metric.datatype or datatype)
            messages.append((packet.topic.split("/")[2], datatype, value_of(metric, datatype)))
    return messages


def test_an_integer_is_declared_uint64_when_int64_cannot_hold_it() -> None:
    async def main() -> None:
        stage = UplinkRig(in_flight_max=10)
        stage.uplink.connect_outboxes([[stage.outbox]], {METER: (0,)})

        def send(seq: int, value: int) -> list[Packet]:
            stage.plant.value = value
            stage.outbox.waiting.append((Batch(layout=METER, values=(value,), received_ns=1, seq=seq), False))
            return stage.send()

        signed, unsigned = DataType.INT64, DataType.UINT64
        stage.plant.value = LARGEST
        assert decode_as_host(stage.connect(), signed) == [("DBIRTH", unsigned, LARGEST)]
        assert decode_as_host(send(1, 5), unsigned) == [("DDATA", unsigned, 5)]
        assert decode_as_host(send(2, -1), unsigned) == [("DBIRTH", signed, -1), ("DDATA", signed, -1)]
        assert decode_as_host(send(3, 2**63), signed) == [
            ("DBIRTH", unsigned, 2**63),
            ("DDATA", unsigned, 2**63),
        ]
        command = encode_payload(Payload(metrics=[Metric(name="count", long_value=LARGEST)]))
        events = stage.uplink.node.receive("spBv1.0/g/DCMD/n/meter", command, retained=False, now_ns=0)
        assert events == [MetricCommand("meter", "count", LARGEST, None)]

    run(main())


@pytest.mark.parametrize("name", ["level", "x" * 300])
def test_without_aliases_births_and_data_have_names(name: str) -> None:
    layout = Layout(device="tank", scan="s", points=[Point(device="tank", tag=name, type=ValueType.FLOAT)])
    node = EdgeNode(Address("g", "n"), primary_host=None, layouts={layout: (0,)}, uses_aliases=False)
    node.start_session(0, 0)
    node.on_subscribed()
    _, (_, birth) = node.births(lambda _: [BirthRow(0, 1.5, 0, 1)], now_ns=0, now_ms=0)
    data = node.metrics(Batch(layout=layout, values=(1.5,), received_ns=1), historical=False)
    for payload in (birth, data):
        [metric] = decode_payload(payload).metrics
        assert (metric.name, metric.alias, value_of(metric, DataType(metric.datatype))) == (name, None, 1.5)
