"""An edge node over Mosquitto, observed by a host application built on `sparkplug-payload`."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Final

import pytest

from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.quality import BAD, COMM_LOST, UNCERTAIN
from gateway.kit.mqtt.wire.events import Message, RoundTrip, Subscribed
from gateway.kit.mqtt.wire.packets import Subscription, Will
from gateway.kit.mqtt.wire.reasons import ReasonCode
from gateway.kit.mqtt.wire.settings import Settings
from gateway.kit.sparkplug.wire.columns import BirthRow
from gateway.kit.sparkplug.wire.node import REBIRTH_EVERY_NS, EdgeNode, HostOffline, Outgoing
from gateway.kit.sparkplug.wire.topics import Address
from tests.kit.mqtt.wire.pump import Pump
from tests.uplink.sparkplug.host import T_MS, running_host

pytestmark = pytest.mark.interop

TYPES: Final = (ValueType.FLOAT, ValueType.INT, ValueType.BOOL, ValueType.STRING)
FIRST: Final = (0.5, -1, False, "a")
SECOND: Final = (1.5, 2**40, True, "ä")
DEVICES: Final = 10
TAGS: Final = 100  # per device


def make_layout(device: str, tags: int) -> Layout:
    points = [Point(device=device, tag=f"tag/{n}", type=TYPES[n % 4]) for n in range(tags)]
    return Layout(device=device, scan="s", points=points)


def values(of: Layout, samples: tuple[Value, ...]) -> tuple[Value, ...]:
    return tuple(samples[column % 4] for column in range(len(of)))


def birth_rows(of: Layout) -> Iterable[BirthRow]:
    return [BirthRow(column, FIRST[column % 4], 0, T_MS * 10**6) for column in range(len(of))]


class Link:
    """One connection of a node to a broker.

    It handles the will, subscriptions and births as an uplink would.
    """

    def __init__(self, port: int, node: EdgeNode, *, bd_seq: int) -> None:
        topic, will = node.start_session(bd_seq, T_MS)
        self.node = node
        self.pump = Pump(
            port,
            Settings(
                client_id="node",
                clean_start=True,
                session_expiry_s=0,
                will=Will(topic=topic.decode(), payload=will, qos=1, retain=False),
            ),
        )
        self.pump.open()
        self.pump.session.subscribe(
            [Subscription(filter=topic_filter, qos=1) for topic_filter in node.subscriptions()],
            self.pump.now_ns(),
        )
        assert max(self.pump.until_event(Subscribed).results) <= 1
        node.on_subscribed()

    def round_trip(self) -> None:
        """Wait for a ping response, which shows that the broker has received everything sent before."""
        assert self.pump.session.round_trip("behind it all", self.pump.now_ns())
        assert self.pump.until_event(RoundTrip).token == "behind it all"

    def publish(self, outgoing: Iterable[Outgoing | None]) -> None:
        for topic, payload in filter(None, outgoing):
            assert self.pump.session.publish(topic, payload, qos=0, retain=False, token=topic)
            self.pump.step(0)

    def publish_births(self) -> None:
        assert self.node.births_due
        self.publish(self.node.births(birth_rows, now_ns=self.pump.now_ns(), now_ms=T_MS))

    def data(self, of: Layout, *, quality: int = 0, historical: bool = False) -> None:
        batch = Batch(layout=of, values=values(of, SECOND), received_ns=T_MS * 10**6, quality=quality)
        metrics = self.node.metrics(batch, historical=historical)
        self.publish([self.node.data(of.device, metrics, now_ms=T_MS)])

    def receive(self, topic: str) -> list[object]:
        """Wait for the next message on a topic, and return the node's events for it."""
        self.pump.until(lambda: any(message.topic == topic for message in self.pump.messages()))
        message = next(message for message in self.pump.messages() if message.topic == topic)
        self.pump.events.remove(message)
        self.pump.session.acknowledge(message)
        return self.handle(message)

    def handle(self, message: Message) -> list[object]:
        return list(
            self.node.receive(
                message.topic, message.payload, retained=message.retain, now_ns=self.pump.now_ns()
            )
        )


def node(layouts: Iterable[Layout], *, primary_host: str | None = None) -> EdgeNode:
    metrics = {device_layout: range(len(device_layout)) for device_layout in layouts}
    return EdgeNode(Address("north", "gw1"), primary_host=primary_host, layouts=metrics)


