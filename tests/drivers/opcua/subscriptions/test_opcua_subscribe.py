"""The Subscription and MonitoredItem services, tested through client requests."""

import pytest

from drivers.opcua import structures
from drivers.opcua.services import ServiceError
from drivers.opcua.subscriptions.monitoring import BATCH_SIZE, ITEMS_MAX
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, NodeId, Variant
from gateway.pipeline.flow.values.image import Image
from tests.drivers.opcua.served import ALL, SITE, ServedSite, point
from tests.drivers.opcua.subscribing import values_of
from tests.drivers.opcua.subscription_rig import CURRENT_TIME, Client, _Message, pass_time
from tests.support.declared_limits import reaches


@pytest.fixture
def site(tmp_path):
    site = ServedSite(tmp_path)
    for name, value in (("temp", 20.0), ("sp", 50.0), ("mode", 1), ("name", "press")):
        site.put(f"press-1/{name}", value)
    return site


def test_many_items_are_created_in_slices_and_report_after_response(site):
    client = Client(site)
    subscription = client.subscribe().subscription_id
    request = client.items(subscription, *[point("press-1/temp")] * (2 * BATCH_SIZE + 1))
    create = site.services[structures.CreateMonitoredItemsRequest]
    assert create(client, request, site.clock.wall_ns()) is None
    client.publish()
    pass_time(site, 1)
    assert len(client.answers) == 1  # a keep-alive: the client does not know any item yet
    assert client.values == []
    site.finish()
    results = structures.decode(structures.encode(client.answers[-1])).results
    assert [result.status_code for result in results] == [0] * (2 * BATCH_SIZE + 1)
    client.publish()
    pass_time(site, 1)
    assert client.values == [20.0] * (2 * BATCH_SIZE + 1)


def test_many_items_are_modified_in_slices(site):
    client = Client(site)
    subscription = client.subscribe().subscription_id
    created = client.monitor(subscription, *[point("press-1/temp")] * (BATCH_SIZE + 1))
    request = structures.ModifyMonitoredItemsRequest(
        subscription_id=subscription,
        timestamps_to_return=2,
        items_to_modify=[
            structures.MonitoredItemModifyRequest(
                monitored_item_id=result.monitored_item_id,
                requested_parameters=structures.MonitoringParameters(
                    client_handle=8, sampling_interval=5000.0, queue_size=10
                ),
            )
            for result in created
        ],
    )
    assert site.services[type(request)](client, request, site.clock.wall_ns()) is None
    site.put("press-1/temp", 21.0)  # the last item still has its old settings, and gets both
    site.put("press-1/temp", 22.0)
    site.finish()
    results = structures.decode(structures.encode(client.answers[-1])).results
    assert [result.revised_sampling_interval for result in results] == [5000.0] * (BATCH_SIZE + 1)
    client.publish()
    pass_time(site, 6)
    assert sorted(client.values) == [20.0] * (BATCH_SIZE + 1) + [21.0] + [22.0] * (BATCH_SIZE + 1)


def test_a_subscription_may_be_deleted_while_its_items_are_created(site):
    client = Client(site)
    subscription = client.subscribe().subscription_id
    request = client.items(subscription, *[point("press-1/temp")] * (BATCH_SIZE + 1))
    create = site.services[structures.CreateMonitoredItemsRequest]
    assert create(client, request, site.clock.wall_ns()) is None
    client.call_service(structures.DeleteSubscriptionsRequest(subscription_ids=[subscription]))
    site.finish()
    (error,) = [response for response in client.answers if isinstance(response, ServiceError)]
    assert error.status == StatusCode.BadSubscriptionIdInvalid
    assert [level.depth for level in site.server.levels() if level.bound.noun == "opcua_server_items"] == [0]


def test_a_client_subscribes_to_points_and_to_the_clock(site):
    client = Client(site)
    created = client.subscribe()
    assert (created.revised_publishing_interval, created.revised_lifetime_count) == (1000.0, 100)
    temp, clock = client.monitor(created.subscription_id, point("press-1/temp"), CURRENT_TIME, queue_size=1)
    assert (temp.status_code, temp.revised_sampling_interval, temp.revised_queue_size) == (0, 1000.0, 1)
    assert clock.status_code == 0
    client.publish()
    client.publish()
    pass_time(site, 1)
    site.put("press-1/temp", 21.0)
    pass_time(site, 1)
    assert [value for value in client.values if isinstance(value, float)] == [20.0, 21.0]
    times = [value for value in client.values if not isinstance(value, float)]
    assert len(set(times)) == len(times) == 2


