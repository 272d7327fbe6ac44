"""The uplink around an edge node, at a scripted broker, in virtual time."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterable

from gateway.core.batch import Batch, Cause
from gateway.core.point import Layout, Point, ValueType
from gateway.core.quality import BAD, COMM_LOST
from gateway.pipeline.flow.outbox import Entry
from gateway.uplink.mqtt.wire.encode import encode
from gateway.uplink.mqtt.wire.packets import (
    Connack,
    Connect,
    Packet,
    Pingreq,
    Pingresp,
    Publish,
    Suback,
    Subscribe,
)
from gateway.uplink.mqtt.wire.properties import NONE, Properties
from gateway.uplink.mqtt.wire.session import ClientSession
from gateway.uplink.mqtt.wire.settings import Settings
from gateway.uplink.mqtt.wire.terms import PACKET_BYTES_MAX, Version
from gateway.uplink.pace import Pace
from gateway.uplink.sparkplug.dead_store import DeadDeviceStore
from gateway.uplink.sparkplug.uplink import LEAVE_NS, LOOK_EVERY_NS, SparkplugUplink
from gateway.uplink.sparkplug.wire.columns import BirthRow
from gateway.uplink.sparkplug.wire.node import About, EdgeNode
from gateway.uplink.sparkplug.wire.payload import decode_payload
from gateway.uplink.sparkplug.wire.topics import Address
from tests.uplink.mqtt.test_uplink_flow import SECOND_NS, FakeClock, FakeEndpoint
from tests.uplink.mqtt.wire.script import packets_in
from tests.virtual_time import now_ns, run


def layout(device: str) -> Layout:
    points = [Point(device=device, tag=tag, type=ValueType.STRING) for tag in ("a", "b")]
    return Layout(device=device, scan="s", points=points)


PUMP, VALVE = layout("pump"), layout("valve")


class FakePlant:
    """Two devices of which a test says what it likes."""

    def __init__(self) -> None:
        self.gone: set[str] = set()
        self.silent: set[str] = set()
        self.calculated: set[Layout] = set()
        self.at = (1, 0)
        self.value = "now"
        self.backlog = 0

    def known(self, layout: Layout) -> Iterable[BirthRow]:
        return [BirthRow(column, self.value, 0, 1) for column in range(len(layout))]

    def position(self) -> tuple[int, int]:
        return self.at

    def is_gone(self, device: str) -> bool:
        return device in self.gone

    def has_responded(self, device: str) -> bool:
        return device not in self.silent

    def is_calculated(self, layout: Layout) -> bool:
        return layout in self.calculated

    def about(self) -> About:
        return {"Gateway/Backlog": self.backlog}


class FakeOutbox:
    """Hands out what a test puts in."""

    def __init__(self) -> None:
        self.waiting: deque[tuple[Batch, bool]] = deque()
        self.acknowledged: list[int] = []
        self.again: list[int] = []
        self.is_online = False
        self.is_behind = False
        self.traffic, self.sent_bytes = ("", 1.0), 0

    def put(
        self,
        seq: int,
        *,
        of: Layout = PUMP,
        text: str = "x",
        quality: int = 0,
        stored: bool = False,
        cause: Cause = Cause.CYCLIC,
    ) -> None:
        batch = Batch(
            layout=of, values=(text, text), received_ns=1, epoch=1, seq=seq, quality=quality, cause=cause
        )
        self.waiting.append((batch, stored))

    def online(self) -> None:
        self.is_online = True

    def offline(self) -> None:
        self.is_online = False

    def take(self) -> Entry | None:
        if not self.waiting:
            return None
        batch, is_stored = self.waiting.popleft()
        position = (1, batch.seq)
        return Entry(
            self,  # type: ignore[arg-type]  # a stand-in
            after=(1, batch.seq - 1),
            position=position,
            batch=batch,
            stream="s",
            is_historical=is_stored,
        )

    def hold(self, entry: Entry) -> None: ...

    def acknowledge(self, entry: Entry) -> None:
        self.acknowledged.append(entry.position[1])

    def send_again(self, entry: Entry) -> None:
        self.again.append(entry.position[1])


class Stage:
    """An uplink and the broker's side of its link."""

    def __init__(
        self,
        *,
        primary_host: str | None = None,
        in_flight_max: int = 3,
        pace: Pace | None = None,
        store: DeadDeviceStore | None = None,
    ) -> None:
        self.endpoint = FakeEndpoint()
        self.plant = FakePlant()
        self.outbox = FakeOutbox()
        self.numbers = iter(range(256))
        self.commands: list[object] = []
        self.uplink = SparkplugUplink(
            name="u",
            endpoint=self.endpoint,  # type: ignore[arg-type]  # a stand-in
            session=ClientSession(Settings(client_id="n", clean_start=True, keep_alive_s=0)),
            is_v5=True,
            clock=FakeClock(),
            node=EdgeNode(Address("g", "n"), primary_host=primary_host, layouts={}),
            number=lambda: next(self.numbers),
            plant=self.plant,
            store=store,
            on_command=lambda told, _message: self.commands.append(told),
            in_flight_max=in_flight_max,
            packet_bytes_max=PACKET_BYTES_MAX,
            pace=pace,
        )
        self.uplink.connect_outboxes([[self.outbox]], {PUMP: (0, 1), VALVE: (0, 1)})  # type: ignore[list-item]  # a stand-in

    def out(self) -> list[Packet]:
        """What the broker gets now."""
        found = packets_in(b"".join(self.uplink.session.to_send(now_ns())), Version.V5)
        events = self.uplink.session.sent(now_ns())
        if events:
            self.uplink.link_events(events)
            found += packets_in(b"".join(self.uplink.session.to_send(now_ns())), Version.V5)
        return found

    def say(self, *packets: Packet) -> list[Packet]:
        """The broker sends these; what comes back."""
        data = b"".join(encode(packet, Version.V5) for packet in packets)
        events = self.uplink.session.receive(data, now_ns())
        if events:
            self.uplink.link_events(events)
        return self.out()

    def connect(self, properties: Properties = NONE) -> list[Packet]:
        """Up to the births, or to what is waited for."""
        self.uplink.link_up()
        (self.connected,) = self.out()
        assert isinstance(self.connected, Connect)
        (subscribe,) = self.say(Connack(session_present=False, reason=0, properties=properties))
        assert isinstance(subscribe, Subscribe)
        results = (1,) * len(subscribe.subscriptions)
        return self.say(Suback(packet_id=subscribe.packet_id, reasons=results))

    def send(self) -> list[Packet]:
        """What the uplink sends when it is woken."""
        self.uplink._sender.send()
        return self.out()

    def lose(self) -> None:
        self.uplink.link_down("")
        self.uplink.session.lost(now_ns())


