"""An OPC UA client link when a download renumbers the server's nodes and the session survives."""

import asyncio
import json

import pytest
from msgspec.structs import replace

from driver_conformance import LAWS
from driver_conformance.site import running_site
from drivers.opcua import structures as ua
from drivers.opcua.client.assemble import compile_link
from drivers.opcua.wire.standard_ids import HIERARCHICAL, OBJECTS
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, ExpandedNodeId, NodeId, QualifiedName, Variant
from gateway.core.command import Outcome
from gateway.core.errors import ConfigError
from gateway.disk.filesystem import RealFileSystem
from tests.conformance import opcua_server
from tests.conformance.virtual import check_in_virtual_time
from tests.drivers.browse_rig import site_of
from tests.drivers.opcua.reading_client import ReadingClient
from tests.support.declared_limits import reaches

pytestmark = pytest.mark.slow

PROGRAM = {"Speed": 10.0, "Heat": 20.0, "Horn": False, "Lamp": True, "Start": None, "Stop": None}
SWAPPED = ("Heat", "Speed", "Lamp", "Horn", "Stop", "Start")
PRESS = NodeId(1, "Press")
SPEED = {"at": "/Press/Speed", "write": {}}
HORN = {"at": "/Press/Horn", "type": "bool", "write": {"pulse": "3s"}}


class Controller(opcua_server.OpcUaServer):
    """Numbers the variables and methods of `/Press` in the order of its program."""

    tags: dict

    async def start(self, stack):
        await super().start(stack)
        self.memory, self.services, self.write_status = dict(PROGRAM), [], 0
        self.download(*PROGRAM)

    def device(self):
        return {"tags": self.tags}

    def download(self, *program):
        """Renumber the nodes. As in a PLC, monitored items stay with their numbers."""
        self.program = program
        for name in program:
            self.assign(name, self.memory[name])

    def assign(self, name, value):
        self.memory[name] = value
        if value is not None and name in self.program:
            kind = {bool: BuiltInType.BOOLEAN, int: BuiltInType.INT32}.get(type(value), BuiltInType.DOUBLE)
            self.store(self.program.index(name), Variant(kind, value))

    def children(self, node):
        numbered = {name: NodeId(1, number) for number, name in enumerate(self.program)}
        return {OBJECTS: {"Press": PRESS}, PRESS: numbered}.get(node, {})


class BrowsingSession(opcua_server.Session):
    """Lacks TranslateBrowsePathsToNodeIds."""

    def handle(self, request_id, request):
        if not isinstance(request, ua.PublishRequest):
            self.server.services.append(type(request).__name__.removesuffix("Request"))
        super().handle(request_id, request)

    def BrowseRequest(self, request):
        def references(item):
            children = self.server.children(item.node_id)
            return [
                ua.ReferenceDescription(node_id=ExpandedNodeId(node), browse_name=QualifiedName(1, name))
                for name, node in children.items()
                if item.reference_type_id == NodeId(0, HIERARCHICAL)
            ]

        return ua.BrowseResponse(
            results=[ua.BrowseResult(references=references(item)) for item in request.nodes_to_browse]
        )

    def CreateMonitoredItemsRequest(self, request):
        response = super().CreateMonitoredItemsRequest(request)
        for item, result in zip(request.items_to_create, response.results, strict=True):
            result.monitored_item_id = item.requested_parameters.client_handle
        return response

    def DeleteMonitoredItemsRequest(self, request):
        for subscription in self.publishers:
            handles = subscription.handles.items()
            subscription.handles = {node: h for node, h in handles if h not in request.monitored_item_ids}
        return super().DeleteMonitoredItemsRequest(request)

    def WriteRequest(self, request):
        server, (node,) = self.server, request.nodes_to_write
        write = server.program[node.node_id.identifier], node.value.value.value
        server.writes.append(write)
        if server.write_status == StatusCode.GoodCompletesAsynchronously:
            asyncio.get_running_loop().call_later(0.2, server.assign, *write)
        elif not server.write_status:
            server.assign(*write)
        return ua.WriteResponse(results=[server.write_status])

    def CallRequest(self, request):
        (call,) = request.methods_to_call
        self.server.writes.append((self.server.program[call.method_id.identifier], "called"))
        return ua.CallResponse(results=[ua.CallMethodResult()])


class Session(BrowsingSession):
    def TranslateBrowsePathsToNodeIdsRequest(self, request):
        def translate(path):
            node = path.starting_node
            for element in path.relative_path.elements:
                node = self.server.children(node).get(element.target_name.name)
            if node is None:
                return ua.BrowsePathResult(status_code=StatusCode.BadNoMatch)
            return ua.BrowsePathResult(targets=[ua.BrowsePathTarget(target_id=ExpandedNodeId(node))])

        return ua.TranslateBrowsePathsToNodeIdsResponse(results=[*map(translate, request.browse_paths)])


