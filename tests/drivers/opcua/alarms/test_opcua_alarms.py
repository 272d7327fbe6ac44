"""Alarms as conditions: what clients are told, see and do."""

import asyncio

import pytest

from drivers.opcua import structures
from drivers.opcua.alarms.condition import (
    CONDITION,
    INSTRUMENT_DIAGNOSTIC,
    LEVEL,
    OFF_NORMAL,
    SYSTEM_OFF_NORMAL,
)
from drivers.opcua.events.event import BASE, REFRESH_END, REFRESH_REQUIRED, REFRESH_START
from drivers.opcua.nodes.node import AttributeId
from drivers.opcua.subscriptions.refusing import Refused
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import NULL_NODE_ID, BuiltInType, LocalizedText, NodeId, QualifiedName, Variant
from gateway.api.users.store import Role
from gateway.core.alarms import AlarmPriority, AlarmState
from tests.drivers.opcua.alarm_list import AlarmList
from tests.drivers.opcua.served import S, ServedSite, point
from tests.drivers.opcua.subscription_rig import Client, pass_time

SERVER = NodeId(0, 2253)
HIGH, MODE, SILENT, FAULT = (
    "press-1/temp:high",
    "press-1/mode:state",
    "press-2:silent",
    "press-1:spn 100 fmi 1",
)
FLOOD = "g1:flood"
HIDDEN = "press-2/temp:high"
ACKNOWLEDGE, CONFIRM, COMMENT = (NodeId(0, number) for number in (9111, 9113, 9029))
UNSHELVE, ONE_SHOT_SHELVE, TIMED_SHELVE = (NodeId(0, number) for number in (2947, 2948, 2949))
REFRESH, REFRESH_2 = NodeId(0, 3875), NodeId(0, 12912)
FIELDS = (
    "EventId", "EventType", "SourceName", "Message", "Severity", "Retain", "AckedState/Id",
    "ConfirmedState/Id", "ActiveState", "ActiveState/Id", "HighLimit", "LimitState/CurrentState", "Comment",
    "SuppressedOrShelved", "ShelvingState/CurrentState", "BranchId",
)  # fmt: skip

ONLY_LEVELS = structures.ContentFilter(
    elements=[
        structures.ContentFilterElement(
            filter_operator=structures.FilterOperator.OF_TYPE,
            filter_operands=[structures.LiteralOperand(value=Variant(BuiltInType.NODE_ID, LEVEL))],
        )
    ]
)


class Plant:
    """A server with alarms, and a client that watches them."""

    def __init__(self, folder, role=Role.OPERATOR):
        self.site = ServedSite(folder, '{"press-1/*": {}, "press-2/sp": {write: true}}')
        self.alarms = AlarmList(
            AlarmState(source="press-1/temp", condition="high", priority=AlarmPriority.HIGH, limit=90.0),
            AlarmState(source="press-1/mode", condition="state", text="by hand"),
            AlarmState(source="press-2", condition="silent"),
            AlarmState(source="press-2/temp", condition="high"),
            AlarmState(source="press-1", condition="spn 100 fmi 1"),
            AlarmState(source="g1", condition="flood"),
            now_ns=self.site.clock.wall_ns,
        )
        self.site.server.serve_alarms(self.alarms)
        self.client = Client(self.site)
        self.client.role = role
        self.subscription = self.client.subscribe().subscription_id
        self.seen = 0

    def watch(self, node=SERVER, where=None, **parameters):
        asked = structures.EventFilter(
            select_clauses=[
                *[
                    structures.SimpleAttributeOperand(
                        type_definition_id=BASE,
                        browse_path=[QualifiedName(0, part) for part in one.split("/")],
                        attribute_id=13,
                    )
                    for one in FIELDS
                ],
                structures.SimpleAttributeOperand(type_definition_id=CONDITION, attribute_id=1),
            ],
            where_clause=where or structures.ContentFilter(),
        )
        (result,) = self.client.monitor(
            self.subscription, node, attribute=AttributeId.EVENT_NOTIFIER, filter=asked, **parameters
        )
        assert result.status_code == 0
        return result.monitored_item_id

    def events(self):
        """Those that came since, as a dict each."""
        self.client.publish()
        pass_time(self.site, 1)
        answers, self.seen = self.client.answers[self.seen :], len(self.client.answers)
        return [
            dict(zip((*FIELDS, "ConditionId"), [one.value for one in event.event_fields], strict=True))
            for answer in answers
            if isinstance(answer, structures.PublishResponse)
            for part in answer.notification_message.notification_data
            for event in structures.decode_extension(part).events
        ]

    def call(self, owner, method, *arguments):
        request = structures.CallRequest(
            methods_to_call=[
                structures.CallMethodRequest(
                    object_id=point(owner) if isinstance(owner, str) else owner,
                    method_id=method,
                    input_arguments=list(arguments),
                )
            ]
        )
        (result,) = self.client.ask(request).results
        self.client.answers.pop()
        return result.status_code

    def act(self, method, event, comment="seen"):
        """On the alarm of an event."""
        return self.call(
            event["ConditionId"],
            method,
            Variant(BuiltInType.BYTE_STRING, event["EventId"]),
            Variant(BuiltInType.LOCALIZED_TEXT, LocalizedText(comment)),
        )


