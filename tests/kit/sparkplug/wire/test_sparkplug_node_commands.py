"""Commands to an edge node and its devices, tested against the normative statements of Sparkplug 3.0."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gateway.core.errors import LocalProtocolError
from gateway.kit.sparkplug.wire.commands import (
    FIELDS_MAX,
    METRICS_MAX,
    PAYLOAD_BYTES_MAX,
    MetricCommand,
    RejectedMetric,
)
from gateway.kit.sparkplug.wire.node import (
    REBIRTH_EVERY_NS,
    HostOffline,
    Ignored,
)
from gateway.kit.sparkplug.wire.payload import (
    DataSet,
    Metric,
    Template,
    value_of,
)
from tests.kit.sparkplug.wire.node_rig import (
    DCMD,
    HOURS,
    NAME,
    NCMD,
    RAW,
    REBIRTH,
    RUNNING,
    SPEED,
    START_MS,
    START_NS,
    STATE,
    NodeRig,
    command,
)
from tests.support.declared_limits import reaches


def test_rebirth_restarts_seq_and_keeps_bdseq(alive: NodeRig) -> None:
    """tck-id-operational-behavior-data-commands-rebirth-action-1, -2, -3"""
    alive.data()
    alive.now_ns += REBIRTH_EVERY_NS
    assert alive.receive(NCMD, REBIRTH) == []
    assert alive.node.births_due
    with pytest.raises(LocalProtocolError, match="found no current NBIRTH"):
        alive.data()
    (_, nbirth), *devices = alive.publish_births()
    assert (nbirth.seq, value_of(nbirth.metrics[0]), len(devices)) == (0, 0, 2)
    assert alive.data()[0][1].seq == 3


def test_rebirths_are_limited_to_one_per_second(alive: NodeRig) -> None:
    for _ in range(50):
        assert alive.receive(NCMD, REBIRTH) == []
    assert alive.node.deadline_ns() == START_NS + REBIRTH_EVERY_NS
    assert not alive.wait(REBIRTH_EVERY_NS - 1)
    assert alive.data()
    assert alive.wait(1)
    alive.publish_births()
    assert alive.node.deadline_ns() is None
    assert not alive.wait(10 * REBIRTH_EVERY_NS)


def test_a_host_that_goes_offline_while_a_rebirth_is_due_ends_the_connection() -> None:
    life = NodeRig(primary_host="h1")
    life.connect()
    life.state(True)
    life.publish_births()
    life.now_ns += REBIRTH_EVERY_NS
    life.receive(NCMD, REBIRTH)
    assert life.state(False) == [HostOffline()]
    assert not life.node.births_due


def test_rebirth_request_before_the_first_birth_is_ignored() -> None:
    life = NodeRig(primary_host="h1")
    life.connect()
    (event,) = life.receive(NCMD, REBIRTH)
    assert isinstance(event, Ignored)
    assert life.node.deadline_ns() is None


@pytest.mark.parametrize(
    "metric",
    [
        Metric(name="Node Control/Rebirth", datatype=11, boolean_value=False),
        Metric(name="Node Control/Reboot", datatype=11, boolean_value=True),
        Metric(name="Node Control/Rebirth", datatype=3, int_value=2),
        Metric(alias=SPEED, datatype=11, boolean_value=True),
    ],
)
def test_other_commands_to_the_node_are_rejected(alive: NodeRig, metric: Metric) -> None:
    alive.now_ns += REBIRTH_EVERY_NS
    (event,) = alive.receive(NCMD, command(metric))
    assert isinstance(event, Ignored | RejectedMetric)
    assert "expected" in event.reason


def test_retained_command_is_rejected(alive: NodeRig) -> None:
    """tck-id-payloads-ncmd-retain, -dcmd-retain"""
    alive.now_ns += REBIRTH_EVERY_NS
    for topic in (NCMD, f"{DCMD}pump"):
        (event,) = alive.receive(topic, REBIRTH, retained=True)
        assert isinstance(event, Ignored)
        assert "retained" in event.reason


@pytest.mark.parametrize(
    ("device", "metric", "tag", "value"),
    [
        ("pump", Metric(name="speed", datatype=10, double_value=2.5), "speed", 2.5),
        ("pump", Metric(alias=SPEED, double_value=2.5), "speed", 2.5),
        ("pump", Metric(alias=SPEED, datatype=9, float_value=0.5), "speed", 0.5),
        ("pump", Metric(alias=SPEED, datatype=3, int_value=2**32 - 1), "speed", -1.0),
        ("pump", Metric(name="running", alias=RUNNING, boolean_value=False), "running", False),
        ("pump", Metric(name="hours", datatype=2, int_value=0), "hours", 0),
        ("valve", Metric(name="name", datatype=14, string_value=""), "name", ""),
        ("valve", Metric(alias=RAW, bytes_value=b"x"), "raw", b"x"),
    ],
)
def test_a_command_sets_a_point(alive: NodeRig, device: str, metric: Metric, tag: str, value: object) -> None:
    (event,) = alive.receive(DCMD + device, command(metric))
    assert event == MetricCommand(device, tag, value, START_MS)  # type: ignore[arg-type]  # parametrised
    assert type(event.value) is type(value)  # type: ignore[attr-defined]  # checked above


@pytest.mark.parametrize(
    ("metric", "reason"),
    [
        (Metric(name="sped", datatype=10, double_value=1.0), "found 'sped', expected a metric of pump"),
        (
            Metric(alias=NAME, string_value="x"),
            f"found alias {NAME}, expected an alias from the DBIRTH of pump",
        ),
        (Metric(alias=99, double_value=1.0), "found alias 99"),
        (
            Metric(name="hours", alias=SPEED, double_value=1.0),
            f"found alias {SPEED} of speed with the name hours",
        ),
        (Metric(datatype=10, double_value=1.0), "found a metric without a name, expected a metric of pump"),
        (Metric(name="hours", datatype=10, double_value=1.5), "found 1.5, expected an integer"),
        (Metric(name="hours", datatype=11, boolean_value=True), "found true, expected an integer"),
        (Metric(name="running", datatype=3, int_value=2), "found 2, expected true or false"),
        (Metric(name="speed", datatype=12, string_value="1,5"), "found '1,5', expected a number"),
        (Metric(name="speed", datatype=8, long_value=2**53 + 1), "found int (UINT64), expected float"),
        (Metric(name="speed", is_null=True), "found no value (DOUBLE), expected float"),
        (Metric(name="speed", datatype=16, dataset_value=DataSet()), "found DataSet (DATA_SET)"),
        (Metric(name="speed", datatype=19, template_value=Template()), "found Template (TEMPLATE)"),
        (Metric(name="speed", datatype=10, int_value=1), "found int_value, expected double_value"),
        (Metric(name="speed", datatype=77, int_value=1), "datatype 77"),
    ],
)
def test_invalid_command_metric_is_rejected_with_a_reason(
    alive: NodeRig, metric: Metric, reason: str
) -> None:
    (event,) = alive.receive(f"{DCMD}pump", command(metric))
    assert isinstance(event, RejectedMetric)
    assert reason in event.reason


def test_metrics_of_one_command_are_validated_individually(alive: NodeRig) -> None:
    later = Metric(name="hours", datatype=4, long_value=1, timestamp=START_MS + 9)
    events = alive.receive(f"{DCMD}pump", command(Metric(name="x"), later))
    assert isinstance(events[0], RejectedMetric)
    assert events[1:] == [MetricCommand("pump", "hours", 1, START_MS + 9)]
    (event,) = alive.receive(f"{DCMD}pump", command(Metric(alias=HOURS, long_value=1), timestamp=None))
    assert event == MetricCommand("pump", "hours", 1, None)


@reaches("gateway.kit.sparkplug.wire.commands.PAYLOAD_BYTES_MAX")
@reaches("gateway.kit.sparkplug.wire.commands.METRICS_MAX")
def test_command_size_and_metric_count_are_limited(alive: NodeRig) -> None:
    metric = Metric(alias=HOURS, long_value=1)
    assert len(alive.receive(f"{DCMD}pump", command(*[metric] * METRICS_MAX))) == METRICS_MAX
    for payload in (
        command(*[metric] * (METRICS_MAX + 1)),
        command(),
        b"\0" * (PAYLOAD_BYTES_MAX + 1),
        b"\xff",
        command(metric) + b"\x38\x01" * FIELDS_MAX,
    ):
        (event,) = alive.receive(f"{DCMD}pump", payload)
        assert isinstance(event, RejectedMetric)


TOPICS = [NCMD, STATE, f"{DCMD}pump", f"{DCMD}no", DCMD, "spBv1.0/north/DCMD/gw1", "x"]


@settings(max_examples=200, deadline=None)
@given(st.sampled_from(TOPICS), st.binary(max_size=80), st.booleans())
def test_arbitrary_message_yields_only_known_events(topic: str, payload: bytes, retained: bool) -> None:
    life = NodeRig(primary_host="h1")
    life.connect()
    life.state(True)
    life.publish_births()
    for event in life.receive(topic, payload, retained=retained):
        assert isinstance(event, Ignored | RejectedMetric | MetricCommand)


def test_command_before_the_birth_of_its_device_is_rejected() -> None:
    life = NodeRig()
    life.connect()
    (event,) = life.receive(f"{DCMD}pump", command(Metric(alias=SPEED, double_value=1.0)))
    assert event == RejectedMetric("", "found a command before the DBIRTH of pump, expected it afterwards")