def test_a_sampling_interval_is_never_shorter_than_the_scan(site):
    client = Client(site)
    subscription = client.subscribe(requested_publishing_interval=2500.0).subscription_id
    requested = (0.0, 100.0, 3000.0, -1.0, float("nan"), float("inf"))
    revised = [
        client.monitor(subscription, point("press-1/temp"), sampling_interval=interval)[
            0
        ].revised_sampling_interval
        for interval in requested
    ]
    assert revised == [1000.0, 1000.0, 3000.0, 2500.0, 2500.0, 86_400_000.0]


@pytest.mark.parametrize(
    ("changes", "status"),
    [
        ({"mode": 3}, StatusCode.BadMonitoringModeInvalid),
        ({"attribute": 99}, StatusCode.BadAttributeIdInvalid),
        ({"index_range": "x"}, StatusCode.BadIndexRangeInvalid),
        ({"filter": structures.DataChangeFilter(trigger=1, deadband_type=2, deadband_value=5.0)}, 0),
        ({"filter": structures.DataChangeFilter(trigger=1, deadband_type=2, deadband_value=101.0)},
         StatusCode.BadDeadbandFilterInvalid),
        ({"filter": structures.AggregateFilter()}, StatusCode.BadMonitoredItemFilterUnsupported),
    ],
)  # fmt: skip
def test_each_item_has_its_own_result(site, changes, status):
    client = Client(site)
    subscription = client.subscribe().subscription_id
    (result,) = client.monitor(subscription, point("press-1/temp"), **changes)
    assert result.status_code == status


def test_unknown_nodes_are_named_and_the_others_are_monitored(site):
    client = Client(site)
    nodes = (point("press-1/temp"), point("press-9/temp"), NodeId(0, 999_999), point("press-1/sp"))
    results = client.monitor(client.subscribe().subscription_id, *nodes)
    unknown = StatusCode.BadNodeIdUnknown
    assert [result.status_code for result in results] == [0, unknown, unknown, 0]


@reaches("drivers.opcua.subscriptions.monitoring.ITEMS_MAX")
def test_invalid_requests_fail_with_service_fault(site):
    client = Client(site)
    subscription = client.subscribe().subscription_id
    node = point("press-1/temp")
    assert client.monitor(99, node) == StatusCode.BadSubscriptionIdInvalid
    assert client.monitor(subscription, node, times=4) == StatusCode.BadTimestampsToReturnInvalid
    assert client.monitor(subscription) == StatusCode.BadNothingToDo
    assert client.monitor(subscription, *[node] * (ITEMS_MAX + 1)) == StatusCode.BadTooManyOperations
    for request in (
        structures.DeleteSubscriptionsRequest(),
        structures.SetPublishingModeRequest(),
        structures.TransferSubscriptionsRequest(),
        structures.DeleteMonitoredItemsRequest(subscription_id=subscription),
        structures.SetTriggeringRequest(subscription_id=subscription),
        structures.SetMonitoringModeRequest(subscription_id=subscription),
        structures.ModifyMonitoredItemsRequest(subscription_id=subscription),
    ):
        assert client.call_service(request) == StatusCode.BadNothingToDo


def test_oversized_lists_are_rejected(site):
    client = Client(site)
    subscription = client.subscribe().subscription_id
    many = [subscription] * 10_001
    for request in (
        structures.DeleteSubscriptionsRequest(subscription_ids=many),
        structures.SetPublishingModeRequest(subscription_ids=many),
        structures.TransferSubscriptionsRequest(subscription_ids=many),
        structures.SetTriggeringRequest(subscription_id=subscription, links_to_add=many),
        structures.SetTriggeringRequest(subscription_id=subscription, links_to_remove=many),
        structures.PublishRequest(
            subscription_acknowledgements=[structures.SubscriptionAcknowledgement()] * 10_001
        ),
    ):
        assert client.call_service(request) == StatusCode.BadTooManyOperations
    assert client.call_service(
        structures.DeleteSubscriptionsRequest(subscription_ids=[subscription])
    ).results == [0]