def test_an_alarm_comes_is_acknowledged_and_confirmed_and_goes(tmp_path):
    plant = Plant(tmp_path)
    plant.watch()
    plant.alarms.change(HIGH, is_active=True, value=95.0)
    (came,) = plant.events()
    assert (came["EventType"], came["ConditionId"], came["SourceName"]) == (
        LEVEL,
        point(HIGH),
        "press-1/temp",
    )
    assert (came["Severity"], came["HighLimit"], came["LimitState/CurrentState"].text) == (700, 90.0, "High")
    assert (came["Retain"], came["AckedState/Id"], came["ActiveState/Id"]) == (True, False, True)
    assert came["BranchId"] == NULL_NODE_ID
    assert plant.act(ACKNOWLEDGE, came) == 0
    assert plant.act(ACKNOWLEDGE, came) == StatusCode.BadConditionBranchAlreadyAcked
    (acknowledged,) = plant.events()
    assert (acknowledged["AckedState/Id"], acknowledged["Comment"].text) == (True, "seen")
    assert acknowledged["EventId"] != came["EventId"]
    assert plant.act(CONFIRM, acknowledged, "mended") == 0
    assert plant.act(CONFIRM, acknowledged) == StatusCode.BadConditionBranchAlreadyConfirmed
    plant.alarms.change(HIGH, is_active=False)
    *_, gone = plant.events()
    assert (gone["Retain"], gone["ActiveState"].text, gone["LimitState/CurrentState"]) == (
        False,
        "Inactive",
        None,
    )
    assert plant.alarms.seen == [
        ("acknowledge", "mes:anna@10.0.0.5", "seen"),
        ("confirm", "mes:anna@10.0.0.5", "mended"),
    ]


def test_only_the_event_that_was_seen_is_acknowledged(tmp_path):
    plant = Plant(tmp_path)
    plant.watch()
    plant.alarms.change(HIGH, is_active=True)
    (first,) = plant.events()
    plant.alarms.change(HIGH, is_active=False)
    plant.alarms.change(HIGH, is_active=True)
    plant.alarms.change(MODE, is_active=True)
    *_, again, other = plant.events()
    assert plant.act(ACKNOWLEDGE, first) == StatusCode.BadEventIdUnknown
    for strange in (other["EventId"], b"", b"x" * 16, None):
        assert plant.act(ACKNOWLEDGE, again | {"EventId": strange}) == StatusCode.BadEventIdUnknown
    assert plant.act(CONFIRM, again) == StatusCode.BadInvalidState
    assert plant.act(COMMENT, again, "on my way") == 0
    assert plant.act(ACKNOWLEDGE, again) == 0


