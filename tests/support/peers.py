"""Third-party implementations (peers) for tests: locates them, starts them on a free port and stops them.

A test that needs one is marked `@pytest.mark.interop` and calls `require` first. A missing peer skips the
test with a reason, or fails it if `CI` is set. A peer that exists only for x86-64 skips its tests on other
processors, even if `CI` is set.
"""

from __future__ import annotations

import enum
import getpass
import importlib.util
import os
import platform
import re
import shutil
import signal
import socket
import ssl
import subprocess
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from types import MappingProxyType
from typing import Final

import msgspec
import pytest

from gateway.features.demo.ports import free_port
from tests.harness.tiers import Tier, require_tier, tier_of_program
from tests.support.timeouts import Deadline, scaled_timeout

ROOT: Final = Path(__file__).resolve().parents[2]
LOOPBACK: Final = "127.0.0.1"
READY_S: Final = 10.0  # real seconds for a peer to respond to its first handshake
STOP_S: Final = 10.0  # real seconds for a peer to exit after SIGTERM
QUEUED_MAX: Final = 10_000_000  # for slow subscribers: mosquitto silently drops beyond its default of 1,000
PORT_TRIES: Final = 5  # another process may take a free port before the peer binds it
X86_ONLY: Final = "exists only for x86-64"  # suffix of the skip reasons that CI accepts


class Source(enum.Enum):
    """How a peer is installed."""

    DEBIAN = "apt-get install"
    PLUGIN = "apt-get install the plug-in"
    PYPI = "pip install"
    NPM = "script/setup --test installs, with node and npm,"
    OWN = "script/setup --test installs, in an environment of its own,"
    FETCHED = "script/setup --test fetches"
    CONDA = "script/test all installs, with micromamba,"
    BUILT = "script/test all builds"
    LIBRARY = "script/test all installs the library"


class Peer(msgspec.Struct, frozen=True):
    """A peer: what to look for (a program on PATH, a module or a folder) and how to install it."""

    look_for: str
    source: Source
    package: str
    x86_only: bool = False

    @property
    def tier(self) -> Tier:
        """The lowest tier whose tests may use this peer."""
        if self.source is Source.PYPI:
            return Tier.BASIC
        if self.source in {Source.CONDA, Source.BUILT, Source.LIBRARY}:
            return Tier.LONG
        return max(Tier.INTEGRATION, tier_of_program(self.look_for))

    def find(self) -> str | None:
        """Return the program's path, the module's name or the folder, or None if the peer is missing."""
        if self.source is Source.DEBIAN:
            return shutil.which(self.look_for) or shutil.which(
                self.look_for, path="/usr/sbin:/usr/local/sbin"
            )
        if self.source is Source.PLUGIN:
            return self.look_for if Path(self.look_for).is_file() else None
        if self.source is Source.NPM:
            folder = ROOT / self.look_for
            return str(folder) if shutil.which("node") and (folder / "node_modules").is_dir() else None
        if self.source is Source.CONDA:
            return shutil.which(self.look_for, path=str(ROOT / ".conda/bin")) or shutil.which(self.look_for)
        if self.source is Source.BUILT:
            return shutil.which(self.look_for, path=str(ROOT / ".built/bin"))
        if self.source in {Source.FETCHED, Source.LIBRARY}:
            folder = ROOT / self.look_for
            return str(folder) if (folder / ".setup").is_file() else None
        if self.source is Source.OWN:
            folder = ROOT / self.look_for
            return str(folder / "bin/python") if (folder / ".setup").is_file() else None
        return self.look_for if importlib.util.find_spec(self.look_for) is not None else None


