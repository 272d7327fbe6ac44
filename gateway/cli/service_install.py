"""`gateway service`: a virtual environment becomes a service of systemd.

The Debian package needs none of this: it brings the same unit. Every step is said before it is taken, and
with `--dry-run` only said.
"""

from __future__ import annotations

import os
import re
import stat
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

import msgspec

import gateway
from gateway.config.credentials import FOLDER
from gateway.core.errors import GatewayError
from gateway.terminal.hooks import collect

NAME: Final = "edge-gateway"
UNIT: Final = f"{NAME}.service"
BUS_UNIT: Final = f"{NAME}-can@.service"
CONSOLE_UNIT: Final = f"{NAME}-console.service"
STORAGE_UNIT: Final = f"{NAME}-storage.service"
STORAGE_START: Final = f"{NAME}-storage.path"  # starts it once the gateway offers its store
INSTALLER_UNIT: Final = f"{NAME}-installer.service"
FLEET_UNITS: Final = (f"{NAME}-agent.service", f"{NAME}-fleet-server.service", INSTALLER_UNIT)
FLEET_STARTS: Final = tuple(unit.replace(".service", ".path") for unit in FLEET_UNITS)
ENROL_UNIT: Final = f"{NAME}-enrol.service"
RESET_UNIT: Final = f"{NAME}-reset.service"
RESET_START: Final = f"{NAME}-reset.path"
STICK_UNIT: Final = f"{NAME}-stick@.service"
STICK_RULES: Final = Path(f"/etc/udev/rules.d/90-{NAME}-stick.rules")
UNIT_FILE: Final = Path("/etc/systemd/system") / UNIT
PACKAGED_UNIT: Final = Path("/usr/lib/systemd/system") / UNIT
USER_FILE: Final = Path("/etc/sysusers.d") / f"{NAME}.conf"
STATE: Final = Path("/var/lib") / NAME
PROGRAMS: Final = Path("/opt") / NAME
COMMAND_S: Final = 120.0  # a start may wait for the network; TimeoutStartSec of the unit is longer on purpose
CONSOLE_STATE: Final = Path("/var/lib") / f"{NAME}-console"
STORAGE_STATE: Final = Path("/var/lib") / f"{NAME}-storage"
_PACKAGED_PROGRAM: Final = "/opt/edge-gateway/bin/gateway"
_PACKAGE_ITSELF: Final = "/opt/edge-gateway/libexec/gateway"  # whichever release is current
_LAUNCH: Final = "/opt/edge-gateway/bin/launch"  # of releases, which only the Debian package has
_PACKAGED_COMMAND: Final = "/opt/edge-gateway/bin/gateway run /etc/edge-gateway"
_PACKAGED_CREDENTIALS: Final = f"gateway:/etc/edge-gateway/{FOLDER}"
_OUT_OF_REACH: Final = (Path("/root"), Path("/tmp"), Path("/var/tmp"), Path("/run/user"))  # noqa: S108 - refused


class Answer(msgspec.Struct, frozen=True):
    """What a command said."""

    code: int
    text: str


def run_command(*command: str) -> Answer:
    """Both outputs together. A program that is missing, or too slow, is an answer too."""
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=COMMAND_S, check=False)  # noqa: S603 - our own words
    except FileNotFoundError:
        return Answer(127, f"{command[0]} is not there")
    except subprocess.TimeoutExpired:
        return Answer(124, f"{' '.join(command)} takes longer than {COMMAND_S:g} s")
    return Answer(done.returncode, (done.stdout + done.stderr).strip())


class HostSystem(msgspec.Struct, frozen=True):
    """The machine: where its files are, what runs commands."""

    root: Path = Path("/")
    run: Callable[..., Answer] = run_command

    def at(self, path: Path) -> Path:
        """Where a path of the machine is."""
        return self.root / path.relative_to("/")


