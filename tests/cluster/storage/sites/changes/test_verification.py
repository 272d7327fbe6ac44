"""`gateway cluster verify` finds differences that the change stream missed, and explains the
expected ones.
"""

from __future__ import annotations

import asyncio
import hashlib

import pytest

from gateway.cluster.cli import policies
from gateway.cluster.cli.verification import format_verification
from gateway.cluster.keyvalue.guards import GUARDS, GUARDS_END
from gateway.cluster.storage.api.verification import Verdict
from gateway.cluster.storage.sites.changes.messages import ApplyResult, Changed, Received
from gateway.cluster.storage.sites.ports import SiteRejectedError, SiteUnreachableError
from gateway.cluster.storage.sites.verification.content import ContentCheck
from gateway.cluster.storage.sites.verification.inventory import SCANS_MAX
from gateway.cluster.storage.sites.verification.messages import InspectKeys, ListLeaves, StartScan
from gateway.cluster.storage.sites.verification.rule_comparison import EXAMPLES_MAX
from gateway.cluster.wire.commands import Delete
from gateway.cluster.wire.files import FileReference
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites.monitored_sites import TWO, Disk, MonitoredPlant
from tests.cluster.storage.sites.plant import user_keys
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run

RULE = {"match": "a/*", "at": TWO}


def causes(result):
    return {difference.key: difference.cause.value for difference in result.differences}


def drop_changes(plant):
    """Make all sites acknowledge changes without storing them."""

    def intercept(_site, request):
        return Received(ApplyResult.YES, request.upto) if isinstance(request, Changed) else None

    plant.intercept = intercept


async def restore_changes(plant):
    await asyncio.sleep(2)
    plant.intercept = lambda _site, _request: None


def test_equal_copies_cost_the_same_traffic_for_any_number_of_keys():
    plant = MonitoredPlant([RULE])

    async def story():
        for number in range(250):  # more than one step of a scan
            await plant.write("north", b"a/%d" % number, labels={"n": number})
        await asyncio.sleep(3)
        plant.traffic.clear()
        result = await plant.verify()
        assert result.verdict is Verdict.SAME
        assert [copy.keys for copy in result.rules[0].copies] == [250, 250]
        assert sum(len(data) for _, _, data in plant.traffic) < 1500
        assert list(format_verification(result))[-1] == "all sites hold the same keys and content"

    plant.play(story)


def test_silent_losses_are_found_and_only_missing_data_is_repaired():
    plant = MonitoredPlant([RULE])

    async def story():
        await plant.write("north", b"a/deleted")
        await plant.upload("north", b"a/object", b"first", b"second")
        await asyncio.sleep(2)
        drop_changes(plant)
        await plant.write("north", b"a/north")
        await plant.write("south", b"a/south")
        await plant["south"].engine.change(Delete(b"a/deleted"))
        for site in TWO:
            await plant.write(site, b"a/value", site.encode())
            await plant.write(site, b"a/labels", labels={"n": 1 if site == "north" else True})
        plant.disks["south"].chunks.popitem()
        await restore_changes(plant)
        lasting = {"a/deleted": "deleted", "a/value": "value", "a/labels": "labels"}
        missing = {"a/north": "missing", "a/south": "missing"}
        assert causes(await plant.verify(content=False)) == lasting | missing
        assert causes(await plant.verify("south", keys="a/n")) == {"a/north": "missing"}
        result = await plant.verify()
        assert (result.verdict, causes(result)) == (
            Verdict.DIFFERENT,
            lasting | missing | {"a/object": "no_content"},
        )
        before = {site: user_keys(plant[site]) for site in TWO}
        result = await plant.verify(repair=True)
        assert {item.key for item in result.differences if item.is_repaired} == {*missing, "a/object"}
        assert result.verdict is Verdict.DIFFERENT
        assert causes(await plant.verify()) == lasting
        for site in TWO:
            assert user_keys(plant[site]) == before[site] | {b"a/north": b"1", b"a/south": b"1"}

    plant.play(story)


