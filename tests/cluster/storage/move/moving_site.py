"""Real gateways with storage platforms, and the steps of the manual for moving their store."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any, Final, Self

import edge_gateway as eg

from gateway.api.management.wire import EtcdSettings, NatsSettings
from gateway.features.demo.ports import free_port
from tests.cluster.member_rig import cache_gateway
from tests.cluster.members import Members
from tests.cluster.storage.storage_process import Storage
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway
from tests.system.waiting import LOOPBACK, ROOT, until

SYNC: Final = {
    "journal": {"unsynchronised": "trust"},
    "sync": [{"documents": "plans", "uplink": "cluster", "topic": "plans"}],
}


def engine_section(servers: EtcdSettings | NatsSettings) -> dict[str, Any]:
    """Return the keys of `storage` that select these servers."""
    if isinstance(servers, EtcdSettings):
        return {"engine": "etcd", "etcd": {"addresses": list(servers.addresses)}}
    section = {"addresses": list(servers.addresses), "monitoring": list(servers.monitoring)}
    return {"engine": "nats", "nats": section}


class MovingSite:
    """A context manager for a cluster whose platforms keep their ports, as a real site's do."""

    def __init__(self, folder: Path, count: int = 1, *, tls: str = "auto", has_shadows: bool = False) -> None:
        self._sync: Final = SYNC if has_shadows else {}
        self._ports: Final = {number: free_port() for number in range(1, count + 1)}
        self._tls: Final = tls
        self._keys: dict[str, Any] = {}
        self.members: Final = Members(folder, count, site=self._sections)
        self.storages: Final = {number: Storage(self.members.gateways[number]) for number in self._ports}
        self.draft: Final = folder / "draft"

    def _sections(self, number: int) -> dict[str, Any]:
        storage = {"listen": f"{LOOPBACK}:{self._ports[number]}", "tls": self._tls, **self._keys}
        return {"storage": storage, **self._sync}

    def new_cache(self) -> Gateway:
        """Return a gateway outside the cluster, which caches its keys and shares the same shadows."""
        addresses: Any = self.members.addresses
        cache = cache_gateway(self.members, self.members.folder / "cache", addresses)
        file = cache.config_dir / "gateway.yaml"
        file.write_text(file.read_text().replace("{", json.dumps(SYNC)[:-1] + ",", 1))
        return cache

    def __enter__(self) -> Self:
        try:
            self.members.start_all()
            for storage in self.storages.values():
                storage.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for storage in self.storages.values():
            storage.kill()
        self.members.stop()

    def write_configuration(self, number: int, keys: dict[str, Any]) -> None:
        """Write a gateway's configuration with these further keys of `storage`."""
        self._keys = keys
        self.members.configure(number)

    def configure(self, number: int, keys: dict[str, Any]) -> None:
        """As `write_configuration`, and reload it."""
        self.write_configuration(number, keys)
        self.members.gateways[number].reload()

    def write_draft(self, keys: dict[str, Any]) -> None:
        """Copy the first gateway's configuration to `draft`, with these further keys of `storage`."""
        config = self.members.gateways[1].config_dir
        active = (config / "gateway.yaml").read_text()
        self.write_configuration(1, keys)
        shutil.copytree(config, self.draft, dirs_exist_ok=True)
        (config / "gateway.yaml").write_text(active)

    def start_move(self, *options: str) -> subprocess.Popen[str]:
        """Start `gateway cluster move` on the first gateway."""
        command = [sys.executable, "-m", "gateway.cli.main", "cluster", "move", str(self.draft), *options]
        return subprocess.Popen(
            [*command, "--state", str(self.members.gateways[1].state)],
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, cwd=ROOT,
        )  # fmt: skip

    def move(self, *options: str, exit_code: int = 0) -> str:
        """Run `gateway cluster move` and return its output."""
        with self.start_move(*options) as process:
            try:
                output = process.communicate(timeout=scaled_timeout(600))[0]
            finally:
                process.kill()
        assert process.returncode == exit_code, output
        return output

    def add_application(self, name: str) -> str:
        """Add an application that may read and write everything, and return its secret."""
        add = ("add", name, "--may", "read,write *")
        return until(lambda: re.search(r"gws_\S+", self.storages[1].app(*add)), name)[0]

    def program(self, name: str, secret: str, *numbers: int, timeout_s: float = 60) -> eg.Client:
        """Return a client for some gateways, or for all."""
        authority = self.members.gateways[1].state / "storage-files" / "authority.pem"
        return eg.Client(
            *(f"{LOOPBACK}:{self._ports[number]}" for number in numbers or self._ports),
            application=name,
            secret=secret,
            authority=authority if self._tls == "always" else None,
            timeout_s=scaled_timeout(timeout_s),
        )

    def await_warning(self, number: int, text: str) -> None:
        """Wait until a gateway's health has a text."""
        gateway = self.members.gateways[number]
        until(lambda: text in str(gateway.get("/healthz").json), lambda: str(gateway.get("/healthz").json))