@pytest.fixture
def play(monkeypatch):
    """Run `scenario(server, site)` against a gateway with these tags. `then` follows after a restart."""

    def run(tags, scenario, *, then=None, session=Session, edit=None):
        async def law(server):
            for step in filter(None, (scenario, then)):
                async with running_site(server, edit) as site:
                    await asyncio.sleep(2)
                    await step(server, site)

        monkeypatch.setattr(Controller, "tags", tags, raising=False)
        monkeypatch.setattr(opcua_server, "Session", session)
        monkeypatch.setitem(LAWS, "download", law)
        check_in_virtual_time("download", Controller, RealFileSystem())

    return run


@pytest.mark.parametrize("session", [Session, BrowsingSession])
def test_writes_and_calls_follow_their_paths_at_once(play, session):
    tags = {
        "speed": {"at": "/Press/Speed", "write": {"verify": "readback"}},
        "heat": {"at": "nsu=urn:device;i=1", "discovered_at": "/Press/Heat", "write": {}},
        "start": {"at": "/Press/Start", "type": "bool", "call": [], "write": {}},
    }

    async def scenario(server, site):
        for program, tag, value, outcome in (
            (SWAPPED, "speed", 7, Outcome.VERIFIED),
            (PROGRAM, "heat", 8, Outcome.SENT),
            (SWAPPED, "start", True, Outcome.SENT),
        ):
            server.download(*program)
            assert await site.command(tag, value) == (outcome, "")
        server.download("Heat", "Lamp", "Horn", "Stop", "Start")
        outcome, reason = await site.command("speed", 9)
        assert (outcome, "no node is named Speed" in reason) == (Outcome.REJECTED, True)
        assert server.writes == [("Speed", 7), ("Heat", 8), ("Start", "called")]
        assert server.services.count("CreateSession") == 1

    play(tags, scenario, session=session)


def test_only_a_path_costs_a_request_and_only_one(play):
    async def scenario(server, site):
        for tag, expected in (("speed", ["TranslateBrowsePathsToNodeIds", "Write"]), ("heat", ["Write"])):
            await site.command(tag, 1)  # looks up the type
            server.services.clear()
            await site.command(tag, 2)
            assert [name for name in server.services if name != "Read"] == expected

    play({"speed": SPEED, "heat": {"at": "nsu=urn:device;i=1", "write": {}}}, scenario)


def test_values_follow_their_paths_within_five_seconds(play):
    async def scenario(server, site):
        server.download("Heat", "Speed", "Horn")
        await asyncio.sleep(5.5)
        assert [site.at_broker(tag) for tag in ("speed", "heat")] == [(True, 10), (True, 20)]
        assert not site.at_broker("lamp").is_good
        server.assign("Speed", 11.0)
        await asyncio.sleep(3)
        assert [site.at_broker(tag) for tag in ("speed", "heat")] == [(True, 11), (True, 20)]
        assert server.services.count("CreateSession") == 1

    tags = {"speed": SPEED, "heat": {"at": "/Press/Heat"}, "lamp": {"at": "/Press/Lamp", "type": "bool"}}
    play(tags, scenario)


def test_each_check_covers_a_share_of_the_paths_and_one_moved_path_moves_all(play, monkeypatch):
    async def scenario(server, site):
        server.services.clear()
        await asyncio.sleep(10)
        assert server.services.count("TranslateBrowsePathsToNodeIds") == 2
        server.download(*SWAPPED)
        await asyncio.sleep(5)
        assert [site.at_broker(tag) for tag in ("speed", "heat")] == [(True, 10), (True, 20)]

    monkeypatch.setattr("drivers.opcua.client.finding.path_watch.PATHS_PER_CHECK", 1)
    play({"speed": SPEED, "heat": {"at": "/Press/Heat"}}, scenario)


def test_a_record_reads_through_the_paths_and_republishes_nothing(play):
    def add_record(root):
        root["records"] = [{"name": "part", "trigger": "device/done", "match": "device/speed"}]

    async def scenario(server, site):
        before = len(site.messages("speed"))
        for program in (PROGRAM, ("Heat", "Speed", "Horn")):
            server.queue_values("none", [])  # no notification shows the download before the trigger does
            server.download(*program)
            for subscription in server.subscriptions:
                subscription.queue.clear()
            server.assign("Horn", True)
            await asyncio.sleep(1)
            server.assign("Horn", False)
            await asyncio.sleep(0.1)
        await asyncio.sleep(1)
        assert [message["v"] for message in site.messages("speed", "part")] == [10, 10]
        assert len(site.messages("speed")) <= before + 1  # the first notification of its new node

    play({"speed": SPEED, "done": {"at": "/Press/Horn", "type": "bool"}}, scenario, edit=add_record)


