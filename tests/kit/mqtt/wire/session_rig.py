"""Packet constants and a busy client session for the MQTT wire tests."""

from __future__ import annotations

import pytest
from hypothesis import settings

from gateway.kit.mqtt.wire.packets import Subscription
from gateway.kit.mqtt.wire.session import ClientSession
from gateway.kit.mqtt.wire.terms import PacketType, Version
from tests.kit.mqtt.wire.script import Script

relaxed = settings(deadline=None)  # other tests share the machine
BOTH = pytest.mark.parametrize("version", Version)
PUBREC, PUBREL, PUBCOMP = PacketType.PUBREC, PacketType.PUBREL, PacketType.PUBCOMP


def busy(version: Version) -> ClientSession:
    script = Script(version)
    script.connect()
    for token in range(12):
        script.publish(token, qos=1 if token < 10 else 2)
    script.session.subscribe([Subscription(filter="cmd/#", qos=1)], 0)
    script.out()
    return script.session
