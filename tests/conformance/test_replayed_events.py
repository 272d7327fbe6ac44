"""A group signal reports the trips of an outage, through each driver whose devices replay events."""

import asyncio
from unittest.mock import patch

import pytest

from driver_conformance import FLOW, LEVEL, NEIGHBOUR, SETPOINT
from driver_conformance.site import DEVICE, running_site
from driver_conformance.suite import LAWS
from drivers.opcua import structures as ua
from drivers.opcua.wire.status_codes import StatusCode
from tests.conformance import opcua_server
from tests.conformance.dnp3_outstation import Dnp3Outstation
from tests.conformance.iec104_station import C_IC_NA_1, Iec104Station
from tests.conformance.iec61850_relay import ReportingRelay
from tests.conformance.virtual import check_in_virtual_time
from tests.drivers.iec61850.relay_rig import RecordingRelay

OTHER = "nan"  # a further input of every adapter


class BufferingStation(Iec104Station):
    """Sends the events of an outage when it is interrogated, before its response."""

    is_response_first = False
    buffer = None

    def report(self, *event, **options):
        if self.buffer is None:
            super().report(*event, **options)
        else:
            self.buffer.append(event)

    def begin_outage(self):
        self.buffer = []

    def handle(self, connection, type_id, body):
        if self.is_response_first:
            super().handle(connection, type_id, body)
        if type_id == C_IC_NA_1:
            events, self.buffer = self.buffer or [], None
            for event in events:
                self.report(*event)
        if not self.is_response_first:
            super().handle(connection, type_id, body)


class StationThatRespondsFirst(BufferingStation):
    is_response_first = True


class OverflowingOutstation(Dnp3Outstation):
    def begin_outage(self):
        for _ in range(1000):
            self.add_event(FLOW, 1, self.time_ms())


class LastingSession(opcua_server.Session):
    """Its subscriptions outlast a connection."""

    async def close(self):
        for task in self.publishers.values():
            task.cancel()

    def ActivateSessionRequest(self, request):
        for subscription in self.server.subscriptions:
            self.publishers[subscription] = asyncio.create_task(self.publish(subscription))
        return super().ActivateSessionRequest(request)

    def SetPublishingModeRequest(self, request):
        return ua.SetPublishingModeResponse(results=[StatusCode.Good] * len(request.subscription_ids))


class QueueingServer(opcua_server.OpcUaServer):
    async def start(self, stack):
        stack.enter_context(patch.object(opcua_server, "Session", LastingSession))
        await super().start(stack)


class RelayWithPolledInput(ReportingRelay):
    async def start(self, stack):
        add_block = RecordingRelay.add_block
        with patch.object(
            RecordingRelay, "add_block", lambda relay, at, members: add_block(relay, at, members[:1])
        ):
            await super().start(stack)


def add_group(configuration):
    level, other = f"{DEVICE}/{LEVEL}", f"{DEVICE}/{OTHER}"
    tags = {
        "trip": {"expr": f"any({level} > 50, {other} > 50)"},
        "total": {"expr": f"{level} + {other}"},
    }
    configuration["devices"]["bay"] = {"tags": tags}
    configuration["bridge"] = [{"from": "bay/total", "to": f"{DEVICE}/{NEIGHBOUR}"}]


def after_outage(adapter_class):
    """Trip twice during an outage. Return the good messages of the calculated tags, and the writes."""
    seen = {}

    async def law(adapter):
        for tag in (LEVEL, OTHER, FLOW, SETPOINT):
            adapter.set_value(tag, 1)
        async with running_site(adapter, add_group) as site:

            def is_good():
                return [message["q"] for message in site.messages("trip", "bay")][-1:] == ["good"]

            await site.wait_until(is_good, 60, "the group has no value")
            await asyncio.sleep(10)
            adapter.cable.cut()
            await site.wait_until(lambda: not is_good(), 60, "the outage is not noticed")
            getattr(adapter, "begin_outage", lambda: None)()
            start_ms, times = site.now_ms(), []
            for value in (60, 2, 70, 3):
                await asyncio.sleep(2)
                times.append(site.now_ms())
                adapter.set_value(LEVEL, value)
            await asyncio.sleep(3)
            adapter.writes.clear()
            adapter.resume()
            await asyncio.sleep(90)
            for tag in ("trip", "total"):
                messages = site.messages(tag, "bay")
                assert (messages[-1]["v"], messages[-1]["q"]) == ({"trip": False, "total": 4}[tag], "good")
                seen[tag] = [
                    (times.index(message["t"]), message["v"])
                    for message in messages
                    if start_ms < message["t"] <= times[-1] + 1 and message["q"] == "good"
                ]
            seen["written"] = {value for _, value in adapter.writes}

    with patch.dict(LAWS, scenario=law):
        check_in_virtual_time("scenario", adapter_class)
    return seen


@pytest.mark.parametrize(
    "adapter_class",
    [ReportingRelay, BufferingStation, StationThatRespondsFirst, Dnp3Outstation, QueueingServer],
)
def test_each_result_has_the_time_of_its_event_and_only_the_last_is_written(adapter_class):
    seen = after_outage(adapter_class)
    assert sorted(set(seen["trip"])) == [(0, True), (1, False), (2, True), (3, False)]
    assert [each for each in seen["trip"] if each[1]] == [(0, True), (2, True)]
    assert sorted(set(seen["total"])) == [(0, 61), (1, 3), (2, 71), (3, 4)]
    assert seen["written"] == {4}


@pytest.mark.parametrize("adapter_class", [OverflowingOutstation, RelayWithPolledInput])
def test_a_trip_settles_the_group_although_the_other_input_is_unknown(adapter_class):
    seen = after_outage(adapter_class)
    assert [each for each in seen["trip"] if each[0] < 3] == [(0, True), (2, True)]
    assert [each for each in seen["total"] if each[0] < 3] == []
    assert seen["written"] == {4}