def test_differences_beyond_the_listed_ones_are_counted_and_repaired():
    plant, count = MonitoredPlant([RULE]), EXAMPLES_MAX + 20

    async def story():
        drop_changes(plant)
        for number in range(count):
            await plant.write("south", b"a/%d" % number)
        await restore_changes(plant)
        result = await plant.verify(repair=True)
        assert (result.verdict, result.rules[0].repaired) == (Verdict.SAME, count)
        assert "  and 20 more" in format_verification(result)
        assert len(user_keys(plant["north"])) == count

    plant.play(story)


def test_content_that_every_site_has_lost_is_a_difference():
    plant = MonitoredPlant([RULE])

    async def story():
        await plant.upload("north", b"a/object", b"first")
        await asyncio.sleep(2)
        for site in TWO:
            plant.disks[site].chunks.clear()
        result = await plant.verify(repair=True)
        assert (result.verdict, causes(result)) == (Verdict.DIFFERENT, {"a/object": "no_content"})

    plant.play(story)


@pytest.mark.parametrize(
    ("stored", "is_intact"), [(b"text", True), (b"tex", False), (b"test", False), (None, False)]
)
def test_a_file_must_match_its_digest(stored, is_intact):
    disk, file = Disk(), FileReference(hashlib.sha256(b"text").hexdigest(), 4)
    if stored:
        disk.files[file.digest] = stored
    assert run(ContentCheck(disk, disk).is_intact(file.line().encode(), None)) is is_intact


def test_private_keys_and_their_names_stay_at_their_site():
    rules = [
        {"match": "a/home/*", "at": ["north"]},
        {**RULE, "send_by": {"label": "kind", "never": ["private"]}},
    ]
    plant = MonitoredPlant(rules)

    async def story():
        await plant.write("north", b"a/public")
        await asyncio.sleep(2)
        await plant.write("north", b"a/public", b"secret", labels={"kind": "private"})
        for number in range(20):
            await plant.write("north", b"a/secret%d" % number, labels={"kind": "private"})
        await plant.write("north", b"a/home/secret")
        for site in TWO:
            result = await plant.verify(site, repair=True)
            assert (result.verdict, causes(result)) == (Verdict.SAME, {"a/public": "never"})
        assert not [data for _, _, data in plant.traffic if b"secret" in data]
        assert user_keys(plant["south"]) == {b"a/public": b"1"}
        # A caller cannot bypass the rules of the responding site.
        await plant["south"].request("north", StartScan("x", ("a/home/*",), b"\x01", b"\xff", False))
        for request in (
            ListLeaves("x", "a/home/*", (65536,)),
            InspectKeys("x", "a/home/*", (b"a/home/secret",)),
        ):
            with pytest.raises(SiteRejectedError):
                await plant["south"].request("north", request)

    plant.play(story)


def test_expected_differences_are_separated():
    plant = MonitoredPlant([RULE, {"match": "b/*", "at": TWO, "policies": ["predictive"]}])

    def lose_changes(_site, request):
        if isinstance(request, Changed):
            raise SiteUnreachableError("lost", may_have_happened=False)

    async def story():
        await plant.write("north", b"b/paused")
        result = await plant.verify(repair=True)
        assert (result.verdict, causes(result)) == (Verdict.SAME, {"b/paused": "paused"})
        await plant.write("north", b"a/arrives")
        assert (await plant.verify(keys="a/*")).verdict is Verdict.SAME
        plant.intercept = lose_changes
        for site in TWO:
            await plant.write(site, b"a/both", site.encode())
        result = await plant.verify(keys="a/*")
        assert (result.verdict, causes(result)) == (Verdict.PENDING, {"a/both": "in_flight"})
        await asyncio.sleep(60)
        result = await plant.verify(keys="a/*")
        assert (result.verdict, causes(result)) == (Verdict.DIFFERENT, {"a/both": "stuck"})
        await restore_changes(plant)
        await asyncio.sleep(10)
        result = await plant.verify(keys="a/*", repair=True)
        assert (result.verdict, causes(result)) == (Verdict.PENDING, {"a/both": "conflict"})

    plant.play(story)


