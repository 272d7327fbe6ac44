"""An OPC UA client link when the server's program or the gateway's configuration changes."""

import asyncio
import json

import pytest

from driver_conformance import FLOW, LAWS, LEVEL, NEIGHBOUR, SETPOINT
from driver_conformance import site as conformance_site
from driver_conformance.expectations import expect_good, expect_initial_values
from driver_conformance.site import running_site
from drivers.opcua import structures as ua
from drivers.opcua.client.driver import OpcUaClient
from drivers.opcua.wire.standard_ids import OBJECTS
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import DataValue, ExpandedNodeId, NodeId, QualifiedName
from gateway.config.load import load
from gateway.config.resolve.discovered_tags import parse_discovered
from gateway.config.resolve.served_tables import served_table
from gateway.core.command import Outcome
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.plan.kinds import kinds
from tests.conformance import opcua_server
from tests.conformance.opcua_server import OpcUaServer
from tests.conformance.virtual import check_in_virtual_time

pytestmark = pytest.mark.slow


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


def check_program_changes(monkeypatch, scenario):
    async def law(server):
        async with running_site(server) as site:
            await expect_initial_values(site)
            await scenario(server, site)

    monkeypatch.setattr(opcua_server, "Session", Session)
    monkeypatch.setitem(LAWS, "program", law)
    check_in_virtual_time("program", NumberedServer, RealFileSystem())


async def load_program(server, *program):
    server.cable.cut()
    await asyncio.sleep(1)
    server.program = program
    for name in program:
        server.set_value(name, 1)
    server.resume()
    await asyncio.sleep(20)


async def reconfigure(site, edit):
    file = site.adapter.folder / "gateway.yaml"
    configuration = json.loads(file.read_text())
    edit(configuration)
    file.write_text(json.dumps(configuration))
    await site.reload(configuration["devices"]["device"]["tags"])
    await asyncio.sleep(10)


def test_an_inhibit_on_a_discovered_tag_holds_for_its_variable(monkeypatch):
    async def scenario(server, site):
        await site.override("inhibit", SETPOINT)
        await load_program(server, LEVEL, FLOW, NEIGHBOUR, SETPOINT)
        found = parse_discovered((server.folder / "state/found/device.yaml").read_bytes()).tags
        addresses = {"path": f"/{SETPOINT}", "node": found[SETPOINT]["at"], "other": found[NEIGHBOUR]["at"]}
        tags = {name: {"at": at, "write": {}} for name, at in addresses.items()}
        for edit in (
            lambda root: root["devices"]["device"]["tags"].update(tags),
            lambda root: root["devices"].update(device={"link": "link", "tags": tags}),
        ):
            await reconfigure(site, edit)
            assert [name for name in tags if "inhibited" not in (await site.write(name, 7))[1]] == ["other"]
        assert server.writes == [(2, 7), (2, 7)]

    check_program_changes(monkeypatch, scenario)


def serve_by_pattern(root):
    root["links"]["scada"] = {"driver": "modbus", "role": "server", "listen": "127.0.0.1:0"}
    points = {"device/*": {"at": "hr:0", "type": "float32", "stride": 2}}
    root["expose"].append({"link": "scada", "unit": 1, "points": points})


def test_discovery_keeps_the_order_of_served_tags(monkeypatch):
    async def scenario(server, site):
        await reconfigure(site, serve_by_pattern)
        expected = [f"device/{name}" for name in (*server.program, "new")]
        for program in ((LEVEL, "new", FLOW, SETPOINT, NEIGHBOUR), (NEIGHBOUR, LEVEL), (FLOW, "new", LEVEL)):
            await load_program(server, *program)
            stored = load(server.folder, kinds(state=server.folder / "state"))
            assert [row.tag for row in served_table(stored).servers["scada"]] == expected
            assert site.at_broker("new").is_good == ("new" in program)
            assert "not applied" not in str(await site.get("/healthz"))

    check_program_changes(monkeypatch, scenario)


def test_discovery_that_would_move_an_address_waits_for_acceptance(monkeypatch):
    async def scenario(server, site):
        await site.reload({**server.device()["tags"], "last": {"expr": f"{LEVEL} * 2"}})
        await reconfigure(site, serve_by_pattern)
        await load_program(server, *server.program, "new")
        await reconfigure(site, lambda _: None)
        (warning,) = [text for text in (await site.get("/healthz"))["warnings"] if "not applied" in text]
        assert "from device/last to device/new" in warning
        assert not site.messages("new")
        code = warning.partition("accept_moves: ")[2].partition("`")[0]
        await reconfigure(site, lambda root: root["links"]["scada"].update(accept_moves=code))
        assert site.at_broker("new") == (True, 1)
        assert "not applied" not in str(await site.get("/healthz"))

    check_program_changes(monkeypatch, scenario)


