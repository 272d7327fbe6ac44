"""Recipes and handshakes of a whole gateway with a Mitsubishi controller, in virtual time."""

import asyncio
from unittest.mock import patch

import pytest

from driver_conformance import LAWS
from driver_conformance.site import DEVICE, running_site
from gateway.core.command import Outcome
from tests.conformance.slmp_controller import SlmpController
from tests.conformance.virtual import check_in_virtual_time
from tests.drivers.slmp.slmp_rig import tag_keys

pytestmark = pytest.mark.slow
WRITABLE = {"enable": "M100", "speed": "D100 INT", "feed": "D101 INT", "depth": "D103 INT", "ack": "M102"}
TAGS = {name: tag_keys(text) | {"write": {}} for name, text in (WRITABLE | {"gone": "D9000 INT"}).items()}
TAGS |= {"done": tag_keys("M101"), "serial": tag_keys("D200 STRING(6)"), "size": tag_keys("W100 REAL")}


def check(scenario, **sections):
    def edit(configuration):
        configuration["devices"][DEVICE]["tags"] = TAGS
        del configuration["links"]["server"], configuration["expose"]
        configuration.update(sections)

    async def law(plc):
        async with running_site(plc, edit) as site:
            await asyncio.sleep(2)
            await scenario(plc, site)

    with patch.dict(LAWS, scenario=law):
        check_in_virtual_time("scenario", SlmpController)


def test_a_recipe_is_written_in_order_or_not_at_all_and_leaves_its_gaps_alone():
    async def scenario(plc, site):
        plc.store("D", 102, b"\x55\x55")
        result = await site.command_values([("speed", 9), ("gone", 1)])
        assert (result.outcome, plc.recorded_states) == (Outcome.REJECTED, [])
        states = []
        plc.record_state = lambda: states.append((plc.memory["D"][200:208].hex(" ", 2), plc.memory["M"][12]))
        result = await site.command_values([("speed", 1), ("feed", 2), ("depth", 3), ("enable", True)])
        assert result.outcome is Outcome.SENT
        assert states == [
            ("0100 0000 5555 0000", 0),
            ("0100 0200 5555 0000", 0),
            ("0100 0200 5555 0300", 0),
            ("0100 0200 5555 0300", 0x10),
        ]

    check(scenario)


def test_each_part_is_recorded_once_and_acknowledged():
    async def scenario(plc, site):
        for part in range(3):
            plc.store("D", 200, b"SN%04d" % part)
            plc.memory["M"][12] |= 0x20
            await site.wait_until(lambda: plc.memory["M"][12] & 0x40, 10, "no acknowledgement")
            plc.memory["M"][12] &= ~0x20
            await site.wait_until(lambda: not plc.memory["M"][12], 10, "the acknowledgement stays")
        serials = [message["v"] for message in site.messages("serial", "part") if message["q"] == "good"]
        assert serials == ["SN0000", "SN0001", "SN0002"]

    match = [f"{DEVICE}/serial", f"{DEVICE}/size"]
    record = {"name": "part", "trigger": f"{DEVICE}/done", "acknowledge": f"{DEVICE}/ack", "match": match}
    check(scenario, records=[record])
