"""Sparkplug B: payloads, the values of metrics, commands and the state of a host."""

from __future__ import annotations

from gateway.config.keys.native_key import NAMED_TYPES, carrier_type
from gateway.core.errors import RemoteProtocolError
from gateway.core.point import Point
from gateway.core.values.dates import format_date, parse_date_ns
from gateway.kit.sparkplug.wire import payload as p
from gateway.kit.sparkplug.wire.commands import DATATYPES, read_commands, read_state
from tests.parsers.entry import Entry

COVERS = ("gateway/kit/sparkplug/wire",)
POINTS = [Point(device="d", tag="t", type=kind, writable=True) for kind in DATATYPES]
POINTS += [Point(device="d", tag="t", type=carrier_type(kind), native=kind) for kind in NAMED_TYPES.values()]
TABLE = p.DataSet(
    num_of_columns=1, columns=["a"], types=[3], rows=[p.Row(elements=[p.DataSetValue(int_value=1)])]
)
METRICS = [
    p.Metric(name="t", datatype=p.DataType(3), int_value=5, timestamp=1),
    p.Metric(alias=1, datatype=p.DataType(10), double_value=1.5),
    p.Metric(
        name="t",
        datatype=p.DataType(12),
        string_value="on",
        properties=p.PropertySet(keys=["q"], values=[p.PropertyValue(type=3, int_value=1)]),
    ),
    p.Metric(name="t", datatype=p.DataType(16), dataset_value=TABLE),
    p.Metric(name="t", datatype=p.DataType(17), bytes_value=bytes(8)),
    p.Metric(name="t", datatype=p.DataType(34), bytes_value=bytes(8)),
    p.Metric(name="t", datatype=p.DataType(19), template_value=p.Template(metrics=[p.Metric(name="a")])),
]
PAYLOADS = [p.encode_payload(p.Payload(timestamp=1, seq=0, metrics=[metric])) for metric in METRICS]


def values(data: bytes) -> None:
    for metric in p.decode_payload(data).metrics:
        p.value_of(metric)


def commands(data: bytes) -> None:
    for point in POINTS:
        read_commands(data, lambda _, point=point: point)


def dates(data: bytes) -> None:
    time_ns = parse_date_ns(data.decode())
    assert parse_date_ns(format_date(time_ns)) == time_ns


ENTRIES = [
    Entry(dates, [b"2026-03-01T12:30:00.123456789Z", b"9999-12-31 22:59:59-01:00"], (ValueError,)),
    Entry(values, PAYLOADS, (RemoteProtocolError,)),
    Entry(commands, PAYLOADS, (RemoteProtocolError,)),
    Entry(read_state, [b'{"online":true,"timestamp":1700000000000}']),
]
