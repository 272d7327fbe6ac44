"""Benchmark: the fleet server's CPU for 300 gateways, compared with nginx serving the same files over the
same TLS.

Each request uses a new connection with mutual TLS, as an agent does. For the fleet server it is a check-in
with a report; for nginx it is a GET of the timestamp file, as with any static web server.
"""

from __future__ import annotations

import http.client
import random
import ssl
import statistics
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path

import msgspec

from bench.harness.rig import Proc, RigError, running, wait_for
from bench.harness.rows import Figures
from gateway.api import certificates
from gateway.features.demo.ports import free_port
from gateway.fleet.locations import Locations
from gateway.fleet.manifest import KINDS
from gateway.fleet.pairing.renewal import client_context
from gateway.fleet.report import Installed, Report
from gateway.fleet.settings import Address, ServerSettings
from tests.fleet.repositories import SignedRepository
from tests.fleet.server.servers import ServerClient
from tests.support.peers import PEERS

GATEWAYS = 300
ROUNDS = 3
UPDATE_BYTES = 1_300_000  # size of a typical update
IDLE_S = 20.0
CHECK_IN_INTERVAL_S = 900.0  # the default of `fleet: ask`
TIMESTAMP = "/metadata/timestamp.json"


class SimulatedGateway(msgspec.Struct, frozen=True):
    """A simulated gateway: its TLS identity and its check-in report."""

    context: ssl.SSLContext
    report: bytes


class ServerUnderTest(msgspec.Struct, frozen=True):
    """One of the two servers under test."""

    process: Proc
    port: int
    takes_reports: bool

    def read_cpu_ms(self) -> float:
        """Return the CPU time of all the server's threads. The ticks in /proc/PID/stat are too coarse."""
        threads = Path(f"/proc/{self.process.pid}/task").glob("*/schedstat")
        return sum(int(schedstat.read_text().split()[0]) for schedstat in threads) / 1e6

    def check_in_and_download(self, gateway: SimulatedGateway, files: dict[str, bytes]) -> None:
        """Open one connection, check in, and download and verify `files`."""
        with closing(http.client.HTTPSConnection("127.0.0.1", self.port, context=gateway.context)) as link:
            if self.takes_reports:
                link.request("POST", "/v1/check-in", gateway.report, {"Content-Type": "application/json"})
            else:
                link.request("GET", TIMESTAMP)
            response = link.getresponse()
            if (body := response.read()) and response.status != http.client.OK:
                raise RigError(f"check-in failed with status {response.status}: {body!r}")
            for path, data in files.items():
                link.request("GET", path)
                if link.getresponse().read() != data:
                    raise RigError(f"{path} arrived with the wrong content")


def measure_servers(folder: Path) -> Figures:
    """Measure both servers alternately, so that other load on the machine affects both."""
    folder.mkdir(parents=True)
    repository = SignedRepository(folder / "repository")
    before = set(repository.folder.rglob("*"))
    repository.roll_out("maps", "meters", "2", {"large": random.Random(1).randbytes(UPDATE_BYTES)})
    new = [path for path in repository.folder.rglob("*") if path.is_file() and path not in before]
    update = {f"/{path.relative_to(repository.folder)}": path.read_bytes() for path in new}
    update = {
        path: data for path, data in update.items() if path.startswith(("/meta", "/targets", "/pieces"))
    }
    with _run_fleet_server(folder, repository.folder) as (fleet, client):
        gateways = [_build_simulated_gateway(client, f"gw-{number}") for number in range(GATEWAYS)]
        with _run_nginx(folder, repository.folder, client.locations.server) as nginx:
            check_in = _measure_cpu_ms_per_gateway(fleet, nginx, gateways, {})
            updating = _measure_cpu_ms_per_gateway(fleet, nginx, gateways, update)
            idle_ms = _measure_server_cpu_ms(fleet, lambda: time.sleep(IDLE_S)) / IDLE_S
            rss_mb = fleet.process.usage().rss_mb
    extra = {
        "ask x": check_in[0] / check_in[1],
        "update x": updating[0] / updating[1],
        "with idle x": (check_in[0] + idle_ms * CHECK_IN_INTERVAL_S / GATEWAYS) / check_in[1],
    }
    lines = [
        f"CPU per check-in {check_in[0]:.2f} ms, nginx {check_in[1]:.2f} ms",
        f"with an update {updating[0]:.2f} ms, nginx {updating[1]:.2f} ms; idle {idle_ms:.2f} ms/s",
    ]
    return Figures(row="fleet server", rss_mb=rss_mb, extra=extra, lines=lines)


