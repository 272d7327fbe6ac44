"""Functions that each make one owner of settings, discoveries or shared files read and write them."""

import asyncio
from logging.handlers import BufferingHandler

import msgspec

from drivers.fhir.rest.rejections import RejectionFiles
from gateway.aio.clock import SystemClock
from gateway.aio.tasks.supervisor import Supervisor
from gateway.config.load import load
from gateway.console import server as console
from gateway.core.crdt.conflict_resolution import ResolvedValue, write
from gateway.core.crdt.replica import Change, State
from gateway.core.driver import DiscoveredDevice
from gateway.core.errors import StorageError
from gateway.features.dashboards.model import Dashboard
from gateway.features.dashboards.store import Folder
from gateway.features.shadows.conflicts import ConflictFiles
from gateway.features.shadows.folder import PART, SharedFolder
from gateway.features.shadows.other_side import PeerSync, SavedSide
from gateway.fleet.config import FleetSpec
from gateway.fleet.server import opening
from gateway.fleet.service import FleetService
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.discovery.discovered_devices import DiscoveredDevicesWriter, DiscoveryPorts
from gateway.runtime.discovery.discovered_tags import DiscoveredTagsWriter
from tests.disk.state_uses import raise_reported

SITE = """\
version: 1
gateway: {name: gw}
links:
  line: {driver: sparkplug, url: "mqtt://127.0.0.1:1"}
  sensors: {driver: mqtt, url: "mqtt://127.0.0.1:2"}
devices:
  press: {link: line, group: g, node: n, match: "*"}
  room: {link: sensors, topic: rooms/+, tags: {t: {at: t, type: float}}}
fleet: {server: {listen: "127.0.0.1:8443", repository: repository}}
"""


def load_site(ports, tried=None):
    folder = ports.state.with_name("site")
    (folder / "repository").mkdir(parents=True, exist_ok=True)
    (folder / "gateway.yaml").write_text(SITE)
    return load(folder, kinds(state=ports.state, tried=tried))


async def rejection(ports):
    files = RejectionFiles(ports.state)
    try:
        files.store("1", b"{}")
    except OSError as error:  # the destination logs it
        raise StorageError(f"{ports.path.parent}: {error}") from error
    assert list(files.read_for("1")) == [b"{}"]


async def console_settings(ports):
    server, log = (
        console.ConsoleServer(ports.state / "console", files=ports.path.parent),
        BufferingHandler(10),
    )
    console._log.addHandler(log)
    try:
        server._save_settings(server._load_settings())
    finally:
        console._log.removeHandler(log)
    raise_reported("\n".join(record.reason for record in log.buffer))


async def dashboard(ports):
    folder = Folder(ports.filesystem, ports.path.parent, Dashboard)
    raise_reported("".join(f"{item.file}: {item.reason}" for item in folder.read().damaged))
    folder.write(Dashboard(name="Hall", widgets=()))


async def conflict(ports):
    undecided = {"steel": ResolvedValue(None, 0, "gw/1", (Change("gw/1", 1, 5),))}
    ConflictFiles(ports.state / "shared/recipes", ports.filesystem).write(
        undecided, ".json", msgspec.json.encode
    )
    assert ports.path.read_bytes() == b"5"


async def shared_folder(ports):
    side = PeerSync(SavedSide(State(site="gw/1")), new_site=lambda: "gw/2")
    parts = {"filesystem": ports.filesystem, "run_in_thread": ports.run_in_thread, "now_ms": lambda: 1}
    folder = SharedFolder(ports.path.parent, side, "newest", known={}, **parts)
    write(side.replica, f"{PART}/steel", {"heat": 5}, "newest", 1)
    await folder.poll()
    raise_reported("".join(f"{name}: {reason}" for name, reason in folder.faults.items()))


async def cluster_mark(ports):
    opening._write_mark(ports.path, "plant")
    assert ports.path.read_text() == "plant"


async def fleet_settings(ports):
    parts = {"state": ports.state, "filesystem": ports.filesystem, "run_in_thread": ports.run_in_thread}
    async with Supervisor() as supervisor:
        service = FleetService(clock=SystemClock(), supervisor=supervisor, publish=None, member=None, **parts)
        await service.start(load_site(ports).section(FleetSpec))
        await service.stop()
    assert not ports.path.exists() or ports.path.read_bytes() != b"damaged"


def discovery_ports(ports, launch):
    site = load_site(ports)
    return DiscoveryPorts(
        state=ports.state,
        filesystem=ports.filesystem,
        launch=launch,
        lock=asyncio.Lock(),
        run_in_thread=ports.run_in_thread,
        site=lambda: site,
        describe_change=lambda: None,
        try_out=lambda files: load_site(ports, files),
        reload=lambda: ports.run_in_thread(list),
    )


async def discovered_devices(ports):
    writer = DiscoveredDevicesWriter(discovery_ports(ports, ports.launch))
    assert await writer.add("room", [DiscoveredDevice(label="a", keys={"topic": "rooms/a"})]) == [""]
    assert any(device.pattern == "room" for device in load_site(ports).devices.values())


async def discovered_tags(ports):
    without_retries = discovery_ports(ports, lambda _name, work: work.close())
    writer = DiscoveredTagsWriter(without_retries, clock=SystemClock(), skip_tags=lambda *_: None)
    await writer._save({"press": [("a", {"at": "a", "type": "int"})]})
    raise_reported("".join(writer.health().warnings))
    assert "a" in load_site(ports).devices["press"].tags
