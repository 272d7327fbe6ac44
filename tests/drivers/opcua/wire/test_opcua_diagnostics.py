"""Diagnostics as clients read them: they agree with what the clients did."""

import pytest

from drivers.opcua import structures
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import NodeId
from tests.drivers.opcua.scripted_client import CLIENT_URI, WALL_NS
from tests.drivers.opcua.subscription_rig import Plant, publish

ENABLED, SUMMARY, SUBSCRIPTIONS, SESSIONS, SECURITY = (
    NodeId(0, number) for number in (2294, 2275, 2290, 3707, 3708)
)
REQUESTS_REJECTED = NodeId(0, 2288)


@pytest.fixture
def plant(tmp_path):
    found = Plant(tmp_path)
    found.read(0.0)
    return found


def read(client, node):
    """The value as a client decodes it, or the status where there is none."""
    client.heard()  # what was published
    asked = structures.ReadValueId(node_id=node, attribute_id=13)
    (found,) = client.ask(structures.ReadRequest(nodes_to_read=[asked], timestamps_to_return=2)).results
    if found.status:
        return found.status
    value = found.value.value
    if isinstance(value, list):
        return [structures.decode_extension(one) for one in value]
    return structures.decode_extension(value) if isinstance(value, tuple) else value


def test_the_summary_counts_sessions_subscriptions_and_refusals(plant):
    client, other = plant.subscriber(), plant.subscriber()
    assert read(client, ENABLED) is True
    other.ask(structures.CloseSessionRequest(delete_subscriptions=True))
    assert client.ask(structures.QueryFirstRequest()) == StatusCode.BadServiceUnsupported
    assert other.log_in(structures.IssuedIdentityToken()) != 0
    found = read(client, SUMMARY)
    assert (found.current_session_count, found.cumulated_session_count) == (2, 3)
    assert (found.rejected_session_count, found.security_rejected_session_count) == (1, 1)
    assert (found.current_subscription_count, found.cumulated_subscription_count) == (1, 2)
    assert (found.publishing_interval_count, found.rejected_requests_count) == (1, 2)
    assert read(client, REQUESTS_REJECTED) == 2
    plant.pass_time(11)  # the one that was never activated
    assert read(client, SUMMARY).session_timeout_count == 1


def test_a_session_tells_what_its_client_asked(plant):
    client = plant.subscriber()
    publish(client, 3)
    client.ask(structures.WriteRequest())  # nothing to do
    plant.pass_time(5)
    (found,) = read(client, SESSIONS)
    assert (found.session_name, found.client_description.application_uri) == ("test", CLIENT_URI)
    assert (found.client_connection_time, found.client_last_contact_time) == (WALL_NS, WALL_NS + 5 * 10**9)
    assert (found.current_subscriptions_count, found.current_monitored_items_count) == (1, 1)
    assert found.publish_count.total_count == 3
    assert found.current_publish_requests_in_queue == 1  # a value and a keep-alive went out
    assert (found.write_count.total_count, found.write_count.error_count) == (1, 1)
    assert (found.read_count.total_count, found.total_request_count.total_count) == (1, 7)


def test_a_subscription_tells_what_it_sent_and_lost(plant):
    client = plant.subscriber()
    publish(client)
    for value in range(1, 151):
        plant.read(float(value))
    plant.pass_time(1)
    (found,) = read(client, SUBSCRIPTIONS)
    assert (found.publish_request_count, found.data_change_notifications_count) == (1, 100)
    assert found.monitoring_queue_overflow_count == 51
    assert (found.unacknowledged_message_count, found.next_sequence_number) == (1, 2)
    assert (found.monitored_item_count, found.disabled_monitored_item_count) == (1, 0)
    assert found.late_publish_request_count == 0
    plant.read(-1.0)
    plant.pass_time(3)
    request = structures.RepublishRequest(subscription_id=found.subscription_id, retransmit_sequence_number=1)
    client.ask(request)
    client.ask(structures.SetPublishingModeRequest(subscription_ids=[found.subscription_id]))
    (found,) = read(client, SUBSCRIPTIONS)
    assert (found.late_publish_request_count, found.republish_message_count) == (1, 1)
    assert (found.disable_count, found.publishing_enabled) == (1, False)


def test_how_others_log_in_is_nobodys_business(plant):
    assert read(plant.subscriber(), SECURITY) == StatusCode.BadNotReadable
