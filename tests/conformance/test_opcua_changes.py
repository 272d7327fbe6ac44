"""An OPC UA client link when the server's program or the gateway's configuration changes."""

import asyncio

import pytest

from driver_conformance import FLOW, LAWS, LEVEL, NEIGHBOUR, SETPOINT
from driver_conformance.expectations import expect_good, expect_initial_values
from driver_conformance.site import running_site
from drivers.opcua import structures as ua
from drivers.opcua.client.driver import OpcUaClient
from drivers.opcua.wire.standard_ids import OBJECTS
from drivers.opcua.wire.values import ExpandedNodeId, NodeId, QualifiedName
from gateway.core.command import Outcome
from gateway.disk.filesystem import RealFileSystem
from tests.conformance import opcua_server
from tests.conformance.opcua_server import OpcUaServer
from tests.conformance.virtual import check_in_virtual_time


class Session(opcua_server.Session):
    def ModifySubscriptionRequest(self, request):
        (subscription,) = [s for s in self.publishers if s.number == request.subscription_id]
        subscription.keep_alive_s = request.requested_publishing_interval / 1000
        self.server.end_interval()
        return ua.ModifySubscriptionResponse(
            revised_publishing_interval=request.requested_publishing_interval
        )

    def BrowseRequest(self, request):
        variables = [
            ua.ReferenceDescription(
                node_id=ExpandedNodeId(NodeId(1, number)),
                browse_name=QualifiedName(1, name),
                node_class=ua.NodeClass.VARIABLE,
            )
            for number, name in enumerate(self.server.program)
        ]
        nodes = [item.node_id for item in request.nodes_to_browse]
        return ua.BrowseResponse(
            results=[ua.BrowseResult(references=variables if node == OBJECTS else []) for node in nodes]
        )


class SlowPublisher(OpcUaServer):
    queued_for_s = 600


class NumberedServer(OpcUaServer):
    """Numbers its variables in the order of its program."""

    program = (LEVEL, FLOW, SETPOINT, NEIGHBOUR)

    def device(self):
        return {"match": "/*", "tags": {SETPOINT: {"write": {}}, NEIGHBOUR: {"write": {}}}}

    def set_value(self, tag, value):
        super().set_value(self.program.index(tag), value)


def test_the_law_notices_a_queue_that_is_not_drained(monkeypatch):
    monkeypatch.delattr(OpcUaClient, "drain")
    with pytest.raises(AssertionError, match=r"lost \[30, 31, 32, 33\]"):
        check_in_virtual_time("reload", OpcUaServer)


def test_a_reload_does_not_wait_for_a_long_publishing_interval(monkeypatch):
    monkeypatch.setattr(opcua_server, "Session", Session)
    check_in_virtual_time("reload", SlowPublisher)


@pytest.mark.parametrize("is_discovery_deferred", [False, True])
def test_discovered_tags_follow_renumbered_nodes(monkeypatch, is_discovery_deferred):
    async def scenario(server):
        async with running_site(server) as site:
            await expect_initial_values(site)
            if is_discovery_deferred:
                file = server.folder / "gateway.yaml"
                file.write_text(file.read_text() + "\n# an edit in progress\n")
            server.cable.cut()
            await asyncio.sleep(1)
            server.program = ("new", LEVEL, FLOW, SETPOINT)
            for name, value in zip(server.program, (99, 12, 23, 5), strict=True):
                server.set_value(name, value)
            server.resume()
            await expect_good(site, LEVEL, 12)
            await asyncio.sleep(10)
            for tag, values in ((LEVEL, {11, 12}), (FLOW, {22, 23}), (NEIGHBOUR, {0})):
                assert {message["v"] for message in site.messages(tag) if message["q"] == "good"} == values
            assert bool(site.messages("new")) != is_discovery_deferred
            assert (await site.write(NEIGHBOUR, 1))[0] is Outcome.REJECTED
            await site.write(SETPOINT, 7)
            assert server.writes == [(3, 7)]

    monkeypatch.setattr(opcua_server, "Session", Session)
    monkeypatch.setitem(LAWS, "renumbering", scenario)
    check_in_virtual_time("renumbering", NumberedServer, RealFileSystem())
