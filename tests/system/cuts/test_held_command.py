"""A command that Mosquitto's kernel repeats through a cut, with default settings."""

from __future__ import annotations

import time
from contextlib import ExitStack, closing

import pytest

from tests.support.cable import private_network
from tests.support.peers import mosquitto, require
from tests.system.command_site import await_values, site
from tests.system.listeners import PahoListener
from tests.system.plant import CountingUnits
from tests.system.waiting import Background, until

pytestmark = [pytest.mark.interop, pytest.mark.kills, pytest.mark.timeout(300)]
CUT_S = 11
STATION_PORT = 1884  # a second listener, which is not cut


def test_a_held_command_expires_and_the_next_one_is_written(make_gateway, tmp_path):
    require("paho")
    with ExitStack() as stack:
        cable = stack.enter_context(private_network())
        plant = CountingUnits(stack.enter_context(closing(Background())))
        plant.start()
        broker = stack.enter_context(mosquitto(tmp_path, config=f"listener {STATION_PORT} 127.0.0.1"))
        station = stack.enter_context(closing(PahoListener(STATION_PORT, "plant/d1/plain/ack")))
        gateway = make_gateway(site(plant, broker.port) | {"publish": []})  # only pings can show the stall
        stack.callback(gateway.kill)
        gateway.start()
        await_values(gateway)

        def send(value):
            station.publish("plant/d1/plain/set", {"id": str(value), "v": value})

        def outcome(value):
            def is_final(message):
                return message.json["id"] == str(value) and message.json["outcome"] != "accepted"

            return station.wait_for(is_final, f"the outcome of {value}", within_s=90).json["outcome"]

        send(1)
        assert outcome(1) == "sent"
        cable.cut(broker.port)
        send(2)
        time.sleep(CUT_S)
        cable.heal()
        assert outcome(2) == "expired"
        until(lambda: not cable.count_unacknowledged(broker.port), "the broker has read the pings")
        time.sleep(1)  # for its responses
        send(3)
        assert outcome(3) == "sent"
        assert [value for _, _, value in plant.writes] == [1, 3]
