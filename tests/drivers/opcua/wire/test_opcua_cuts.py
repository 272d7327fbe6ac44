"""Subscriptions of a whole server whose clients lose their connections, come back, or vanish."""

import gc
import resource
from pathlib import Path

import pytest

from drivers.opcua import structures
from drivers.opcua.wire.status_codes import StatusCode
from tests.drivers.opcua.subscription_rig import Plant, publish

PAGE_BYTES = resource.getpagesize()


def values(answers):
    return [
        one.value.value.value
        for answer in answers
        for part in answer.notification_message.notification_data
        for one in part.monitored_items
    ]


@pytest.fixture
def plant(tmp_path):
    found = Plant(tmp_path)
    found.read(0.0)
    return found


def test_a_session_on_another_connection_gets_all_it_missed_in_order(plant):
    client = plant.subscriber()
    publish(client, 3)
    plant.pass_time(1)
    assert values(client.heard()) == [0.0]
    client.leave()
    for value in (1.0, 2.0, 3.0):
        plant.read(value)
        plant.pass_time(1)
    client = plant.again(client)
    answers = publish(client, 2)  # the first message is one that nobody was there to take
    assert values(answers) == [1.0, 2.0, 3.0]
    assert [one.notification_message.sequence_number for one in answers] == [2, 3]


def test_another_session_of_the_same_user_needs_more_than_no_name(plant):
    """Without security nobody can tell whose subscription it is."""
    plant.subscriber()
    other = plant.connect()
    other.log_in()
    (subscription,) = plant.server._point_services.subscribing.subscriptions._all
    answer = other.ask(structures.TransferSubscriptionsRequest(subscription_ids=[subscription]))
    assert answer.results[0].status_code == StatusCode.BadUserAccessDenied


def test_clients_that_vanish_leave_nothing_behind(plant):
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
@pytest.mark.timeout(600)
def test_ten_thousand_clients_that_vanish_leave_the_memory_as_it_was(plant):
    def vanish(count):
        """MB of this process afterwards."""
        for _ in range(count):
            client = plant.subscriber(lifetime=30)
            publish(client, 2)
            client.leave()
            plant.pass_time(1)
        gc.collect()
        return int(Path("/proc/self/statm").read_text().split()[1]) * PAGE_BYTES / 1e6

    before = vanish(1000)
    assert vanish(9000) - before < 5
