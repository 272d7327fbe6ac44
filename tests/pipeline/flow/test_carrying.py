"""Commands of bridges: the same checks, files of their own, and no place taken from people."""

from __future__ import annotations

import asyncio
import errno

import msgspec

from gateway.core.command import CommandResult, Outcome
from gateway.core.point import Value
from gateway.pipeline.commands.point_queue import IN_PROGRESS_MAX
from gateway.pipeline.translate.command import ParsedCommand
from tests.pipeline.commands.gatekeeper_rig import DIRECTORY, SECOND, Site


def carry(site: Site, tag: str = "sp", value: Value = 5.0) -> CommandResult:
    said = ParsedCommand(
        device="p1", tag=tag, value=value, id=None, issued_ns=None, ttl_ns=None, reply_topic=None
    )
    return asyncio.run(site.gatekeeper.execute_automatic(said, site.route, issuer="bridge:a/b"))


def test_it_is_written_down_apart_and_not_remembered() -> None:
    site = Site()
    assert carry(site).outcome is Outcome.VERIFIED
    lines = bytes(site.disk.entries[DIRECTORY / "bridges-000001.jsonl"].content).splitlines()
    said = [msgspec.json.decode(line) for line in lines]
    assert [(one["issuer"], one["target"], one["outcome"]) for one in said] == [
        ("bridge:a/b", "p1/sp", "accepted"),
        ("bridge:a/b", "p1/sp", "verified"),
    ]
    assert DIRECTORY / "commands-000001.jsonl" not in site.disk.entries
    assert [level.depth for level in site.gatekeeper.levels()[:3]] == [0, 0, 0]
    assert not site.gatekeeper.outcomes
    site.audit.close()
    assert site.audit.open(0).taken == []


def test_what_is_wrong_with_it_stays_wrong_and_what_is_of_the_moment_passes() -> None:
    site = Site()
    refused = carry(site, value=2500.0)
    assert (refused.outcome, refused.is_passing) == (Outcome.REJECTED, False)
    assert "above 2000" in refused.reason
    site.offline = "no answer"
    refused = carry(site)
    assert (refused.reason, refused.is_passing) == ("p1 is offline: no answer", True)
    site.offline = ""
    assert carry(site, "slow", 1).outcome is Outcome.VERIFIED
    assert carry(site, "slow", 2).is_passing
    site.clock.now_ns += SECOND
    assert carry(site, "slow", 2).outcome is Outcome.VERIFIED
    assert len(site.route.seen) == 2


def test_what_cannot_be_written_down_is_not_carried_out() -> None:
    site = Site()
    site.disk.room = 10
    refused = carry(site)
    assert refused.is_passing
    assert "cannot be audited" in refused.reason
    assert not site.route.seen
    assert site.disk.room == 10
    site.disk.room, site.disk.sync_error = None, errno.EIO  # nothing is synced for it
    assert carry(site).outcome is Outcome.VERIFIED


def test_bridges_take_no_place_from_people_and_a_point_has_one_command_at_a_time() -> None:
    async def script() -> None:
        site = Site()
        reached, gate = site.route.hold()
        said = ParsedCommand(
            device="p1", tag="sp", value=1.0, id=None, issued_ns=None, ttl_ns=None, reply_topic=None
        )
        running = asyncio.create_task(
            site.gatekeeper.execute_automatic(said, site.route, issuer="bridge:a/b")
        )
        await reached.wait()
        assert site.gatekeeper.levels()[2].depth == 0
        assert site.gatekeeper.levels()[2].limit == IN_PROGRESS_MAX
        assert "busy" in (await site.execute(site.command())).reason
        again = await site.gatekeeper.execute_automatic(said, site.route, issuer="bridge:c/d")
        assert again.is_passing
        assert "busy" in again.reason
        gate.set()
        assert (await running).outcome is Outcome.VERIFIED
        assert (await site.execute(site.command(id="b"))).outcome is Outcome.VERIFIED

    asyncio.run(script())


def test_what_holds_it_up_is_written_down_once() -> None:
    site = Site()
    site.offline = "no answer"
    for _ in range(5):
        assert carry(site).is_passing
    site.offline = "another reason"
    carry(site)
    site.offline = ""
    carry(site)
    site.offline = "another reason"
    carry(site)
    lines = bytes(site.disk.entries[DIRECTORY / "bridges-000001.jsonl"].content).splitlines()
    assert [msgspec.json.decode(line)["outcome"] for line in lines] == [
        "rejected", "rejected", "accepted", "verified", "rejected",
    ]  # fmt: skip


def test_what_became_of_each_command_is_told_once_whoever_gave_it() -> None:
    site, told = Site(), list[tuple[str, Outcome]]()
    site.gatekeeper.told = lambda command, result: told.append((command.issuer, result.outcome))
    for _ in range(2):  # the second time it is answered, and not done again
        assert site.do(site.command()).outcome is Outcome.VERIFIED
    site.do(site.command(value=2500.0, id="b"))
    carry(site)
    site.offline = "no answer"
    for _ in range(3):  # a bridge asks again and again
        carry(site)
    assert told == [
        ("uplink:cloud", Outcome.VERIFIED),
        ("uplink:cloud", Outcome.REJECTED),
        ("bridge:a/b", Outcome.VERIFIED),
        ("bridge:a/b", Outcome.REJECTED),
    ]
