"""Benchmark: encoding batches as Sparkplug DDATA, compared with protobuf's own message objects."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from bench.harness.rows import Figures, Plan
from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.core.quality import BAD
from gateway.kit.sparkplug.wire.columns import BirthRow
from gateway.kit.sparkplug.wire.node import EdgeNode
from gateway.kit.sparkplug.wire.payload import SCHEMA, Payload
from gateway.kit.sparkplug.wire.protobuf import Kind
from gateway.kit.sparkplug.wire.topics import Address

METRICS: Final = 100
ROUNDS: Final = 5  # the best round is reported, because other processes share the CPU caches
NOW_NS: Final = 1_700_000_000_000_000_000
PACKAGE: Final = "org.eclipse.tahu.protobuf"


def measure_encoding(_folder: Path, plan: Plan) -> Figures:
    """Measure the CPU time per metric in batches of 100, for floats, a typical mixture, and counters."""
    rounds = 2_000 if plan.window_s > 10 else 500
    figures = Figures(row="sparkplug data")
    message = build_payload_class()
    for name, kinds, int_value in (
        ("floats", (ValueType.FLOAT,), 0),
        ("mixed", (ValueType.FLOAT, ValueType.INT, ValueType.BOOL, ValueType.FLOAT), 1234),
        ("counters", (ValueType.INT,), 10**12),
    ):
        node, batch, birth = build_edge_node(kinds, int_value)
        objects = ProtobufEncoder(message, birth)
        figures.wrong += objects.count_differences(encode_with_gateway(node, batch), batch)
        ours_us = _measure_best_us_per_metric(partial(encode_with_gateway, node, batch), rounds)
        theirs_us = _measure_best_us_per_metric(partial(objects.encode, batch), rounds // 4)
        figures.extra |= {f"{name} us": ours_us, f"{name} x": theirs_us / ours_us}
        figures.lines.append(
            f"CPU per metric in DDATA of {METRICS} {name}: gateway {ours_us:.2f} us, protobuf "
            f"objects {theirs_us:.2f} us ({theirs_us / ours_us:.1f} x)"
        )
    return figures


def encode_with_gateway(node: EdgeNode, batch: Batch) -> bytes:
    """Return the DDATA payload that the gateway's edge node encodes for a batch."""
    return node.data("d1", node.metrics(batch, historical=False), now_ms=NOW_NS // 1_000_000)[1]


class ProtobufEncoder:
    """The baseline encoder: a protobuf message with an object for each metric, and `SerializeToString`."""

    def __init__(self, message: Callable[[], Any], birth: bytes) -> None:
        """Take the metric aliases from the DBIRTH payload `birth`."""
        self._message = message
        born = message()
        born.ParseFromString(birth)
        self._aliases = {metric.name: metric.alias for metric in born.metrics}

    def encode(self, batch: Batch) -> bytes:
        """Return the DDATA payload for a batch, equivalent to the gateway's."""
        payload = self._message()
        payload.timestamp = NOW_NS // 1_000_000
        timestamp = batch.received_ns // 1_000_000
        for point, value in zip(batch.layout.points, batch.values, strict=True):
            metric = payload.metrics.add()
            metric.alias = self._aliases[point.tag]
            metric.timestamp = timestamp
            if point.type is ValueType.FLOAT:
                metric.double_value = value
            elif point.type is ValueType.INT:
                metric.long_value = value
            else:
                metric.boolean_value = value
        payload.seq = 1
        return bytes(payload.SerializeToString())

    def count_differences(self, payload: bytes, batch: Batch) -> int:
        """Return the number of metrics in `payload` that differ from this encoder's output for `batch`."""
        actual, expected = self._message(), self._message()
        actual.ParseFromString(payload)
        expected.ParseFromString(self.encode(batch))
        return sum(metric != other for metric, other in zip(actual.metrics, expected.metrics, strict=True))


def build_payload_class() -> Callable[[], Any]:
    """Return the protobuf runtime's class for `Payload` of the official schema."""
    file = descriptor_pb2.FileDescriptorProto(name="sparkplug_b.proto", package=PACKAGE, syntax="proto2")
    for struct, fields in SCHEMA.items():
        _add_field_descriptors(file.message_type.add(name=struct.__name__), fields)
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    name = f"{PACKAGE}.{Payload.__name__}"
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(name))  # type: ignore[no-any-return]  # untyped


def _add_field_descriptors(message: Any, fields: Mapping[int, Any]) -> None:
    kinds = descriptor_pb2.FieldDescriptorProto
    if any(field.is_oneof for field in fields.values()):
        message.oneof_decl.add(name="value")
    for number, field in fields.items():
        descriptor = message.field.add(name=field.name, number=number)
        descriptor.label = kinds.LABEL_REPEATED if field.is_repeated else kinds.LABEL_OPTIONAL
        descriptor.type = getattr(kinds, f"TYPE_{field.kind.name}")
        if field.kind is Kind.MESSAGE:
            descriptor.type_name = f".{PACKAGE}.{field.message.__name__}"
        if field.is_oneof:
            descriptor.oneof_index = 0


def build_edge_node(kinds: tuple[ValueType, ...], whole: int) -> tuple[EdgeNode, Batch, bytes]:
    """Return an edge node, a batch and the DBIRTH for points of these types.

    `whole` is the value of the integer points.
    """
    points = [Point(device="d1", tag=f"tag{n:03}", type=kinds[n % len(kinds)]) for n in range(METRICS)]
    layout = Layout(device="d1", scan="fast", points=points)
    node = EdgeNode(Address("north", "gw1"), primary_host=None, layouts={layout: range(METRICS)})
    node.start_session(0, 0)
    node.on_subscribed()
    rows = [BirthRow(column, None, BAD, NOW_NS) for column in range(METRICS)]
    (_, (_topic, birth)) = node.births(lambda _layout: rows, now_ns=0, now_ms=0)
    values = {ValueType.FLOAT: 21.5, ValueType.INT: whole, ValueType.BOOL: True}
    batch = Batch(layout=layout, values=tuple(values[point.type] for point in points), received_ns=NOW_NS)
    return node, batch, birth


def _measure_best_us_per_metric(work: Callable[[], object], rounds: int) -> float:
    """Return the best CPU time per metric over all rounds, in µs."""
    best = float("inf")
    for _ in range(ROUNDS):
        started = time.process_time_ns()
        for _ in range(rounds):
            work()
        best = min(best, (time.process_time_ns() - started) / rounds)
    return best / METRICS / 1000
