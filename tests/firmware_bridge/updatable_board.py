"""A board that runs the program in its first slot, which is a file."""

import enum
import socket
import subprocess
from contextlib import suppress
from functools import cache
from pathlib import Path

from firmware_bridge.agent_client import ABOUT, GROUP
from firmware_bridge.wire.message import Message, read_message, write_message
from gateway.features.demo.ports import free_port
from tests.firmware_bridge.agent_board import AGENT, SOURCES, STRICT, build_folder
from tests.firmware_bridge.agent_rig import run_imgtool
from tests.firmware_bridge.desk_program import DESK
from tests.support.peers import LOOPBACK, require
from tests.system.waiting import until

EXAMPLE = AGENT / "ports/freertos/example"
OLD, NEW = "1.0.0", "2.0.0"
TRIAL_MS = 600_000


class System(enum.Enum):
    """What the firmware runs on."""

    FREERTOS = "FreeRTOS"  # the example as it is
    LINUX = "Linux"  # its slots, bootloader and server, without the kernel


@cache
def _folder(system: System) -> Path:
    """Return a folder with the maker's keys and, for Linux, the parts that all versions share."""
    folder = build_folder() / system.value
    folder.mkdir()
    run_imgtool("keygen", "--key", folder / "key.pem", "--type", "ed25519")
    run_imgtool("getpub", "--key", folder / "key.pem", "--encoding", "pem", "--output", folder / "maker.pem")
    if system is System.LINUX:
        ports = [AGENT / "ports/posix/port.c", AGENT / "ports/freertos/server.c", EXAMPLE / "slots.c"]
        _compile(folder, "-c", *SOURCES, *ports)
        _compile(folder, "-o", "bootloader", EXAMPLE / "bootloader.c", "slots.o", "hmac.o")
    return folder


def _compile(folder, *arguments):
    includes = [f"-I{AGENT}", f"-I{DESK.with_name('declarations')}/freertos"]
    subprocess.run([require("gcc"), *STRICT, *includes, *arguments], cwd=folder, check=True)


def public_key(system: System) -> bytes:
    return (_folder(system) / "maker.pem").read_bytes()


@cache
def signed_firmware(system: System, version: str, trial_ms: int = TRIAL_MS) -> bytes:
    """Build a version of the firmware, and sign it with imgtool."""
    folder = _folder(system)
    program, image = folder / f"meter-{version}", folder / "signed.bin"
    if system is System.FREERTOS:
        variables = [f"KERNEL={require('freertos')}", f"VERSION={version}", f"TRIAL_MS={trial_ms}"]
        command = ["make", "-s", "-f", EXAMPLE / "Makefile", f"CC={require('gcc')}", "CFLAGS=-Werror"]
        subprocess.run([*command, *variables], cwd=folder, check=True)
    else:
        macros = [f'-DVERSION="{version}"', f"-DTRIAL_MS={trial_ms}"]
        _compile(folder, *macros, "-s", "-o", program, DESK / "updatable.c", *folder.glob("*.o"), "-lpthread")
    size = ("--header-size", 32, "--pad-header", "--slot-size", 1 << 20)
    run_imgtool("sign", "--key", folder / "key.pem", "--version", version, *size, program, image)
    return image.read_bytes()


class UpdatableBoard:
    """A board whose flash memory is in `folder`. It starts with version `OLD`."""

    def __init__(self, system, folder, *arguments):
        (folder / "slot0").write_bytes(signed_firmware(system, OLD))
        self.port = free_port()
        self._command = [_folder(system) / "bootloader", str(self.port), *arguments]
        self._folder = folder

    def __enter__(self):
        self._process = subprocess.Popen(self._command, cwd=self._folder, stdin=subprocess.DEVNULL)
        return self

    def __exit__(self, *_error):
        self._process.kill()
        self._process.wait()

    def power_cycle(self):
        self.__exit__()
        self.__enter__()

    def running_version(self):
        """Return the version that is compiled into the running program, whatever the slots say."""

        def request_name():
            assert self._process.poll() is None, "the board has stopped"
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client, suppress(TimeoutError):
                client.settimeout(0.1)
                client.sendto(
                    write_message(Message(0, GROUP, ABOUT, 1, {}), version=1), (LOOPBACK, self.port)
                )
                return read_message(client.recv(600)).body["name"]
            return None

        return until(request_name, "the board responds").removeprefix("meter ")