def test_a_refresh_tells_the_list_of_alarms_between_two_marks(tmp_path):
    plant = Plant(tmp_path)
    plant.alarms.change(HIGH, is_active=True)
    plant.alarms.change(HIDDEN, is_active=True)  # its tag is not exposed
    plant.alarms.change(SILENT, is_active=True)
    number = Variant(BuiltInType.UINT32, plant.subscription)
    assert plant.call(CONDITION, REFRESH, number) == StatusCode.BadNothingToDo
    levels = plant.watch(where=ONLY_LEVELS, queue_size=2)
    assert plant.call(CONDITION, REFRESH, number) == 0
    assert plant.call(CONDITION, REFRESH, number) == StatusCode.BadRefreshInProgress
    assert [one["EventType"] for one in plant.events()] == [REFRESH_START, LEVEL, REFRESH_END]
    everything = plant.watch()
    item = Variant(BuiltInType.UINT32, everything)
    assert plant.call(CONDITION, REFRESH_2, number, item) == 0
    found = plant.events()
    assert [one["ConditionId"] for one in found] == [None, point(HIGH), point(SILENT), None]
    assert found[2]["EventType"] == SYSTEM_OFF_NORMAL
    unknown = Variant(BuiltInType.UINT32, levels + 99)
    assert plant.call(CONDITION, REFRESH_2, number, unknown) == StatusCode.BadMonitoredItemIdInvalid
    assert plant.call(CONDITION, REFRESH, unknown) == StatusCode.BadSubscriptionIdInvalid


def test_a_long_refresh_gives_others_their_turn_and_tells_the_state_of_its_end(tmp_path):
    plant = Plant(tmp_path)
    conditions = [f"fault {number}" for number in range(100)]
    alarms = AlarmList(
        *[AlarmState(source="press-1", condition=one) for one in conditions], now_ns=plant.site.clock.wall_ns
    )
    plant.site.server.serve_alarms(alarms)
    for one in conditions:
        alarms.change(f"press-1:{one}", is_active=True)
    plant.watch()
    hub = plant.site.server._point_services.events
    items = plant.site.server._point_services.subscribing.event_items(plant.client, plant.subscription)

    async def scenario():
        refreshing = asyncio.create_task(hub.refresh(items))
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        assert not refreshing.done()
        with pytest.raises(Refused, match="BadRefreshInProgress"):
            await hub.refresh(items)
        alarms.change("press-1:fault 0", is_acknowledged=True)
        alarms.change("press-1:fault 1", is_active=False, is_acknowledged=True)  # it leaves the list
        await refreshing

    asyncio.run(scenario())
    told = plant.events()
    start = [one["EventType"] for one in told].index(REFRESH_START)
    listed = told[start + 1 : -1]
    assert (len(listed), told[-1]["EventType"]) == (99, REFRESH_END)
    assert [one["AckedState/Id"] for one in listed].count(True) == 1


def test_after_a_reload_clients_are_asked_to_refresh(tmp_path):
    """The tag of an alarm may have gone, and the alarm with it."""
    plant = Plant(tmp_path)
    plant.watch(where=ONLY_LEVELS)
    plant.site.reload('{"press-2/*": {}}')
    assert [one["EventType"] for one in plant.events()] == [REFRESH_REQUIRED]


