"""A substation of real processes: three relays, a serial station, the gateway and two control centres."""

from __future__ import annotations

import subprocess
import time
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, Final, NamedTuple

from tests.kit.simulate.simulator import gateway as run_command
from tests.support.peers import require
from tests.system.process import Gateway
from tests.system.protocols.control_centre import Peer104
from tests.system.waiting import LOOPBACK, until

HERE: Final = Path(__file__).parent
RELAY_PORTS: Final = {"q1": 10201, "q2": 10202, "q3": 10203}  # in a network namespace of the test's own
CENTRE_PORTS: Final = {"iec": 2404, "dnp": 20000}
STATION_POINTS: Final = 29
GROUP: Final = "bay/trip"
OPEN, CLOSED = 1, 2


class Signal(NamedTuple):
    """A row of the signal list. `number` gives its addresses at both centres."""

    number: int
    device: str
    tag: str
    source: str | int  # its name in the device's log
    kind: str

    @property
    def name(self) -> str:
        return f"{self.device}/{self.tag}"

    def address(self, centre: str) -> str | int:
        prefix = {"single": "bi", "double": "dbi", "float": "ai"}[self.kind]
        return 1000 + self.number if centre == "iec" else f"{prefix}:{self.number}"

    def command_address(self, centre: str) -> int:
        return 5000 + self.number if centre == "iec" else self.number


def _list_signals() -> dict[str, Signal]:
    relay = [("breaker", "CSWI1.Pos.stVal", "double"), ("disconnector", "CSWI2.Pos.stVal", "double")]
    for n in range(1, 11):
        relay += [(f"trip-{n}", f"PTOC{n}.Op.general", "single")]
        relay += [(f"start-{n}", f"PTOC{n}.Str.general", "single")]
        relay += [(f"start-{n}-{p.lower()}", f"PTOC{n}.Str.phs{p}", "single") for p in "ABC"]
    relay += [(f"input-{n}", f"GGIO1.Ind{n}.stVal", "single") for n in range(1, 21)]
    relay += [(f"analog-{n}", f"GGIO1.AnIn{n}.mag.f", "float") for n in range(1, 19)]
    rows = [(device, *row) for device in RELAY_PORTS for row in relay]
    rows += [("rtu", f"input-{n}", n, "single") for n in range(1, STATION_POINTS + 1)]
    rows += [(*GROUP.split("/"), "", "single")]
    return {signal.name: signal for signal in (Signal(number, *row) for number, row in enumerate(rows))}


SIGNALS: Final = _list_signals()


def now_ms() -> int:
    return time.time_ns() // 10**6


def configuration(serial_port: Path) -> dict[str, Any]:
    """Return the site without `expose`. All timeouts are the defaults."""
    sizes = {"cause": 1, "common_address": 1, "object_address": 2}
    links = {name: {"driver": "iec61850", "host": f"{LOOPBACK}:{port}"} for name, port in RELAY_PORTS.items()}
    links["rtu"] = {"driver": "iec104", "protocol": "iec101", "transport": "serial", "sizes": sizes}
    links["rtu"] |= {"port": str(serial_port), "serial": "9600-8N1"}
    links["iec"] = {"driver": "iec104", "role": "server", "listen": f"{LOOPBACK}:{CENTRE_PORTS['iec']}"}
    links["dnp"] = {"driver": "dnp3", "role": "outstation", "listen": f"{LOOPBACK}:{CENTRE_PORTS['dnp']}"}
    links["dnp"] |= {"local": 10, "masters": {"main": 1}}
    blocks = {"reports": ["LD0/LLN0.status", "LD0/LLN0.values"], "instance": 1}
    devices = {name: {"link": name, "ied": name.upper(), **blocks, "tags": {}} for name in RELAY_PORTS}
    devices["rtu"] = {"link": "rtu", "common_address": 3, "tags": {}}
    devices["bay"] = {"tags": {"trip": {"expr": "any(q*/trip-*)"}}}
    for signal in SIGNALS.values():
        if signal.device == "rtu":
            devices["rtu"]["tags"][signal.tag] = {"at": signal.source, "type": "single"}
        elif signal.device in RELAY_PORTS:
            tag = {"at": f"LD0/{signal.source}", "type": "bool" if signal.kind == "single" else signal.kind}
            devices[signal.device]["tags"][signal.tag] = tag | (
                {"write": {}} if signal.kind == "double" else {}
            )
    site = {"version": 1, "gateway": {"name": "gw1"}, "http": {"listen": f"{LOOPBACK}:0"}}
    return site | {"links": links, "devices": devices}


