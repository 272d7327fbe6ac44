"""A simulated board at the message level: it takes request bytes and the time, and returns responses."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Mapping
from typing import Final, Literal, TypeAlias

from firmware_bridge import agent_client, files, images, standard
from firmware_bridge.simulation.agent import MISSING, OK, SimulatedAgent
from firmware_bridge.simulation.bootloader import Bootloader, GroupError
from firmware_bridge.simulation.firmware import BOILER, Application, Boiler, Firmware
from firmware_bridge.simulation.kernel import Kernel, SimulatedTask
from firmware_bridge.wire.cbor import Value
from firmware_bridge.wire.errors import ACCESS_DENIED, NOT_SUPPORTED
from firmware_bridge.wire.message import HEADER, RESPONSE, WRITE, Message, read_message, write_message
from gateway.core.errors import RemoteProtocolError

MESSAGE_BYTES: Final = 512
RESTART_US: Final = 300_000
TRIAL_MS: Final = 600_000
FILES_BYTES_MAX: Final = 16 << 20
Fault: TypeAlias = Literal["overrun", "inversion", "hang", "silent"]
FAULTS: Final[Mapping[Fault, str]] = {
    "overrun": "the highest-priority job takes ten times as long and misses its deadline",
    "inversion": "locks have no priority inheritance, so high-priority tasks wait for others",
    "hang": "the highest-priority job hangs until the watchdog restarts the board",
    "silent": "the board does not respond",
}
_NO_FILE: Final = 3
_NO_SETTING: Final = 3
_NO_STATISTICS: Final = 2
_VERSION_SHIFT: Final = 3
_STATE_BITS: Final = {"ready": 0, "waiting": 2, "sleeping": 4, "suspended": 16, "ended": 8}


class SimulatedBoard:
    """A simulated board, whose state persists across its restarts. Its clock starts at 0."""

    def __init__(
        self,
        firmware: Firmware = BOILER,
        make_application: Callable[[], Application] = Boiler,
        *,
        random_bytes: Callable[[int], bytes],
        key: bytes | None = None,
    ) -> None:
        """Create the board. `key` is the key with which write requests must be signed."""
        self.faults: Final[set[Fault]] = set()
        self.answered = 0
        self.boot = 0
        self._firmware: Final = firmware
        self._make_application: Final = make_application
        self._random_bytes: Final = random_bytes
        self._key: Final = key
        self._bootloader: Final = Bootloader()
        self._files: Final[dict[str, bytes]] = {}
        self._settings: Final[dict[str, bytes]] = {}
        self._started_us = 0
        self._restart_reason: str = ""
        self._start("power", 0)

    def set_fault(self, fault: Fault, *, is_there: bool) -> None:
        """Inject a fault, or remove it if `is_there` is False."""
        (self.faults.add if is_there else self.faults.discard)(fault)
        self._apply_faults()

    def advance(self, now_us: int) -> None:
        """Run the simulation until `now_us`, restarting the board if its watchdog or probation expires."""
        while True:
            self.kernel.advance(now_us - self._started_us)
            self.agent.tick()
            uptime_ms = self.kernel.now_us // 1000
            if self.kernel.is_watchdog_expired:
                self.faults.discard("hang")
                self._start("watchdog", self._started_us + self.kernel.now_us)
            elif self._bootloader.is_unconfirmed and uptime_ms > TRIAL_MS:
                self._start("image not confirmed", now_us)
            else:
                return

    def handle(self, request: bytes, now_us: int) -> bytes | None:
        """Return the response to a request, or None if the board is silent or the request is malformed."""
        if now_us < self._started_us or "silent" in self.faults:  # it is still booting
            return None
        self.advance(now_us)
        try:
            message = read_message(request)
        except RemoteProtocolError:
            return None
        if message.operation & RESPONSE or now_us < self._started_us:
            return None
        version = request[0] >> _VERSION_SHIFT & 3
        try:
            code, body = self._dispatch(message, request)
        except GroupError as error:
            group_error: Value = {"group": message.group, "rc": error.code}
            body = {"err": group_error} if version else {"rc": 1}
        else:
            body = {"rc": code} if code else body
        self.answered += 1
        reply = write_message(
            message._replace(operation=message.operation + RESPONSE, body=body), version=version
        )
        if self._restart_reason:
            self._start(self._restart_reason, now_us)
        return reply

    # Helpers

    def _start(self, reason: str, now_us: int) -> None:
        if self.boot:
            self._bootloader.restart()
            now_us += RESTART_US
        self.boot += 1
        self._started_us, self._restart_reason = now_us, ""
        firmware = self._firmware
        self.kernel = Kernel(
            firmware.tasks,
            firmware.locks,
            firmware.interrupts,
            self._add_event,
        )
        self.kernel.watchdog_us = 1000 * firmware.watchdog_ms
        self.agent = SimulatedAgent(
            firmware, self._make_application(), self.kernel, nonce=self._random_bytes(8), key=self._key,
            reset=reason, boot=self.boot, trial_ms=TRIAL_MS,
        )  # fmt: skip
        self._apply_faults()
        self.agent.tick()

    def _add_event(self, kind: str, which: int, value: int, at_us: int) -> None:
        self.agent.add_event(kind, which, value, at_us)

    def _apply_faults(self) -> None:
        self.kernel.has_inheritance = "inversion" not in self.faults
        for job in self.kernel.jobs[:1]:
            job.slowdown = 1_000_000 if "hang" in self.faults else 10 if "overrun" in self.faults else 1

    def _dispatch(self, message: Message, request: bytes) -> tuple[int, Mapping[str, Value]]:
        is_write = message.operation == WRITE
        command, body = message.command, message.body
        if message.group == agent_client.GROUP:
            bytes_max = MESSAGE_BYTES - HEADER.size
            return self.agent.handle(command, body, request, is_write=is_write, room=bytes_max)
        if message.group == standard.SYSTEM:
            return self._handle_system(command, body, is_write=is_write)
        if message.group == standard.STATISTICS and not is_write:
            return self._handle_statistics(command, body)
        if message.group == agent_client.ENUMERATION and not is_write:
            return self._handle_groups(command)
        if message.group not in {images.IMAGES, files.FILES, files.SETTINGS}:
            return NOT_SUPPORTED, {}
        if self._is_locked():
            return ACCESS_DENIED, {}
        if message.group == images.IMAGES:
            return self._handle_images(command, body, is_write=is_write)
        if message.group == files.FILES:
            return self._handle_files(command, body, is_write=is_write)
        return self._handle_settings(command, body, is_write=is_write)

    def _is_locked(self) -> bool:
        """Return whether the standard SMP write commands are locked.

        With a key, a client must unlock them first.
        """
        return self._key is not None and self.kernel.now_us >= self.agent.service_until_us

    def _handle_system(
        self, command: int, body: Mapping[str, Value], *, is_write: bool
    ) -> tuple[int, Mapping[str, Value]]:
        if command == 0:
            return OK, {"r": body.get("d", "")}
        if command == 5 and is_write:
            if self._is_locked():
                return ACCESS_DENIED, {}
            self._restart_reason = "asked for"
            return OK, {}
        if is_write:
            return NOT_SUPPORTED, {}
        if command == 2:
            return OK, {"tasks": {task.plan.name: _statistics_of(task) for task in self.kernel.tasks}}
        if command == 3:
            return OK, {
                pool.name: {
                    "blksiz": pool.block_bytes, "nblks": pool.blocks, "nfree": pool.free,
                    "min": pool.lowest_free,
                }
                for pool in self._firmware.pools
            }  # fmt: skip
        if command == 6:
            return OK, {"buf_size": MESSAGE_BYTES, "buf_count": 1}
        if command == 7:
            texts = {"s": self._firmware.system, "v": "1", "i": self._firmware.name}
            requested_format = body.get("format", "s")
            return OK, {
                "output": texts.get(requested_format, "unknown") if isinstance(requested_format, str) else ""
            }
        if command == 8:
            return OK, {"mode": 1} if body.get("query") == "mode" else {"bootloader": "MCUboot"}
        return NOT_SUPPORTED, {}

    def _handle_statistics(self, command: int, body: Mapping[str, Value]) -> tuple[int, Mapping[str, Value]]:
        names = [name.rpartition(".") for name in self._firmware.statistics]
        if command == 1:
            groups: list[Value] = [*dict.fromkeys(group for group, _, _ in names)]
            return OK, {"stat_list": groups}
        counted = {"answered": self.answered, "starts": self.boot}
        seconds = self.kernel.now_us // 1_000_000
        requested_group = body.get("name")
        fields = {name: counted.get(name, seconds) for group, _, name in names if group == requested_group}
        if not fields:
            raise GroupError(_NO_STATISTICS)
        return OK, {"name": requested_group, "fields": fields}

    def _handle_groups(self, command: int) -> tuple[int, Mapping[str, Value]]:
        names: dict[int, Value] = {
            standard.SYSTEM: "os mgmt", images.IMAGES: "img mgmt", standard.STATISTICS: "stat mgmt",
            files.SETTINGS: "settings mgmt", files.FILES: "fs mgmt", agent_client.ENUMERATION: "enum mgmt",
            agent_client.GROUP: agent_client.NAME,
        }  # fmt: skip
        if command == 0:
            return OK, {"count": len(names)}
        if command == 1:
            return OK, {"groups": list(names)}
        if command == 2:
            return OK, {"groups": [{"group": number, "name": name} for number, name in names.items()]}
        return NOT_SUPPORTED, {}

    def _handle_images(
        self, command: int, body: Mapping[str, Value], *, is_write: bool
    ) -> tuple[int, Mapping[str, Value]]:
        bootloader = self._bootloader
        if command == 0:
            return OK, bootloader.set(body) if is_write else bootloader.slots()
        if command == 1 and is_write:
            return OK, bootloader.upload_chunk(body)
        if command == 5 and is_write:
            bootloader.erase()
            return OK, {}
        if command == 6 and not is_write:
            return OK, bootloader.sizes()
        return NOT_SUPPORTED, {}

    def _handle_files(
        self, command: int, body: Mapping[str, Value], *, is_write: bool
    ) -> tuple[int, Mapping[str, Value]]:
        name, offset = body.get("name"), body.get("off", 0)
        if command == 3 and not is_write:
            return OK, {"types": {"sha256": {"format": 1, "size": 32}}}
        if command == 4 and is_write:
            return OK, {}
        if not isinstance(name, str) or not isinstance(offset, int):
            return MISSING, {}
        if command == 0 and is_write:
            data = body.get("data")
            before = b"" if not offset else self._files.get(name, b"")
            if not isinstance(data, bytes) or offset > len(before):
                raise GroupError(6)
            if offset + len(data) > FILES_BYTES_MAX:
                raise GroupError(10)
            self._files[name] = before[:offset] + data
            return OK, {"off": offset + len(data)}
        content = self._files.get(name)
        if content is None:
            raise GroupError(_NO_FILE)
        if command == 0:
            part = content[offset : offset + MESSAGE_BYTES - 64]
            return OK, {"off": offset, "data": part, **({} if offset else {"len": len(content)})}
        if command == 1:
            return OK, {"len": len(content)}
        if command == 2:
            return OK, {"type": "sha256", "len": len(content), "output": hashlib.sha256(content).digest()}
        return NOT_SUPPORTED, {}

    def _handle_settings(
        self, command: int, body: Mapping[str, Value], *, is_write: bool
    ) -> tuple[int, Mapping[str, Value]]:
        name, value = body.get("name"), body.get("val")
        if command in {2, 3}:
            return OK, {}
        if not isinstance(name, str):
            return MISSING, {}
        if command == 0 and is_write and isinstance(value, bytes):
            self._settings[name] = value
            return OK, {}
        if name not in self._settings:
            raise GroupError(_NO_SETTING)
        if command == 1 and is_write:
            del self._settings[name]
            return OK, {}
        return OK, {"val": self._settings[name]}


def _statistics_of(task: SimulatedTask) -> Mapping[str, Value]:
    """Return a task's statistics in Zephyr's format, with stack sizes in words."""
    return {
        "prio": task.priority,
        "tid": task.number,
        "state": _STATE_BITS[task.state],
        "stksiz": task.plan.stack_bytes // 4,
        "stkuse": (task.plan.stack_bytes - task.plan.stack_free_bytes) // 4,
        "runtime": task.ran_us,
    }
