"""Chooses the demo's ports: those in `configs/demo`, or free ones."""

from __future__ import annotations

import atexit
import functools
import random
import re
import shutil
import socket
from pathlib import Path
from typing import Final

import msgspec

import gateway
from gateway.core.errors import GatewayError
from gateway.disk.mounts import memory_mount

HOST: Final = "127.0.0.1"
_ADDRESS: Final = re.compile(rf"{re.escape(HOST)}:(\d+)")
# below ip_local_port_range (see ip(7)), from which outgoing connections get their ports
_PORT_RANGE: Final = range(10_000, 32_768)


class DemoPorts(msgspec.Struct, frozen=True, kw_only=True):
    """TCP ports on 127.0.0.1. The defaults are those written in `configs/demo`."""

    plant: int = 15020
    mqtt: int = 18830
    http: int = 18080
    console: int = 18081


class DemoSetup(msgspec.Struct, frozen=True):
    """The configuration directory that the gateway runs from, its ports, and an optional notice
    for the user.
    """

    config: Path
    ports: DemoPorts
    remark: str = ""


def demo_config(name: str = "demo") -> Path:
    """Return the directory `configs/NAME`, either next to the sources or inside the installed package."""
    package = Path(gateway.__file__).parent
    candidates = (package.parent / "configs" / name, package / "share" / "configs" / name)
    for candidate in candidates:
        if candidate.is_dir():
            return candidate
    raise GatewayError(f"the demo's configuration is missing, expected at {candidates[0]} or {candidates[1]}")


def prepare_config(config: Path, *, copy_to: Path) -> DemoSetup:
    """Copy `config` to `copy_to`. If one of its ports is in use, the copy gets free ports and a notice."""
    _copy_writable(config, copy_to)
    defaults = DemoPorts()
    busy = [port for port in msgspec.structs.astuple(defaults) if not _is_free(port)]
    if not busy:
        return DemoSetup(copy_to, defaults)
    chosen = DemoPorts(**{name: free_port() for name in defaults.__struct_fields__})
    _rewrite(copy_to, defaults, chosen)
    numbers = ", ".join(map(str, busy))
    remark = f"port {numbers} is in use: running from a copy with other ports, in {copy_to}"
    return DemoSetup(copy_to, chosen, remark)


def copy_with_free_ports(config: Path, *, copy_to: Path) -> None:
    """Copy `config` to `copy_to`, replacing every loopback port with one that this process reserves."""
    _copy_writable(config, copy_to)
    chosen = functools.cache(lambda _port: free_port())
    for path in sorted(copy_to.rglob("*.yaml")):
        text = _ADDRESS.sub(lambda found: f"{HOST}:{chosen(int(found[1]))}", path.read_text(encoding="utf-8"))
        path.write_text(text, encoding="utf-8")


def _copy_writable(config: Path, copy_to: Path) -> None:
    """Copy a directory without its permissions, because an installation can be read-only."""
    paths = list(config.iterdir())
    copy_to.mkdir(parents=True)
    for path in paths:
        if path.is_dir():
            _copy_writable(path, copy_to / path.name)
        else:
            shutil.copyfile(path, copy_to / path.name)
    if (main_file := copy_to / "gateway.yaml").is_file() and memory_mount(copy_to):
        _declare_memory(main_file)


def _declare_memory(main_file: Path) -> None:
    """Add `journal: {in_memory: intended}`, because a demo's state is beside this copy, and temporary."""
    text = main_file.read_text(encoding="utf-8")
    if re.search(r"(?m)^journal:", text) is None:
        text += "\njournal: {in_memory: intended}\n"
    elif "in_memory" not in text:
        text = re.sub(r"(?m)^journal:.*\n( +)(?=\w)", r"\g<0>in_memory: intended\n\1", text)
    main_file.write_text(text, encoding="utf-8")


def _rewrite(directory: Path, defaults: DemoPorts, chosen: DemoPorts) -> None:
    pairs = [
        (f"{HOST}:{before}", f"{HOST}:{after}")
        for before, after in zip(
            msgspec.structs.astuple(defaults), msgspec.structs.astuple(chosen), strict=True
        )
    ]
    missing = {before for before, _ in pairs}
    for path in sorted(directory.rglob("*.yaml")):
        text = path.read_text(encoding="utf-8")
        for before, after in pairs:
            if before in text:
                missing.discard(before)
                text = text.replace(before, after)
        path.write_text(text, encoding="utf-8")
    if missing:
        raise GatewayError(f"{directory}: expected {', '.join(sorted(missing))} in it, found no such address")


def free_port() -> int:
    """Reserve and return a free TCP port.

    Until this process exits, the port is available only to a socket that binds it explicitly.
    """
    while True:
        port = random.choice(_PORT_RANGE)  # noqa: S311 - not used for security
        reservation = socket.socket()
        try:
            # fails if any other socket is bound to the port, even one that is not listening
            reservation.bind((HOST, port))
        except OSError:
            reservation.close()
            continue
        # socket(7): lets other sockets bind and listen
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        atexit.register(reservation.close)
        return port


def _is_free(port: int) -> bool:
    """Return whether a configured port is free and can be kept."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((HOST, port))
        except OSError:
            return False
    return True
