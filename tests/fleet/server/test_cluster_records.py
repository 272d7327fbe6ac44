"""The fleet in the store of a cluster: one server at a time, and another one takes over."""

from __future__ import annotations

import asyncio
import signal
from contextlib import AsyncExitStack, ExitStack
from pathlib import Path
from typing import Any

import pytest

from gateway.aio.clock import SystemClock
from gateway.cluster.wire.commands import Revoke
from gateway.core.errors import StorageError
from gateway.fleet.errors import FleetError
from gateway.fleet.locations import Locations
from gateway.fleet.pairing.enrolment import enrol
from gateway.fleet.pairing.token import parse_token
from gateway.fleet.report import Permit, Update
from gateway.fleet.rollout import Policy
from gateway.fleet.server.cluster_records import COORDINATOR, cluster_records, local_client
from gateway.fleet.server.opening import IN_CLUSTER, open_records
from gateway.fleet.settings import ClusterSettings
from gateway.fleet.store_socket import StoreOffer
from tests.cluster.members import Members
from tests.cluster.one_process import NAME, Together
from tests.fleet.repositories import SignedRepository
from tests.fleet.server.servers import ServerClient, fleet_server, new_gateway
from tests.patience import patience
from tests.system.waiting import LOOPBACK, until

AUTHORITY = {"authority/authority.pem": b"certificate", "authority/authority.key": b"key"}


async def offer_store(folder: Path, at_end: AsyncExitStack) -> Locations:
    """Of a cluster with one member."""
    together = await at_end.enter_async_context(Together(folder, count=1))
    together.start()
    locations = Locations.of(folder)
    locations.server.mkdir()
    offer = StoreOffer(locations.server_store, lambda: together.running[1].incoming)
    await offer.open()
    at_end.callback(offer.close)
    return locations


def test_a_server_whose_lease_has_ended_writes_nothing_more(tmp_path: Path) -> None:
    async def main() -> None:
        async with asyncio.timeout(patience(15)), AsyncExitStack() as at_end:
            socket = (await offer_store(tmp_path, at_end)).server_store
            client = await at_end.enter_async_context(local_client(socket, NAME, 1, SystemClock()))
            waits_for: asyncio.Queue[int] = asyncio.Queue()
            first = cluster_records(client, 1, standing_by=waits_for.put_nowait, lease_s=600)
            second = cluster_records(client, 2, standing_by=waits_for.put_nowait, lease_s=patience(1))
            old = await first.__aenter__()
            many = {f"members/{number:04}": b"%d" % number for number in range(1200)}  # more than one page
            for start in range(0, 1200, 100):
                await old.write(dict(list(many.items())[start : start + 100]))
            await old.write({"members/0000": None, "reports/a": b"1"})
            del many["members/0000"]

            async def end_lease() -> None:
                assert await waits_for.get() == 1
                await client.change(Revoke((await client.get(COORDINATOR)).lease))

            ending = asyncio.create_task(end_lease())
            async with second as new:
                await ending
                assert old.is_held  # as a process believes that stood still
                with pytest.raises(StorageError, match="has taken over") as raised:
                    await old.write({"reports/a": b"2"})
                assert (old.is_held, new.is_held) == (False, True)
                assert await new.load("members/") == many
                assert await new.load("reports/") == {"reports/a": b"1"}
            assert await client.get(COORDINATOR) is None
            assert await client.range(b"\x01", b"\xff", limit=1) == ()  # where applications read
            await first.__aexit__(StorageError, raised.value, None)

    asyncio.run(main())


