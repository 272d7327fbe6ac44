"""A simulated computer that runs the shipped gateway. Create it inside `tests.support.virtual_time.run`.

The seed decides every delay, every random number and what a power cut loses. Peers run in the loop of the
test, and use asyncio's ordinary servers and connections on 127.0.0.1.
"""

from __future__ import annotations

import asyncio
import json
import logging
import random
import signal
import sqlite3
from collections.abc import Awaitable, Callable
from contextvars import copy_context
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeVar

from cryptography.hazmat.primitives.asymmetric import rsa

from gateway.aio.control_socket import SOCKET
from gateway.aio.environment import current_environment
from gateway.aio.host.backports import patch_asyncio
from gateway.change.startup import prepare_start
from gateway.config.load import load
from gateway.disk.state_directory import configuration_change
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.runtime import Gateway
from tests.simulation.gateway.disk import Disk, Mount
from tests.simulation.gateway.network import HOST, Network, ServerSocket
from tests.simulation.gateway.process_loop import ProcessLoop, number_tasks
from tests.simulation.gateway.threads import LoopEnvironment, LoopThread
from tests.support.virtual_time import VirtualLoop

T = TypeVar("T")
TRUE_START_NS: Final = 1_800_000_000 * 10**9  # 2027-01-15 08:00 UTC
BOOT_NS: Final = 20 * 10**9  # the monotonic time when the machine has booted
_LAST_CHANGES_MAX: Final = 6  # the disk operations that a busy thread completes as the power fails


class MachineClock:
    """The machine's `Clock`, and the true time."""

    def __init__(self, loop: VirtualLoop, true_start_ns: int) -> None:
        self._loop: Final = loop
        self._true_offset_ns: Final = true_start_ns - loop.now_ns
        self.boot_ns = 0  # the time of the test's loop at which the monotonic clock was 0
        self.error_ns = 0  # the wall clock minus the true time
        self.synchronised = True
        self.drift_ppm = 0  # by which both clocks run fast; set it before the process starts

    def _drift_ns(self) -> int:
        return (self._loop.now_ns - self.boot_ns) * self.drift_ppm // 10**6

    def true_ns(self) -> int:
        return self._loop.now_ns + self._true_offset_ns

    def wall_ns(self) -> int:
        return (
            self._loop.now_ns + self._true_offset_ns + self.error_ns + (self.drift_ppm and self._drift_ns())
        )

    def monotonic_ns(self) -> int:
        return self._loop.now_ns - self.boot_ns + (self.drift_ppm and self._drift_ns())

    def is_synchronised(self) -> bool:
        return self.synchronised

    def step(self, ns: int) -> None:
        """Step the wall clock, without changing whether it counts as synchronised."""
        self.error_ns += max(ns, -self.wall_ns())  # Linux has no time before 1970

    def synchronise(self) -> None:
        """Step the wall clock to the true time, and report it as synchronised."""
        self.error_ns, self.synchronised = 0, True


class Response(NamedTuple):
    status: int
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body)


class SimulatedEnvironment(LoopEnvironment):
    """What one process sees of the machine."""

    def __init__(self, machine: Machine, seed: int) -> None:
        self.mount: Final = Mount(machine.disk)
        super().__init__(seed=seed, clock=machine.clock, filesystem=self.mount)
        self._machine: Final = machine

    def delay_s(self, thread: LoopThread) -> float:
        return self._machine.job_delay_s(thread.name, self.chance)

    def is_hung(self, thread: LoopThread) -> bool:
        return thread.name in self._machine.hung_threads

    def boot_id(self) -> str:
        return self._machine.boot_id

    def available_memory_bytes(self) -> int:
        return self._machine.available_memory_bytes

    def rsa_key(self) -> rsa.RSAPrivateKey:
        """Return a fixed key, because no seed controls the generator of OpenSSL."""
        p, q, e = (13 << 1020) + 1125, (15 << 1020) + 1627, 65537
        d = pow(e, -1, (p - 1) * (q - 1))
        public = rsa.RSAPublicNumbers(e, p * q)
        numbers = rsa.RSAPrivateNumbers(p, q, d, d % (p - 1), d % (q - 1), pow(q, -1, p), public)
        return numbers.private_key(unsafe_skip_rsa_key_validation=True)

    def open_database(self, path: Path, tables: str) -> sqlite3.Connection:
        return self.mount.open_database(path, tables)

    def server_socket(self, family: int, kind: int) -> Any:
        return ServerSocket(self._machine.network, family, kind)

    def resolve(self, host: str, port: int) -> list[str]:
        return [HOST]


