"""Where the demo listens: the addresses of `configs/demo`, or free ones in a copy of it."""

from __future__ import annotations

import atexit
import functools
import random
import re
import shutil
import socket
from collections.abc import Callable
from pathlib import Path
from typing import Final

import msgspec

import gateway
from gateway.core.errors import GatewayError

HOST: Final = "127.0.0.1"
_ADDRESS: Final = re.compile(rf"{re.escape(HOST)}:(\d+)")
_OURS: Final = range(10_000, 32_768)  # below ip_local_port_range, ip(7): those that whoever connects gets


class DemoPorts(msgspec.Struct, frozen=True, kw_only=True):
    """TCP ports on 127.0.0.1. The defaults are those written in `configs/demo`."""

    plant: int = 15020
    mqtt: int = 18830
    http: int = 18080
    console: int = 18081


class Place(msgspec.Struct, frozen=True):
    """The configuration the gateway runs from, the ports in it, and what to tell about that."""

    config: Path
    ports: DemoPorts
    remark: str = ""


def demo_config(name: str = "demo") -> Path:
    """`configs/NAME` beside the sources, or where the package carries it."""
    package = Path(gateway.__file__).parent
    places = (package.parent / "configs" / name, package / "share" / "configs" / name)
    for place in places:
        if place.is_dir():
            return place
    raise GatewayError(f"the demo's configuration is missing, expected at {places[0]} or {places[1]}")


def settle(config: Path, *, copy_to: Path) -> Place:
    """`config` itself where its ports are free; else a copy in `copy_to` with free ones, and a remark."""
    wanted = DemoPorts()
    busy = [port for port in msgspec.structs.astuple(wanted) if not _is_free(port)]
    if not busy:
        return Place(config, wanted)
    chosen = DemoPorts(**{name: free_port() for name in wanted.__struct_fields__})
    shutil.copytree(config, copy_to)
    _rewrite(copy_to, wanted, chosen)
    numbers = ", ".join(map(str, busy))
    remark = f"port {numbers} is taken here: running from a copy with other ports, in {copy_to}"
    return Place(copy_to, chosen, remark)


def settle_any(config: Path, *, copy_to: Path) -> None:
    """A copy of `config` whose addresses on this machine are free."""
    _copy(config, copy_to, lambda port: port if _is_free(port) else free_port())


def copy_with_free_ports(config: Path, *, copy_to: Path) -> None:
    """A copy of `config` in which every port of this machine is another, which this process holds."""
    _copy(config, copy_to, lambda _port: free_port())


def _copy(config: Path, copy_to: Path, choose: Callable[[int], int]) -> None:
    shutil.copytree(config, copy_to)
    chosen = functools.cache(choose)
    for path in sorted(copy_to.rglob("*.yaml")):
        text = _ADDRESS.sub(lambda found: f"{HOST}:{chosen(int(found[1]))}", path.read_text(encoding="utf-8"))
        path.write_text(text, encoding="utf-8")


def _rewrite(directory: Path, wanted: DemoPorts, chosen: DemoPorts) -> None:
    pairs = [
        (f"{HOST}:{before}", f"{HOST}:{after}")
        for before, after in zip(
            msgspec.structs.astuple(wanted), msgspec.structs.astuple(chosen), strict=True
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
    """A TCP port on which nobody listens. Until this process ends, only who names the port can have it."""
    while True:
        port = random.choice(_OURS)  # noqa: S311 - it only has to differ
        held = socket.socket()
        try:
            held.bind((HOST, port))  # refused where any other socket has it, also one that does not listen
        except OSError:
            held.close()
            continue
        held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # socket(7): others may bind, and listen
        atexit.register(held.close)
        return port


def _is_free(port: int) -> bool:
    """Whether a port of the configuration can stay."""
    return _can_listen(port)


def _can_listen(port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((HOST, port))
        except OSError:
            return False
    return True