@pytest.mark.parametrize("handshake", [{"acknowledge": "device/ack"}, {}])
def test_the_value_of_another_node_is_not_a_missed_trigger(play, handshake):
    def add_record(root):
        record = {"name": "part", "trigger": "device/count", "on": "change", "match": "device/lamp"}
        root["records"] = [record | handshake]

    async def scenario(server, site):
        server.assign("Heat", 0)
        server.assign("Speed", 1)
        await asyncio.sleep(3)
        before = len(site.messages("lamp", "part"))
        server.memory["Other"] = 412
        server.download("Other", "Speed", "Heat", "Horn", "Lamp")
        await asyncio.sleep(10)
        server.assign("Speed", 2)
        await asyncio.sleep(10)
        assert len(site.messages("lamp", "part")) == before + 1
        (status,) = (await site.get("/v1/status"))["services"]["records"]
        assert (status["missed_total"], status["problem"]) == (0, "")

    tags = {
        "count": {"at": "/Press/Speed", "type": "int"},
        "ack": {"at": "/Press/Heat", "type": "int", "write": {}},
        "lamp": {"at": "/Press/Lamp", "type": "bool"},
    }
    play(tags, scenario, edit=add_record)


def test_a_recipe_writes_nothing_if_a_later_path_is_gone(play):
    async def scenario(server, site):
        server.download("Speed", "Horn")
        result = await site.command_values([("speed", 7), ("heat", 8)])
        assert (result.outcome, server.writes) == (Outcome.REJECTED, [])
        assert "no node is named Heat" in result.reason

    play({"speed": SPEED, "heat": SPEED | {"at": "/Press/Heat"}}, scenario)


@pytest.mark.parametrize("whole", ["/Press/Speed", "nsu=urn:device;i=0"])
def test_the_limits_and_inhibits_of_a_member_apply_whatever_its_node_id(play, monkeypatch, whole):
    def children(server, node, children=Controller.children):
        return {"0": NodeId(1, 1)} if node == NodeId(1, 0) else children(server, node)

    async def scenario(server, site):
        server.store(0, Variant(BuiltInType.DOUBLE, [1.0, 1.0]))
        await asyncio.sleep(2)
        outcome, reason = await site.command("zones", [51, 1])
        assert (outcome, "also sets device/zone" in reason) == (Outcome.REJECTED, True)
        for inhibited, other, value in (("zone", "zones", [3, 4]), ("zones", "zone", 3)):
            await site.override("inhibit", inhibited)
            assert "is inhibited" in (await site.command(other, value))[1]
            assert await site.command("lamp", True) == (Outcome.SENT, "")
            await site.override("release", inhibited)
        assert await site.command("zone", 3) == (Outcome.SENT, "")
        assert server.writes == [("Lamp", True), ("Lamp", True), ("Heat", 3)]

    monkeypatch.setattr(Controller, "children", children)
    tags = {
        "zones": {"at": whole, "type": "structure", "write": {}},
        "zone": {"at": "nsu=urn:device;i=1", "write": {"max": 50}},
        "lamp": {"at": "nsu=urn:device;i=3", "type": "bool", "write": {}},
    }
    play(tags, scenario)


@reaches("drivers.opcua.client.writes.found_members.NODES_MAX")
def test_the_search_for_members_ends_in_an_endless_structure(play, monkeypatch, caplog):
    async def scenario(_server, site):
        assert await site.command("heat", 3) == (Outcome.SENT, "")

    monkeypatch.setattr("drivers.opcua.client.writes.found_members.NODES_MAX", 10)
    monkeypatch.setattr(Controller, "children", lambda _, node: {"next": NodeId(1, node.identifier + 100)})
    tags = {
        "zones": {"at": "nsu=urn:device;i=0", "type": "structure", "write": {}},
        "heat": {"at": "nsu=urn:device;i=1", "write": {}},
    }
    play(tags, scenario)
    assert "too many members" in caplog.text


