"""Events: their sources, their recipients and client filters."""

import random
import time
import uuid
from types import SimpleNamespace

import pytest

from drivers.opcua import structures
from drivers.opcua.events.event import BASE, DEVICE_FAILURE, QUEUE_OVERFLOW, SYSTEM
from drivers.opcua.events.event_items import EventFilter, event_queue_size
from drivers.opcua.events.like import like
from drivers.opcua.events.where_clause import WhereClause
from drivers.opcua.nodes.node import AttributeId
from drivers.opcua.subscriptions.errors import SubscriptionError
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, LocalizedText, NodeId, QualifiedName
from gateway.api.users.store import Role
from gateway.core import quality as q
from gateway.core.command import Command, Outcome
from tests.drivers.opcua.event_rig import FAILURE, FIELDS, SERVER, clause, field, literal, type_of
from tests.drivers.opcua.served import ServedSite, point
from tests.drivers.opcua.subscription_rig import Client, pass_time

Operator = structures.FilterOperator
AUDIT = NodeId(0, 2052)


def number(value):
    return literal(BuiltInType.INT32, value)


def text(value):
    return literal(BuiltInType.STRING, value)


def element(index):
    return structures.ElementOperand(index=index)


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    return ServedSite(tmp_path_factory.mktemp("site"))


SEVERITY = field("Severity")


@pytest.mark.parametrize(
    ("passes", "elements"),
    [
        (True, []),
        (True, [(Operator.GREATER_THAN, SEVERITY, number(500))]),
        (False, [(Operator.GREATER_THAN, SEVERITY, number(900))]),
        (True, [(Operator.GREATER_THAN_OR_EQUAL, SEVERITY, number(900))]),
        (False, [(Operator.GREATER_THAN_OR_EQUAL, SEVERITY, number(901))]),
        (False, [(Operator.LESS_THAN, SEVERITY, number(900))]),
        (True, [(Operator.LESS_THAN, SEVERITY, number(901))]),
        (False, [(Operator.LESS_THAN_OR_EQUAL, SEVERITY, number(899))]),
        (True, [(Operator.LESS_THAN_OR_EQUAL, SEVERITY, literal(BuiltInType.DOUBLE, 900.0))]),
        (True, [(Operator.EQUALS, SEVERITY, text("900"))]),  # a text is converted to the number's type
        (False, [(Operator.EQUALS, SEVERITY, text("many"))]),
        (True, [(Operator.BETWEEN, SEVERITY, number(900), number(1000))]),
        (True, [(Operator.IN_LIST, SEVERITY, number(1), number(900))]),
        (True, [(Operator.IN_LIST, field("EventType"), type_of(SYSTEM), type_of(DEVICE_FAILURE))]),
        (True, [(Operator.LIKE, field("SourceName"), text("pump%"))]),
        (True, [(Operator.OF_TYPE, type_of(SYSTEM))]),
        (False, [(Operator.OF_TYPE, type_of(AUDIT))]),
        (True, [(Operator.IS_NULL, field("Nothing"))]),
        (False, [(Operator.NOT, element(1)), (Operator.OF_TYPE, type_of(BASE))]),
        (False, [(Operator.NOT, field("Nothing"))]),  # neither true nor false
        (True, [(Operator.OR, field("Nothing"), element(1)), (Operator.OF_TYPE, type_of(BASE))]),
        (False, [(Operator.AND, field("Nothing"), element(1)), (Operator.OF_TYPE, type_of(BASE))]),
        (
            True,
            [(Operator.EQUALS, element(1), text("900")), (Operator.CAST, SEVERITY, type_of(NodeId(0, 12)))],
        ),
        (True, [(Operator.EQUALS, element(1), number(4)), (Operator.BITWISE_AND, SEVERITY, number(6))]),
        (True, [(Operator.EQUALS, element(1), number(903)), (Operator.BITWISE_OR, SEVERITY, number(3))]),
        (True, [(Operator.IS_NULL, field("Severity", kind=AUDIT))]),  # a field of another type
    ],
)
def test_where_clause_evaluation(site, passes, elements):
    where = WhereClause(clause(*elements), site.server._point_services.space.is_subtype)
    assert where.passes(FAILURE) is passes


@pytest.mark.parametrize(
    ("status", "elements"),
    [
        (StatusCode.BadFilterOperandCountMismatch, [(Operator.EQUALS, SEVERITY)]),
        (StatusCode.BadFilterOperatorUnsupported, [(Operator.IN_VIEW, SEVERITY)]),
        (StatusCode.BadFilterOperatorUnsupported, [(99, SEVERITY)]),
        (StatusCode.BadFilterOperandInvalid, [(Operator.NOT, element(0))]),  # a cyclic reference
        (StatusCode.BadFilterOperandInvalid, [(Operator.NOT, element(7))]),
        (StatusCode.BadFilterOperandInvalid, [(Operator.NOT, None)]),
        (StatusCode.BadContentFilterInvalid, [(Operator.IS_NULL, SEVERITY)] * 101),
    ],
)
def test_invalid_where_clause_is_rejected(status, elements):
    with pytest.raises(SubscriptionError) as raised:
        WhereClause(clause(*elements), lambda *_: True)
    assert raised.value.status is status


