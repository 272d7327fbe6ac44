"""With lost responses and disconnects, sequence numbers have no gaps and missing messages can
be republished.
"""

import random

import pytest

from drivers.opcua.subscriptions.errors import SubscriptionError
from drivers.opcua.wire.status_codes import StatusCode
from gateway.core.point import ValueType
from tests.drivers.opcua.subscribing import Client, SubscribedPoints, values_of
from tests.support.seeds import seeds

POINTS = 3
ASKED_AHEAD = 3


class LossyClient(Client):
    """A client that loses responses and connections, and recovers as specified in Part 4, 6.7."""

    def __init__(self, plant, chance) -> None:
        super().__init__(plant)
        self.chance = chance
        self.subscription = self.subscribe(100, lifetime=1000, most=chance.choice((0, 1, 2, 5)))
        for column in range(POINTS):
            self.watch(self.subscription, column, size=1000, sampling_ms=chance.choice((0, 100)))
        self.under_way = 0
        self.next = 1
        self.notified = [[] for _ in range(POINTS)]
        self.read = []  # messages to acknowledge
        self.lost = 0
        self.republished = 0

    def _on_response(self, response):
        self.under_way -= 1
        if not self.connected:
            return False
        assert not isinstance(response, StatusCode)
        if self.chance.random() < 0.2:
            self.lost += 1  # lost in transit
            return True
        message = response.message
        while self.next != message.sequence:
            self._accept(self.plant.server.republish(self.name, self.subscription.id, self.next))
            self.republished += 1
        if message.notifications:
            self._accept(message)
        return True

    def _accept(self, message) -> None:
        assert message.sequence == self.next
        self.next += 1
        self.read.append((self.subscription.id, message.sequence))
        for handle, value in values_of(message):
            self.notified[handle].append(value.value.value)

    def step(self) -> None:
        if self.connected and self.chance.random() < 0.05:
            self.connected = False
        elif not self.connected and self.chance.random() < 0.3:
            self.connected = True
        while self.connected and self.under_way < ASKED_AHEAD:
            self.under_way += 1
            read, self.read = self.read, []
            self.send_publish(acknowledges=read)


@seeds(8, of=400)
def test_every_value_arrives_once_and_in_order(seed):
    chance = random.Random(seed)
    plant = SubscribedPoints(*[ValueType.FLOAT] * POINTS, period_ms=100)
    plant.read(*[0.0] * POINTS)
    client = LossyClient(plant, chance)
    expected = [[0.0] for _ in range(POINTS)]
    for step in range(1, 300):
        plant.advance_to(step * 30)
        client.step()
        if step < 250 and chance.random() < 0.5:
            column = chance.randrange(POINTS)
            plant.report(column, float(step))
            expected[column].append(float(step))
    client.connected, client.chance = True, random.Random()
    client.chance.random = lambda: 1.0  # nothing is lost any more
    for step in range(300, 400):
        plant.advance_to(step * 30)
        client.step()
    assert client.notified == expected
    assert client.lost
    assert client.republished


def test_republish_of_unavailable_message_is_rejected():
    plant = SubscribedPoints()
    client = Client(plant)
    subscription = client.subscribe()
    with pytest.raises(SubscriptionError) as raised:
        plant.server.republish("mes", subscription.id, 1)
    assert raised.value.status is StatusCode.BadMessageNotAvailable
