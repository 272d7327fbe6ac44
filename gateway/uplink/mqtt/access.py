"""Passwords, certificates and keys, tried before anything is stopped.

They are read again for each connection: some expire, and whoever renews them need not tell the gateway.
"""

from __future__ import annotations

import logging
import ssl
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.endpoint import Opener
from gateway.aio.pump import Pump
from gateway.aio.tls import TlsFault, TlsFiles, client_context, digest
from gateway.config.site import Site, UplinkSpec
from gateway.core.errors import Problem
from gateway.core.tasks import RunInThread
from gateway.uplink.mqtt import sas
from gateway.uplink.mqtt.config import BrokerUplink

_log = logging.getLogger("gateway.uplink")


class Access(msgspec.Struct, frozen=True):
    """For one uplink. `digest` tells whether the files say something else than before."""

    password: bytes | None
    tls: ssl.SSLContext | None
    digest: str
    sas_key: bytes | None = None
    read_again: Callable[[], Access | None] | None = None  # None where a file cannot be used now


def open_access(site: Site, spec: UplinkSpec) -> tuple[Access | None, list[Problem]]:
    """Read the files that an uplink names; None with every fault found where one cannot be used."""
    return open_files(site.directory, spec)


def open_files(directory: Path, spec: UplinkSpec) -> tuple[Access | None, list[Problem]]:
    """The same; `directory` is that of the site."""
    model = spec.model
    assert isinstance(model, BrokerUplink)
    problems: list[Problem] = []
    contents: list[tuple[str, bytes]] = []
    secrets: dict[str, bytes] = {}
    for key in ("password_file", "sas_key_file"):
        name = getattr(model, key)
        if name is None:
            continue
        path = directory / name
        try:
            secrets[key] = path.read_bytes()
            contents.append((key, secrets[key]))
            if key == "sas_key_file":
                secrets[key] = sas.key_of(secrets[key])
        except OSError as error:
            found = f"{path}, which cannot be read: {error.strerror}"
            problems.append(Problem((*spec.path, key), found, "a file that we may read"))
        except ValueError as error:
            found = f"{path} with {error}"
            problems.append(Problem((*spec.path, key), found, "the device's key, or its connection string"))
    tls = None
    named = {key: getattr(model, key) for key in ("ca", "cert", "key_file")}
    files = TlsFiles(**{key: None if name is None else directory / name for key, name in named.items()})
    try:
        contents += files.contents()
        if model.url.is_tls:
            tls = client_context(files)
    except TlsFault as fault:
        problems.append(Problem((*spec.path, fault.key), fault.found, fault.expected))
    if problems:
        return None, problems
    password = secrets.get("password_file")
    access = Access(
        password=None if password is None else password.rstrip(b"\r\n"),
        tls=tls,
        digest=digest(contents),
        sas_key=secrets.get("sas_key_file"),
        read_again=partial(_read_again, directory, spec),  # not the site: it is replaced by a reload
    )
    return access, []


def _read_again(directory: Path, spec: UplinkSpec) -> Access | None:
    access, problems = open_files(directory, spec)
    for problem in problems:
        _log.warning(
            "a secret cannot be read again, the one that was read before is used",
            extra={"uplink": spec.name, "found": problem.found, "expected": problem.expected},
        )
    return access


class FreshAccess:
    """An `Opener` that reads the secrets of its uplink again before each connection."""

    def __init__(self, access: Access, make: Callable[[Access], Opener], run_in_thread: RunInThread) -> None:
        self.access = access
        self._make: Final = make
        self._opener = make(access)
        self._run_in_thread: Final = run_in_thread
        self._is_first = True

    @property
    def address(self) -> str:
        """As `Opener.address`."""
        return self._opener.address

    @property
    def awaited(self) -> str:
        """As `Opener.awaited`."""
        return self._opener.awaited

    async def open(self, new_pump: Callable[[], Pump]) -> Pump:
        """As `Opener.open`."""
        if not self._is_first:
            await self._run_in_thread(self._read_again)
        self._is_first = False
        return await self._opener.open(new_pump)

    def release(self) -> None:
        """As `Opener.release`."""
        self._opener.release()

    def _read_again(self) -> None:
        access = None if self.access.read_again is None else self.access.read_again()
        if access is not None and access.digest != self.access.digest:
            self.access = access
            self._opener = self._make(access)
