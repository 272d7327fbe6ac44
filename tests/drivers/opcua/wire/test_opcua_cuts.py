"""Subscriptions of a whole server whose clients lose their connections, come back, or vanish."""

import gc
import resource
from pathlib import Path

import pytest

from drivers.opcua import structures
from drivers.opcua.wire.status_codes import StatusCode
from tests.drivers.opcua.attached import AttachedServer
from tests.drivers.opcua.served import SITE, ServedSite, point

PAGE_BYTES = resource.getpagesize()
TEXT = SITE.replace("driver: opcua", "driver: opcua, security: none, anonymous: operator")


class Plant(AttachedServer):
    """A server with points, and clients that subscribe to one of them."""

    def __init__(self, folder):
        def make(folder, *, launch, clock, **_):
            self.site = ServedSite(folder, text=TEXT)
            server = self.site.parts.make_server(
                command_service=self.site.commands, launch=launch, clock=clock
            )
            server.bind(self.site.image.snapshot)
            server.store_in(folder)
            return server

        super().__init__(folder, make=make)
        self.site.clock = self.clock

    def subscriber(self, *, lifetime=100):
        """With the session that it began."""
        client = self.connect()
        client.log_in()
        made = client.ask(
            structures.CreateSubscriptionRequest(
                requested_publishing_interval=1000.0,
                requested_lifetime_count=lifetime,
                requested_max_keep_alive_count=3,
                publishing_enabled=True,
            )
        )
        item = structures.MonitoredItemCreateRequest(
            item_to_monitor=structures.ReadValueId(node_id=point("press-1/temp"), attribute_id=13),
            monitoring_mode=2,
            requested_parameters=structures.MonitoringParameters(queue_size=100),
        )
        request = structures.CreateMonitoredItemsRequest(
            subscription_id=made.subscription_id, timestamps_to_return=2, items_to_create=[item]
        )
        assert client.ask(request).results[0].status_code == 0
        return client

    def again(self, lost):
        """The client of a lost connection, with its session on another one."""
        client = self.connect()
        client.client.token, client.client.server_nonce = lost.client.token, lost.client.server_nonce
        assert not isinstance(client.ask(client.client.activate_session()), int)
        return client

    def read(self, value):
        self.site.put("press-1/temp", value)


def publish(client, times=1):
    return [one for _ in range(times) for one in client.say(client.client.ask(structures.PublishRequest()))]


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