class Step(msgspec.Struct, frozen=True):
    """One thing that is done, and why."""

    why: str
    command: tuple[str, ...] = ()
    write: tuple[Path, str] | None = None
    make: Path | None = None  # a folder that only root looks into
    remove: tuple[Path, ...] = ()

    def words(self) -> list[str]:
        """What a person would have to do instead."""
        lines = [" ".join(self.command)] if self.command else []
        if self.write is not None:
            lines.append(f"write {self.write[0]}")
        if self.make is not None:
            lines.append(f"mkdir -m 700 {self.make}")
        return lines + [f"rm -rf {path}" for path in self.remove]

    def take(self, host: HostSystem) -> None:
        """Raises `GatewayError`, which names the step."""
        try:
            if self.write is not None:
                path = host.at(self.write[0])
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text(self.write[1])
            if self.make is not None:
                host.at(self.make).mkdir(mode=0o700, exist_ok=True)
            for path in self.remove:
                _remove(host.at(path))
        except OSError as error:
            raise GatewayError(f"{self.why}: {error.filename}: {error.strerror}") from error
        if self.command:
            answer = host.run(*self.command)
            if answer.code:
                raise GatewayError(
                    f"{self.why}: `{' '.join(self.command)}` says: {answer.text or answer.code}"
                )


def _remove(path: Path) -> None:
    import shutil

    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def shipped(name: str) -> str:
    """A file of `systemd/`, beside the sources or where the package carries it. Raises `GatewayError`."""
    package = Path(gateway.__file__).parent
    places = (package.parent / "systemd" / name, package / "share" / "systemd" / name)
    for place in places:
        if place.is_file():
            return place.read_text()
    raise GatewayError(f"{name} is missing, expected at {places[0]} or {places[1]}")


def unit_text(program: Path, config: Path) -> str:
    """The unit of this environment and configuration: what the package has, with other paths."""
    text = "".join(line for line in shipped(UNIT).splitlines(keepends=True) if _LAUNCH not in line)
    text = text.replace(_PACKAGED_COMMAND, f"{_quoted(program)} run {_quoted(config)}")
    text = text.replace(_PACKAGE_ITSELF, _quoted(program))
    text = text.replace(_PACKAGED_CREDENTIALS, f"gateway:{config / FOLDER}")
    text = text.replace("Paths=/etc/edge-gateway", f"Paths={_quoted(config)}")
    if any(_is_below(path, Path("/home")) for path in (program, config)):
        text = text.replace("ProtectHome=yes", "# This environment is under /home.\nProtectHome=read-only")
    return text


def beside_text(unit: str, program: Path, config: Path) -> str:
    """The unit of a program beside the gateway, with the paths of this environment and configuration."""
    text = shipped(unit).replace(f"{_LAUNCH} last-good", _PACKAGED_PROGRAM)
    text = re.sub(
        f"/etc/{NAME}(/{FOLDER})?", lambda path: _quoted(config / FOLDER if path[1] else config), text
    )
    text = text.replace(_PACKAGED_PROGRAM, _quoted(program)).replace(_PACKAGE_ITSELF, _quoted(program))
    if any(_is_below(path, Path("/home")) for path in (program, config)):
        text = text.replace("ProtectHome=yes", "# This environment is under /home.\nProtectHome=read-only")
    return text


def install_steps(program: Path, config: Path) -> list[Step]:
    """In order."""
    started = (UNIT, CONSOLE_UNIT, STORAGE_START, *FLEET_STARTS, RESET_START)
    return [
        Step("the service gets a user of its own, in the group of serial ports",
             write=(USER_FILE, shipped(f"{NAME}.sysusers"))),
        Step("that user is made", command=("systemd-sysusers", str(USER_FILE))),
        Step("secrets: a file NAME in this folder is `credential:NAME` in the configuration",
             make=config / FOLDER),
        Step("engineers may change the configuration over the console",
             command=("chgrp", NAME, str(config))),
        Step("for that the gateway may write there", command=("chmod", "g+w", str(config))),
        Step("the unit says what runs, and what it may touch", write=(UNIT_FILE, unit_text(program, config))),
        Step("network interfaces of field buses are set up by root, where you enable that",
             write=(UNIT_FILE.with_name(BUS_UNIT), shipped(BUS_UNIT))),
        Step("the web console runs apart, as another user",
             write=(UNIT_FILE.with_name(CONSOLE_UNIT), beside_text(CONSOLE_UNIT, program, config))),
        Step("so does the storage platform",
             write=(UNIT_FILE.with_name(STORAGE_UNIT), beside_text(STORAGE_UNIT, program, config))),
        Step("which starts once `storage` is in the configuration",
             write=(UNIT_FILE.with_name(STORAGE_START), shipped(STORAGE_START))),
        *(Step("a part of the fleet, which runs only where `fleet` is in the configuration",
               write=(UNIT_FILE.with_name(unit), beside_text(unit, program, config)))
          for unit in (*FLEET_UNITS, *FLEET_STARTS, ENROL_UNIT, STICK_UNIT)),
        *(Step("root completes a factory reset",
               write=(UNIT_FILE.with_name(unit), beside_text(unit, program, config)))
          for unit in (RESET_UNIT, RESET_START)),
        Step("sticks with updates are mounted", write=(STICK_RULES, shipped(f"{NAME}-stick.rules"))),
        Step("maps and firmware from the fleet lie here", command=("mkdir", "-p", "-m755", str(PROGRAMS))),
        Step("systemd reads the unit", command=("systemctl", "daemon-reload")),
        Step("it starts at every boot",
             command=("systemctl", "enable", *started, INSTALLER_UNIT, ENROL_UNIT)),
        Step("and now; this returns once everything is wired",
             command=("systemctl", "restart", *started)),
        Step("parts of the fleet that run start anew", command=("systemctl", "try-restart", *FLEET_UNITS)),
    ]  # fmt: skip