def test_a_null_type_definition_is_the_base_event_type(site):
    severity = field("Severity", kind=NodeId(0, 0))
    request = structures.EventFilter(
        select_clauses=[severity], where_clause=clause((Operator.GREATER_THAN, severity, number(500)))
    )
    event_filter = EventFilter(request, site.server._point_services.space.is_subtype)
    assert event_filter.result.select_clause_results == [StatusCode.Good]
    assert event_filter.matches(FAILURE)
    assert [variant.value for variant in event_filter.fields(FAILURE)] == [900]


def test_each_element_is_evaluated_once(site):
    """Otherwise this clause would take exponential time."""
    elements = [(Operator.AND, element(index + 1), element(index + 1)) for index in range(99)]
    where = WhereClause(
        clause(*elements, (Operator.OF_TYPE, type_of(BASE))), site.server._point_services.space.is_subtype
    )
    assert where.passes(FAILURE)


VALUES = [
    (BuiltInType.BOOLEAN, True), (BuiltInType.DOUBLE, float("nan")), (BuiltInType.DOUBLE, float("inf")),
    (BuiltInType.DOUBLE, -1e300), (BuiltInType.UINT64, (1 << 64) - 1), (BuiltInType.INT32, [1, 2]),
    (BuiltInType.STRING, None), (BuiltInType.STRING, "9" * 5000), (BuiltInType.STRING, "ns=1;i=x"),
    (BuiltInType.STRING, "[^"), (BuiltInType.BYTE_STRING, b"x"), (BuiltInType.DATE_TIME, None),
    (BuiltInType.GUID, uuid.UUID(int=5)), (BuiltInType.NODE_ID, NodeId(0, 2130)), (BuiltInType.NULL, None),
    (BuiltInType.NODE_ID, NodeId(0, "x")), (BuiltInType.QUALIFIED_NAME, QualifiedName(0, None)),
    (BuiltInType.LOCALIZED_TEXT, LocalizedText(None)), (BuiltInType.NODE_ID, NodeId(0, 13)),
]  # fmt: skip


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(5))
def test_where_clause_evaluates_with_arbitrary_values(site, seed):
    dice = random.Random(seed)
    counts = {Operator.IS_NULL: 1, Operator.NOT: 1, Operator.OF_TYPE: 1, Operator.BETWEEN: 3}
    operators = [member for member in Operator if member not in {Operator.IN_VIEW, Operator.RELATED_TO}]
    passed = 0
    for _ in range(1000):
        elements = []
        for index in range(4):
            operator = dice.choice(operators)
            operands = [
                element(dice.randrange(index + 1, 4))
                if index < 3 and dice.random() < 0.4
                else dice.choice((SEVERITY, field("Message"), field("Time"), literal(*dice.choice(VALUES))))
                for _ in range(counts.get(operator, 2))
            ]
            elements.append((operator, *operands))
        where = WhereClause(clause(*elements), site.server._point_services.space.is_subtype)
        passed += where.passes(FAILURE)
    assert 0 < passed < 1000


@pytest.mark.parametrize(
    ("is_like", "value", "pattern"),
    [
        (True, "main", "%ai%"), (False, "main", "%ai"), (True, "", "%"), (False, "", "_"),
        (True, "may", "ma_"), (True, "5%", r"5\%"), (False, "50", r"5\%"), (True, "abf", "ab[a-f]"),
        (False, "abg", "ab[a-f]"), (True, "abg", "ab[^a-f]"), (True, "a.c", "a.c"), (False, "abc", "a.c"),
        (True, "a[", "a["),
    ],
)  # fmt: skip
def test_like_operator(is_like, value, pattern):
    assert like(value, pattern) is is_like


def test_like_pattern_cannot_take_exponential_time():
    started = time.thread_time()
    assert not like("a" * 10_000, "%a" * 400 + "b")
    assert time.thread_time() - started < 20


def watch(client, subscription, node=SERVER, where=None, **parameters):
    event_filter = structures.EventFilter(
        select_clauses=[field(name) for name in FIELDS], where_clause=where or structures.ContentFilter()
    )
    (result,) = client.monitor(
        subscription, node, attribute=AttributeId.EVENT_NOTIFIER, filter=event_filter, **parameters
    )
    return result


def events(client):
    return [
        [variant.value for variant in event.event_fields]
        for response in client.answers
        for part in response.notification_message.notification_data
        for event in structures.decode_extension(part).events
    ]


def received_events(site, client):
    client.publish()
    pass_time(site, 1)
    return [(kind, name, severity) for kind, name, _, severity in events(client)]