def told(packets: Iterable[Packet]) -> list[str]:
    """`DDATA pump x` for each message; a ping is `?`."""
    found = []
    for packet in packets:
        if isinstance(packet, Publish):
            kind, _node, *device = packet.topic.split("/")[2:]
            metrics = decode_payload(packet.payload).metrics
            flag = " old" if metrics and metrics[0].is_historical else ""
            value = f" {metrics[0].string_value}" if kind == "DDATA" else ""
            found.append(" ".join((kind, *device)) + value + flag)
        else:
            found.append("?" if isinstance(packet, Pingreq) else type(packet).__name__)
    return found


BIRTHS = ["NBIRTH", "DBIRTH pump", "DBIRTH valve"]


def test_records_count_as_delivered_when_the_round_trip_behind_them_is_back() -> None:
    async def main() -> None:
        stage = Stage()
        for seq in range(1, 6):
            stage.outbox.put(seq)
        assert told(stage.connect()) == [*BIRTHS, "DDATA pump x", "DDATA pump x", "DDATA pump x", "?"]
        assert stage.outbox.is_online
        assert stage.uplink.in_flight == 3
        assert stage.outbox.acknowledged == []
        assert told(stage.say(Pingresp())) == ["DDATA pump x", "DDATA pump x", "?"]
        assert stage.outbox.acknowledged == [1, 2, 3]
        stage.outbox.put(6)
        assert told(stage.send()) == ["DDATA pump x"]  # the question under way was asked before it
        assert told(stage.say(Pingresp())) == ["?"]
        assert stage.outbox.acknowledged == [1, 2, 3, 4, 5]
        assert told(stage.say(Pingresp())) == []
        assert stage.outbox.acknowledged == [1, 2, 3, 4, 5, 6]
        assert stage.uplink.is_idle

    run(main())