def usual_job_delay_s(name: str, chance: random.Random) -> float:
    """Return up to 2 ms, and for one job in ten up to 50 ms."""
    return chance.uniform(0.00005, 0.05 if chance.random() < 0.1 else 0.002)


class _LogCollector(logging.Handler):
    """Collects the log of one process, down to the level INFO, with the true time in `true_ns`."""

    def __init__(self, machine: Machine) -> None:
        super().__init__(logging.INFO)
        self._machine: Final = machine
        others = (handler for handler in logging.root.handlers if isinstance(handler, _LogCollector))
        self._root_level: Final = next((other._root_level for other in others), logging.root.level)
        logging.root.setLevel(min(self._root_level, logging.INFO))
        logging.root.addHandler(self)

    def emit(self, record: logging.LogRecord) -> None:
        if current_environment() is self._machine.environment:
            record.true_ns = self._machine.clock.true_ns()
            self._machine.logs.append(record)

    def remove(self) -> None:
        logging.root.removeHandler(self)
        if not any(isinstance(handler, _LogCollector) for handler in logging.root.handlers):
            logging.root.setLevel(self._root_level)


class Machine:
    """A booted machine with a synchronised clock. Its files are in `folder`."""

    gateway: Gateway  # of the latest process; call its methods through `call`
    environment: SimulatedEnvironment

    def __init__(
        self,
        seed: int,
        folder: Path,
        *,
        true_start_ns: int = TRUE_START_NS,
        network: Network | None = None,
        name: object = None,
    ) -> None:
        """Several machines can share a `network`, whose cuts refer to each by its `name`."""
        self.name: Final = name
        patch_asyncio()
        self.config: Final = folder / "config"
        self.state: Final = folder / "state"
        self.network: Final = network or Network(f"network {seed}")
        self.disk: Final = Disk(f"disk {seed}")
        self.clock: Final = MachineClock(self.network.loop, true_start_ns)
        self.logs: Final[list[logging.LogRecord]] = []
        self.job_delay_s: Callable[[str, random.Random], float] = usual_job_delay_s
        self.hung_threads: set[str] = set()  # by name, such as "history"
        self.available_memory_bytes = 1 << 30
        self.exit_code: int | None = None  # None while the process runs, and if it was killed
        self.is_running = False
        self.has_started = False  # the running process has completed its start
        self._host: Final = self.network.loop
        number_tasks(self._host)
        self._chance: Final = random.Random(f"machine {seed}")
        self._calls: Final[dict[asyncio.Future[Any], None]] = {}
        self.boot()

    def boot(self, *, has_clock: bool = True) -> None:
        """Boot. Without a clock, the wall clock starts in 1970 and is not synchronised."""
        assert not self.is_running, "stop the gateway or cut the power first"
        self.network.lose_power(self.name)
        clock = self.clock
        self.boot_id = f"{self._chance.getrandbits(128):032x}"
        clock.boot_ns = self._host.now_ns - BOOT_NS
        clock.error_ns, clock.synchronised = (0 if has_clock else BOOT_NS - clock.true_ns()), has_clock

    def configure(self, text: str) -> None:
        """Replace the configuration file durably."""
        self.config.mkdir(parents=True, exist_ok=True)
        (self.config / "gateway.yaml").write_text(text)

    async def start(self) -> None:
        """Start a process, and wait until the gateway runs. Raises the error of a failed start."""
        assert not self.is_running
        self.environment = SimulatedEnvironment(self, self._chance.getrandbits(64))
        self._loop = ProcessLoop(self._host, self.clock.boot_ns, self.clock.drift_ppm)
        self._loop.machine_name = self.name
        with self.environment.as_current():
            self._context = copy_context()
        self._log = _LogCollector(self)
        self.is_running, self.exit_code = True, None
        started = self._host.create_future()
        main = self._spawn(lambda: self._main(lambda: started.done() or started.set_result(None)))
        self._process = asyncio.create_task(self._supervise(main), name="gateway process")
        await asyncio.wait([started, self._process], return_when=asyncio.FIRST_COMPLETED)
        if self._process.done():
            self._process.result()
        self.has_started = self.is_running

    async def reload(self) -> tuple[str, ...]:
        """Reload as SIGHUP does, and wait for it. Return the errors if the configuration is rejected."""
        return tuple(await self.call(self.gateway._reloader.reload))

    async def stop(self) -> int | None:
        """Send SIGTERM, wait for the process to end, and return its exit code."""
        if self.is_running:
            self._loop.call_soon(self._loop.signal_handlers[signal.SIGTERM], context=self._context)
        return await self.wait()

    async def wait(self) -> int | None:
        """Wait for the process to end, and return its exit code."""
        await asyncio.shield(self._process)
        return self.exit_code

    async def kill(self) -> None:
        """End the process like SIGKILL: its sockets are closed, and unsynced data stays."""
        await self._end_soon(has_power=True)

    def pause(self) -> None:
        """Freeze the process like SIGSTOP. Its clocks continue."""
        self._loop.pause()

    def resume(self) -> None:
        """Let a paused process continue."""
        self._loop.resume()

    async def power_cut(self) -> None:
        """End the process without any time passing, and lose or tear unsynced data. Call `boot` next."""
        await self._end_soon(has_power=False)
        self.disk.lose_power()
        self.network.lose_power(self.name)

    async def call(self, work: Callable[[], Awaitable[T]]) -> T:
        """Await `work()` inside the process. Raises `ProcessLookupError` if the process ends first."""
        return await self._spawn(work)

    async def request(self, method: str, path: str, body: object = None) -> Response:
        """Send an HTTP request to the control socket, with `body` as JSON. Raises `OSError`."""
        data = b"" if body is None else json.dumps(body).encode()
        head = f"{method} {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n"
        if method != "GET":
            head += f"Content-Type: application/json\r\nContent-Length: {len(data)}\r\n"
        reader, writer = await asyncio.open_unix_connection(str(self.state / SOCKET))
        try:
            writer.write(f"{head}\r\n".encode() + data)
            return _parse_response(await reader.read())
        finally:
            writer.close()

    async def _main(self, on_loaded: Callable[[], Any]) -> int:
        startup = prepare_start(self.state) if configuration_change(self.state).exists() else None
        self.gateway = Gateway(
            self.config, state=self.state, environment=self.environment, loaded=on_loaded, startup=startup
        )
        return await self.gateway.run(load(self.config, kinds(state=self.state)))

    def _spawn(self, work: Callable[[], Awaitable[T]]) -> asyncio.Future[T]:
        if not self.is_running:
            raise ProcessLookupError("the gateway is not running")
        outcome: asyncio.Future[T] = self._host.create_future()

        async def run() -> None:
            try:
                result = await work()
            except Exception as error:  # noqa: BLE001 - raised where the outcome is awaited
                if not outcome.done():
                    outcome.set_exception(error)
            else:
                if not outcome.done():
                    outcome.set_result(result)

        self._calls[outcome] = None
        task = self._loop.create_task(run(), context=self._context.copy())
        outcome.add_done_callback(lambda _: (self._calls.pop(outcome), task))  # keeps the task alive
        return outcome

    async def _supervise(self, main: asyncio.Future[int]) -> None:
        loop = self._loop
        try:
            self.exit_code = await main
        except ProcessLookupError:
            if not loop.is_closed():
                raise
        finally:
            if not loop.is_closed():
                await self._end_soon(has_power=True)

    async def _end_soon(self, *, has_power: bool) -> None:
        if self.is_running:
            self._host.call_soon(self._end, has_power, context=self._context.copy())
            await asyncio.sleep(0)

    def _end(self, has_power: bool) -> None:
        if not self.is_running:
            return
        self.is_running = self.has_started = False
        self._log.remove()
        self.network.disconnect(self._loop, has_power=has_power)
        for outcome in self._calls:
            if not outcome.done():
                outcome.set_exception(ProcessLookupError("the gateway's process has ended"))
        mount, disabled = self.environment.mount, logging.root.manager.disable
        logging.disable()
        try:
            with self._loop.entered():
                for thread in list(self.environment.busy):
                    mount.changes_left = self._chance.randint(0, _LAST_CHANGES_MAX)
                    thread.step()
            mount.changes_left = 0
            self._loop.kill()
        finally:
            logging.disable(disabled)
            mount.close()
        self.network.disconnect(self._loop, has_power=False)


def _parse_response(data: bytes) -> Response:
    head, separator, body = data.partition(b"\r\n\r\n")
    if not separator:
        raise ConnectionResetError("the gateway closed the connection without a response")
    if b"transfer-encoding: chunked" in head.lower():
        rest, body = body, b""
        while rest:
            line, _, rest = rest.partition(b"\r\n")
            size = int(line, 16)
            body, rest = body + rest[:size], rest[size + 2 :]
    return Response(int(head.split()[1]), body)