def test_items_are_modified_linked_switched_and_deleted(site):
    client = Client(site)
    subscription = client.subscribe().subscription_id
    first, second = client.monitor(subscription, point("press-1/temp"), point("press-1/sp"), mode=1)
    modify = structures.MonitoredItemModifyRequest(
        monitored_item_id=first.monitored_item_id,
        requested_parameters=structures.MonitoringParameters(sampling_interval=5000.0, queue_size=3),
    )
    (changed,) = client.call_service(
        structures.ModifyMonitoredItemsRequest(
            subscription_id=subscription, timestamps_to_return=0, items_to_modify=[modify]
        )
    ).results
    assert (changed.status_code, changed.revised_sampling_interval, changed.revised_queue_size) == (
        0,
        5000,
        3,
    )
    linked = client.call_service(
        structures.SetTriggeringRequest(
            subscription_id=subscription,
            triggering_item_id=first.monitored_item_id,
            links_to_add=[second.monitored_item_id, 99],
            links_to_remove=[second.monitored_item_id],
        )
    )
    invalid_id = StatusCode.BadMonitoredItemIdInvalid
    assert (linked.remove_results, linked.add_results) == ([invalid_id], [0, invalid_id])
    switched = client.call_service(
        structures.SetMonitoringModeRequest(
            subscription_id=subscription, monitoring_mode=2, monitored_item_ids=[first.monitored_item_id, 99]
        )
    )
    assert switched.results == [0, invalid_id]
    client.publish()
    pass_time(site, 1)
    assert client.values == [20.0]  # the value sampled before the link existed
    site.put("press-1/temp", 21.0)
    client.publish()
    pass_time(site, 5)
    assert sorted(client.values[1:]) == [21.0, 50.0]
    deleted = client.call_service(
        structures.DeleteMonitoredItemsRequest(
            subscription_id=subscription, monitored_item_ids=[first.monitored_item_id] * 2
        )
    )
    assert deleted.results == [0, invalid_id]


def test_only_same_user_can_transfer_subscription(site):
    owner, other, anonymous = Client(site), Client(site, "bob"), Client(site, "")
    subscription = owner.subscribe().subscription_id
    transfer = structures.TransferSubscriptionsRequest(subscription_ids=[subscription, 99])
    for other_client in (other, anonymous):
        results = other_client.call_service(transfer).results
        assert [result.status_code for result in results] == [
            StatusCode.BadUserAccessDenied,
            StatusCode.BadSubscriptionIdInvalid,
        ]
    assert Client(site).call_service(transfer).results[0].status_code == 0


def test_anonymous_transfer_requires_same_application(site):
    subscription = Client(site, "").subscribe().subscription_id
    transfer = structures.TransferSubscriptionsRequest(subscription_ids=[subscription])
    other = Client(site, "")
    other.certificate = b"of another one"
    assert other.call_service(transfer).results[0].status_code == StatusCode.BadUserAccessDenied
    assert Client(site, "").call_service(transfer).results[0].status_code == 0


def test_publish_returns_acknowledgement_results_and_republish_resends(site):
    client = Client(site)
    subscription = client.subscribe().subscription_id
    client.monitor(subscription, point("press-1/temp"))
    client.publish()
    pass_time(site, 1)
    republished = client.call_service(
        structures.RepublishRequest(subscription_id=subscription, retransmit_sequence_number=1)
    )
    assert republished.notification_message.sequence_number == 1
    client.publish((subscription, 1), (subscription, 1))
    site.put("press-1/temp", 22.0)
    pass_time(site, 1)
    assert client.answers[-1].results == [0, StatusCode.BadSequenceNumberUnknown]
    assert client.answers[-1].available_sequence_numbers == [2]
    missing = structures.RepublishRequest(subscription_id=subscription, retransmit_sequence_number=1)
    assert client.call_service(missing) == StatusCode.BadMessageNotAvailable


def test_publish_request_times_out(site):
    client = Client(site)
    client.subscribe(requested_publishing_interval=5000.0)
    client.publish(timeout=1500)
    pass_time(site, 5)
    (response,) = client.answers
    assert response.response_header.service_result == StatusCode.BadTimeout


def test_reload_keeps_remaining_items_and_reports_removed_nodes(site):
    client = Client(site)
    subscription = client.subscribe().subscription_id
    client.monitor(subscription, point("press-1/temp"), point("press-2/temp"), queue_size=5)
    client.publish()
    client.publish()
    pass_time(site, 1)
    site.compiled = site.compile('{"press-1/*": {}}')
    site.server.adapt(site.parts)
    site.image = Image(site._layouts())
    site.server.bind(site.image.snapshot)
    site.put("press-1/temp", 30.0)
    pass_time(site, 1)
    notifications = [
        (value.value and value.value.value, value.status)
        for _, value in values_of(_Message(client.answers[1].notification_message))
    ]
    # The not-yet-read state of the point in its new layout is not reported.
    assert notifications == [(None, StatusCode.BadNodeIdUnknown), (30.0, 0)]