def test_a_gateway_that_becomes_a_member_takes_its_fleet_along(tmp_path: Path) -> None:
    fleet = {**AUTHORITY, **{f"members/{number}": bytes(number * 250) for number in range(150)}}

    def records_of(locations: Locations, cluster: ClusterSettings | None) -> Any:
        return open_records(locations, cluster, clock=SystemClock(), standing_by=print, lease_s=600)

    async def main() -> None:
        async with asyncio.timeout(patience(15)), AsyncExitStack() as at_end:
            locations, cluster = await offer_store(tmp_path, at_end), ClusterSettings(name=NAME, member=1)
            async with records_of(locations, None) as records:
                await records.write(fleet)
            async with records_of(locations, cluster) as records:
                assert await records.load("") == fleet
            with pytest.raises(FleetError, match="lies in the store of the cluster plant"):
                await records_of(locations, None).__aenter__()

            (locations.server / IN_CLUSTER).unlink()
            async with records_of(locations, None) as records:
                await records.write(dict.fromkeys(AUTHORITY, b"another"))
            with pytest.raises(FleetError, match="the cluster keeps a fleet already"):
                await records_of(locations, cluster).__aenter__()
            async with local_client(locations.server_store, NAME, 1, SystemClock()) as client:
                assert await client.get(COORDINATOR) is None  # another member may serve

    asyncio.run(main())


@pytest.mark.long
@pytest.mark.kills
@pytest.mark.timeout(300)
def test_another_members_server_takes_over_with_registry_turns_and_authority(tmp_path: Path) -> None:
    repository = SignedRepository(tmp_path / "repository")
    number = repository.roll_out("maps", "meters", "1", {"a": "a"}, policy=Policy(stages=("1", "all"))).number
    ready = (Update(rollout=number, phase="ready"),)
    section = {"fleet": {"server": {"listen": f"{LOOPBACK}:0", "repository": str(repository.folder)}}}
    members = Members(tmp_path, site=section)
    with ExitStack() as at_end:
        at_end.callback(members.stop)
        members.begin()
        processes = {
            one: at_end.enter_context(fleet_server(gateway)) for one, gateway in members.gateways.items()
        }
        servers = {
            one: ServerClient(Locations.of(gateway.state), tmp_path / "gateways")
            for one, gateway in members.gateways.items()
        }

        def serving(*among: int) -> int:
            found = until(
                lambda: [one for one in among if servers[one].view().address], "a server", within_s=60
            )
            assert len(found) == 1
            servers[found[0]].await_serving()
            return found[0]

        first = serving(1, 2, 3)
        others = [one for one in servers if one != first]
        until(lambda: all(servers[one].view().stands_by_for == first for one in others), "two stand by")
        with pytest.raises(FleetError, match=f"the server of member {first} serves"):
            servers[others[0]].ask("status")
        early, late, lost = (servers[first].pair(name) for name in ("early", "late", "lost"))
        servers[first].ask("shut-out", gateway="lost")
        token = parse_token(servers[first].ask("token-create", group="wells", uses="2")["token"].encode())

        def enrol_at(member: int, name: str) -> None:
            enrol(new_gateway(tmp_path / name), token, url=servers[member].url, template=name)

        enrol_at(first, "well-1")
        assert servers[first].check_in(early, updates=ready).start == (Permit(rollout=number),)
        assert "fleet" not in members.cluster(first, "get", "*")

        def has_everything(server: ServerClient) -> None:
            assert server.check_in(late, updates=ready).start == ()
            assert server.check_in(early, updates=ready).start == (Permit(rollout=number),)
            assert server.report(lost).status == 403

        processes[first].send_signal(signal.SIGSTOP)  # it stands still for longer than its lease
        second = serving(*others)
        has_everything(servers[second])
        servers[second].check_in(servers[second].pair("new"))
        enrol_at(second, "well-2")
        processes[first].send_signal(signal.SIGCONT)
        until(lambda: servers[first].view().stands_by_for == second, "the first one stands by", within_s=30)

        processes[second].kill()  # its machine fails
        members.gateways[second].kill()
        third = serving(*(one for one in servers if one != second))
        has_everything(servers[third])
        with pytest.raises(FleetError, match="is used up"):
            enrol_at(third, "well-3")

        processes[third].terminate()
        assert processes[third].wait(patience(5)) == 0
        (last,) = servers.keys() - {second, third}
        has_everything(servers[serving(last)])
        assert len(servers[last].ask("members")) == 6