@pytest.mark.parametrize("was_resolved", [True, False])
@pytest.mark.parametrize("root", ["", "/Press", "nsu=urn:device;s=Press"])
def test_the_inhibit_of_a_removed_tag_follows_its_path(play, root, was_resolved):
    numbered = {f"n{number}": {"at": f"nsu=urn:device;i={number}", "write": {}} for number in (0, 1)}

    async def rejected(site):
        return [
            tag for tag in numbered if "device/speed, which is inhibited" in (await site.command(tag, 5))[1]
        ]

    async def scenario(server, site):
        if not was_resolved:
            server.download("Heat")
            await asyncio.sleep(6)
        await site.override("inhibit", "speed")
        await site.reload(numbered)
        await asyncio.sleep(2)
        server.download(*SWAPPED)
        assert "which is inhibited" in (await site.command("n1", 5))[1]
        assert await rejected(site) == ["n1"]
        server.download(*PROGRAM)
        await asyncio.sleep(6)
        assert await rejected(site) == ["n0"]
        assert server.writes == [("Heat", 5)] * 2
        await site.override("release", "speed")
        server.services.clear()
        assert await rejected(site) == []
        assert not {"Browse", "TranslateBrowsePathsToNodeIds"} & {*server.services}

    def set_root(configuration):
        configuration["devices"]["device"] |= {"root": root} if root else {}

    play({"speed": SPEED | {"at": "/Speed"} if root else SPEED}, scenario, edit=set_root)


def test_the_inhibit_of_a_disabled_device_follows_its_path(play):
    async def scenario(server, site):
        await site.override("inhibit", "speed")
        file = server.folder / "gateway.yaml"
        configuration = json.loads(file.read_text())
        devices = configuration["devices"]
        devices["old"] = devices["device"] | {"enabled": False, "uid": "device"}
        devices["device"] = devices["device"] | {"uid": "new"}
        file.write_text(json.dumps(configuration))
        await site.reload({"n1": {"at": "nsu=urn:device;i=1", "write": {}}})
        await asyncio.sleep(2)
        await site.command("n1", 5)
        server.download(*SWAPPED)
        assert "old/speed, which is inhibited" in (await site.command("n1", 6))[1]
        assert server.writes == [("Heat", 5)]

    play({"speed": SPEED}, scenario)


@pytest.mark.parametrize(
    ("status", "outcome", "reason"),
    [
        (StatusCode.GoodCompletesAsynchronously, Outcome.VERIFIED, ""),
        (StatusCode.GoodDataIgnored, Outcome.UNKNOWN, "GoodDataIgnored; the value was not read back"),
        (StatusCode.GoodClamped, Outcome.UNKNOWN, "GoodClamped; the value was not read back"),
    ],
)
def test_the_read_back_decides_after_any_good_status(play, status, outcome, reason):
    async def scenario(server, site):
        server.write_status = status
        result = await site.command("speed", 7)
        assert (result[0], reason in result[1]) == (outcome, True)

    play({"speed": SPEED | {"write": {"verify": "readback"}}}, scenario)


# Pulses


async def pulse_fault(site):
    """Return the health report if it says that an output may be on, otherwise ""."""
    health = str(await site.get("/healthz"))
    return health if "may still be on" in health else ""


@pytest.mark.parametrize(
    ("keys", "found"), [({"type": "int"}, "pulse for type int"), ({"call": []}, "pulse for a method")]
)
def test_only_a_boolean_variable_can_be_pulsed(tmp_path, keys, found):
    with pytest.raises(ConfigError, match=found):
        ReadingClient(tmp_path, "plc", f"horn: {json.dumps(HORN | keys)}")


def test_a_pulse_ends_on_time_despite_a_download_and_an_inhibit(play):
    alias = {"at": "nsu=urn:device;i=2", "type": "bool", "write": {}}

    async def scenario(server, site):
        assert await site.command("horn", True) == (Outcome.SENT, "")
        assert await site.command("alias", True) == (
            Outcome.REJECTED,
            "the pulse on /Press/Horn has not ended",
        )
        await site.override("inhibit", "horn")
        await asyncio.sleep(2.9)
        server.download(*SWAPPED)
        assert server.writes == [("Horn", True)]
        await asyncio.sleep(0.2)
        assert server.writes == [("Horn", True), ("Horn", False)]
        assert not await pulse_fault(site)

    play({"horn": HORN, "alias": alias}, scenario)


def test_an_end_is_held_while_its_path_is_gone_and_follows_it_after_a_restart(play):
    async def scenario(server, site):
        await site.command("horn", True)
        server.download("Speed", "Heat", "Lamp")
        await asyncio.sleep(3.1)
        assert "its end is held, because its node cannot be found" in await pulse_fault(site)
        type(server).tags = {"speed": SPEED}

    async def then(server, site):
        assert "no node is named Horn" in await pulse_fault(site)
        assert server.writes == [("Horn", True)]
        server.download(*SWAPPED)
        await asyncio.sleep(6)
        assert server.writes == [("Horn", True), ("Horn", False), ("Horn", False)]
        assert not await pulse_fault(site)

    play({"horn": HORN}, scenario, then=then)