def test_host_sees_no_gap_across_a_rebirth_and_a_restart(
    tmp_path: Path,
) -> None:
    layouts = [make_layout(f"d{n}", TAGS) for n in range(DEVICES)]
    with running_host(tmp_path) as (port, host, codec):
        link = Link(port, node(layouts), bd_seq=254)
        link.publish_births()
        for _ in range(3):
            for device_layout in layouts:
                link.data(device_layout)
        host.rebirth(codec)
        link.pump.forward_ns += REBIRTH_EVERY_NS
        assert link.receive("spBv1.0/north/NCMD/gw1") == []
        link.publish_births()
        link.data(layouts[0], historical=True)
        link.round_trip()
        link.pump.cut()  # no DISCONNECT: the broker publishes the will
        first = host.receive_until("NDEATH")

        restarted = Link(port, node(layouts), bd_seq=255)  # only bdSeq survives a restart
        restarted.publish_births()
        for device_layout in layouts * 30:  # wraps seq past 255
            restarted.data(device_layout)
        restarted.round_trip()
        restarted.pump.session.disconnect(ReasonCode.DISCONNECT_WITH_WILL_MESSAGE)
        restarted.pump.step()
        second = host.receive_until("NDEATH")
        restarted.pump.close()

    assert host.faults == []
    births = ["NBIRTH", *["DBIRTH"] * DEVICES]
    kinds = [message["kind"] for message in first if message["kind"] != "NCMD"]
    assert kinds == [*births, *["DDATA"] * 3 * DEVICES, *births, "DDATA", "NDEATH"]
    assert [message["kind"] for message in second] == [*births, *["DDATA"] * 30 * DEVICES, "NDEATH"]
    assert {message["bdSeq"] for message in first if "bdSeq" in message} == {254}
    assert {message["bdSeq"] for message in second} == {255}
    assert max(message["seq"] for message in second if "seq" in message) == 255
    birth = first[1]["values"]
    assert [(metric["name"], metric["value"], metric["quality"]) for metric in birth] == [
        (f"tag/{n}", FIRST[n % 4], 192) for n in range(TAGS)
    ]
    for device_layout in (first[1 + DEVICES], second[-2]):
        assert [(value["name"], value["value"]) for value in device_layout["values"]] == [
            (f"tag/{n}", SECOND[n % 4]) for n in range(TAGS)
        ]
    assert all(metric["historical"] for metric in first[-2]["values"])


def test_node_disconnects_and_waits_when_the_primary_host_goes_offline(tmp_path: Path) -> None:
    pump = make_layout("pump", 4)
    with running_host(tmp_path) as (port, host, _codec):
        edge = node([pump], primary_host="h1")
        link = Link(port, edge, bd_seq=0)
        assert not edge.births_due
        host.state(online=True, timestamp=T_MS)
        assert link.receive("spBv1.0/STATE/h1") == []
        link.publish_births()
        link.data(pump, quality=UNCERTAIN)
        link.data(pump, quality=BAD | COMM_LOST)
        link.publish([edge.device_death("pump", now_ms=T_MS)])
        link.publish([edge.device_birth("pump", birth_rows, now_ms=T_MS)])
        link.data(pump)
        host.state(online=False, timestamp=T_MS)
        assert link.receive("spBv1.0/STATE/h1") == [HostOffline()]
        link.publish([edge.death(T_MS)])
        first = host.receive_until("NDEATH")
        link.pump.session.disconnect()
        link.pump.step()
        link.pump.close()

        reconnected = Link(port, edge, bd_seq=1)
        assert reconnected.receive("spBv1.0/STATE/h1") == []  # retained
        assert edge.waiting_reason == "primary host h1, which is offline"
        host.state(online=True, timestamp=T_MS + 1)
        assert reconnected.receive("spBv1.0/STATE/h1") == []
        reconnected.publish_births()
        second = host.receive_until("DBIRTH")
        reconnected.pump.close()

    assert host.faults == []
    kinds = ["NBIRTH", "DBIRTH", "DDATA", "DDATA", "DDEATH", "DBIRTH", "DDATA", "NDEATH"]
    assert [message["kind"] for message in first] == kinds
    qualities = [[value["quality"] for value in message["values"]] for message in first[2:4]]
    assert qualities == [[500] * 4, [0] * 4]
    assert [value["value"] for value in first[2]["values"]] == list(SECOND)
    assert [value["value"] for value in first[3]["values"]] == [None] * 4
    assert [message["kind"] for message in second] == ["NBIRTH", "DBIRTH"]


def test_host_detects_a_sequence_gap(tmp_path: Path) -> None:
    """Check that the host used in the tests above can report an error."""
    pump = make_layout("pump", 4)
    with running_host(tmp_path) as (port, host, _codec):
        link = Link(port, node([pump]), bd_seq=3)
        link.publish_births()
        link.node.device_death("pump", now_ms=T_MS)  # uses a seq but is never sent
        link.node.device_birth("pump", birth_rows, now_ms=T_MS)
        link.data(pump)
        link.pump.step()
        host.receive_until("DDATA")
        link.pump.close()
    assert host.faults == ["gap: 4 after 1"]