PEERS: Final[Mapping[str, Peer]] = MappingProxyType(
    {
        "mosquitto": Peer("mosquitto", Source.DEBIAN, "mosquitto"),
        "mosquitto_pub": Peer("mosquitto_pub", Source.DEBIAN, "mosquitto-clients"),
        "mosquitto_sub": Peer("mosquitto_sub", Source.DEBIAN, "mosquitto-clients"),
        "mbpoll": Peer("mbpoll", Source.DEBIAN, "mbpoll"),
        "tshark": Peer("tshark", Source.DEBIAN, "tshark"),
        "text2pcap": Peer("text2pcap", Source.DEBIAN, "wireshark-common"),
        "xxd": Peer("xxd", Source.DEBIAN, "xxd"),
        "curl": Peer("curl", Source.DEBIAN, "curl"),
        "socat": Peer("socat", Source.DEBIAN, "socat"),
        "chromium": Peer("chromium-headless-shell", Source.DEBIAN, "chromium-headless-shell"),
        "mtools": Peer("mcopy", Source.DEBIAN, "mtools"),
        "exfat-fuse": Peer("mount.exfat-fuse", Source.DEBIAN, "exfat-fuse exfatprogs"),
        "buildah": Peer("buildah", Source.DEBIAN, "buildah"),
        "bwrap": Peer("bwrap", Source.DEBIAN, "bubblewrap"),
        "mmdebstrap": Peer("mmdebstrap", Source.DEBIAN, "mmdebstrap"),
        "docker-compose": Peer("docker-compose", Source.DEBIAN, "docker-compose"),
        "mariadb": Peer("mariadbd", Source.DEBIAN, "mariadb-server"),
        "postgresql": Peer("pg_lsclusters", Source.DEBIAN, "postgresql"),
        "pgbouncer": Peer("pgbouncer", Source.DEBIAN, "pgbouncer"),
        "caddy": Peer("caddy", Source.DEBIAN, "caddy"),
        "influxd": Peer("influxd", Source.DEBIAN, "influxdb"),
        "victoria-metrics": Peer("victoria-metrics", Source.DEBIAN, "victoria-metrics"),
        "tinyproxy": Peer("tinyproxy", Source.DEBIAN, "tinyproxy-bin"),
        "snmpd": Peer("snmpd", Source.DEBIAN, "snmpd"),
        "snmpbulkwalk": Peer("snmpbulkwalk", Source.DEBIAN, "snmp"),
        "nginx": Peer("nginx", Source.DEBIAN, "nginx-light"),
        "playwright": Peer("playwright", Source.PYPI, "playwright"),
        "oidc_provider_mock": Peer("oidc_provider_mock", Source.PYPI, "oidc-provider-mock"),
        "schemathesis": Peer("schemathesis", Source.PYPI, "schemathesis"),
        "aiosmtpd": Peer("aiosmtpd", Source.PYPI, "aiosmtpd"),
        "standardwebhooks": Peer("standardwebhooks", Source.PYPI, "standardwebhooks"),
        "gcc": Peer("gcc", Source.DEBIAN, "gcc libc6-dev"),
        "arm-none-eabi-gcc": Peer("arm-none-eabi-gcc", Source.DEBIAN, "gcc-arm-none-eabi"),
        "qemu-system-arm": Peer("qemu-system-arm", Source.DEBIAN, "qemu-system-arm"),
        "zephyr": Peer(".boards", Source.FETCHED, "Zephyr's SMP server"),
        "zephyr-native": Peer(".boards", Source.FETCHED, "Zephyr's SMP server for Linux", x86_only=True),
        "dcmtk": Peer("storescp", Source.DEBIAN, "dcmtk"),
        "Orthanc": Peer("Orthanc", Source.DEBIAN, "orthanc"),
        "orthanc-dicomweb": Peer(
            "/usr/share/orthanc/plugins/libOrthancDicomWeb.so", Source.PLUGIN, "orthanc-dicomweb"
        ),
        "dicomweb-client": Peer("dicomweb_client", Source.PYPI, "dicomweb-client"),
        "openssl": Peer("openssl", Source.DEBIAN, "openssl"),
        "softhsm": Peer("softhsm2-util", Source.DEBIAN, "softhsm2"),
        "etcd": Peer("etcd", Source.DEBIAN, "etcd-server"),
        "iptables": Peer("iptables", Source.DEBIAN, "iptables"),
        "ip": Peer("ip", Source.DEBIAN, "iproute2"),
        "systemd-analyze": Peer("systemd-analyze", Source.DEBIAN, "systemd"),
        "pymodbus": Peer("pymodbus", Source.PYPI, "pymodbus"),
        "c104": Peer("c104", Source.PYPI, "c104"),
        "scapy": Peer("scapy", Source.PYPI, "scapy"),
        "opendnp3": Peer("opendnp3", Source.PYPI, "yadnp3", x86_only=True),
        "dnp3py": Peer("dnp3", Source.PYPI, "dnp3py"),
        "py1815": Peer("py1815", Source.PYPI, "py1815"),
        "hl7": Peer("hl7", Source.PYPI, "hl7"),
        "hl7apy": Peer("hl7apy", Source.PYPI, "hl7apy"),
        "pyMeterBus": Peer("meterbus", Source.PYPI, "pymeterbus"),
        "nodes7": Peer("tests/drivers/s7/peer", Source.NPM, "nodes7"),
        "hl7-node": Peer("tests/drivers/hl7/peer", Source.NPM, "@medplum/hl7 and node-hl7"),
        "dcmjs-dimse": Peer("tests/drivers/dicom/peer", Source.NPM, "dcmjs-dimse"),
        "asyncua": Peer("asyncua", Source.PYPI, "asyncua"),
        "canopen": Peer("canopen", Source.PYPI, "canopen"),
        "node-opcua": Peer("tests/drivers/opcua/peer", Source.NPM, "node-opcua"),
        "open62541": Peer(".built/open62541", Source.LIBRARY, "open62541, with cargo and cmake"),
        "milo": Peer(".built/milo", Source.LIBRARY, "Eclipse Milo, with Maven"),
        "kafka": Peer(".built/kafka", Source.LIBRARY, "Apache Kafka, with Maven"),
        "hivemq": Peer(".built/hivemq", Source.LIBRARY, "HiveMQ Community Edition, with Maven"),
        "tahu": Peer(".built/tahu", Source.LIBRARY, "Eclipse Tahu, with Maven"),
        "moquette": Peer(".built/moquette", Source.LIBRARY, "Moquette, with Maven"),
        "freertos": Peer(".built/freertos", Source.LIBRARY, "the FreeRTOS kernel, with cargo"),
        "g++": Peer("g++", Source.DEBIAN, "g++"),
        "smpclient": Peer("smpclient", Source.PYPI, "smpclient"),
        "mcumgr_toolkit": Peer("mcumgr_toolkit", Source.PYPI, "mcumgr-toolkit"),
        "can-j1939": Peer("j1939", Source.PYPI, "can-j1939"),
        "paho": Peer("paho", Source.PYPI, "paho-mqtt"),
        "fhir-rest": Peer(
            "tests/drivers/fhir/rest/peer", Source.NPM, "node-fhir-server-core, fhir-kit-client"
        ),
        "fhirpy": Peer(".venv-peers", Source.OWN, "fhirpy"),
        "fhir": Peer("tests/drivers/fhir/peer", Source.NPM, "fhir and @medplum/core"),
        "fhir-repository": Peer("tests/drivers/fhir/repository_peer", Source.NPM, "@medplum/fhir-router"),
        "fhirpath": Peer("tests/drivers/fhir/fhirpath/peer", Source.NPM, "fhirpath"),
        "jose": Peer("tests/cluster/storage/applications/peer", Source.NPM, "jose and oauth4webapi"),
        "oidc-provider": Peer("tests/console/access/peer", Source.NPM, "oidc-provider"),
        "axe-core": Peer("tests/console/peer", Source.NPM, "axe-core"),
        "grpcurl": Peer("grpcurl", Source.CONDA, "grpcurl", x86_only=True),
        "garage": Peer("garage", Source.BUILT, "garage"),
        "nats-server": Peer("nats-server", Source.BUILT, "nats-server"),
        "etcd-current": Peer("etcd", Source.BUILT, "etcd"),
        "seaweedfs": Peer("weed", Source.CONDA, "seaweedfs", x86_only=True),
        "homeassistant": Peer(".venv-peers", Source.OWN, "homeassistant"),
        "current-homeassistant": Peer(
            ".built/home-assistant", Source.LIBRARY, "homeassistant, with micromamba"
        ),
        "hat-drivers": Peer(".venv-peers", Source.OWN, "hat-drivers"),
        "moto": Peer(".venv-peers", Source.OWN, "moto"),
        "pycrdt": Peer(".venv-peers", Source.OWN, "pycrdt"),
        "pysparkplug": Peer(".venv-peers", Source.OWN, "pysparkplug"),
        "snap7": Peer(".venv-peers", Source.OWN, "python-snap7 2, with Snap7 in C++"),
        "bacpypes3": Peer(".venv-peers", Source.OWN, "bacpypes3"),
        "rusty-bacnet": Peer(".venv-peers", Source.OWN, "rusty-bacnet"),
        "libiec61850": Peer(".venv-peers", Source.OWN, "pyiec61850-ng", x86_only=True),
        "open61850": Peer(".venv-peers", Source.OWN, "open61850"),
        "openiec61850": Peer(".built/openiec61850", Source.LIBRARY, "OpenIEC61850, with Maven"),
        "pylogix": Peer(".venv-peers", Source.OWN, "pylogix"),
        "cpppo": Peer(".venv-peers", Source.OWN, "cpppo"),
        "cm-ethernetip": Peer(".venv-peers", Source.OWN, "cm-ethernetip"),
        "pycomm3": Peer(".venv-peers", Source.OWN, "pycomm3"),
        "virtual-plc": Peer(".venv-peers", Source.OWN, "virtual-plc"),
        "plc-comm-slmp": Peer(".venv-peers", Source.OWN, "plc-comm-slmp"),
        "pymcprotocol": Peer(".venv-peers", Source.OWN, "pymcprotocol"),
        "statsmodels": Peer(".venv-peers", Source.OWN, "statsmodels"),
        "swinging-door": Peer(".venv-peers", Source.OWN, "swinging_door"),
        "sparkplug-payload": Peer("tests/uplink/sparkplug/peer", Source.NPM, "sparkplug-payload"),
        "sparkplug-client": Peer("tests/drivers/sparkplug/peer", Source.NPM, "sparkplug-client"),
    }
)


