"""Invalid input from another site is logged once and raises a warning, and the last good state is kept."""

from __future__ import annotations

import asyncio

import msgspec
import pytest

from gateway.cluster.storage.sites.changes.messages import ApplyResult, Changed
from gateway.cluster.storage.sites.changes.records import RECEIVED
from gateway.cluster.storage.sites.ports import SiteRejectedError
from gateway.cluster.wire.commands import Delete, Put
from tests.cluster.storage.sites.change_rig import TWO, play
from tests.cluster.storage.sites.changes_simulation import DAY_NS, rule
from tests.cluster.storage.sites.plant import user_keys

RULES = [rule("recipes/*", TWO, both_changed="newest")]
KEY = b"recipes/1"
REJECTED_MESSAGE = "changes from another site rejected"


def record_sent_changes(site) -> list[Changed]:
    """Return a list that collects the changes which the site sends from now on."""
    sent, original_ask = [], site.request

    async def recording_ask(to, request, **options):
        if isinstance(request, Changed) and request.units:
            sent.append(request)
        return await original_ask(to, request, **options)

    site.request = recording_ask
    return sent


@pytest.mark.parametrize(
    ("spoil", "warning"),
    [
        (lambda old: old, "north is resending old changes"),
        (
            lambda old: msgspec.structs.replace(old, after=old.upto + 10**6, upto=old.upto + 10**7),
            "north sent changes after a gap",
        ),
        (lambda old: msgspec.structs.replace(old, origin="west"), "in the name of another site"),
    ],
    ids=["replay", "gap", "foreign identity"],
)
def test_invalid_change_stream_is_rejected(spoil, warning, caplog) -> None:
    async def story(plant) -> None:
        north, south = plant.sites.values()
        await asyncio.sleep(5)
        sent = record_sent_changes(north)
        for value in (b"old", b"new"):
            await north.engine.change(Put(KEY, value))
            await asyncio.sleep(5)
        position = south.copy.get(RECEIVED + b"north")
        for _ in range(3):
            try:
                assert (await north.request("south", spoil(sent[0]))).taken is not ApplyResult.YES
            except SiteRejectedError:
                assert "name" in warning
        assert (user_keys(south), south.copy.get(RECEIVED + b"north")) == ({KEY: b"new"}, position)
        (reported,) = south.parts[0].warnings()
        assert warning in reported
        assert caplog.messages.count(REJECTED_MESSAGE) == 1
        await north.engine.change(Put(KEY, b"goes on"))
        await asyncio.sleep(700)
        assert user_keys(south) == {KEY: b"goes on"}
        assert not south.parts[0].warnings()

    play(RULES, story)


def test_clock_jump_is_reported(caplog) -> None:
    async def story(plant) -> None:
        north, south = plant.sites.values()
        await asyncio.sleep(5)
        north.clock.off_ns += DAY_NS
        for number in range(3):
            await north.engine.change(Put(KEY, b"%d" % number))
            await asyncio.sleep(5)
        assert user_keys(south) == {KEY: b"2"}
        (reported,) = south.parts[0].warnings()
        assert "its clock is 86400 s ahead" in reported
        assert caplog.messages.count("clocks are too inaccurate to determine the newest change") == 1

    play(RULES, story)


def test_site_returning_after_months_does_not_resurrect_deleted_keys(caplog) -> None:
    async def story(plant) -> None:
        north, south = plant.sites.values()
        await north.engine.change(Put(KEY, b"a"))
        await asyncio.sleep(5)
        await south.crash()
        await north.engine.change(Delete(KEY))
        await north.engine.change(Put(b"recipes/2", b"b"))
        await asyncio.sleep(5)
        for site in (north, south):
            site.clock.off_ns += 120 * DAY_NS
        await asyncio.sleep(60)
        (lag,) = north.parts[0].backlogs()
        assert lag.oldest_s * 1e9 > 120 * DAY_NS
        await south.start()
        await asyncio.sleep(60)
        assert user_keys(north) == user_keys(south) == {b"recipes/2": b"b"}
        assert REJECTED_MESSAGE not in caplog.messages

    play(RULES, story, removals_kept=0)