def _measure_cpu_ms_per_gateway(
    fleet: ServerUnderTest,
    nginx: ServerUnderTest,
    gateways: Sequence[SimulatedGateway],
    files: dict[str, bytes],
) -> list[float]:
    """Return the CPU time per gateway for each server, as the median of the rounds."""

    def measure_round(side: ServerUnderTest) -> float:
        return _measure_server_cpu_ms(
            side, lambda: [side.check_in_and_download(gateway, files) for gateway in gateways]
        ) / len(gateways)

    rounds = [(measure_round(fleet), measure_round(nginx)) for _ in range(ROUNDS)]
    return [statistics.median(side) for side in zip(*rounds, strict=True)]


def _measure_server_cpu_ms(side: ServerUnderTest, work: Callable[[], object]) -> float:
    before_ms = side.read_cpu_ms()
    work()
    return side.read_cpu_ms() - before_ms


def _build_simulated_gateway(client: ServerClient, name: str) -> SimulatedGateway:
    installed = tuple(
        Installed(kind=kind, name=kind, version="1.4", since_ms=1_800_000_000_000, tree="ab" * 32)
        for kind in KINDS
    )
    report = Report(gateway=name, group="plants", site=name, machine="aarch64", installed=installed)
    return SimulatedGateway(client_context(client.pair(name)), msgspec.json.encode(report))


@contextmanager
def _run_fleet_server(folder: Path, repository: Path) -> Iterator[tuple[ServerUnderTest, ServerClient]]:
    locations = Locations.from_state_dir(folder / "keeper")
    locations.server.mkdir(parents=True)
    settings = ServerSettings(listen=Address("127.0.0.1", 0), repository=str(repository))
    locations.server_settings.write_bytes(msgspec.json.encode(settings))
    command = [sys.executable, "-m", "gateway.fleet.server", "--state", locations.state]
    with running("fleet-server", command, folder=folder) as process:
        client = ServerClient(locations, folder / "gateways")
        client.await_serving()
        yield ServerUnderTest(process, client.port, takes_reports=True), client


@contextmanager
def _run_nginx(folder: Path, repository: Path, keys: Path) -> Iterator[ServerUnderTest]:
    program = PEERS["nginx"].find()
    if program is None:
        raise RigError("nginx is missing: apt-get install nginx-light")
    port = free_port()
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    (folder / "nginx.conf").write_text(
        f"daemon off; master_process off; pid {folder}/pid; events {{}}\n"
        f"http {{ access_log off; {''.join(f'{kind}_temp_path {folder}/{kind};' for kind in kinds)}\n"
        f"server {{ listen 127.0.0.1:{port} ssl reuseport; root {repository}; ssl_protocols TLSv1.3;\n"
        f"ssl_certificate {keys / certificates.GENERATED};\n"
        f"ssl_certificate_key {keys / certificates.GENERATED_KEY};\n"
        f"ssl_client_certificate {keys / certificates.AUTHORITY}; ssl_verify_client on;\n"
        "ssl_conf_command NumTickets 1; } }\n"
    )
    command = [program, "-e", "stderr", "-p", folder, "-c", folder / "nginx.conf"]
    with running("nginx", command, folder=folder) as process:
        wait_for("nginx", (folder / "pid").exists, process)
        yield ServerUnderTest(process, port, takes_reports=False)
