"""Subscriptions on a complete server whose clients disconnect, reconnect or never return."""

import gc
import resource
from pathlib import Path

import pytest

from drivers.opcua import structures
from drivers.opcua.wire.status_codes import StatusCode
from tests.drivers.opcua.subscription_rig import SubscriptionRig, publish

PAGE_BYTES = resource.getpagesize()


def values(responses):
    return [
        item.value.value.value
        for response in responses
        for part in response.notification_message.notification_data
        for item in part.monitored_items
    ]


@pytest.fixture
def plant(tmp_path):
    new_plant = SubscriptionRig(tmp_path)
    new_plant.read(0.0)
    return new_plant


def test_resumed_session_gets_missed_values_in_order(plant):
    client = plant.subscriber()
    publish(client, 3)
    plant.pass_time(1)
    assert values(client.receive_messages()) == [0.0]
    client.leave()
    for value in (1.0, 2.0, 3.0):
        plant.read(value)
        plant.pass_time(1)
    client = plant.reconnect(client)
    responses = publish(client, 2)  # the first message could not be delivered earlier
    assert values(responses) == [1.0, 2.0, 3.0]
    assert [response.notification_message.sequence_number for response in responses] == [2, 3]


def test_anonymous_transfer_without_security_is_denied(plant):
    """Without security, the server cannot identify the owner of a subscription."""
    plant.subscriber()
    other = plant.connect()
    other.log_in()
    (subscription,) = plant.server._point_services.subscribing.subscriptions._all
    response = other.send_request(structures.TransferSubscriptionsRequest(subscription_ids=[subscription]))
    assert response.results[0].status_code == StatusCode.BadUserAccessDenied


def test_disconnected_clients_are_cleaned_up(plant):
    subscriptions = plant.server._point_services.subscribing.subscriptions
    for _ in range(200):
        client = plant.subscriber(lifetime=30)
        publish(client, 2)
        client.leave()
        plant.pass_time(1)
    assert len(subscriptions) <= 40
    plant.pass_time(4000)
    assert (len(subscriptions), subscriptions.items, subscriptions.queued) == (0, 0, 0)
    assert not subscriptions._clients
    assert not len(plant.server.sessions)


@pytest.mark.long
@pytest.mark.integration
@pytest.mark.timeout(600)
@pytest.mark.own_process
def test_ten_thousand_disconnected_clients_leak_no_memory(plant):
    def vanish(count):
        """Connect and drop `count` clients, and return the resident memory in MB."""
        for _ in range(count):
            client = plant.subscriber(lifetime=30)
            publish(client, 2)
            client.leave()
            plant.pass_time(1)
        gc.collect()
        return int(Path("/proc/self/statm").read_text().split()[1]) * PAGE_BYTES / 1e6

    before = vanish(1000)
    assert vanish(9000) - before < 5
