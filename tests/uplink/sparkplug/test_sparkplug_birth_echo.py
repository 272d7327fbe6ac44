"""The default check of access rules with MQTT 3.1.1. test_sparkplug_access.py has MQTT 5."""

from __future__ import annotations

import asyncio
from itertools import count
from unittest.mock import MagicMock, Mock

import pytest

from gateway.core.health.accounting import DropReason, RecordCounts
from gateway.core.health.components import ComponentState
from gateway.disk.filesystem import RealFileSystem
from gateway.kit.sparkplug.wire.topics import Address
from gateway.runtime.connections.uplink_health import assess
from gateway.uplink.sparkplug.birth_echo import EchoHistory
from gateway.uplink.sparkplug.data_probe import DataProbe
from tests.support.virtual_time import run
from tests.uplink.mqtt.simulated import Broker
from tests.uplink.rejected_store import stored_counts
from tests.uplink.sparkplug.uplink_rig import PUMP_DATA, VALVE, VALVE_DATA, DroppingBroker, has_received, node


def checking_node(path, broker, **options):
    async def run_in_thread(work):
        return work()

    history = EchoHistory(
        path / "u",
        filesystem=RealFileSystem(),
        run_in_thread=run_in_thread,
        launch=lambda _name, work: asyncio.ensure_future(work),
    )
    return node(path, broker, echo_history=history, **options)


class RejectsSubscriptions(Broker):
    def subscribe(self, wire, body):
        wire.respond(b"\x90\6" + body[:2] + b"\1\1\x80\x80")


class DisconnectsOnSubscribe(Broker):
    def subscribe(self, wire, body):
        if b"BIRTH" in body:
            wire.hang_up()
        else:
            super().subscribe(wire, body)


@pytest.mark.parametrize(
    ("kind", "connects"), [(Broker, 1), (RejectsSubscriptions, 1), (DisconnectsOnSubscribe, 2)]
)
def test_write_only_access_is_healthy_with_a_remark(kind, connects, tmp_path):
    async def main():
        broker = kind()
        async with checking_node(tmp_path, broker) as (uplink, outbox, store):
            outbox.put(1, text="value")
            await asyncio.sleep(60)
            assert has_received(broker, PUMP_DATA, "value")
            assert outbox.acknowledged == [1]
            assert len(broker.connects) == connects
            state, remark = assess(uplink.report(), 0, store)
            assert state is ComponentState.OK
            assert "not verified" in remark
            assert "`echo: true`" in remark

    run(main())


def test_an_echo_that_worked_before_a_restart_is_required(tmp_path):
    async def main():
        broker = DroppingBroker()
        async with checking_node(tmp_path, broker) as (uplink, outbox, store):
            outbox.put(1)
            await asyncio.sleep(2)
            assert outbox.acknowledged == [1]
            assert assess(uplink.report(), 0, store) == (ComponentState.OK, "")
            assert not any("DDATA" in name for name in broker.subscribes[0])
        broker.forbidden = ("spBv1.0/",)
        async with checking_node(tmp_path, broker) as (uplink, outbox, store):
            outbox.put(2, text="value")
            await asyncio.sleep(30)
            assert not outbox.acknowledged
            assert "used to arrive" in assess(uplink.report(), 0, store)[1]
            broker.forbidden = ()
            await asyncio.sleep(60)
            assert has_received(broker, PUMP_DATA, "value")
            assert assess(uplink.report(), 0, store) == (ComponentState.OK, "")

    run(main())


def test_values_of_a_device_whose_birth_is_dropped_are_stored(tmp_path):
    async def main():
        broker = DroppingBroker(PUMP_DATA, "spBv1.0/g/DBIRTH/n/pump")
        async with checking_node(tmp_path, broker) as (uplink, outbox, store):
            outbox.put(1, text="value")
            outbox.put(2, of=VALVE, text="value")
            await asyncio.sleep(12)
            assert has_received(broker, VALVE_DATA, "value")
            assert "pump: no echo" in uplink.report().restrictions
            assert stored_counts(store) == {PUMP_DATA: 1}
            broker.forbidden = ()
            await asyncio.sleep(120)
            assert has_received(broker, PUMP_DATA, "value")

    run(main())