def test_a_held_end_goes_to_the_path_that_its_tag_is_given(play):
    async def scenario(server, site):
        await site.command("horn", True)
        server.memory["Siren"] = True
        server.download("Speed", "Siren")
        await asyncio.sleep(3.1)
        assert "give a pulsed tag named device/horn the output's present address" in await pulse_fault(site)
        type(server).tags = {"horn": HORN | {"at": "/Press/Siren"}}

    async def then(server, site):
        await asyncio.sleep(1)
        assert server.writes == [("Horn", True), ("Siren", False)]
        await asyncio.sleep(5)
        assert server.writes[2:] == [("Siren", False)]
        assert not await pulse_fault(site)

    play({"horn": HORN}, scenario, then=then)


def test_a_server_that_completes_writes_later_gets_whole_pulses(play):
    async def scenario(server, site):
        server.write_status = StatusCode.GoodCompletesAsynchronously
        assert (await site.command("horn", True))[0] is Outcome.UNKNOWN
        for delay_s, is_on in ((2.9, True), (0.2, True), (2, False)):
            await asyncio.sleep(delay_s)
            assert (server.memory["Horn"], await pulse_fault(site)) == (is_on, "")
        assert server.writes == [("Horn", True), ("Horn", False)]

    play({"horn": HORN}, scenario)


# Variables in doubt


def pathed(at, path):
    return {"at": at if isinstance(at, str) else f"nsu=urn:device;i={at}", "discovered_at": path, "write": {}}


@pytest.mark.parametrize(
    ("tags", "reason"),
    [
        ({"a": pathed("/Press/Heat", "/Press/Speed")}, "at /Press/Heat but discovered_at /Press/Speed"),
        ({"a": pathed(0, "/Press/Speed"), "b": pathed(1, "/Press/Speed")}, "/Press/Speed with different"),
    ],
    ids=["edited", "copied"],
)
def test_contradicting_addresses_are_named_and_take_no_write(play, tmp_path, tags, reason):
    sound = {
        "heat": pathed(1, "/Press/Heat"),
        "alias": pathed(1, "/Press/Heat"),
        "path": pathed("/Press/Heat", "/Press/Heat"),
    }

    async def scenario(server, site):
        for name in tags:
            outcome, text = await site.command(name, 7)
            assert (outcome, reason in text) == (Outcome.REJECTED, True)
        for name in sound:
            assert await site.command(name, 8) == (Outcome.SENT, "")
        assert server.writes == [("Heat", 8)] * 3

    play(tags | sound, scenario)
    site = site_of(tmp_path, {"driver": "opcua", "url": "opc.tcp://127.0.0.1:1"}, {}, tags | sound)
    (link,) = site.links.values()
    (warning,) = compile_link(link, [*site.devices.values()], site.scans).warnings
    assert reason in warning
    assert all(f"/{name}" in warning for name in tags)


def test_a_path_with_several_targets_is_read_but_not_written(play, monkeypatch):
    browse, translate = Session.BrowseRequest, Session.TranslateBrowsePathsToNodeIdsRequest

    def browse_twins(session, request):
        response = browse(session, request)
        for references in (result.references for result in response.results):
            if "Twin" in session.server.program and len(references) > 1:
                references[1] = replace(references[1], browse_name=references[0].browse_name)
        return response

    def translate_twins(session, request):
        response = translate(session, request)
        for result in response.results if "Twin" in session.server.program else ():
            result.targets.append(ua.BrowsePathTarget(target_id=ExpandedNodeId(NodeId(1, 1))))
        return response

    async def scenario(server, site):
        assert await site.command("speed", 7) == (Outcome.SENT, "")
        server.memory["Twin"] = 1.0
        server.download("Speed", "Twin")
        outcome, reason = await site.command("speed", 8)
        assert (outcome, "several nodes have the path /Press/Speed" in reason) == (Outcome.REJECTED, True)
        await asyncio.sleep(2)
        assert site.at_broker("speed").is_good
        assert server.writes == [("Speed", 7)]

    monkeypatch.setattr(Session, "BrowseRequest", browse_twins)
    monkeypatch.setattr(Session, "TranslateBrowsePathsToNodeIdsRequest", translate_twins)
    play({"speed": pathed(0, "/Press/Speed")}, scenario)
