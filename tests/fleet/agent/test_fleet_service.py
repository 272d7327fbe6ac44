"""The `fleet` configuration section and the gateway's fleet service."""

from __future__ import annotations

import asyncio
import contextlib
from datetime import UTC
from pathlib import Path
from typing import Any

import msgspec
import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.control_socket import SOCKET, open_control_socket
from gateway.aio.tasks.supervisor import Supervisor
from gateway.config.load import check, load
from gateway.disk.filesystem import RealFileSystem
from gateway.fleet.agent.decisions import ClusterSeat
from gateway.fleet.agent.gateway_watch import GatewayWatch
from gateway.fleet.agent.jobs import Gateway
from gateway.fleet.agent.memory import Memory
from gateway.fleet.agent.views import AgentView, OfferView
from gateway.fleet.config import FleetSpec
from gateway.fleet.identity import Identity
from gateway.fleet.locations import Locations
from gateway.fleet.report import ClusterPresence, Report, Update
from gateway.fleet.server.process import ServerProcess
from gateway.fleet.service import FleetService, agent_settings
from gateway.fleet.settings import Address, FleetSettings, ProxySettings, ShareSettings, read_settings
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.views.source import ClusterView, MemberView, UplinkStatus
from tests.api.fake_source import plant_status
from tests.fleet.agent.support import JoinedGateway
from tests.fleet.coordinated_fleet import SteppedClock
from tests.fleet.repositories import SignedRepository
from tests.fleet.server.servers import ServerClient
from tests.support.peers import mosquitto
from tests.system.conftest import background, make_gateway  # noqa: F401 - fixtures
from tests.system.listeners import PahoListener
from tests.system.waiting import LOOPBACK, Background, until

DAY_MS = 86_400_000
SITE = """
version: 1
gateway: {name: gw1, site: north, time_zone: Europe/Berlin}
uplinks:
  cloud: {kind: mqtt, url: "mqtt://b", traffic: {bulk: 20%}, budget: {month: 1GB, hours: {bulk: 22:00-06:00}}}
  host: {kind: sparkplug, url: "mqtt://c", group: plant}
"""


def test_section_is_converted_to_agent_settings(tmp_path: Path) -> None:
    (tmp_path / "password").write_bytes("\ufeffpäss word\r\n".encode())
    (tmp_path / "gateway.yaml").write_text(
        f"{SITE}fleet:\n  ask: 1h\n  speed: 50kB\n  line: cloud\n  stick: never\n"
        "  proxy: {address: 'Proxy.example:3128', username: gw, password_file: password}\n"
        "  share: {listen: 10.0.0.11, neighbours: ['[fd00::1]:81']}\n"
    )
    assert agent_settings(load(tmp_path, kinds()).section(FleetSpec)) == FleetSettings(
        gateway="gw1",
        site="north",
        time_zone="Europe/Berlin",
        ask_s=3600,
        bytes_per_s=50_000,
        line="cloud",
        cheap_minutes=(22 * 60, 6 * 60),
        proxy=ProxySettings(address=Address("proxy.example", 3128), username="gw", password="päss word"),
        share=ShareSettings(listen=Address("10.0.0.11", 7480), neighbours=(Address("fd00::1", 81),)),
        stick="never",
    )


@pytest.mark.parametrize(
    ("section", "words"),
    [
        ("{line: clod}", "found no uplink 'clod'"),
        ("{notify: {uplink: host, topic: news}}", "which does not support notifications"),
        ("{notify: {uplink: cloud, topic: 'news/#'}}", "the wildcard #"),
        ("{share: {listen: 0.0.0.0}}", "the address at which neighbours reach this gateway"),
        ("{proxy: {address: 'p:1', username: gw}}", "found no password_file"),
        ("{speed: 5}", "a size with its unit"),
    ],
)
def test_configuration_error_is_reported_with_its_line(tmp_path: Path, section: str, words: str) -> None:
    (tmp_path / "gateway.yaml").write_text(f"{SITE}fleet: {section}\n")
    (error,) = check(tmp_path, kinds()).errors
    assert "gateway.yaml:7:" in error
    assert words in error


def test_warnings_list_what_needs_operator_attention() -> None:
    updates = (Update(rollout=7, phase="failed", reason="no values"), Update(rollout=8, phase="retrying"))
    view = AgentView(
        report=Report(gateway="gw1", group="plants", updates=updates),
        offers=(OfferView(rollout=7, kind="maps", name="meters", version="1.4"),),
        unreached_s=7 * 3600,
        contact_trouble="no route",
        repository_expires_ms=109 * DAY_MS,
        certificate_expires_ms=97 * DAY_MS,
    )
    assert view.warnings(100 * DAY_MS) == [
        "maps meters 1.4 has failed: no values",
        "the server has been unreachable for 7.0 h: no route",
        "the repository expires in 9 d: run `gateway fleet renew` on it",
        "the gateway's certificate expired 3 d ago: the fleet server has not renewed it",
    ]
    well = AgentView(
        report=Report(gateway="gw1", group="plants"), unreached_s=3600, repository_expires_ms=DAY_MS * 15
    )
    assert well.warnings(0) == []