def test_device_failure_event_is_reported_on_device_and_server(tmp_path):
    site = ServedSite(tmp_path)
    site.put("press-1/temp", 1.0)
    clients = [Client(site) for _ in range(3)]
    for client, node in zip(clients, (SERVER, point("press-1"), point("press-2")), strict=True):
        assert watch(client, client.subscribe().subscription_id, node).status_code == 0
    site.put("press-1/temp", None, q.BAD | q.COMM_LOST)
    site.put("press-1/temp", None, q.BAD | q.COMM_LOST)
    site.put("press-1/temp", 2.0)
    expected = [(DEVICE_FAILURE, "press-1", 900), (SYSTEM, "press-1", 100)]
    assert [received_events(site, client) for client in clients] == [expected, expected, []]


def test_command_audit_events_require_engineer_role(tmp_path):
    site = ServedSite(tmp_path)
    operator, engineer = Client(site), Client(site)
    engineer.role = Role.ENGINEER
    for client in (operator, engineer):
        watch(client, client.subscribe().subscription_id)
    command = Command(
        id="1",
        device="press-1",
        tag="sp",
        value=5.0,
        issuer="api:10.0.0.5",
        received_ns=1,
        deadline_monotonic_ns=1,
    )
    site.server.on_command_result(command, command.result(Outcome.REJECTED, "too hot"))
    assert received_events(site, operator) == []
    assert received_events(site, engineer) == [(NodeId(0, 2100), "Attribute/Write", 500)]
    assert events(engineer)[0][2].text == "press-1/sp = 5.0: rejected, too hot"
    engineer.role = Role.OPERATOR  # the role was changed in the meantime
    site.server.on_command_result(command, command.result(Outcome.VERIFIED))
    assert len(received_events(site, engineer)) == 1


def test_queue_overflow_is_reported_by_one_event(tmp_path):
    site = ServedSite(tmp_path)
    client = Client(site)
    subscription = client.subscribe().subscription_id
    assert watch(client, subscription, queue_size=3).revised_queue_size == 3
    for _ in range(5):
        site.server._point_services.events.report(FAILURE)
    assert [kind for kind, *_ in received_events(site, client)] == [
        QUEUE_OVERFLOW,
        DEVICE_FAILURE,
        DEVICE_FAILURE,
    ]


def test_special_queue_sizes_select_server_default():
    assert [event_queue_size(requested, 1000) for requested in (0, 1, 0xFFFF_FFFF, 5, 5000)] == [
        1000,
        1000,
        1000,
        5,
        1000,
    ]


def test_event_item_on_node_without_events_is_rejected(site):
    client = Client(site)
    subscription = client.subscribe().subscription_id
    assert watch(client, subscription, point("press-1/temp")).status_code == StatusCode.BadAttributeIdInvalid
    assert watch(client, subscription, point("press-9")).status_code == StatusCode.BadNodeIdUnknown
    (result,) = client.monitor(subscription, SERVER, attribute=AttributeId.EVENT_NOTIFIER)
    assert result.status_code == StatusCode.BadEventFilterInvalid


def test_deleting_event_item_removes_watcher(tmp_path):
    site = ServedSite(tmp_path)
    client = Client(site)
    subscription = client.subscribe().subscription_id
    layout, _ = site.image.place("press-1", "temp")
    item = watch(client, subscription)
    assert len(site.image.snapshot(layout).watchers) == 1
    request = structures.DeleteMonitoredItemsRequest(
        subscription_id=subscription, monitored_item_ids=[item.monitored_item_id]
    )
    client.call_service(request)
    assert site.image.snapshot(layout).watchers == ()


def test_certificate_expiry_is_reported_as_event_and_logged(tmp_path, caplog):
    site = ServedSite(tmp_path)
    client = Client(site)
    watch(client, client.subscribe().subscription_id)
    ends_ns = site.clock.wall_ns() + 30 * 86_400 * 10**9
    site.server.endpoints = SimpleNamespace(identity=SimpleNamespace(ends_ns=ends_ns))
    site.server._check_certificate_expiry()
    assert received_events(site, client) == [(SYSTEM, "Server", 500)]
    assert "expires in 30 days" in events(client)[0][2].text
    assert [record.next for record in caplog.records] == ["gateway opcua renew"]


@pytest.mark.parametrize(
    ("name", "node", "passes"),
    [
        ("EventType", "i=2131", True),
        ("EventType", "ns=1;i=2131", False),
        ("EventType", "i=x", False),
        ("SourceNode", "ns=1;s=pump", True),
        ("SourceNode", "pump", False),
    ],
)
def test_text_is_cast_to_a_node_id(site, name, node, passes):
    elements = (Operator.EQUALS, field(name), element(1)), (Operator.CAST, text(node), type_of(NodeId(0, 17)))
    assert (
        WhereClause(clause(*elements), site.server._point_services.space.is_subtype).passes(FAILURE) is passes
    )
