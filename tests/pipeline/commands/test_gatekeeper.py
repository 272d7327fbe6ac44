"""The gatekeeper gives exact reasons, and never executes a command twice or without auditing it."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Callable

import msgspec
import pytest

from gateway.core.command import AgeProof, Arrival, Command, CommandResult, Outcome, Policy, RejectionCause
from gateway.core.point import Point, Value, ValueType
from gateway.core.role import Role
from gateway.pipeline.commands.audit import INTERRUPTED
from gateway.pipeline.commands.checks import Writable
from gateway.pipeline.translate.commands.command import ParsedCommand, RejectedCommand
from tests.pipeline.commands.gatekeeper_rig import DIRECTORY, SECOND, WALL, GatekeeperRig

TTL = Policy(ttl_ns=5 * SECOND)
LIVE = Policy(ttl_ns=5 * SECOND, age_proof=AgeProof.LIVE_DELIVERY)


def test_a_command_is_on_disk_before_it_is_sent_and_reported_step_by_step() -> None:
    site = GatekeeperRig()
    durable: list[bytes] = []

    async def execute(command: Command, on_sent: Callable[[], None]) -> CommandResult:
        on_sent()
        durable.append(site.disk.entries[DIRECTORY / "commands-000001.jsonl"].durable)
        return CommandResult(id=command.id, outcome=Outcome.VERIFIED, value=5.0)

    site.route.execute = execute  # type: ignore[method-assign]  # a route that inspects the disk
    result = site.do(site.command())
    assert result == CommandResult(id="a", outcome=Outcome.VERIFIED, value=5.0)
    assert b'"id":"a"' in durable[0]
    assert durable[0].count(b"\n") == 1
    assert site.progress == [Outcome.ACCEPTED, Outcome.SENT]


def test_sent_is_reported_when_the_device_confirms_not_when_the_read_back_is_over() -> None:
    async def script() -> None:
        site = GatekeeperRig()
        reached, gate = site.route.hold()
        running = asyncio.create_task(site.execute(site.command()))
        await reached.wait()
        assert site.progress == [Outcome.ACCEPTED, Outcome.SENT]
        assert not running.done()
        gate.set()
        assert (await running).outcome is Outcome.VERIFIED
        assert site.progress == [Outcome.ACCEPTED, Outcome.SENT]

    asyncio.run(script())


def test_writing_zero_and_false_works() -> None:
    site = GatekeeperRig()
    assert site.do(site.command("sp", 0.0, id="1")).outcome is Outcome.VERIFIED
    assert site.do(site.command("on", False, id="2")).outcome is Outcome.VERIFIED
    assert [seen.value for seen in site.route.seen] == [0.0, False]


@pytest.mark.parametrize(
    ("tag", "value", "reason"),
    [
        ("nope", 1, "there is no tag p1/nope"),
        ("pv", 1, "p1/pv is read-only: it has no `write:` in the configuration"),
        ("on", 1, "p1/on: found 1, expected a value of type bool"),
        ("level", True, "p1/level: found True, expected a value of type int"),
        ("level", 1.5, "p1/level: found 1.5, expected a value of type int"),
        ("level", None, "p1/level: found None, expected a value of type int"),
        ("name", b"x", "p1/name: found b'x', expected a value of type string"),
        ("sp", float("nan"), "p1/sp: found nan, expected a finite number"),
        ("sp", 2000.5, "p1/sp: 2000.5 rpm is above 2000 rpm, the maximum"),
        ("sp", -1, "p1/sp: -1 rpm is below 0 rpm, the minimum"),
    ],
)
def test_invalid_write_is_rejected_with_its_reason(tag: str, value: Value, reason: str) -> None:
    site = GatekeeperRig()
    result = site.do(site.command(tag, value))
    assert (result.id, result.outcome, result.reason) == ("a", Outcome.REJECTED, reason)
    assert result.cause is (RejectionCause.NOT_WRITABLE if tag in {"nope", "pv"} else RejectionCause.VALUE)
    assert site.route.seen == []
    rejected_lines = bytes(site.disk.entries[DIRECTORY / "refused-000001.jsonl"].content)
    assert b'"id":"a"' in rejected_lines
    assert b'"outcome":"rejected"' in rejected_lines


@pytest.mark.parametrize("value", [0, 2000, 2000.0])
def test_limits_are_inclusive(value: float) -> None:
    site = GatekeeperRig()
    assert site.do(site.command("sp", value)).outcome is Outcome.VERIFIED


def test_a_retained_message_is_rejected() -> None:
    site = GatekeeperRig()
    result = site.do(site.command(issued_ns=WALL), arrival=Arrival(retained=True), policy=TTL)
    assert result.outcome is Outcome.REJECTED
    assert "retained" in result.reason
    assert site.route.seen == []


def test_a_redelivery_without_an_id_is_rejected() -> None:
    site = GatekeeperRig()
    result = site.do(site.command(), arrival=Arrival(redelivered=True, has_own_id=False))
    assert result.outcome is Outcome.REJECTED
    assert site.route.seen == []


@pytest.mark.parametrize(
    ("issued_s", "synchronised", "policy", "arrival", "outcome", "reason"),
    [
        (-4, True, TTL, Arrival(), Outcome.VERIFIED, ""),
        (-5, True, TTL, Arrival(), Outcome.VERIFIED, ""),
        (-6, True, TTL, Arrival(), Outcome.EXPIRED, "issued 6 s ago, but the maximum age is 5 s"),
        (1, True, TTL, Arrival(), Outcome.VERIFIED, ""),
        (
            3,
            True,
            TTL,
            Arrival(),
            Outcome.REJECTED,
            "issued 3 s in the future, according to the gateway's synchronised clock",
        ),
        (
            0,
            False,
            TTL,
            Arrival(),
            Outcome.REJECTED,
            "cannot be verified: the gateway's clock is not synchronised",
        ),
        (
            None,
            True,
            TTL,
            Arrival(),
            Outcome.REJECTED,
            'cannot be verified: it has no issue time, expected "t"',
        ),
        (None, True, TTL, Arrival(expiry_ns=SECOND), Outcome.REJECTED, "cannot be verified"),
        (None, True, LIVE, Arrival(expiry_ns=SECOND), Outcome.VERIFIED, ""),
        (0, False, LIVE, Arrival(expiry_ns=5 * SECOND), Outcome.VERIFIED, ""),
        (None, True, LIVE, Arrival(), Outcome.REJECTED, "cannot be verified"),
        (None, True, LIVE, Arrival(expiry_ns=6 * SECOND), Outcome.REJECTED, "cannot be verified"),
        (
            None,
            True,
            LIVE,
            Arrival(expiry_ns=SECOND, redelivered=True),
            Outcome.REJECTED,
            "cannot be verified",
        ),
        (-6, True, LIVE, Arrival(expiry_ns=SECOND), Outcome.EXPIRED, "issued 6 s ago"),
        (None, False, Policy(), Arrival(), Outcome.VERIFIED, ""),
        (-9999, True, Policy(), Arrival(), Outcome.VERIFIED, ""),
    ],
)
def test_command_age_is_checked(
    issued_s: int | None, synchronised: bool, policy: Policy, arrival: Arrival, outcome: Outcome, reason: str
) -> None:
    site = GatekeeperRig()
    site.clock.synchronised = synchronised
    issued_ns = None if issued_s is None else WALL + issued_s * SECOND
    result = site.do(site.command(issued_ns=issued_ns), arrival=arrival, policy=policy)
    assert result.outcome is outcome
    assert reason in result.reason
    assert len(site.route.seen) == (outcome is Outcome.VERIFIED)


def test_command_age_shortens_its_deadline() -> None:
    site = GatekeeperRig()
    parsed = ParsedCommand(
        device="p1", tag="sp", value=1.0, id="a", issued_ns=WALL - 4 * SECOND, ttl_ns=None, reply_topic=None
    )
    site.do(site.gatekeeper.command(parsed, issuer="uplink:cloud", policy=TTL), policy=TTL)
    assert site.route.seen[0].deadline_monotonic_ns == SECOND


def test_command_past_its_deadline_expires() -> None:
    site = GatekeeperRig()
    site.clock.now_ns = 10 * SECOND
    result = site.do(site.command(deadline_monotonic_ns=9 * SECOND))
    assert (result.outcome, result.reason) == (Outcome.EXPIRED, "expired 1 s ago")


def test_a_slow_disk_lets_a_command_expire_before_it_is_sent() -> None:
    site = GatekeeperRig()

    async def slow(work: Callable[[], None]) -> None:
        work()
        site.clock.now_ns += 6 * SECOND

    site.gatekeeper._ledger._run_in_thread = slow
    assert site.do(site.command()).outcome is Outcome.EXPIRED
    assert site.route.seen == []
    assert site.progress == []
    assert b'"expired"' in bytes(site.disk.entries[DIRECTORY / "commands-000001.jsonl"].durable)


def test_inhibit_names_its_author_even_if_set_during_the_audit_write() -> None:
    site = GatekeeperRig()
    inhibited = {"p1/sp": "p1/sp is inhibited by anna"}
    site.gatekeeper.inhibition = lambda target: inhibited.get(target, "")
    result = site.do(site.command())
    assert (result.outcome, result.reason) == (Outcome.REJECTED, "p1/sp is inhibited by anna")
    assert site.do(site.command("level", 5, id="b")).outcome is Outcome.VERIFIED
    inhibited.clear()

    async def slow_disk(work: Callable[[], None]) -> None:
        work()
        inhibited["p1/sp"] = "p1/sp is inhibited by bert"

    site.gatekeeper._ledger._run_in_thread = slow_disk
    result = site.do(site.command(id="c"))
    assert (result.outcome, result.reason) == (Outcome.REJECTED, "p1/sp is inhibited by bert")
    assert [command.tag for command in site.route.seen] == ["level"]


def test_command_to_an_offline_device_is_rejected() -> None:
    site = GatekeeperRig()
    site.offline = "no answer since 08:00"
    assert site.do(site.command()).reason == "p1 is offline: no answer since 08:00"


def test_duplicate_id_gets_the_same_result_and_is_executed_once() -> None:
    site = GatekeeperRig()
    first = site.do(site.command())
    site.clock.now_ns += (
        3600 * SECOND
    )  # the duplicate is far too old and retained, but still gets the first result
    repeated = site.do(site.command(issued_ns=WALL), arrival=Arrival(retained=True), policy=TTL)
    assert repeated == first
    assert len(site.route.seen) == 1


def test_a_rejected_command_stays_rejected() -> None:
    site = GatekeeperRig()
    site.offline = "gone"
    first = site.do(site.command())
    site.offline = ""
    assert site.do(site.command()) == first
    restarted = GatekeeperRig(site.disk)
    repeated = restarted.do(restarted.command())
    assert (repeated.id, repeated.outcome, repeated.reason) == (first.id, first.outcome, first.reason)
    assert restarted.route.seen == []


def test_id_reused_for_another_value_is_rejected_and_keeps_the_first_result() -> None:
    site = GatekeeperRig()
    first = site.do(site.command())
    other = site.do(site.command(value=6.0))
    assert other.outcome is Outcome.REJECTED
    assert "the id was already used for p1/sp = 5.0; expected" in other.reason
    assert site.do(site.command()) == first
    assert site.do(site.command(value=6.0, issuer="console")).outcome is Outcome.VERIFIED


def test_result_is_the_same_after_a_restart() -> None:
    site = GatekeeperRig()
    first = site.do(site.command())
    restarted = GatekeeperRig(site.disk)
    assert restarted.do(restarted.command()) == first
    assert restarted.route.seen == []


def test_command_interrupted_by_a_crash_is_unknown_and_not_resent() -> None:
    site = GatekeeperRig()

    async def main() -> None:
        reached, _ = site.route.hold()
        running = asyncio.create_task(site.execute(site.command()))
        await reached.wait()
        crashed = GatekeeperRig(site.disk.after_crash(1))
        result = await crashed.execute(crashed.command())
        assert result == CommandResult(id="a", outcome=Outcome.UNKNOWN, reason=INTERRUPTED)
        assert crashed.route.seen == []
        running.cancel()
        with pytest.raises(asyncio.CancelledError):
            await running
        after_cancel = await site.execute(site.command())
        assert after_cancel.outcome is Outcome.UNKNOWN

    asyncio.run(main())


def test_duplicate_waits_for_the_running_command_and_another_is_rejected_as_busy() -> None:
    site = GatekeeperRig()

    async def main() -> None:
        reached, gate = site.route.hold()
        first = asyncio.create_task(site.execute(site.command()))
        await reached.wait()
        second = asyncio.create_task(site.execute(site.command()))
        other = await site.execute(site.command(value=6.0, id="b"))
        assert other.reason == "p1/sp is busy with the command a"
        assert not second.done()
        gate.set()
        assert await first == await second
        assert len(site.route.seen) == 1
        assert (await site.execute(site.command(value=6.0, id="c"))).outcome is Outcome.VERIFIED

    asyncio.run(main())


def test_concurrent_commands_with_the_same_id_are_executed_once() -> None:
    site = GatekeeperRig()

    async def main() -> None:
        results = await asyncio.gather(*(site.execute(site.command()) for _ in range(5)))
        assert len({result.outcome for result in results}) == 1

    asyncio.run(main())
    assert len(site.route.seen) == 1


def test_minimum_interval_between_commands_to_a_point_is_enforced() -> None:
    site = GatekeeperRig()
    assert site.do(site.command("slow", 1, id="1")).outcome is Outcome.VERIFIED
    site.clock.now_ns += SECOND // 4
    too_soon = site.do(site.command("slow", 2, id="2"))
    assert too_soon.reason == "p1/slow: 0.25 s after the last command, expected at least 1 s"
    site.clock.now_ns += SECOND
    assert site.do(site.command("slow", 2, id="3")).outcome is Outcome.VERIFIED


@pytest.mark.parametrize("fault", ["full", "sync"])
def test_command_that_cannot_be_audited_is_not_executed(fault: str) -> None:
    site = GatekeeperRig()
    if fault == "full":
        site.disk.room = 10
    else:
        site.disk.sync_error = errno.EIO
    result = site.do(site.command())
    assert result.outcome is Outcome.REJECTED
    assert "commands that cannot be audited are not executed" in result.reason
    assert site.route.seen == []
    site.disk.room, site.disk.sync_error = None, 0
    assert site.do(site.command()) == result
    assert site.do(site.command(id="b")).outcome is Outcome.VERIFIED


def test_disk_failure_after_the_write_does_not_change_the_result(caplog: pytest.LogCaptureFixture) -> None:
    site = GatekeeperRig()

    async def execute(command: Command, _on_sent: Callable[[], None]) -> CommandResult:
        site.disk.sync_error = errno.EIO
        return CommandResult(id=command.id, outcome=Outcome.SENT)

    site.route.execute = execute  # type: ignore[method-assign]  # the disk fails during the write
    assert site.do(site.command()).outcome is Outcome.SENT
    assert "cannot write a command's outcome to the audit file" in caplog.text


def test_a_route_that_fails_leaves_the_command_unknown(caplog: pytest.LogCaptureFixture) -> None:
    site = GatekeeperRig()
    site.route.fault = RuntimeError("boom")
    result = site.do(site.command())
    assert result.outcome is Outcome.UNKNOWN
    assert "RuntimeError: boom" in result.reason
    assert "driver failed to execute a command" in caplog.text
    assert site.do(site.command()) == result


def test_route_without_a_final_outcome_leaves_the_command_unknown() -> None:
    site = GatekeeperRig()
    site.route.outcome = Outcome.ACCEPTED
    assert site.do(site.command()).outcome is Outcome.UNKNOWN


def test_stricter_ttl_applies_and_a_missing_id_is_generated() -> None:
    site = GatekeeperRig()
    parsed = ParsedCommand(
        device="p1",
        tag="sp",
        value=5.0,
        id=None,
        issued_ns=WALL - 3 * SECOND,
        ttl_ns=2 * SECOND,
        reply_topic=None,
    )

    def obey(parsed: ParsedCommand, arrival: Arrival) -> CommandResult:
        return asyncio.run(
            site.gatekeeper.execute_parsed(
                parsed, site.route, lambda _: None, issuer="uplink:cloud", arrival=arrival, policy=TTL
            )
        )

    assert obey(parsed, Arrival()).outcome is Outcome.EXPIRED
    longer = msgspec.structs.replace(parsed, ttl_ns=60 * SECOND)
    results = [obey(longer, Arrival()) for _ in range(2)]
    assert [result.outcome for result in results] == [Outcome.VERIFIED] * 2
    assert len({result.id for result in results}) == 2
    assert obey(longer, Arrival(redelivered=True)).outcome is Outcome.REJECTED


def test_malformed_command_is_audited() -> None:
    site = GatekeeperRig()
    rejection = RejectedCommand(reason="p1/sp: found 'x', expected a number", target="p1/sp", id="z")
    result = asyncio.run(site.gatekeeper.reject(rejection, issuer="uplink:cloud"))
    assert result == CommandResult(id="z", outcome=Outcome.REJECTED, reason=rejection.reason)
    assert b"expected a number" in bytes(site.disk.entries[DIRECTORY / "refused-000001.jsonl"].content)


def test_oldest_ids_are_evicted_but_never_one_in_flight() -> None:
    site = GatekeeperRig()
    site.gatekeeper._ledger._accepted.limit = 3
    for number in range(5):
        site.do(site.command(id=str(number)))
    site.do(site.command(id="4"))
    assert len(site.route.seen) == 5
    site.do(site.command(id="0"))
    assert len(site.route.seen) == 6

    async def main() -> None:
        reached, gate = site.route.hold()
        running = asyncio.create_task(site.execute(site.command("level", 1, id="long")))
        await reached.wait()
        site.route.gate = None
        for number in range(10, 16):
            await site.execute(site.command(id=str(number)))
        duplicate = asyncio.create_task(site.execute(site.command("level", 1, id="long")))
        await asyncio.sleep(0)
        gate.set()
        assert await duplicate == await running

    asyncio.run(main())
    assert [seen.id for seen in site.route.seen].count("long") == 1


def test_point_role_restricts_users_but_not_programs() -> None:
    site = GatekeeperRig()
    restricted = Writable(
        point=Point(device="p1", tag="kp", type=ValueType.INT, writable=True), role=Role.ENGINEER
    )
    other = Writable(point=Point(device="p1", tag="sp", type=ValueType.INT, writable=True))
    site.gatekeeper.use_points({"p1/kp": restricted, "p1/sp": other})
    rejection = site.gatekeeper.check_role("p1/kp", Role.OPERATOR)
    assert rejection is not None
    assert rejection.reason == "p1/kp: found the role operator, expected engineer or above"
    for target, role in (("p1/kp", Role.ENGINEER), ("p1/kp", None), ("p1/sp", Role.OPERATOR)):
        assert site.gatekeeper.check_role(target, role) is None