@pytest.mark.parametrize(("size", "expected"), [(5, [(1.0, 0x4000), (1.5, 0)]), (1, [(1.5, 0x4000)])])
def test_a_new_range_applies_to_percent_deadbands_and_sets_semantics_changed(site, size, expected):
    client = Client(site)
    percent = structures.DataChangeFilter(trigger=1, deadband_type=2, deadband_value=10.0)
    client.monitor(client.subscribe().subscription_id, point("press-1/temp"), queue_size=size, filter=percent)

    def published(*values):
        for value in values:
            site.put("press-1/temp", value)
        client.publish()
        pass_time(site, 1)
        message = _Message(client.answers[-1].notification_message)
        return [(data.value.value, data.status) for _, data in values_of(message)]

    assert published() == [(20.0, 0)]
    site.reload(ALL, SITE.replace("[0, 200]", "[0, 2]"))
    assert published(1.0, 1.1, 1.5) == expected
    assert published(2.0) == [(2.0, 0)]


def test_a_renamed_server_keeps_its_certificates(tmp_path):
    server = ServedSite(tmp_path, text=SITE.replace("role: server", "role: server, uid: old")).server
    server.set_state_dir(tmp_path)
    assert server._certificates.folder == tmp_path / "opcua/old"


def test_tag_not_scanned_after_reload_does_not_stay_good(site):
    client = Client(site)
    client.monitor(client.subscribe().subscription_id, point("press-1/temp"))
    for _ in range(3):
        client.publish()
    pass_time(site, 1)
    site.image = Image(site._layouts())
    site.compiled = site.compile()
    site.server.adapt(site.parts)
    site.image = Image(site._layouts())
    site.server.bind(site.image.snapshot)
    pass_time(site, 9)
    assert client.values == [20.0]
    pass_time(site, 5)
    (notification,) = client.answers[-1].notification_message.notification_data
    assert notification.body[9:13] == int(StatusCode.BadWaitingForInitialData).to_bytes(4, "little")


SERVER, GET_MONITORED_ITEMS, RESEND_DATA = NodeId(0, 2253), NodeId(0, 11492), NodeId(0, 12873)


def call(client, method, subscription, kind=BuiltInType.UINT32):
    method_request = structures.CallMethodRequest(
        object_id=SERVER, method_id=method, input_arguments=[Variant(kind, subscription)]
    )
    (result,) = client.call_service(structures.CallRequest(methods_to_call=[method_request])).results
    return result


def test_get_monitored_items_and_resend_data(site):
    client = Client(site)
    subscription = client.subscribe().subscription_id
    first, second = client.monitor(subscription, point("press-1/temp"), point("press-1/sp"), client_handle=9)
    server_handles, client_handles = call(client, GET_MONITORED_ITEMS, subscription).output_arguments
    assert server_handles.value == [first.monitored_item_id, second.monitored_item_id]
    assert client_handles.value == [9, 9]
    client.publish()
    client.publish()
    pass_time(site, 1)
    assert client.values == [20.0, 50.0]
    assert call(client, RESEND_DATA, subscription).status_code == 0
    pass_time(site, 1)
    assert client.values == [20.0, 50.0, 20.0, 50.0]


def test_client_cannot_query_items_of_another_session(site):
    client = Client(site)
    subscription = client.subscribe().subscription_id
    for method in (GET_MONITORED_ITEMS, RESEND_DATA):
        assert call(Client(site), method, subscription).status_code == StatusCode.BadSubscriptionIdInvalid
        assert (
            call(client, method, subscription, BuiltInType.INT32).status_code == StatusCode.BadInvalidArgument
        )
    assert site.names(NodeId(0, 2253), node_class_mask=4) == ["GetMonitoredItems", "ResendData"]
    assert [data.value.value for data in site.read(GET_MONITORED_ITEMS, RESEND_DATA, attribute=21)] == [
        True,
        True,
    ]


def test_reload_with_the_same_layout_neither_repeats_nor_loses_a_value(site):
    client = Client(site)
    client.monitor(client.subscribe().subscription_id, point("press-1/temp"), queue_size=5)
    for _ in range(3):
        client.publish()
    pass_time(site, 1)
    site.server.adapt(site.parts)
    site.server.bind(site.image.snapshot)
    pass_time(site, 1)
    site.put("press-1/temp", 30.0)
    pass_time(site, 1)
    assert client.values == [20.0, 30.0]
