"""The driver in events.md obeys the laws, and the gateway is safe with one that declares less."""

import asyncio
from unittest.mock import patch

import pytest

from driver_conformance import FLOW, LAWS, LEVEL, switching
from driver_conformance.expectations import expect_good, expect_initial_values, expect_not_good
from driver_conformance.site import DEVICE, running_site
from gateway.config.load import load
from gateway.core.batch import BatchCause
from gateway.pipeline.plan.advice.dead_ends import undeclared_switches
from gateway.pipeline.plan.kinds import kinds
from tests.conformance.virtual import check_in_virtual_time
from tests.kit.relay_device import WITHOUT_CURRENT_VALUES, WITHOUT_KINDS, RelayAdapter, relay_driver

pytestmark = pytest.mark.integration


def run_scenario(scenario, *edits):
    with relay_driver(*edits), patch.dict(LAWS, scenario=scenario):
        check_in_virtual_time("scenario", RelayAdapter)


@pytest.mark.parametrize("law", ["switching", "lost-link", "silent-device", "recovery", "reload", "standby"])
def test_law(law):
    run_scenario(LAWS[law])


def test_close_is_rejected_for_an_integer_without_a_kind():
    with pytest.raises(AssertionError, match=r"CLOSE: on is rejected, and the device received \[\]"):
        run_scenario(LAWS["switching"], WITHOUT_KINDS)


def test_the_conversion_that_check_suggests_gives_such_an_integer_its_meaning():
    keys = {"at": "breaker", "expr": "value == 2", "result": "bool", "write": {"expr": "2 if value else 1"}}
    with patch.object(RelayAdapter, "switch_tag", lambda _: keys):
        run_scenario(LAWS["switching"], WITHOUT_KINDS)


def test_latch_still_writes_an_integer_without_a_kind():
    """The 1 of LATCH_ON opens this breaker, which is what the law and `check` are for."""
    with (
        patch.object(switching, "_DNP3_CODES", dict([*switching._DNP3_CODES.items()][1:])),
        pytest.raises(AssertionError, match=r"LATCH_ON: on is confirmed, .* \[\('switch', False\)\]"),
    ):
        run_scenario(LAWS["switching"], WITHOUT_KINDS)


@pytest.mark.parametrize(
    ("keys", "point", "edits", "is_named"),
    [
        ("write: {}", "bo:0", [WITHOUT_KINDS], True),
        ("write: {min: 0, max: 2}", "bo:0", [WITHOUT_KINDS], True),
        ("write: {min: 0, max: 1}", "bo:0", [WITHOUT_KINDS], False),
        ("expr: value - 1, result: int, write: {expr: value + 1}", "bo:0", [WITHOUT_KINDS], False),
        ("write: {}", "ao:0", [WITHOUT_KINDS], False),
        (
            "write: {}",
            "bo:0",
            [WITHOUT_KINDS, ("return kit.ValueType.INT", "return kit.ValueType.BOOL")],
            False,
        ),
        ("write: {}", "bo:0", [], False),
    ],
)
def test_check_names_integers_whose_meaning_is_unknown(tmp_path, keys, point, edits, is_named):
    (tmp_path / "gateway.yaml").write_text(f"""
version: 1
gateway: {{name: gw}}
links:
  bay: {{driver: relay, host: 127.0.0.1}}
  store: {{driver: memory}}
  scada: {{driver: dnp3, role: outstation, listen: 127.0.0.1}}
devices:
  bay: {{link: bay, tags: {{breaker: {{at: breaker, {keys}}}}}}}
  shipped: {{link: store, tags: {{mode: {{type: int, write: {{}}}}}}}}
expose:
  - link: scada
    points: {{bay/breaker: {{at: "{point}", write: true}}, shipped/mode: {{at: "bo:1", write: true}}}}
""")
    with relay_driver(*edits):
        site = load(tmp_path, kinds())
    assert [problem.found.split()[0] for problem in undeclared_switches(site)] == ["bay/breaker"] * is_named
    assert [exposed.terms.is_ambiguous for exposed in site.expose[0].points][1] is False


@pytest.mark.parametrize("edits", [[], [WITHOUT_CURRENT_VALUES]])
def test_a_clock_that_is_set_back_leaves_no_wrong_value_good(edits):
    async def scenario(adapter):
        async with running_site(adapter) as site:
            await expect_initial_values(site)
            adapter.relay.offset_s = -60
            adapter.set_value(LEVEL, 1)
            if edits:
                await expect_not_good(site, LEVEL, within_s=2)
                assert site.messages(LEVEL)[-1]["q"] == "uncertain/stale"
                await expect_good(site, FLOW, 22)
                await asyncio.sleep(70)
                adapter.set_value(LEVEL, 2)
            await asyncio.sleep(3)
            assert await site.at_console(LEVEL) == (True, 2 if edits else 1)

    run_scenario(scenario, *edits)


@pytest.mark.diagonal
@pytest.mark.parametrize("edits", [[], [WITHOUT_CURRENT_VALUES]])
@pytest.mark.parametrize("copies", [1, 2])
def test_history_shows_values_that_are_dated_just_before_a_loss(edits, copies):
    """A device may send its values twice, as in response to a read and to an interrogation."""

    async def scenario(adapter):
        async with running_site(adapter) as site:
            await expect_initial_values(site)
            relay = adapter.relay
            relay.writer.close()
            relay.offset_s = -1
            adapter.set_value(FLOW, 5)
            relay.offset_s = -2
            adapter.set_value(LEVEL, 6)
            relay.events.clear()
            await site.wait_until(lambda: site.at_broker(LEVEL) == (True, 6), 10, "no value")
            for _ in range(copies - 1):
                relay.send(*(f"STATE {text}" for text in relay.states.values()))
            await expect_good(site, LEVEL, 6)
            await expect_good(site, FLOW, 5)

    run_scenario(scenario, ("(number or self", "(True or self"), *edits)


@pytest.mark.parametrize("priority", ["normal", "alarm"])
def test_a_position_joins_the_commit_of_its_batch_or_follows_it(priority):
    def edit(configuration):
        configuration["devices"][DEVICE]["tags"][LEVEL]["priority"] = priority

    async def scenario(adapter):
        async with running_site(adapter, edit) as site:
            await expect_initial_values(site)
            positions, stored = site.driver.positions, site._gateway._core._journal.positions
            site.driver.put(BatchCause.EVENT, LEVEL, 7, site.now_ms(), "first")
            assert positions.get("events") == b"first"
            assert (b"first" in stored.values()) == (priority == "normal")
            positions.put_all([], {"events": b""})  # must not overtake the first
            await asyncio.sleep(1)
            assert (positions.get("events"), [*stored.values()]) == (None, [b""])
            with pytest.raises(ValueError, match="found 257 bytes"):
                positions.put_all([], {"events": bytes(257)})

    run_scenario(scenario)