def test_different_rules_are_reported_from_either_site():
    plant = MonitoredPlant(
        {"north": [RULE, {"match": "b/*", "at": TWO}], "south": [{"match": "a/x", "at": ["south"]}, RULE]}
    )

    async def story():
        await plant.write("north", b"a/x")
        for site in TWO:
            result = await plant.verify(site)
            assert causes(result) == {"a/x": "other_rule"}
            assert (
                list(format_verification(result))[-1]
                == "the sites differ in 1 key (1 other_rule) and in the rule b/*"
            )
        with pytest.raises(GatewayError, match="found c/, expected keys that north shares"):
            await plant.verify(keys="c/")

    plant.play(story)


def test_unreachable_or_rejecting_site_cannot_be_verified():
    names = [*TWO, "west"]
    plant = MonitoredPlant([{"match": "a/*", "at": names}], names)

    def refuse(site, request):
        if site == "west" and isinstance(request, StartScan):
            raise SiteRejectedError("west is busy")

    async def story():
        plant.intercept = refuse
        plant.cut("north", "south")
        result = await plant.verify()
        assert result.verdict is Verdict.INCOMPLETE
        assert [site.site for site in result.unverified] == ["south", "west"]

    plant.play(story)


@reaches("gateway.cluster.storage.sites.verification.inventory.SCANS_MAX")
def test_long_verifications_are_polled_and_limited():
    plant = MonitoredPlant([RULE])

    async def story():
        await plant.upload("north", b"a/object", b"first")
        await asyncio.sleep(2)
        disk = plant.disks["south"]
        disk.read = lambda digest: asyncio.sleep(40, disk.chunks[digest])
        running = [asyncio.create_task(plant.verify()) for _ in range(SCANS_MAX)]
        await asyncio.sleep(1)
        with pytest.raises(GatewayError, match="verifications are running"):
            await plant.verify()
        assert {result.verdict for result in await asyncio.gather(*running)} == {Verdict.SAME}
        assert (await plant.request("north", "verify", "GET", b'"unknown"')).code == 404
        assert (await plant.request("north", "verify", "POST", b'{"keys": 1}')).code == 400

    plant.play(story)


@pytest.mark.parametrize(("is_rejected", "error"), [(False, "3 missing"), (True, "0 at south")])
def test_report_does_not_accept_different_keys(monkeypatch, is_rejected, error):
    plant, responses = MonitoredPlant([RULE]), {}

    def refuse(_site, request):
        if is_rejected and isinstance(request, StartScan):
            raise SiteRejectedError("south is busy")

    async def story():
        drop_changes(plant)
        for number in range(3):
            await plant.write("north", b"a/%d" % number)
        await restore_changes(plant)
        plant.intercept = refuse
        responses["report"] = (await plant.request("north", "report")).body
        responses["verify"] = await plant.verify(content=False)

    plant.play(story)
    monkeypatch.setattr(policies, "request_sites", lambda *_: responses["report"])
    monkeypatch.setattr(policies, "verify", lambda *_: responses["verify"])
    lines, is_proven = policies.report(None, as_json=False)
    assert not is_proven
    assert error in "\n".join(lines)
    assert "all data is stored according to the rules" not in lines


def test_report_names_the_key_and_site_of_a_violation(monkeypatch):
    plant, responses = MonitoredPlant([{"match": "a/*", "at": ["north"]}]), {}

    async def story():
        await plant["south"].engine.change(Delete(GUARDS, GUARDS_END))
        await plant.write("south", b"a/1")
        await asyncio.sleep(3)
        responses["report"] = (await plant.request("north", "report")).body
        responses["verify"] = await plant.verify(content=False)

    plant.play(story)
    monkeypatch.setattr(policies, "request_sites", lambda *_: responses["report"])
    monkeypatch.setattr(policies, "verify", lambda *_: responses["verify"])
    lines, is_proven = policies.report(None, as_json=False)
    assert not is_proven
    assert {"! a/1 at south: found at south, expected at north only", "rule violations: 1"} <= set(lines)