class LastingSession(Session):
    """Keeps its subscriptions when the connection ends. `LEVEL` changes three times before the next one."""

    async def close(self):
        for task in self.publishers.values():
            task.cancel()

    def CloseSessionRequest(self, request):
        self.server.subscriptions.clear()
        return super().CloseSessionRequest(request)

    def ActivateSessionRequest(self, request):
        self.publishers = {
            item: asyncio.create_task(self.publish(item)) for item in self.server.subscriptions
        }
        for value in getattr(self.server, "between", ()):
            self.server.clock_offset_s += 1
            self.server.set_value(LEVEL, value)
        return super().ActivateSessionRequest(request)

    def SetPublishingModeRequest(self, request):
        return ua.SetPublishingModeResponse(results=[0] * len(request.subscription_ids))

    def DeleteSubscriptionsRequest(self, request):
        for item in [item for item in self.publishers if item.number in request.subscription_ids]:
            self.publishers.pop(item).cancel()
            self.server.subscriptions.remove(item)
        return ua.DeleteSubscriptionsResponse(results=[0] * len(request.subscription_ids))

    def DeleteMonitoredItemsRequest(self, request):
        self.server.deleted += request.monitored_item_ids
        return super().DeleteMonitoredItemsRequest(request)


def test_changes_during_the_reconnect_of_a_reload_are_not_lost(monkeypatch):
    async def scenario(server):
        tags, server.deleted = server.device()["tags"], []
        async with running_site(server) as site:
            await expect_initial_values(site)
            for first, names in ((30, [name for name in tags if name != FLOW]), (40, [*reversed(tags)])):
                server.between = range(first, first + 3)
                await site.reload({name: tags[name] for name in names})
                await asyncio.sleep(10)
                values = [message["v"] for message in site.messages(LEVEL)]
                assert set(server.between) <= set(values)
                assert site.at_broker(LEVEL) == (True, first + 2)
                assert site.at_broker(NEIGHBOUR) == (True, 0)
                assert all(item.keep_alive_s > 0.05 for item in server.subscriptions)
            await expect_good(site, FLOW, 22)
            await site.write(SETPOINT, 7)
            assert (server.writes, len(server.deleted)) == ([(SETPOINT, 7)], 1)
        assert not server.subscriptions

    monkeypatch.setattr(opcua_server, "Session", LastingSession)
    monkeypatch.setitem(LAWS, "handover", scenario)
    check_in_virtual_time("handover", OpcUaServer)


def test_the_server_filters_only_tags_that_nothing_evaluates(monkeypatch):
    async def scenario(server):
        tags = server.device()["tags"]
        for tag in (LEVEL, FLOW):
            tags[tag]["deadband"] = 5
        users = [
            {},
            {LEVEL: {**tags[LEVEL], "alarm": {"high": 90}}},
            {},
            {"twice": {"expr": "2 * level"}},
            {"peak": {"expr": "max(level)", "every": "1h"}},
        ]
        async with running_site(server) as site:
            for user in users:
                await site.reload(tags | user)
                await asyncio.sleep(3)
                filtered = {tag for subscription in server.subscriptions for tag in subscription.deadbands}
                assert filtered == ({FLOW} if user else {LEVEL, FLOW})
                count = len(site.messages(LEVEL))
                for value in (50, 53, 56, 11):
                    server.set_value(LEVEL, value)
                await expect_good(site, LEVEL, 11)
                assert [message["v"] for message in site.messages(LEVEL)[count:]] == [50, 56, 11]

    monkeypatch.setattr(opcua_server, "Session", Session)
    monkeypatch.setitem(LAWS, "scenario", scenario)
    check_in_virtual_time("scenario", OpcUaServer)


def test_fewer_items_are_requested_after_a_timeout(monkeypatch):
    class SlowSession(Session):
        def respond(self, request_id, request, response):
            delay_s = 0.7 * len(getattr(request, "items_to_create", ()))
            asyncio.get_running_loop().call_later(delay_s, super().respond, request_id, request, response)

    async def scenario(server):
        async with running_site(server) as site:
            while "CreateMonitoredItemsRequest" not in (await site.link_status())["reason"]:
                assert not site.at_broker(LEVEL).is_good
                await asyncio.sleep(0.1)
            await expect_initial_values(site)

    monkeypatch.setattr(opcua_server, "Session", SlowSession)
    monkeypatch.setitem(LAWS, "scenario", scenario)
    check_in_virtual_time("scenario", OpcUaServer)


def test_a_device_that_the_server_cannot_reach_has_a_connection_alarm(monkeypatch):
    configure = conformance_site._configuration

    def with_two_devices(*arguments):
        configuration = configure(*arguments)
        (device,) = configuration["devices"].values()
        configuration["devices"]["remote"] = {"link": device["link"], "tags": {FLOW: device["tags"][FLOW]}}
        del device["tags"][FLOW]
        return configuration | {"alarms": {"own": True}}

    async def lost(site):
        await asyncio.sleep(50)
        alarms = (await site.get("/v1/alarms"))["alarms"]
        return [alarm["name"] for alarm in alarms if alarm["active"] and "connection" in alarm["name"]]

    async def scenario(server):
        async with running_site(server) as site:
            await expect_good(site, LEVEL, 11)
            for tag in (FLOW, LEVEL):
                server.notify(tag, DataValue(None, StatusCode.BadNoCommunication))
            assert await lost(site) == ["remote:connection lost"]
            server.set_value(FLOW, 1)
            assert await lost(site) == []

    monkeypatch.setattr(conformance_site, "_configuration", with_two_devices)
    monkeypatch.setitem(LAWS, "unreachable", scenario)
    check_in_virtual_time("unreachable", OpcUaServer)
