"""A recipe takes few requests on S7, Logix and OPC UA, and each of its values passes every guard."""

import asyncio
import json
from unittest.mock import patch

import pytest

from driver_conformance import LAWS, LEVEL, NEIGHBOUR, SETPOINT
from driver_conformance.expectations import INITIAL_VALUES
from driver_conformance.outputs import requested_outputs
from driver_conformance.site import DEVICE, running_site
from gateway.core.command import Outcome, RejectionCause
from gateway.core.pair.duty import Duty
from gateway.pipeline.commands import groups, shared_requests
from tests.conformance.logix_controller import LogixController
from tests.conformance.memory_state import PARAMETERS
from tests.conformance.opcua_server import OpcUaServer
from tests.conformance.s7_controller import S7Controller
from tests.conformance.virtual import check_in_virtual_time
from tests.support.declared_limits import reaches

pytestmark = pytest.mark.slow
each_protocol = pytest.mark.parametrize("adapter_class", [S7Controller, LogixController, OpcUaServer])
NUMBERS = [SETPOINT, *PARAMETERS, NEIGHBOUR]
PART = {S7Controller: "first", LogixController: "zone0", OpcUaServer: "zone0"}  # of a writable array


def check(scenario, adapter_class, *, duty=Duty.SINGLE, keys=(), device=(), **link):
    """`keys` has further keys for some tags."""

    async def law(adapter):
        def edit(configuration):
            tags = {name: dict(tag.keys) for name, tag in adapter.output_tags().items()}
            for name, more in dict(keys).items():
                tags[name] |= more
            configuration["devices"][DEVICE].update(
                device, tags={LEVEL: adapter.device()["tags"][LEVEL], **tags}
            )
            del configuration["links"]["server"], configuration["expose"]

        async with running_site(adapter, edit, duty=duty, **link) as site:
            await site.wait_until(
                lambda: site.at_broker(LEVEL) == (True, INITIAL_VALUES[LEVEL]), 30, "no value"
            )
            await scenario(site, adapter)

    with patch.dict(LAWS, scenario=law):
        check_in_virtual_time("scenario", adapter_class)


async def send(site, names, value=7):
    site.adapter.write_sizes.clear()
    return await site.command_values([(name, False if name == "horn" else value) for name in names])


def outcomes(result):
    """Return the first letter of each value's outcome, or `-` if it was skipped."""
    results = [part.result for part in result.parts]
    return "".join("-" if each.cause is RejectionCause.SKIPPED else each.outcome.value[0] for each in results)


def written(adapter, value=7):
    return [name for name in NUMBERS if adapter.device_state().get(name) == value]


@each_protocol
def test_only_consecutive_plain_numbers_share_a_request(adapter_class):
    async def scenario(site, adapter):
        file = adapter.folder / "gateway.yaml"  # it is written as JSON, which has no numbers as keys
        file.write_text(file.read_text().replace('"description": "mode"', '"enum": {1: slow}'))
        assert not await site._gateway._reloader.reload()
        await asyncio.sleep(5)
        for value, (names, sizes) in enumerate(
            [
                (NUMBERS, [1, 5, 1, 1]),  # p5 has an `enum`
                ([SETPOINT, "p0", "p1", "horn", "p2", "p3", NEIGHBOUR], [1, 2, 1, 2, 1]),
                ([SETPOINT, "p0", "p1", "p2", "p3", "p4", "p2"], [1, 2, 1, 2, 1]),
                ([SETPOINT, "p0", "p1", PART[adapter_class], "p2", "p3", NEIGHBOUR], [1, 2, 1, 2, 1]),
                (["p0", "p1", "p2"], [1, 1, 1]),
            ],
            start=10,
        ):
            assert (await send(site, names, value)).outcome is Outcome.SENT
            assert adapter.write_sizes == sizes
            assert set(written(adapter, value)) == set(names).intersection(NUMBERS)

    enum = {"description": "mode"} | ({"type": "int"} if adapter_class is OpcUaServer else {})
    check(scenario, adapter_class, keys={"p5": enum})


@each_protocol
def test_each_value_has_its_result_and_a_failure_stops_the_later_requests(adapter_class):
    async def scenario(site, adapter):
        adapter.protect("p2")
        result = await send(site, NUMBERS)
        assert (result.outcome, outcomes(result)) == (Outcome.UNKNOWN, "sssrsss-")
        assert result.reason.startswith("device/p2: ")
        assert result.reason.endswith("(6 of 8 values written)")
        assert written(adapter) == [name for name in NUMBERS if name not in {"p2", NEIGHBOUR}]
        (file,) = adapter.folder.glob("state/audit/commands-*")
        records = [json.loads(line) for line in file.read_text().splitlines()]
        steps = [record["outcome"] for record in records if record["target"] == "device/p2"]
        assert steps == ["accepted", "rejected"]
        assert records[-1]["incomplete"]

    check(scenario, adapter_class)


