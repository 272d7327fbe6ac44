"""`gateway cluster verify` reports what it has repaired, and why keys are not shared."""

from __future__ import annotations

import asyncio

import pytest

from gateway.cluster.cli.verification import format_verification
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites.monitored_sites import TWO, MonitoredPlant

RULE = {"match": "a/*", "at": TWO}


def test_repaired_key_reports_what_was_copied():
    plant = MonitoredPlant([RULE])

    async def story():
        await plant.upload("north", b"a/object", b"first")
        await asyncio.sleep(2)
        plant.disks["south"].chunks.clear()
        (difference,) = (await plant.verify(repair=True)).differences
        assert difference.detail == "its content was copied from north to south"

    plant.play(story)


@pytest.mark.parametrize(
    ("change", "note", "error"),
    [
        ({"send": "never"}, "its rule has `send: never`", "has `send: never`"),
        ({"at": ["south"]}, "its rule does not list north", "lists no other site"),
    ],
)
def test_a_rule_that_shares_nothing_is_not_reported_as_missing(change, note, error):
    other = {"match": "b/*", "at": TWO}
    plant = MonitoredPlant({"north": [RULE, other], "south": [RULE | change, other]})

    async def story():
        await asyncio.sleep(2)
        for site in TWO:
            text = "\n".join(format_verification(await plant.verify(site)))
            assert note in text
            assert "no such rule" not in text
        with pytest.raises(GatewayError, match=rf"the keys a/\* are not shared.*the rule a/\* {error}"):
            await plant.verify("south", keys="a/*")

    plant.play(story)
