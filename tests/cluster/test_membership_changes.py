"""Members join and leave a running cluster, and the leader transfers leadership before it stops."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from gateway.cluster.peers import MemberAddress
from gateway.features.demo.ports import free_port
from tests.cluster.member_rig import put
from tests.cluster.members import Members, role
from tests.system.process import no_tracebacks
from tests.system.waiting import LOOPBACK, until

pytestmark = [pytest.mark.kills, pytest.mark.timeout(120)]


def test_member_joins_by_reload_leader_stops_and_member_leaves(tmp_path: Path) -> None:
    members = Members(tmp_path)
    try:
        members.start_all()
        asyncio.run(put(members, b"recipe", b"42"))

        members.addresses[4] = MemberAddress(LOOPBACK, free_port())
        fourth = members.add(4)
        for number in members.numbers:
            members.configure(number)
            assert "at_next_start=nothing" in members.gateways[number].reload()
        assert "member 4 of plant will join the cluster (members: 1, 2, 3)" in members.cluster(
            4, "join", str(fourth.config_dir)
        )
        fourth.start()
        until(lambda: role(members, members.leader(), 4) == "voter", "member 4 has a vote")
        # On a busy machine an election may be in progress, during which requests fail.
        until(
            lambda: members.cluster(4, "get", "recipe").strip() == "42",
            "member 4 knows what was stored before",
        )

        leader = members.leader()
        assert members.gateways[leader].stop()[0] == 0
        assert members.leader() != leader
        members.launch(leader)
        members.gateways[leader].await_log("gateway runs")

        def is_sent_to_the_leader() -> bool:
            new = members.leader()
            other = next(number for number in members.numbers if number != new)
            return f"member {new} is the leader" in members.cluster(other, "remove", "4")

        until(is_sent_to_the_leader, "another member, also who was away, says who leads")
        if members.leader() == 4:
            members.make_leader(leader)
        members.remove(4)
        until(lambda: role(members, members.leader(), 4) == "outside", "member 4 is out")
        until(
            lambda: "failures tolerated: 1" in members.cluster(members.leader(), "status"),
            lambda: f"all have caught up\n{members.cluster(members.leader(), 'status')}",
        )
    finally:
        members.stop()
    no_tracebacks(members.gateways.values())