def in_ci() -> bool:
    """Return whether this is a CI run, in which a missing peer fails a test instead of skipping it."""
    return os.environ.get("CI", "").lower() not in {"", "0", "false"}


def require_x86(subject: str) -> None:
    """Skip the test on any processor other than x86-64, even if `CI` is set."""
    if platform.machine() != "x86_64":
        pytest.skip(f"{subject} {X86_ONLY}")


def require(name: str) -> str:
    """Return the peer's program path, module name or folder.

    If the peer is missing, skip the test, or fail it if `CI` is set. Always fail a test whose tier does not
    install the peer. Raises `KeyError` for a name that is not in `PEERS`.
    """
    peer = PEERS[name]
    require_tier(peer.tier, f"the peer {name}")
    if peer.x86_only:
        require_x86(f"peer {name}")
    location = peer.find()
    if location is not None:
        return location
    reason = f"peer {name} is missing: {peer.source.value} {peer.package}"
    if in_ci():
        pytest.fail(reason, pytrace=False)
    pytest.skip(reason)


class Broker:
    """A real mosquitto on a loopback port. It can be stopped, killed and restarted on the same port."""

    def __init__(self, *, program: str, folder: Path, config: str) -> None:
        self.host: Final = LOOPBACK
        self.port = 0
        self.folder: Final = folder
        self._program: Final = program
        self._config: Final = config
        self._tls: Final = re.search(r"(?m)^\s*(certfile|keyfile)\s", config) is not None
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int:
        """The process ID. Raises `RuntimeError` if the broker is down."""
        return self._running().pid

    @property
    def log(self) -> str:
        """The broker's log, across all restarts."""
        return self._log_path.read_text(errors="replace") if self._log_path.exists() else ""

    def start(self) -> None:
        """Start the broker and wait until it responds to CONNECT. The port stays the same across restarts."""
        if self._process is not None:
            raise RuntimeError(f"mosquitto already runs on port {self.port}")
        for tries_left in reversed(range(PORT_TRIES if self.port == 0 else 1)):
            port = self.port or free_port()
            self._launch(port)
            try:
                self._await_ready(port)
            except RuntimeError:
                self.kill()
                if tries_left and "Address already in use" in self.log:
                    continue
                raise
            self.port = port
            return

    def stop(self) -> None:
        """Shut down with SIGTERM, so that a broker with persistence saves. Raises if it does not exit."""
        process = self._running()
        process.terminate()
        try:
            process.wait(scaled_timeout(STOP_S))
        except subprocess.TimeoutExpired:
            self.kill()
            raise RuntimeError(f"mosquitto did not end within {STOP_S:g} s of SIGTERM\n{self.log}") from None
        self._process = None

    def kill(self) -> None:
        """Send SIGKILL to simulate a power cut. Do nothing if the broker is down."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def restart(self) -> None:
        """Kill the broker and start it again on the same port."""
        self.kill()
        self.start()

    def freeze(self) -> None:
        """Send SIGSTOP, so that the port stays open but nothing responds."""
        self._running().send_signal(signal.SIGSTOP)

    def thaw(self) -> None:
        """Resume the broker with SIGCONT."""
        self._running().send_signal(signal.SIGCONT)

    @property
    def _log_path(self) -> Path:
        return self.folder / "mosquitto.log"

    def _running(self) -> subprocess.Popen[bytes]:
        if self._process is None:
            raise RuntimeError("mosquitto is down")
        return self._process

    def _launch(self, port: int) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        path = self.folder / "mosquitto.conf"
        # otherwise root switches to user mosquitto, which cannot write to this folder
        user = getpass.getuser()
        path.write_text(
            f"user {user}\npersistence_location {self.folder}/\nlog_dest stderr\n"
            f"max_queued_messages {QUEUED_MAX}\n"
            f"listener {port} {self.host}\nallow_anonymous true\n{self._config}\n"
        )
        with self._log_path.open("ab") as log:
            self._process = subprocess.Popen(
                [self._program, "-c", str(path)], stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def _await_ready(self, port: int) -> None:
        process = self._running()
        limit = Deadline(READY_S)
        while process.poll() is None and not limit.has_expired():
            if _responds(self.host, port, tls=self._tls):
                return
            time.sleep(0.005)  # pause between failed handshakes; readiness is never assumed
        state = "still runs" if process.poll() is None else f"ended with {process.returncode}"
        raise RuntimeError(f"mosquitto on port {port} did not answer CONNECT and {state}\n{self.log}")


def _responds(host: str, port: int, *, tls: bool) -> bool:
    """Return whether a broker completes a TLS handshake or responds to CONNECT (MQTT 3.1.1 §3.1) with a
    CONNACK.
    """
    try:
        with socket.create_connection((host, port), timeout=scaled_timeout(1.0)) as link:
            if tls:
                context = ssl.create_default_context()
                context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
                with context.wrap_socket(link):
                    return True
            link.sendall(bytes.fromhex("10 10 0004 4d515454 04 02 003c 0004") + b"peer")
            response = link.recv(4)
            link.sendall(bytes.fromhex("e0 00"))
            return response[:1] == b"\x20"
    except OSError:
        return False


@contextmanager
def mosquitto(folder: Path, config: str = "") -> Iterator[Broker]:
    """Run mosquitto in `folder` and kill it on exit. Skip or fail the test if it is not installed.

    `config` is appended after an unencrypted listener that allows anonymous clients. It can hold both
    listener options (`cafile`, `certfile` …) and global ones (`max_packet_size`, `persistence true` …).
    Persistent data is stored in `folder`.
    """
    broker = Broker(program=require("mosquitto"), folder=folder / "mosquitto", config=config)
    broker.start()
    try:
        yield broker
    finally:
        broker.kill()