def test_what_was_not_confirmed_comes_again_and_the_next_connection_has_the_next_number() -> None:
    async def main() -> None:
        stage = Stage()
        stage.outbox.put(1)
        stage.outbox.put(2)
        stage.connect()
        first = stage.connected.will
        stage.lose()
        assert not stage.outbox.is_online
        assert stage.outbox.again == [1, 2]
        assert stage.uplink.counters.sent_again == 2
        assert told(stage.connect()) == BIRTHS
        wills = [decode_payload(will.payload).metrics[0].long_value for will in (first, stage.connected.will)]
        assert wills == [0, 1]
        assert (first.qos, first.retain) == (1, False)

    run(main())


def test_what_a_birth_said_already_is_history_and_what_came_after_it_is_not() -> None:
    """Also where it comes from the journal: it may be the last change there was."""

    async def main() -> None:
        stage = Stage(in_flight_max=10)
        stage.plant.at = (1, 5)
        stage.outbox.put(4, stored=True)
        stage.outbox.put(5)
        stage.outbox.put(6, stored=True)
        found = told(stage.connect())
        assert found[3:] == ["DDATA pump x old", "DDATA pump x old", "DDATA pump x", "?"]

    run(main())


def test_what_a_device_recorded_during_an_outage_is_old() -> None:
    async def main() -> None:
        stage = Stage(in_flight_max=10)
        stage.connect()
        stage.outbox.put(7, cause=Cause.HISTORY)
        stage.outbox.put(8)
        assert told(stage.send()) == ["DDATA pump x old", "DDATA pump x", "?"]

    run(main())


def test_after_live_values_overtook_a_backlog_births_say_what_is_true() -> None:
    async def main() -> None:
        stage = Stage(in_flight_max=10)
        stage.connect()
        stage.outbox.is_behind = True
        stage.outbox.put(7)
        assert told(stage.send()) == ["DDATA pump x", "?"]
        stage.outbox.put(6, stored=True)
        assert told(stage.send()) == ["DDATA pump x old"]
        stage.outbox.is_behind = False
        assert told(stage.send()) == []
        assert told(stage.send()) == BIRTHS
        assert told(stage.send()) == []

    run(main())


def test_a_payload_above_the_brokers_limit_is_parted_and_a_metric_above_it_set_aside() -> None:
    async def main() -> None:
        stage = Stage(in_flight_max=10)
        stage.connect(Properties(maximum_packet_size=400))
        stage.outbox.put(1, text="y" * 250)
        assert [one[:10] for one in told(stage.send())] == ["DDATA pump", "DDATA pump", "?"]
        stage.outbox.put(2, text="z" * 500)
        assert told(stage.send()) == []
        stage.say(Pingresp())
        assert stage.outbox.acknowledged == [2, 1]
        assert stage.uplink.counters.quarantined == 2
        assert stage.endpoint.dropped == []

    run(main())


def test_a_birth_above_the_brokers_limit_ends_the_link_and_says_so() -> None:
    async def main() -> None:
        stage = Stage()
        stage.plant.value = "v" * 300
        assert told(stage.connect(Properties(maximum_packet_size=400))) == ["NBIRTH"]
        assert "DBIRTH/n/pump takes" in stage.uplink.refusal
        assert stage.endpoint.dropped == [stage.uplink.refusal]
        assert not stage.uplink.is_connected

    run(main())