def signal_list() -> bytes:
    """Return the utility's spreadsheet, as a German Excel saves it. A DNP3 control has a row of its own."""
    rows = [["tag", "# Meldetext", "iec common address", "iec address", "iec type", "iec command address"]]
    rows[0] += ["dnp class", "dnp address", "dnp command address"]
    for name, signal in SIGNALS.items():
        is_switch = signal.kind == "double"
        iec = [1, signal.address("iec"), signal.kind, signal.command_address("iec") if is_switch else ""]
        rows.append([name, f"Feld Süd {signal.number}", *iec, "", signal.address("dnp"), ""])
        if is_switch:
            rows.append([name, "Befehl", "", "", "", "", 0, *[f"bo:{signal.command_address('dnp')}"] * 2])
    return "".join(";".join(map(str, row)) + "\r\n" for row in rows).encode("utf-8-sig")


def import_signal_list(gateway: Gateway) -> str:
    """Run `gateway import signals`, and return its output."""
    sheet = gateway.folder / "signals.csv"
    sheet.write_bytes(signal_list())
    into = ["--into", str(gateway.config_dir), "--state", str(gateway.state)]
    done = run_command("import", "signals", str(sheet), *into, "--yes", "--confirm-outputs", "q*")
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


class Device:
    """A relay or the station. Its log continues across restarts."""

    def __init__(self, name: str, stack: ExitStack, *arguments: Any, program: str, python: str) -> None:
        self.name: Final = name
        self._runs: Final[list[Peer104]] = []
        self._launch: Final = lambda: stack.enter_context(
            closing(Peer104(*arguments, program=HERE / program, python=python))
        )
        self.start()

    def start(self) -> None:
        self._runs.append(self._launch())
        until(lambda: {"kind": "ready"} in self._runs[-1].reports, f"{self.name} is ready")

    def kill(self) -> None:
        self._runs[-1].close()

    def log(self, *kinds: str) -> list[dict[str, Any]]:
        return [line for run in self._runs for line in list(run.reports) if line["kind"] in kinds]

    def change(self, *changes: tuple[str, int]) -> None:
        """Set tags to values, a few milliseconds apart."""
        count = len(self.log("done"))
        sources = [f"{SIGNALS[f'{self.name}/{tag}'].source}={value}" for tag, value in changes]
        self._runs[-1].send_command(" ".join(sources))
        until(lambda: len(self.log("done")) > count, f"{self.name} has made the changes")


class Centre(Peer104):
    """c104 (`iec`) or opendnp3 (`dnp`)."""

    def __init__(self, name: str) -> None:
        self.name: Final = name
        peer, station, program = {
            "iec": ("c104", "1", "iec104_centre_peer.py"),
            "dnp": ("opendnp3", "10", "dnp3_centre_peer.py"),
        }[name]
        require(peer)
        super().__init__(station, CENTRE_PORTS[name], program=HERE / program)

    def log(self, *kinds: str) -> list[dict[str, Any]]:
        return [line for line in list(self.reports) if line["kind"] in kinds]

    def shown(self) -> dict[str, Any]:
        """Return the last value of each signal, or None if it is not good."""
        last = {line["at"]: line["value"] if line["is_good"] else None for line in self.log("event", "state")}
        return {name: last.get(signal.address(self.name)) for name, signal in SIGNALS.items()}

    def operate(self, name: str, position: int) -> bool:
        """Operate a switch, and return whether the response was positive."""
        count = len(self.log("response"))
        self.send_command(f"{SIGNALS[name].command_address(self.name)} {position}")
        return until(lambda: self.log("response")[count:], f"a response at {self.name}")[0]["is_positive"]


def start_devices(stack: ExitStack, folder: Path) -> dict[str, Device]:
    """Start the relays, and the station at the far end of the serial port `folder/line`."""
    ends = folder / "line", folder / "station"
    socat = stack.enter_context(
        subprocess.Popen([require("socat"), *(f"pty,rawer,link={end}" for end in ends)])
    )
    stack.callback(socat.kill)
    until(lambda: all(end.exists() for end in ends), "the serial line")
    relay = {"program": "relay_peer.py", "python": require("libiec61850")}
    devices = {name: Device(name, stack, name.upper(), port, **relay) for name, port in RELAY_PORTS.items()}
    station = {"program": "station_peer.py", "python": require("hat-drivers")}
    return devices | {"rtu": Device("rtu", stack, str(STATION_POINTS), ends[1], **station)}
