"""Commands to a simulated relay: what is sent, and what each response means."""

import asyncio

import pytest

from drivers.iec61850.wire import data
from gateway.core.command import Command, Outcome
from gateway.core.encoding import ber
from gateway.core.pair.late_inhibition import INHIBITION
from tests.drivers.iec61850.relay_rig import BREAKER, TAGS, feeder, in_loop, running, until

pytestmark = pytest.mark.integration


def command(folder, relay, value, **keys):
    async def scenario():
        async with running(folder, relay, **keys) as site:
            assert not relay.writes
            assert not any("$CO" in name for name in relay.reads)
            return await site.command("breaker", value)

    return asyncio.run(scenario())


@pytest.mark.diagonal
@pytest.mark.parametrize("value", [1, 2])
@pytest.mark.parametrize("model", [1, 2, 3, 4])
def test_each_model_operates_once(model, value, tmp_path):
    relay = feeder(model=model)
    relay.set(BREAKER, 3 - value)
    tags = {"breaker": TAGS["breaker"] | {"write": {"verify": "readback", "within": "1m"}}}
    assert command(tmp_path, relay, value, tags=tags).outcome is Outcome.VERIFIED
    assert relay.get(BREAKER) == data.encode_code(value)
    assert relay.written() == (["SBOw", "Oper"] if model == 4 else ["Oper"])
    for _, sent in relay.writes:  # a short orIdent, one ctlNum, no test, and both checks
        fields = [content for _, content in ber.split(sent[2:])]
        assert fields[:3] == [bytes([value - 1]), b"\x85\x01\x03\x89\x07gateway", b"\x01"]
        assert fields[4:] == [b"\0", b"\x06\xc0"]


@pytest.mark.parametrize(
    ("service", "fault", "outcome", "words"),
    [
        (
            "SBOw",
            "interlocked",
            Outcome.REJECTED,
            "select failed: the relay rejected it: blocked by interlocking",
        ),
        ("Oper", "interlocked", Outcome.REJECTED, "blocked by interlocking"),
        ("Oper", 3, Outcome.REJECTED, "access denied"),
        ("Oper", "failed", Outcome.UNKNOWN, "the time limit is over"),
        ("Oper", "no cause", Outcome.UNKNOWN, "the relay reported a failure without a cause"),
        ("Oper", "no termination", Outcome.UNKNOWN, "no termination"),
        ("Oper", "old termination", Outcome.UNKNOWN, "no termination"),
        ("Oper", "disconnect", Outcome.UNKNOWN, "sent, but"),
    ],
)
def test_failure_is_explained_and_not_retried(service, fault, outcome, words, tmp_path):
    relay = feeder()
    relay.faults[service] = fault
    result = command(tmp_path, relay, 2, command_timeout="100ms" if "termination" in words else "1m")
    assert result.outcome is outcome
    assert words in result.reason
    assert relay.written() == (["SBOw", "Oper"] if service == "Oper" else ["SBOw"])


@pytest.mark.parametrize(
    ("keys", "check"),
    [  # the first bit of Check is synchrocheck, and the second is interlock-check
        ({"synchrocheck": True, "interlock": True}, b"\x06\xc0"),
        ({"synchrocheck": False}, b"\x06\x40"),
        ({"interlock": False}, b"\x06\x80"),
        ({"synchrocheck": False, "interlock": False}, b"\x06\x00"),
    ],
)
def test_each_check_is_turned_off_by_its_own_key(keys, check, tmp_path):
    relay = feeder()
    tags = {"breaker": TAGS["breaker"] | {"write": keys}}
    assert command(tmp_path, relay, 2, tags=tags).outcome is Outcome.SENT
    sent = [(service, ber.split(value[2:])[-1]) for service, value in relay.writes]
    assert sent == [("SBOw", (data.BITS, check)), ("Oper", (data.BITS, check))]


def test_members_follow_the_type_of_the_relay(tmp_path):
    relay = feeder(model=1)
    members = relay.model["Q1CTRL"]["CSWI1"]["CO"]["Pos"]["Oper"]
    members["operTm"], members["ctlVal"] = members["T"], members.pop("ctlVal")
    assert command(tmp_path, relay, 2).outcome is Outcome.SENT
    assert relay.get(BREAKER) == data.encode_code(2)


@pytest.mark.parametrize(
    ("model", "kind", "value"), [(0, "double", 2), (2, "double", 0), (4, "double", True), (2, "int", 1)]
)
def test_doubtful_command_sends_nothing(model, kind, value, tmp_path):
    relay = feeder(model=model)
    result = command(tmp_path, relay, value, tags={"breaker": TAGS["breaker"] | {"type": kind}})
    assert result.outcome is Outcome.REJECTED
    assert not relay.writes
    assert not any("$CO" in name for name in relay.reads)


def test_inhibit_after_the_selection_cancels_it(tmp_path):
    relay = feeder()
    token = INHIBITION.set(lambda _tag: "inhibited" if relay.writes else "")
    try:
        assert command(tmp_path, relay, 2).outcome is Outcome.REJECTED
    finally:
        INHIBITION.reset(token)
    assert relay.written() == ["SBOw", "Cancel"]


def with_set_point():
    """Return a relay that never terminates a command, and the tag of its second control."""
    relay = feeder(model=3)
    relay.add(at := "Q1CTRL/GGIO1.ISCSO1.stVal", "int")
    relay.add_control("Q1CTRL/GGIO1.ISCSO1", at, 3)
    relay.faults["Oper"] = "no termination"
    return relay, {"at": at[2:], "type": "int", "write": {}}


@pytest.mark.parametrize(
    ("write", "outcome", "early", "sent"),
    [
        ({}, Outcome.UNKNOWN, 2, 2),
        ({"interlock": False}, Outcome.UNKNOWN, 1, 2),
        ({"at": "CTRL/CSWI1.Pos"}, Outcome.REJECTED, 1, 1),
    ],
    ids=["is sent at once", "waits without interlocking", "never waits for its own switch"],
)
@in_loop
async def test_number_during_a_switching_command(write, outcome, early, sent, tmp_path):
    relay, tag = with_set_point()
    async with running(tmp_path, relay, tags=TAGS | {"level": tag | {"write": write}}) as site:
        commands = [asyncio.create_task(site.command(*each)) for each in [("breaker", 2), ("level", 1)]]
        await until(lambda: len(relay.writes) == early)
        await site.driver.client.names(None)  # whatever was due has been sent before this
        assert len(relay.writes) == early
        for count in range(1, sent + 1):
            await until(lambda count=count: len(relay.writes) >= count)
            await site.driver.client.names(None)
            site.driver._controls.on_lost()  # ends the wait for the termination
        assert (await asyncio.gather(*commands))[1].outcome is outcome
        assert len(relay.writes) == sent


@in_loop
async def test_unused_selection_is_not_cancelled_while_its_switch_moves(tmp_path):
    relay = feeder()
    relay.faults["Oper"] = "no termination"
    async with running(tmp_path, relay, tags=TAGS | {"again": TAGS["breaker"] | {"write": {}}}) as site:
        keys = {"id": "s", "device": "feeder", "issuer": "test", "received_ns": 0}
        selection = Command(**keys, tag="again", value=1, deadline_monotonic_ns=2**62)
        assert (await site.driver.select(selection)).outcome is Outcome.ACCEPTED
        moving = asyncio.create_task(site.command("breaker", 2))
        await until(lambda: "Oper" in relay.written())
        await site.driver.cancel("s")
        assert relay.written() == ["SBOw", "SBOw", "Oper"]
        moving.cancel()