def test_devices_die_and_come_back_and_their_last_word_is_not_repeated() -> None:
    async def main() -> None:
        stage = Stage(in_flight_max=10)
        task = asyncio.get_running_loop().create_task(stage.uplink.run())
        await asyncio.sleep(0)
        stage.connect()
        stage.plant.gone.add("pump")
        await asyncio.sleep(LOOK_EVERY_NS / SECOND_NS)
        assert told(stage.out()) == ["DDEATH pump"]
        stage.outbox.put(1, quality=BAD | COMM_LOST)  # a heartbeat, say
        assert told(stage.send()) == []
        assert stage.outbox.acknowledged == [1]
        stage.outbox.put(2)
        assert told(stage.send()) == ["DBIRTH pump", "DDATA pump x", "?"]
        stage.plant.gone.clear()
        await asyncio.sleep(LOOK_EVERY_NS / SECOND_NS)
        assert told(stage.out()) == []
        stage.plant.backlog = 5
        await asyncio.sleep(60)
        assert told(stage.out()) == ["NDATA"]
        task.cancel()
        await asyncio.wait([task])

    run(main())


def test_a_primary_host_that_leaves_gets_a_farewell_and_the_link_ends() -> None:
    async def main() -> None:
        stage = Stage(primary_host="h")
        task = asyncio.get_running_loop().create_task(stage.uplink.run())
        await asyncio.sleep(0)
        stage.outbox.put(1)
        assert told(stage.connect()) == []
        assert not stage.outbox.is_online
        assert stage.uplink.refusal == "waits for primary host h, which has not said that it is online"
        online = Publish(topic="spBv1.0/STATE/h", payload=b'{"online":true,"timestamp":1}', qos=0)
        assert told(stage.say(online)) == [*BIRTHS, "DDATA pump x", "?"]
        offline = Publish(topic="spBv1.0/STATE/h", payload=b'{"online":false,"timestamp":1}', qos=0)
        assert told(stage.say(offline)) == ["NDEATH", "Disconnect"]
        await asyncio.sleep(LEAVE_NS / SECOND_NS)
        assert len(stage.endpoint.dropped) == 1
        stage.lose()
        assert stage.outbox.again == [1]
        assert stage.commands == []
        task.cancel()
        await asyncio.wait([task])

    run(main())


def test_other_metrics_are_announced_at_once_and_the_same_are_not() -> None:
    async def main() -> None:
        stage = Stage()
        stage.connect()
        stage.uplink.connect_outboxes([[stage.outbox]], {PUMP: (0, 1), VALVE: (0, 1)})  # type: ignore[list-item]  # a stand-in
        assert told(stage.send()) == []
        stage.uplink.connect_outboxes([[stage.outbox]], {PUMP: (0,)})  # type: ignore[list-item]  # a stand-in
        assert told(stage.send()) == ["DDEATH valve", "NBIRTH", "DBIRTH pump"]

    run(main())


def test_a_rate_that_the_broker_takes_is_kept() -> None:
    async def main() -> None:
        stage = Stage(in_flight_max=100, pace=Pace(messages_per_s=10))
        task = asyncio.get_running_loop().create_task(stage.uplink.run())
        await asyncio.sleep(1)
        for seq in range(1, 31):
            stage.outbox.put(seq)
        sent = [*stage.connect()]
        seconds = []
        for _ in range(6):
            for _ in range(20):
                await asyncio.sleep(0.05)
                sent += stage.say(*[Pingresp()] * sum(isinstance(packet, Pingreq) for packet in sent[-9:]))
            seconds.append(sum(isinstance(packet, Publish) for packet in sent))
            sent.clear()
        assert max(seconds) <= 10
        assert sum(seconds) == 33
        task.cancel()
        await asyncio.wait([task])

    run(main())


def test_large_births_leave_the_loop_in_between() -> None:
    async def main() -> None:
        stage = Stage()
        stage.plant.value = "v" * 5_000
        many = {layout(f"d{n}"): (0, 1) for n in range(40)}
        stage.uplink.connect_outboxes([[stage.outbox]], many)  # type: ignore[list-item]  # a stand-in
        stage.uplink._turn.begin()
        sent = stage.connect()
        assert len(sent) < 5  # what a slow line carries in some seconds
        while not stage.uplink.is_connected:
            assert any(isinstance(packet, Pingreq) for packet in sent)
            sent = stage.say(Pingresp())
            assert len(sent) < 20
            await asyncio.sleep(0.011)
            sent = [*sent, *stage.send()]

    run(main())