def test_shelving_has_its_time(tmp_path):
    plant = Plant(tmp_path)
    plant.watch()
    shelving = f"{HIGH}/ShelvingState"
    hour = Variant(BuiltInType.DOUBLE, 3_600_000.0)
    assert plant.call(shelving, UNSHELVE) == StatusCode.BadConditionNotShelved
    assert plant.call(shelving, TIMED_SHELVE, hour) == 0
    plant.site.clock.now_ns += 600 * S
    (left,) = plant.site.read(point(f"{shelving}/UnshelveTime"))
    assert left.value.value == 3_000_000.0
    for refused in (0.0, -1.0, float("nan"), float("inf"), 9 * 3_600_000.0):
        status = plant.call(HIGH, TIMED_SHELVE, Variant(BuiltInType.DOUBLE, refused))
        assert status == StatusCode.BadShelvingTimeOutOfRange
    assert plant.call(HIGH, UNSHELVE) == 0
    told = [(one["SuppressedOrShelved"], one["ShelvingState/CurrentState"].text) for one in plant.events()]
    assert told == [(True, "TimedShelved"), (False, "Unshelved")]


def test_shelving_once_is_told_as_such(tmp_path):
    plant = Plant(tmp_path)
    shelving = f"{HIGH}/ShelvingState"
    assert plant.call(shelving, ONE_SHOT_SHELVE) == 0
    assert plant.call(shelving, ONE_SHOT_SHELVE) == StatusCode.BadConditionAlreadyShelved
    (state,) = plant.site.read(point(f"{shelving}/CurrentState"))
    assert state.value.value.text == "OneShotShelved"
    assert plant.alarms.find(HIGH).is_shelved_once


def test_who_may_do_what(tmp_path):
    plant = Plant(tmp_path, Role.VIEWER)
    plant.watch()
    plant.alarms.change(HIGH, is_active=True)
    (came,) = plant.events()
    assert plant.act(ACKNOWLEDGE, came) == StatusCode.BadUserAccessDenied
    plant.client.role = Role.OPERATOR
    out_of_service, in_service = NodeId(0, 17869), NodeId(0, 17870)
    assert plant.call(HIGH, out_of_service) == StatusCode.BadUserAccessDenied
    plant.client.role = Role.ENGINEER
    assert plant.call(HIGH, out_of_service) == 0
    assert plant.call(HIGH, out_of_service) == StatusCode.BadInvalidState
    assert plant.call(HIGH, in_service) == 0


def test_alarms_are_nodes_of_their_devices_and_tags(tmp_path):
    site = Plant(tmp_path).site
    names = site.names(point("press-1"))
    assert {"temp:high", "mode:state", "spn 100 fmi 1"} <= set(names)
    found = site.path(point("press-1"), QualifiedName(1, "temp:high"), QualifiedName(0, "AckedState"))
    assert found.targets[0].target_id.node_id == point(f"{HIGH}/AckedState")
    conditions = site.browse(point("press-1/temp"), reference_type_id=NodeId(0, 9006)).references
    assert [one.node_id.node_id for one in conditions] == [point(HIGH)]
    kinds = [site.browse(point(one), reference_type_id=NodeId(0, 40)).references[0].node_id.node_id
             for one in (HIGH, MODE, FAULT)]  # fmt: skip
    assert kinds == [LEVEL, OFF_NORMAL, INSTRUMENT_DIAGNOSTIC]
    assert site.read(point(HIDDEN), attribute=3)[0].status == StatusCode.BadNodeIdUnknown


def test_an_alarm_has_all_that_its_type_demands(tmp_path):
    """What is mandatory in its type and in those above, at every depth."""
    site = Plant(tmp_path).site
    for name in (HIGH, MODE, SILENT, FAULT):
        kind = site.browse(point(name), reference_type_id=NodeId(0, 40)).references[0].node_id.node_id
        while kind != BASE:
            check_children(site, kind, point(name))
            (above,) = site.browse(kind, reference_type_id=NodeId(0, 45), browse_direction=1).references
            kind = above.node_id.node_id


