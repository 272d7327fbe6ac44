"""Real gateways: the commands for rejected changes, and the upgrade of a cache and its store."""

import asyncio
import json
from contextlib import ExitStack
from itertools import islice

import pytest
from click.testing import CliRunner

from gateway.cluster.api import PATH
from gateway.cluster.cli.group import cluster
from gateway.cluster.cli.watch import changes
from gateway.cluster.keyvalue.guards import guard_key
from gateway.cluster.wire.commands import Delete, Put
from gateway.disk.format_marks import mark_of
from gateway.terminal.control_client import call
from script.releases import PREVIOUS_RELEASE, Release
from tests.cluster.member_rig import TcpProxy, cache_gateway
from tests.cluster.members import Members
from tests.support.release import STEP, release_prefix, unpack_release
from tests.system.process import no_tracebacks
from tests.system.waiting import until

pytestmark = [pytest.mark.kills, pytest.mark.timeout(300)]


def command(gateway, *arguments):
    result = CliRunner().invoke(cluster, [*arguments, "--state", str(gateway.state)])
    return str(result.exception) if result.exception else result.stdout.strip()


def apply(members, operation):
    async def change():
        async with members.client() as client:
            await client.change(operation)

    asyncio.run(change())


def await_cache(station, **expected):
    until(
        lambda: expected.items() <= station.status()["services"]["cache"].items(), str(expected), within_s=60
    )


@pytest.fixture
def gateways(tmp_path):
    with ExitStack() as stack:
        members = Members(tmp_path / "members", 1)
        stack.callback(members.stop)
        line = TcpProxy(members.addresses[1].host, members.addresses[1].port)
        stack.callback(line.close)
        station = cache_gateway(members, tmp_path / "station", {1: line}, write="back", pin=["recipe/*"])
        stack.callback(station.kill)
        members.start_all()
        yield members, line, station
    no_tracebacks([station, *members.gateways.values()])


def test_rejected_changes_are_listed_retried_and_discarded(gateways):
    members, line, station = gateways
    station.start()
    await_cache(station, is_reached=True)
    for key in ("report/1", "report/2"):
        apply(members, Put(guard_key(key.encode()), b"kept until 2040"))
        assert "queued" in command(station, "put", key, "late")
    await_cache(station, rejected=2, waiting=0)
    assert "rejected 2 queued changes" in json.dumps(station.status())
    assert "put report/1: report/1 is locked: kept until 2040" in command(station, "rejected")
    assert json.loads(command(station, "rejected", "--json"))["changes"][1]["value"] == "late"
    assert "no change to report is rejected" in command(station, "rejected", "--discard", "report")
    assert "has no `cache`" in command(members.gateways[1], "rejected")
    apply(members, Delete(guard_key(b"report/1")))
    assert command(station, "rejected", "--retry", "report/1") == "1 change queued again"
    assert command(station, "rejected", "--discard", "report/*") == "1 change discarded"
    until(lambda: command(members.gateways[1], "get", "report/1") == "late", "the retried change")
    await_cache(station, rejected=0, waiting=0)
    line.cut()
    await_cache(station, is_reached=False)
    assert "the store is unreachable" in command(station, "get", "other/*")
    assert "the store is unreachable" in command(station, "get", "report/*", "--json")


def test_a_cache_keeps_its_copy_and_queue_until_a_member_that_is_too_old_is_upgraded(gateways, tmp_path):
    members, line, station = gateways
    member = members.gateways[1]
    released = release_prefix(unpack_release(tmp_path / "release", Release.V0_2_0_SECOND))
    member.stop()
    member.start(*released)
    station.start(*released)
    apply(members, Put(b"recipe/bread", b"before"))
    until(lambda: command(station, "get", "recipe/bread") == "before", "the value")
    line.cut()
    assert "queued" in command(station, "put", "level", "queued")
    station.stop()
    line.restore()
    station.start()
    until(lambda: STEP in " ".join(station.status()["health"]["warnings"]), "the warning", within_s=60)
    station.await_log(STEP)
    assert command(station, "get", "recipe/bread") == "before"
    member.stop()
    member.start()
    await_cache(station, is_reached=True, waiting=0)
    assert command(member, "get", "level") == "queued"
    assert STEP not in json.dumps(station.status()["health"])