def test_forbidden_data_is_a_note_at_first_and_a_fault_once_it_has_passed(tmp_path):
    async def main():
        broker, numbers = DroppingBroker("spBv1.0/g/DDATA/"), count(1)
        async with checking_node(tmp_path, broker) as (uplink, outbox, store):

            async def state_after(minutes):
                for _ in range(2 * minutes):
                    outbox.put(next(numbers))
                    await asyncio.sleep(30)
                return assess(uplink.report(), 0, store)

            note = (
                "no DDATA comes back, so the broker may drop data silently:"
                " let this client write and read spBv1.0/g/DDATA/n/+"
            )
            assert await state_after(4) == (ComponentState.OK, note)
            broker.forbidden = ()
            assert await state_after(12) == (ComponentState.OK, "")
            await asyncio.sleep(900)  # a quiet plant is no fault
            assert await state_after(0) == (ComponentState.OK, "")
            broker.forbidden = ("spBv1.0/g/DDATA/",)
            state, reason = await state_after(12)
            assert state is ComponentState.DEGRADED
            assert "values may be lost: DDATA has come back before" in reason
            assert len(broker.connects) == 1

    run(main())


@pytest.mark.parametrize("every_s", [10, 1500], ids=["busy", "rare"])
@pytest.mark.parametrize("is_forbidden", [False, True])
def test_forbidden_data_of_one_device_is_a_listed_loss(tmp_path, every_s, is_forbidden):
    async def main():
        broker, numbers, losses = DroppingBroker(*[VALVE_DATA] * is_forbidden, delay_s=0.2), count(1), set()
        counts = RecordCounts(lambda *loss: losses.add(loss))
        async with checking_node(tmp_path, broker, counts=lambda _: counts) as (uplink, outbox, store):

            async def state_after(duration_s):
                for second in range(0, duration_s, 10):
                    outbox.put(next(numbers))
                    if (second - 70) % every_s == 0:
                        outbox.put(next(numbers), of=VALVE)
                    await asyncio.sleep(10)
                return assess(uplink.report(), 0, store)

            state, reason = await state_after(150 + every_s)
            if not is_forbidden:
                assert (state, reason, losses) == (ComponentState.OK, "", set())
                assert len(broker.subscribes) <= 6  # one for each device and round
                return
            assert state is ComponentState.DEGRADED
            assert reason.startswith(f"{VALVE_DATA}: values may be lost")
            assert losses == {(DropReason.REJECTED, 0)}
            broker.forbidden = ()
            losses.clear()
            assert await state_after(150) == (ComponentState.OK, "")
            assert not losses
            assert len(broker.connects) == 1

    run(main())


def test_a_single_dropped_echo_is_no_loss(tmp_path):
    async def main():
        broker = DroppingBroker()
        async with checking_node(tmp_path, broker) as (uplink, outbox, store):
            for seq, forbidden in enumerate([(), (), (VALVE_DATA,), (), ()], 1):
                broker.forbidden = forbidden
                outbox.put(seq, **({"of": VALVE} if seq > 2 else {}))
                for _ in range(100):
                    await asyncio.sleep(1)
                    assert assess(uplink.report(), 0, store) == (ComponentState.OK, "")

    run(main())


def test_a_stalled_line_is_no_loss():
    counts, address, topic = RecordCounts(), Address("g", "n"), PUMP_DATA.encode()
    history = MagicMock(**{"__contains__.return_value": True})
    probe = DataProbe(address, history, Mock(), Mock(is_pending=False), lambda _: counts)
    probe.each_second(0)
    for number in (1, 2):
        assert probe.may_send(topic, 0)
        probe.sent(topic, b"", "stream", number)
    for confirmed in (0, 2):
        assert not counts.dropped
        for _ in range(100):
            probe.each_second(confirmed)
    assert DropReason.REJECTED in counts.dropped