@each_protocol
def test_a_lost_response_leaves_all_of_its_values_unknown_and_repeats_none(adapter_class):
    async def scenario(site, adapter):
        (fault,) = [fault for fault in adapter.write_faults() if fault.name == "no response"]
        adapter.on_write = lambda size: size > 1 and fault.arm()
        result = await send(site, NUMBERS)
        assert (outcomes(result), adapter.write_sizes) == ("suuuuuu-", [1, 6])
        assert result.reason.endswith("(1 of 8 values written, and perhaps 6 more)")

    check(scenario, adapter_class)


@each_protocol
def test_a_request_that_is_rejected_for_its_size_is_halved(adapter_class):
    async def scenario(site, adapter):
        adapter.write_size_max = 2
        assert (await send(site, NUMBERS)).outcome is Outcome.SENT
        assert written(adapter) == NUMBERS
        adapter.protect("p2")
        assert outcomes(await send(site, NUMBERS, 8)) == "sssr----"

    check(scenario, adapter_class)


@each_protocol
@pytest.mark.parametrize("event", ["inhibit", "standby"])
def test_a_value_is_withdrawn_while_its_request_waits_in_the_driver(adapter_class, event):
    async def scenario(site, adapter):
        site.gate.set_duty(Duty.ACTIVE)
        driver = site.driver
        execute = driver.execute_combined

        async def execute_late(commands):
            if event == "inhibit":
                await site.override("inhibit", "p3")
            else:
                site.gate.set_duty(Duty.STANDBY)
            return await execute(commands)

        driver.execute_combined = execute_late
        result = await send(site, NUMBERS)
        count = 4 if event == "inhibit" else 1
        assert written(adapter) == NUMBERS[:count]
        assert outcomes(result).startswith("s" * count + "r")
        assert result.cause is (RejectionCause.INHIBITED if event == "inhibit" else RejectionCause.STANDBY)

    check(scenario, adapter_class, duty=Duty.STANDBY, shared=True)


def test_a_download_after_the_first_value_stops_the_shared_request():
    async def scenario(site, adapter):
        adapter.on_write = lambda _size: adapter.store(1, 60, b"\0\1")
        result = await send(site, NUMBERS)
        assert (outcomes(result), written(adapter)) == ("sr------", [SETPOINT])
        assert "the map does not fit the device" in result.reason

    check(scenario, S7Controller, device={"expect": {"version": {"at": "DB1.DBW60", "values": [0]}}})


def test_a_logix_tag_of_another_type_is_not_written():
    async def scenario(site, adapter):
        result = await send(site, NUMBERS)
        assert (outcomes(result), written(adapter)) == ("ssssr---", NUMBERS[:4])
        assert "found INT, expected DINT" in result.reason

    check(scenario, LogixController, keys={"p3": {"type": "DINT"}})


@pytest.mark.parametrize("adapter_class", [S7Controller, LogixController])
def test_shared_values_are_scaled_and_read_back(adapter_class):
    async def scenario(site, adapter):
        result = await send(site, NUMBERS, 8)
        assert (outcomes(result), adapter.write_sizes) == ("ssvvssss", [1, 6, 1])
        assert (adapter.device_state()["p1"], result.parts[2].result.value) == (16, 8)

    verified = {"write": {"verify": "readback"}}
    check(scenario, adapter_class, keys={"p1": {"scale": 0.5, **verified}, "p2": verified})


def test_a_shared_value_that_is_not_read_back_stops_the_recipe():
    async def scenario(site, _adapter):  # this server does not store what is written
        assert outcomes(await send(site, NUMBERS)) == "ssussss-"

    check(scenario, OpcUaServer, keys={"p1": {"write": {"verify": "readback"}}})


@reaches("gateway.pipeline.commands.shared_requests.BATCH_MAX")
def test_a_long_run_takes_several_requests(monkeypatch):
    async def scenario(site, adapter):
        assert (await send(site, NUMBERS)).outcome is Outcome.SENT
        assert adapter.write_sizes == [1, 4, 2, 1]

    monkeypatch.setattr(shared_requests, "BATCH_MAX", 4)
    check(scenario, LogixController)


def test_max_items_limits_the_writes_of_an_s7():
    async def scenario(site, adapter):
        assert (await send(site, NUMBERS)).outcome is Outcome.SENT
        assert adapter.write_sizes == [1] * 8

    check(scenario, S7Controller, max_items=1)


def test_the_law_of_writes_sees_a_last_value_that_shares_a_request(monkeypatch):
    class SharingTheLast(shared_requests.SharedRequests):
        def __init__(self, commands, *others):
            super().__init__(commands, *others)
            self._commands = [*commands, commands[0]]

    monkeypatch.setattr(groups, "SharedRequests", SharingTheLast)
    with patch.dict(LAWS, law=requested_outputs), pytest.raises(AssertionError, match="overtook"):
        check_in_virtual_time("law", S7Controller)