@pytest.mark.parametrize("is_cache_first", [False, pytest.param(True, marks=pytest.mark.long)])
def test_cache_and_store_upgrade_one_at_a_time_and_the_cache_rolls_back(gateways, tmp_path, is_cache_first):
    members, line, station = gateways
    member, released = (
        members.gateways[1],
        release_prefix(unpack_release(tmp_path / "release", PREVIOUS_RELEASE)),
    )
    member.stop()
    member.start(*released)
    station.start(*released)
    first, second = (station, member) if is_cache_first else (member, station)
    for number, (gateway, prefix) in enumerate([(first, ()), (second, ()), (station, released)]):
        apply(members, Put(b"recipe/bread", b"before"))
        await_cache(station, is_reached=True)
        until(lambda: command(station, "get", "recipe/bread") == "before", "the first value")
        line.cut()
        assert "queued" in command(station, "put", f"level/{number}", "queued")
        apply(members, Put(b"recipe/bread", b"after"))
        gateway.stop()
        gateway.start(*prefix)
        until(lambda: command(station, "get", "recipe/bread") == "before", "the value on disk")
        line.restore()
        await_cache(station, is_reached=True, waiting=0)
        until(lambda: command(station, "get", "recipe/bread") == "after", "the second value")
        assert command(member, "get", f"level/{number}") == "queued"


def test_cache_lists_the_members_and_watches_keys(gateways):
    members, _, station = gateways
    station.start()
    await_cache(station, is_reached=True)
    view = json.loads(call("GET", PATH, station.state, {}))
    assert (view["state"], [member["number"] for member in view["members"]]) == ("outside", [1])
    apply(members, Put(b"recipe/bread", b"42"))
    until(lambda: command(station, "get", "recipe/bread") == "42", "the first value")
    revision = json.loads(command(station, "get", "recipe/bread", "--json"))["revision"]
    for operation in (Put(b"other", b"1"), Put(b"recipe/bread2", b"43"), Delete(b"recipe/bread")):
        apply(members, operation)
    expected = [("recipe/bread2", "43"), ("recipe/bread", None)]
    for pattern, count in (("recipe/*", 2), ("recipe/bread", 1)):
        watched = islice(changes(pattern, station.state, from_revision=revision + 1), count)
        assert [(change.key, change.value) for change in watched] == expected[-count:]


def test_a_write_cannot_overtake_the_queue_of_a_cache_that_is_not_running(tmp_path):
    members = Members(tmp_path, 1, site={"cache": {"max": "100MB", "write": "back"}})
    member, file = members.gateways[1], tmp_path / "image"
    file.write_bytes(b"\xff" * 2_000_000)
    try:
        members.start_all()
        apply(members, Put(b"sp", b"old"))
        member.kill()
        mark_of(member.state, "cache").write_text("2")
        member.start()
        members.leader()
        for arguments in (("put", "sp", "new"), ("put", "sp", "--file", str(file)), ("delete", "sp")):
            assert "the service `cache` is not running" in command(member, *arguments)
        assert members.cluster(1, "get", "sp") == "old\n"
    finally:
        members.stop()


@pytest.mark.parametrize("restarts", [False, True])
def test_the_queue_of_a_removed_cache_is_set_aside(tmp_path, restarts):
    site = {"cache": {"max": "100MB", "write": "back"}}
    members = Members(tmp_path, 3, site=lambda number: site if number == 1 else {})
    member = members.gateways[1]

    def apply_site():
        members.configure(1)
        if restarts:
            member.kill()
            member.start()
        else:
            member.reload()

    try:
        members.start_all()
        await_cache(member, is_reached=True)
        for number in (2, 3):
            members.gateways[number].kill()
        until(lambda: not members.view(1).get("leader"), "the loss of the leader")
        for key in ("a", "b"):
            assert "queued" in command(member, "put", key, "old")
        section = site.pop("cache")
        apply_site()
        member.await_log("kept, but not sent to the store")
        until(lambda: "2 queued changes not sent" in json.dumps(member.status()), "the warning")
        members.launch(2)
        members.leader()
        until(lambda: "done" in command(member, "put", "a", "new"), "the direct write")
        site["cache"] = section
        apply_site()
        await_cache(member, rejected=2, waiting=0)
        assert "may have a newer value" in command(member, "rejected")
        assert command(member, "rejected", "--retry", "b") == "1 change queued again"
        until(lambda: members.cluster(2, "get", "b") == "old\n", "the retried change")
        assert members.cluster(2, "get", "a") == "new\n"
    finally:
        members.stop()
