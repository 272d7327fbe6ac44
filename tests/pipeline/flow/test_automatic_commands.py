"""Bridge commands get the same checks as others, have their own audit files, and use none of the operators'
capacity.
"""

from __future__ import annotations

import asyncio
import errno

import msgspec

from gateway.core.command import CommandResult, Outcome
from gateway.core.point import Value
from gateway.pipeline.translate.commands.command import ParsedCommand
from tests.pipeline.commands.gatekeeper_rig import DIRECTORY, SECOND, GatekeeperRig


def send_from_bridge(site: GatekeeperRig, tag: str = "sp", value: Value = 5.0) -> CommandResult:
    parsed = ParsedCommand(
        device="p1", tag=tag, value=value, id=None, issued_ns=None, ttl_ns=None, reply_topic=None
    )
    return asyncio.run(site.gatekeeper.execute_automatic(parsed, site.route, issuer="bridge:a/b"))


def test_bridge_command_is_audited_separately_and_its_id_is_not_stored() -> None:
    site = GatekeeperRig()
    assert send_from_bridge(site).outcome is Outcome.VERIFIED
    lines = bytes(site.disk.entries[DIRECTORY / "bridges-000001.jsonl"].content).splitlines()
    records = [msgspec.json.decode(line) for line in lines]
    assert [(record["issuer"], record["target"], record["outcome"]) for record in records] == [
        ("bridge:a/b", "p1/sp", "accepted"),
        ("bridge:a/b", "p1/sp", "verified"),
    ]
    assert DIRECTORY / "commands-000001.jsonl" not in site.disk.entries
    assert [level.depth for level in site.gatekeeper.levels()[:3]] == [0, 0, 0]
    assert not site.gatekeeper.outcomes
    site.audit.close()
    assert site.audit.open(0).taken == []


def test_invalid_value_is_a_permanent_rejection_and_offline_a_transient_one() -> None:
    site = GatekeeperRig()
    rejected = send_from_bridge(site, value=2500.0)
    assert (rejected.outcome, rejected.is_transient) == (Outcome.REJECTED, False)
    assert "above 2000" in rejected.reason
    site.offline = "no answer"
    rejected = send_from_bridge(site)
    assert (rejected.reason, rejected.is_transient) == ("p1 is offline: no answer", True)
    site.offline = ""
    assert send_from_bridge(site, "slow", 1).outcome is Outcome.VERIFIED
    assert send_from_bridge(site, "slow", 2).is_transient
    site.clock.now_ns += SECOND
    assert send_from_bridge(site, "slow", 2).outcome is Outcome.VERIFIED
    assert len(site.route.seen) == 2


def test_bridge_command_that_cannot_be_audited_is_not_executed() -> None:
    site = GatekeeperRig()
    site.disk.room = 10
    rejected = send_from_bridge(site)
    assert rejected.is_transient
    assert "cannot be audited" in rejected.reason
    assert not site.route.seen
    assert site.disk.room == 10
    site.disk.room, site.disk.sync_error = None, errno.EIO  # bridge commands are not synced to disk
    assert send_from_bridge(site).outcome is Outcome.VERIFIED


def test_a_point_runs_one_command_at_a_time() -> None:
    async def script() -> None:
        site = GatekeeperRig()
        reached, gate = site.route.hold()
        parsed = ParsedCommand(
            device="p1", tag="sp", value=1.0, id=None, issued_ns=None, ttl_ns=None, reply_topic=None
        )
        running = asyncio.create_task(
            site.gatekeeper.execute_automatic(parsed, site.route, issuer="bridge:a/b")
        )
        await reached.wait()
        assert "busy" in (await site.execute(site.command())).reason
        second = await site.gatekeeper.execute_automatic(parsed, site.route, issuer="bridge:c/d")
        assert second.is_transient
        assert "busy" in second.reason
        gate.set()
        assert (await running).outcome is Outcome.VERIFIED
        assert (await site.execute(site.command(id="b"))).outcome is Outcome.VERIFIED

    asyncio.run(script())


def test_repeated_rejection_for_the_same_reason_is_audited_once() -> None:
    site = GatekeeperRig()
    site.offline = "no answer"
    for _ in range(5):
        assert send_from_bridge(site).is_transient
    site.offline = "another reason"
    send_from_bridge(site)
    site.offline = ""
    send_from_bridge(site)
    site.offline = "another reason"
    send_from_bridge(site)
    lines = bytes(site.disk.entries[DIRECTORY / "bridges-000001.jsonl"].content).splitlines()
    assert [msgspec.json.decode(line)["outcome"] for line in lines] == [
        "rejected", "rejected", "accepted", "verified", "rejected",
    ]  # fmt: skip


def test_each_outcome_is_reported_once_for_any_issuer() -> None:
    site, outcomes = GatekeeperRig(), list[tuple[str, Outcome]]()
    site.gatekeeper.on_result = lambda command, result: outcomes.append((command.issuer, result.outcome))
    for _ in range(2):  # the duplicate gets the stored result and is not executed
        assert site.do(site.command()).outcome is Outcome.VERIFIED
    site.do(site.command(value=2500.0, id="b"))
    send_from_bridge(site)
    site.offline = "no answer"
    for _ in range(3):  # a bridge retries
        send_from_bridge(site)
    assert outcomes == [
        ("uplink:cloud", Outcome.VERIFIED),
        ("uplink:cloud", Outcome.REJECTED),
        ("bridge:a/b", Outcome.VERIFIED),
        ("bridge:a/b", Outcome.REJECTED),
    ]
