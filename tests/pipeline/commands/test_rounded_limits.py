"""The limits of a write also apply after rounding, and to each element of an array."""

import asyncio
import json
from importlib import import_module

import pytest

from drivers.modbus.polling.write_targets import WriteTargets
from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core.command import Outcome
from gateway.pipeline.commands.writables import Writables
from gateway.pipeline.flow.conversion.scaled_target import ScaledTarget
from gateway.pipeline.plan.calculated.expressions import compile_expressions
from gateway.pipeline.plan.kinds import kinds
from tests.kit.recording_sink import RecordingSink
from tests.pipeline.commands.gatekeeper_rig import GatekeeperRig

LIMITS = {"min": -16, "max": 16}
PAST_MAXIMUM = "16 would be rounded to 20 for the device, and 20 is above 16, the maximum"
ARRAY = {"at": "DB1,INT0[2]"}


def compile_link(folder, driver, tag):
    device = {"link": "plc", "tags": {"t": {"write": LIMITS, **tag}}} | (
        {"unit": 1} if driver == "modbus" else {}
    )
    link = {"driver": driver, "host": "127.0.0.1"}
    config = {"version": 1, "gateway": {"name": "g"}, "links": {"plc": link}, "devices": {"p1": device}}
    (folder / "gateway.yaml").write_text(json.dumps(config))
    site = load(folder, kinds())
    assemble = import_module(f"drivers.{driver}.assemble")
    compile_parts = assemble.compile_link if driver == "modbus" else assemble.LinkParts
    return site, compile_parts(site.links["plc"], site.devices_of("plc"), site.scans)


@pytest.mark.parametrize(
    ("driver", "tag", "value", "reason"),
    [
        ("s7", {"at": "DB1,INT0", "scale": 10}, 16, PAST_MAXIMUM),
        ("s7", {"at": "DB1,INT0", "scale": 10}, -16, "-20 is below -16, the minimum"),
        ("s7", {"at": "DB1,INT0", "scale": 10}, 14, ""),
        ("s7", {"at": "DB1,INT0", "scale": 0.1, "write": {"max": 0.26}}, 0.26, "0.3 is above 0.26"),
        ("s7", {"at": "DB1,REAL0", "write": {"max": 0.123456789}}, 0.123456789, ""),
        ("s7", {"at": "DB1,REAL0", "scale": {"factor": 1.8, "offset": 32}, "write": {"min": 0}}, 0, ""),
        ("s7", ARRAY, [16, -16], ""),
        ("s7", ARRAY, [1, 17], "element [1]: 17 is above 16"),
        ("s7", {**ARRAY, "scale": 10}, [0, 16], f"element [1]: {PAST_MAXIMUM}"),
        ("logix", {"at": "A", "type": "DINT[2]"}, [-17, 0], "element [0]: -17 is below -16"),
        ("modbus", {"at": "40001", "type": "int16", "scale": 10}, 16, PAST_MAXIMUM),
    ],
)
def test_limits(tmp_path, driver, tag, value, reason):
    config, parts = compile_link(tmp_path, driver, tag)
    site = GatekeeperRig()

    async def main():
        conversions = compile_expressions(config, parts.layouts).conversions
        real = ScaledTarget(parts.make_driver(sink=RecordingSink(), clock=SystemClock()), {}, {}, conversions)
        site.route.written_value, site.route.validate_command = real.written_value, real.validate_command
        site.gatekeeper.use_points(Writables(config, parts.layouts))
        return await site.execute(site.command("t", value))

    result = asyncio.run(main())
    assert reason in result.reason
    assert (result.outcome, len(site.route.seen)) == (
        (Outcome.REJECTED, 0) if reason else (Outcome.VERIFIED, 1)
    )


def test_a_scale_factor_in_a_modbus_device(tmp_path):
    _, parts = compile_link(tmp_path, "modbus", {"at": "40001", "type": "int16", "scale": {"power": "40002"}})
    target = WriteTargets(parts.scans).get("p1", "t").by_power.target(1)
    assert target.encode(14) == b"\0\1"
    for value, limit in ((16, "at most 16"), (-16, "at least -16")):
        with pytest.raises(ValueError, match=f"which is rounded to .*20.*, expected {limit}"):
            target.encode(value)
