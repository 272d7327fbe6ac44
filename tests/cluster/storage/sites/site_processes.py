"""Real sites on loopback: clusters of real gateways, each with its storage process."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final, Self
from urllib.parse import quote

from gateway.cluster.api import KEYS
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.sites.lines import site_name
from gateway.features.demo.ports import free_port
from gateway.terminal.control_client import call
from tests.cluster.members import Members
from tests.cluster.storage.storage_process import Storage
from tests.support.certificates import Authority
from tests.system.waiting import LOOPBACK


class RealSite:
    """One real site. `cluster(…)` runs `gateway cluster …` at its first member."""

    def __init__(self, members: Members, before: tuple[str, ...] = ()) -> None:
        self._before = before
        # Wraps `put` and `delete`. It is called with the command's arguments and a function that runs it.
        self.on_write: Callable[[Sequence[str], Callable[[], str]], str] = lambda _arguments, run: run()
        self.members: Final = members
        self.storages: Final = {number: Storage(members.gateways[number]) for number in members.numbers}

    def cluster(self, *arguments: str, number: int = 1) -> str:
        run = partial(self.members.cluster, number, *arguments)
        return self.on_write(arguments, run) if arguments[0] in {"put", "delete"} else run()

    @property
    def is_up(self) -> bool:
        """Whether all its gateways are running."""
        return all(gateway.process is not None for gateway in self.members.gateways.values())

    def put(self, key: bytes, value: bytes) -> None:
        """Write any key, including internal ones."""

        async def put() -> None:
            async with self.members.client() as client:
                await client.put(key, value)

        asyncio.run(put())

    def has(self, key: bytes) -> bool:
        """Return whether the site's own store has a key. `cluster get` would fetch it for a paused copy."""

        view = call("GET", f"{KEYS}{quote(key, safe='')}", self.members.gateways[1].state, {})
        return json.loads(view)["value"] is not None

    def start(self) -> None:
        self.members.start_all(self._run_command if self._before else None)
        self.start_storage()

    def start_storage(self) -> None:
        """Start the storage process of each member."""
        for storage in self.storages.values():
            storage.start(*self._before)

    def _run_command(self, *arguments: str) -> str:
        state = str(self.members.gateways[1].state)
        command = [sys.executable, "-m", "gateway.cli.main", "cluster", *arguments, "--state", state]
        done = subprocess.run([*self._before, *command], capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    def shut_down(self) -> None:
        """Stop all processes gracefully."""
        for number, storage in self.storages.items():
            assert storage.stop() == 0, storage.log
            assert self.members.gateways[number].stop()[0] == 0

    def restart(self, *, before: tuple[str, ...]) -> None:
        """Restart on the same state, with `before` as the new prefix of all commands."""
        self._before = before
        self.members.before = lambda _number: before
        for gateway in self.members.gateways.values():
            gateway.start(*before)
        self.members.leader()
        self.start_storage()

    def stop(self) -> None:
        for storage in self.storages.values():
            storage.kill()
        self.members.stop()


class RealSites:
    """A context manager that starts and stops several real sites."""

    def __init__(
        self,
        folder: Path,
        names: Sequence[str] = ("north", "south"),
        *,
        count: int | Mapping[str, int] = 1,
        rules: Sequence[Mapping[str, Any]] = (),
        ways: Callable[[str, str, int], str] = lambda _source, _target, port: f"{LOOPBACK}:{port}",
        hosts: Mapping[str, str] | None = None,
        before: Mapping[str, tuple[str, ...]] | None = None,
        storage: Mapping[str, Mapping[str, Any]] | None = None,
        sections: Mapping[str, Any] | None = None,
    ) -> None:
        """Configure the sites, with `count` members each.

        `ways(source, target, port)` returns the address at which one site reaches another. `hosts` (listen
        address), `before` (command prefix) and `storage` (extra settings) are keyed by site. `sections` are
        added to every gateway's configuration.
        """
        counts = dict.fromkeys(names, count) if isinstance(count, int) else count
        self.rules: Final = [SiteRule.model_validate(rule) for rule in rules]
        folder.mkdir(parents=True, exist_ok=True)
        authority = Authority(folder, "sites")
        self.ports: Final = {
            (name, number): free_port() for name in names for number in range(1, counts[name] + 1)
        }
        self.sites: Final[dict[str, RealSite]] = {}
        for name in names:
            cert, key = authority.issue(name, dns=site_name(name))
            others = {}
            for other in names:
                if other != name:
                    ports = [port for (site, _), port in self.ports.items() if site == other]
                    addresses = [ways(name, other, port) for port in ports]
                    others[other] = {"lines": {"line": {"addresses": addresses}}}

            def section(number: int, name: str = name, others: Any = others) -> dict[str, Any]:
                return {
                    **(sections or {}),
                    "gateway": {"name": f"{name}{number}", "site": name},
                    "storage": {"listen": f"{LOOPBACK}:0", **(storage or {}).get(name, {})},
                    "sites": {
                        "listen": f"{(hosts or {}).get(name, LOOPBACK)}:{self.ports[name, number]}",
                        "ca": "sites.pem", "cert": "site.pem", "key_file": "site.key",
                        "others": others, "rules": list(rules),
                    },
                }  # fmt: skip

            words = (before or {}).get(name, ())
            members = Members(folder / name, counts[name], site=section, before=lambda _, words=words: words)
            for number in members.numbers:
                for target, source in (("sites.pem", authority.file), ("site.pem", cert), ("site.key", key)):
                    path = members.gateways[number].config_dir / target
                    path.write_bytes(source.read_bytes())
                    path.chmod(0o600)
            self.sites[name] = RealSite(members, words)

    def __getitem__(self, name: str) -> RealSite:
        return self.sites[name]

    def start(self) -> None:
        for site in self.sites.values():
            site.start()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        for site in self.sites.values():
            site.stop()