def uninstall_steps(host: HostSystem, *, is_purge: bool) -> list[Step]:
    """In order. Without purge the values, the user and the configuration stay."""
    units = (*FLEET_STARTS, *FLEET_UNITS, ENROL_UNIT, STORAGE_START, STORAGE_UNIT, UNIT, CONSOLE_UNIT)
    units += (RESET_START, RESET_UNIT)
    units = tuple(
        unit for unit in units if host.at(UNIT_FILE.with_name(unit)).exists()
    )  # older ones had fewer
    steps = [
        Step(
            "it stops, and does not start at the next boot",
            command=("systemctl", "disable", "--now", *units),
        ),
        Step("the units go", remove=(*map(UNIT_FILE.with_name, (*units, BUS_UNIT, STICK_UNIT)), STICK_RULES)),
        Step("systemd forgets it", command=("systemctl", "daemon-reload")),
    ]
    if is_purge:
        steps += [
            Step(
                "values that were not delivered, cursors, objects and the audit file go",
                remove=(STATE, CONSOLE_STATE, STORAGE_STATE),
            ),
            Step(
                "so does what came from the fleet",
                remove=tuple(collect(lambda hooks: hooks.installed_files(host.root))),
            ),
            Step("the console's user goes", command=("userdel", f"{NAME}-console")),
            Step("that of the storage platform goes", command=("userdel", f"{NAME}-storage")),
            Step("the gateway's user goes", command=("userdel", NAME), remove=(USER_FILE,)),
        ]
    return steps


def problems(program: Path, config: Path, host: HostSystem) -> list[str]:
    """Why this environment cannot be a service; nothing is changed."""
    found: list[str] = []
    if host.at(PACKAGED_UNIT).exists():
        found.append(
            f"the Debian package is installed and brings {PACKAGED_UNIT}: systemctl enable --now {NAME}"
        )
    if not host.at(Path("/run/systemd/system")).is_dir():
        found.append("systemd does not run here: start `gateway run` with what does")
    if not os.access(host.at(program), os.X_OK):
        found.append(f"{program} is not there or cannot be run: install the gateway into this environment")
    for path in (program, config):
        found += _reach_problems(path, host)
    return list(dict.fromkeys(found))


def _reach_problems(path: Path, host: HostSystem) -> list[str]:
    for place in _OUT_OF_REACH:
        if _is_below(path, place):
            return [f"{path} is under {place}, which no service sees: move it, to /opt or /srv for one"]
    for parent in reversed(path.parents):
        here = host.at(parent)
        if here.exists() and not here.stat().st_mode & stat.S_IXOTH:
            return [f"the user {NAME} cannot pass through {parent}: chmod o+x {parent}"]
    return []


def _is_below(path: Path, place: Path) -> bool:
    return path == place or place in path.parents


def _quoted(path: Path) -> str:
    """As systemd.service(5) reads a word of a command."""
    text = str(path).replace("%", "%%").replace("$", "$$")
    return (
        text
        if not any(c in text for c in " \"'\\;")
        else '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'
    )


def execute(steps: Sequence[Step], host: HostSystem, *, is_dry: bool, say: Callable[[str], None]) -> None:
    """Say and take each step. Raises `GatewayError` at the first that fails."""
    for number, step in enumerate(steps, 1):
        say(f"{number}. {step.why}")
        for line in step.words():
            say(f"     {line}")
        if not is_dry:
            step.take(host)


def this_program() -> Path:
    """The command of the environment that runs now."""
    return Path(sys.prefix) / "bin" / "gateway"