def check_children(site, declared, node):
    children = site.browse(declared, reference_type_id=NodeId(0, 44)).references  # Aggregates
    there = {one.browse_name: one for one in site.browse(node, reference_type_id=NodeId(0, 44)).references}
    for one in children:
        rules = site.browse(one.node_id.node_id, reference_type_id=NodeId(0, 37)).references
        if [rule.browse_name.name for rule in rules] != ["Mandatory"]:
            continue
        assert one.browse_name in there, (node, one.browse_name)
        found = there[one.browse_name]
        assert (found.node_class, found.type_definition) == (one.node_class, one.type_definition)
        if found.node_class == 2:
            assert site.read(found.node_id.node_id)[0].status == 0
        if found.node_class != 4:
            check_children(site, one.node_id.node_id, found.node_id.node_id)


def test_a_flood_of_alarms_is_one_of_the_server(tmp_path):
    plant = Plant(tmp_path)
    plant.watch()
    plant.alarms.change(FLOOD, is_active=True)
    (came,) = plant.events()
    assert (came["EventType"], came["ConditionId"]) == (SYSTEM_OFF_NORMAL, point(FLOOD))
    assert plant.act(ACKNOWLEDGE, came) == 0
    found = plant.site.browse(SERVER, reference_type_id=NodeId(0, 9006)).references
    assert [one.node_id.node_id for one in found] == [point(FLOOD)]
    (source,) = plant.site.browse(
        point(FLOOD), reference_type_id=NodeId(0, 9006), browse_direction=1
    ).references
    assert source.node_id.node_id == SERVER


def test_every_part_of_an_alarm_is_found_from_both_ends(tmp_path):
    site = Plant(tmp_path).site
    seen, waiting = set(), [point(HIGH)]
    while waiting:
        node = waiting.pop()
        seen.add(node)
        for one in site.browse(node, reference_type_id=NodeId(0, 44)).references:
            if one.node_id.node_id.namespace:
                back = site.browse(one.node_id.node_id, browse_direction=1).references
                assert node in [other.node_id.node_id for other in back]
                waiting.append(one.node_id.node_id)
    assert point(f"{HIGH}/LimitState/CurrentState/Id") in seen


def test_a_panel_acknowledges_by_a_method_of_the_device(tmp_path):
    plant = Plant(tmp_path)
    plant.alarms.change(HIGH, is_active=True)
    plant.alarms.change(MODE, is_active=True)
    text = BuiltInType.STRING
    method = point("press-1/Acknowledge()")
    assert plant.call("press-1", method, Variant(text, "nothing"), Variant(text, "")) == (
        StatusCode.BadInvalidArgument
    )
    assert plant.call("press-1", method, Variant(text, "temp:high"), Variant(text, "seen")) == 0
    assert [one.name for one in plant.alarms.current() if not one.is_acknowledged] == [MODE]
    assert plant.call("press-1", method, Variant(text, ""), Variant(text, "")) == 0
    assert all(one.is_acknowledged for one in plant.alarms.current())


def test_nobody_listens_to_alarms_for_nobody(tmp_path):
    plant = Plant(tmp_path)
    assert plant.alarms._told == []
    item = plant.watch()
    assert len(plant.alarms._told) == 1
    plant.client.ask(
        structures.DeleteMonitoredItemsRequest(subscription_id=plant.subscription, monitored_item_ids=[item])
    )
    assert plant.alarms._told == []


def test_alarms_that_come_with_a_reload_are_told(tmp_path):
    plant = Plant(tmp_path)
    plant.watch()
    others = AlarmList(AlarmState(source="press-1/sp", condition="low"), now_ns=plant.site.clock.wall_ns)
    plant.site.server.serve_alarms(others)
    others.change("press-1/sp:low", is_active=True)
    assert [one["ConditionId"] for one in plant.events()] == [point("press-1/sp:low")]


@pytest.mark.parametrize("method", [9111, 9113, 9029, 2947, 2949, 17869, 3875, 1, 99999])
def test_methods_are_only_where_they_belong(tmp_path, method):
    plant = Plant(tmp_path)
    for owner in (point("press-1"), SERVER, point(f"{HIGH}/AckedState"), NodeId(0, 2881)):
        assert plant.call(owner, NodeId(0, method)) == StatusCode.BadMethodInvalid
