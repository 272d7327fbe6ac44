"""Records the `History` of real sites, from commands, client calls and the files in their state folders."""

from __future__ import annotations

import asyncio
import hashlib
import json
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import edge_gateway as eg

from gateway.cluster.client import ClusterClient
from gateway.cluster.wire.files import FileReference
from gateway.core.errors import GatewayError
from gateway.terminal.control_client import call
from tests.cluster.storage.sites import invariants
from tests.cluster.storage.sites.invariants import History, Result, Stored, Transition, Write, matching_rule
from tests.cluster.storage.sites.site_processes import RealSite, RealSites
from tests.support.timeouts import Deadline, scaled_timeout

ATTEMPT_S: Final = 3.0  # for one read, which is retried
_OBJECT: Final = b"object of "


class RealRecorder:
    """A recorder for real sites. Create it before the first write, and call `check` at the end.

    `put` and `delete` commands are recorded automatically. Files and objects are identified by the SHA-256 of
    their content. Labels are not recorded.
    """

    def __init__(self, sites: RealSites) -> None:
        self.history: Final = History(sites.rules)
        self._sites: Final = sites.sites
        self._values: Final[dict[str, dict[bytes, bytes]]] = {name: {} for name in sites.sites}
        for name, site in self._sites.items():
            site.on_write = partial(self._command, name)

    def _command(self, site: str, arguments: Sequence[str], run: Callable[[], str]) -> str:
        value = None
        if arguments[0] == "put" and arguments[2] == "--file":
            value = _digest(Path(arguments[3]).read_bytes())
        elif arguments[0] == "put":
            value = arguments[2].encode()
        write = self._start_write(site, arguments[1], value)
        output = run()
        is_refused = "nothing was written" in output or "is locked" in output
        self._end(write, Result.CONFIRMED if "is done" in output else Result.REFUSED if is_refused else None)
        return output

    def upload(self, site: str, key: str, content: bytes) -> Write:
        """Store an object with the Python client."""
        write = self._start_write(site, key, _digest(content))
        try:
            with _client(self._sites[site]) as client:
                client.upload(key, content)
        except eg.Unknown:
            self._end(write, None)
        except eg.EdgeGatewayError:
            self._end(write, Result.REFUSED)
        else:
            self._end(write, Result.CONFIRMED)
        return write

    def _start_write(self, site: str, key: str, value: bytes | None) -> Write:
        self.observe()
        name = key.encode()
        write = Write(site, name, value, matching_rule(self.history.rules, name), time.monotonic())
        visible = self._values[site].get(name)
        write.parent = None if visible is None else self.history.find_write(name, visible)
        self.history.writes.append(write)
        return write

    def _end(self, write: Write, result: Result | None) -> None:
        write.result, write.ended_s = result or Result.UNKNOWN, time.monotonic()
        if write.rule and write.must_be_elsewhere and result is Result.CONFIRMED:
            others = [name for name in write.rule.at if name != write.site and self._sites[name].is_up]
            write.elsewhere = {name: self.read(name, write.key).get(write.key) for name in others}

    def observe(self) -> None:
        """Record how the keys of all running sites have changed since the previous call."""
        for name, before in self._values.items():
            current = self.read(name, is_checked=False)
            if not self._sites[name].is_up:
                continue
            now = {key: stored.value for key, stored in current.items()}
            for key in sorted(before.keys() | now.keys()):
                if before.get(key) != now.get(key):
                    change = Transition(name, key, before.get(key), now.get(key), time.monotonic())
                    self.history.transitions.append(change)
            self._values[name] = now

    def read(self, name: str, key: bytes = b"", *, is_checked: bool = True) -> dict[bytes, Stored]:
        """Return one key of a site, or all keys. Return none if it is stopped, possibly by another thread.

        With `is_checked`, also verify the content of files and objects.
        """
        site = self._sites[name]

        async def read() -> dict[bytes, Stored]:
            async with site.members.client(patience_s=ATTEMPT_S) as client:
                page = await (client.look(key) if key else client.look(b"\x01", b"\xff"))
                assert page.is_all
                return {
                    entry.key: await _read_stored(site, client, entry.key, entry.value, is_checked=is_checked)
                    for entry in page.held
                }

        limit = Deadline(30)
        while site.is_up:
            try:
                return asyncio.run(read())
            except GatewayError:
                if limit.has_expired():
                    raise
        return {}

    def check(self, *, within_s: float = 60) -> None:
        """Wait for convergence, and raise `Violation` unless all invariants hold.

        All sites must be running.
        """
        history, limit = self.history, Deadline(within_s)
        while True:
            self.observe()
            history.final = {name: self.read(name) for name in self._sites}
            if not any(invariants.sites_converge(history)) or limit.has_expired():
                break
            time.sleep(0.5)
        for name, site in self._sites.items():
            history.set_aside |= {key.encode() for key in dead_lettered_at(site)}
            files = [path for gateway in site.members.gateways.values() for path in gateway.state.rglob("*")]
            history.disks[name] = [path.read_bytes() for path in files if history.secrets and path.is_file()]
        invariants.check(history)


def dead_lettered_at(site: RealSite) -> dict[str, str]:
    """Return the writes of a deposed leader that `gateway cluster leads` lists."""
    return json.loads(call("GET", "/v1/sites/leads", site.members.gateways[1].state, {}))["beside"]


def _digest(content: bytes) -> bytes:
    return b"sha256 " + hashlib.sha256(content).hexdigest().encode()


def _client(site: RealSite) -> eg.Client:
    storage = site.storages[1]
    application, secret = storage.credentials()
    return eg.Client(storage.address, application=application, secret=secret, timeout_s=scaled_timeout(10))


async def _read_stored(
    site: RealSite, cluster: ClusterClient, key: bytes, value: bytes, *, is_checked: bool
) -> Stored:
    reference = FileReference.of(value)
    if reference is None and not value.startswith(_OBJECT):
        return Stored(value)
    digest = value.split(b", ")[1]
    if not is_checked:
        return Stored(digest)
    content = b""
    try:
        if reference is None:
            with _client(site) as client, client.open(key.decode()) as file:
                content = file.read()
        while reference is not None and len(content) < reference.size:
            content += await cluster.read_file(reference, len(content), reference.size - len(content))
    except eg.EdgeGatewayError:
        return Stored(digest, is_readable=False)
    except GatewayError as error:
        if "of this file" not in str(error):
            raise  # a different error, such as a slow member
        return Stored(digest, is_readable=False)
    return Stored(digest, is_readable=_digest(content) == digest)