def test_joined_gateway_warns_if_the_agent_is_not_running(tmp_path: Path) -> None:
    (tmp_path / "gateway.yaml").write_text(f"{SITE}fleet:\n")
    clock, locations = SteppedClock(), Locations.from_state_dir(tmp_path)
    locations.updates.mkdir()
    locations.identity.touch()

    async def at_once(work: Any) -> object:
        return work()

    async def main() -> None:
        async with Supervisor() as supervisor:
            unused: Any = dict.fromkeys(("publish", "member"))
            service = FleetService(
                state=tmp_path,
                filesystem=RealFileSystem(),
                clock=clock,
                supervisor=supervisor,
                run_in_thread=at_once,
                **unused,
            )
            await service.start(load(tmp_path, kinds()).section(FleetSpec))
            await asyncio.sleep(0.05)
            assert service.health().warnings == ()
            clock.now_s += 61
            (warning,) = await asyncio.to_thread(until, lambda: service.health().warnings, "a warning")
            assert warning.startswith("the fleet agent is not running")
            await service.stop()

    asyncio.run(main())
    assert locations.settings.stat().st_mode & 0o777 == 0o600


def test_agent_reads_cluster_and_traffic_from_the_gateway_status(tmp_path: Path) -> None:
    members = tuple(
        MemberView(number=number, address="", role="voter", is_connected=number != 3) for number in (1, 2, 3)
    )
    cluster, clock, memory = (
        ClusterView(name="hall", member=2, state="leader", members=members),
        SteppedClock(),
        Memory(),
    )
    identity, settings = Identity(gateway="gw1", group="plants"), FleetSettings(line="cloud")
    gateway = Gateway(locations=Locations.from_state_dir(tmp_path), identity=identity, settings=settings)
    watch = GatewayWatch(gateway, memory, clock, UTC)

    async def serve_status(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        uplinks = tuple(
            UplinkStatus(
                name=name,
                kind="mqtt",
                peer="",
                state="up",
                sent_bytes_total=int(rate * clock.now_s),
                line="bad",
            )
            for name, rate in (("cloud", 300), ("hall", 90_000))
        )
        status = plant_status(site="north", cluster=cluster, uplinks=uplinks)
        writer.write(b"HTTP/1.0 200 OK\r\n\r\n" + msgspec.json.encode(status))
        writer.close()

    async def main() -> None:
        async with await open_control_socket(
            lambda: asyncio.StreamReaderProtocol(asyncio.StreamReader(), serve_status),
            tmp_path / SOCKET,
            backlog=1,
        ):
            for _ in range(13):
                await watch.poll()
                clock.now_s += 600
        assert watch.presence == ClusterPresence(name="north/hall", away=(3,))
        assert (watch.seat, watch.line.is_congested) == (ClusterSeat(position=1, members=3, away=(3,)), True)
        assert set(memory.traffic.bytes_per_s.values()) == {300}
        await watch.poll()  # the gateway has stopped
        assert watch.presence == ClusterPresence(name="north/hall")

    asyncio.run(main())


@pytest.mark.interop
def test_gateway_hosts_a_fleet_and_receives_its_own_mqtt_notification(
    tmp_path: Path,
    make_gateway: Any,  # noqa: F811
    background: Background,  # noqa: F811
    repository: SignedRepository,
) -> None:
    (tmp_path / "broker").mkdir()
    with mosquitto(tmp_path / "broker") as broker:
        notify = {"uplink": "broker", "topic": "fleet/{site}/news"}
        server = {"listen": f"{LOOPBACK}:0", "repository": str(repository.folder), "notify": notify}
        config = {
            "version": 1,
            "gateway": {"name": "gw1", "site": "north"},
            "http": {"listen": f"{LOOPBACK}:0"},
            "uplinks": {
                "broker": {
                    "kind": "mqtt",
                    "url": f"mqtt://{LOOPBACK}:{broker.port}",
                    "budget": {"day": "1MB"},
                }
            },
            "fleet": {"ask": "1d", "notify": notify, "server": server},
        }
        gateway = make_gateway(config)
        gateway.start()
        gateway.await_connected()
        locations = Locations.from_state_dir(gateway.state)
        assert gateway.status()["services"]["fleet"]["is_running"] is False
        settings = locations.settings.read_bytes()
        background.launch(ServerProcess(locations, clock=SystemClock(), tick_s=0.05).run())
        keeper = ServerClient(locations, tmp_path / "gateway")
        keeper.await_serving()
        pairing = keeper.start_pairing("gw1", folder="state")
        keeper.admit(pairing.code)
        pairing.result()
        agent = JoinedGateway(gateway.state, None)
        locations.settings.write_bytes(settings)
        watch = GatewayWatch(agent.gateway, Memory(), SystemClock(), UTC)
        asyncio.run(watch.poll())
        assert 0 < watch.line.budget_left_bytes <= 1_000_000

        with agent.running(), contextlib.closing(PahoListener(broker.port, "fleet/#")) as listener:
            assert agent.send_request("ask-now").report.site == "north"
            rollout = repository.roll_out("maps", "meters", "1.4", {"meter.yaml": "tags: {}"})
            listener.wait_for(lambda heard: heard.topic == "fleet/north/news", "the news")
            assert agent.consume_request().rollout == rollout.number
            agent.set_installer_phase(rollout, "failed", "no values")

            def failures():
                return [text for text in gateway.status()["health"]["warnings"] if "has failed" in text]

            [warning] = until(failures, "the warning", within_s=30)
            assert warning.startswith("fleet: maps meters 1.4 has failed, and was rolled back to ")
            assert warning.endswith("the cause then: no values")
            asyncio.run(watch.poll())
            assert watch.condition.process == "running"
            assert warning not in watch.condition.findings  # the report already lists the failed update
            assert gateway.get("/healthz").code == 200
            assert gateway.metric(r'gateway_fleet_updates\{phase="failed"}') == 1
            assert gateway.metric("gateway_fleet_agent_up") == 1

        del config["fleet"]
        gateway.configure(config)
        gateway.reload()
        assert read_settings(locations.settings, FleetSettings) is None
        assert not locations.server_settings.exists()
        assert "fleet" not in gateway.status().get("services", {})
        assert gateway.stop()[0] == 0
