"""A running gateway explains the values and writes of its drivers, and reports their buffers."""

import asyncio
from unittest.mock import patch

import pytest

from driver_conformance import LEVEL, SETPOINT
from driver_conformance.site import DEVICE, LINK, running_site
from driver_conformance.suite import LAWS
from tests.conformance.subjects import SHIPPED
from tests.conformance.virtual import check_in_virtual_time

# One step of the explanation of the value 77, and one of a write of 90.
STEPS = {
    "bacnet": ("44 42 9a 00 00", "3e 44 42 b4 00 00 3f"),
    "can": ("4d", "5a 00"),
    "canopen": ("4d", "2f 02 20 00 5a 00 00 00"),
    "dnp3": ("as reported by the device", "00 00 b4 42"),
    "iec104": ("as reported by the device", "00 00 b4 42"),
    "j1939": ("4d 00 00 00 ff ff ff ff", "5a ff ff ff ff ff ff ff"),
    "logix": ("c2 00 4d", "c2 00 01 00 5a"),
    "mqtt": ("'77'", '{"setpoint":90}'),
    "opcua": ("'double'", "90.0"),
    "s7": ("4d", "00 04 00 08 5a"),
    "slmp": ("4d 00", "01 00 00 a8 01 00 5a 00"),
    "sparkplug": ("does not explain", "does not explain"),
    **dict.fromkeys(("http", "snmp", "text", "webhook"), ("'77'", None)),
}


@pytest.mark.integration
@pytest.mark.parametrize("name", STEPS)
def test_live_values_and_writes_are_explained(name, caplog):
    read_step, write_step = STEPS[name]

    async def scenario(adapter):
        async with running_site(adapter) as site:
            adapter.set_value(LEVEL, 77)
            await site.wait_until(lambda: site.at_broker(LEVEL) == (True, 77), 120, "no value")
            await asyncio.sleep(2)
            read = await site.get(f"/v1/explain?tag={DEVICE}/{LEVEL}")
            assert read_step in str(read["steps"])
            assert (read["source"], read["value"], read["quality"]) == ("live", 77, "good")
            if write_step:
                write = await site.get(f"/v1/explain?tag={DEVICE}/{SETPOINT}&write=90")
                assert write_step in str(write["steps"])
                await asyncio.sleep(2)
                assert (write.get("refused"), adapter.writes) == (None, [])
            assert all(level.labels[0] == LINK for level in site._gateway.links.levels())
            assert not [record for record in caplog.records if record.exc_info]

    with patch.dict(LAWS, scenario=scenario):
        check_in_virtual_time("scenario", SHIPPED[name][0])
