"""Run the gateway as a subprocess: start, stop, kill and query it, and read its journal."""

from __future__ import annotations

import http.client
import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

from gateway.core.batch import Batch
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.journal.inspection import inspect_journal, journal_directory
from tests.support.data_checks import data_check
from tests.support.planted_patients import assert_no_patient_data
from tests.support.timeouts import Deadline, scaled_timeout, slowness
from tests.system.waiting import READY_S, ROOT, STOP_S, until

_NOT_INHERITED: Final = {"JOURNAL_STREAM", "NOTIFY_SOCKET", "STATE_DIRECTORY", "COVERAGE_PROCESS_START"}
_RELOADED: Final = re.compile(r"configuration applied|the previous one stays active|configuration unchanged")


class HttpResponse(NamedTuple):
    """An HTTP response."""

    code: int
    body: bytes

    @property
    def json(self) -> Any:
        """The body decoded as JSON."""
        return msgspec.json.decode(self.body)


class Gateway:
    """Runs `python -m gateway.cli.main run DIR --state DIR` in a dedicated folder, with one log per run."""

    def __init__(
        self,
        folder: Path,
        config: dict[str, Any] | None = None,
        *,
        env: dict[str, str] | None = None,
        program: Sequence[str] = ("-m", "gateway.cli.main"),
        options: Sequence[str] = (),
    ) -> None:
        """`program` holds the Python arguments that precede `run DIR --state DIR`, and `options` those that
        follow.
        """
        self.folder: Final = folder
        self._program = tuple(program)
        self._options = tuple(options)
        self.config_dir: Final = folder / "config"
        self.state: Final = folder / "state"
        self._env = {key: value for key, value in os.environ.items() if key not in _NOT_INHERITED}
        self._env.update({"PYTHONPATH": str(ROOT), **(env or {})})
        self.python_path: Final = self._env["PYTHONPATH"]
        self.process: subprocess.Popen[bytes] | None = None
        self.runs = 0
        self._tells = False  # whether its HTTP service reports on documents
        self.is_apart = True  # use a new session, which gets its own CPU share (sched(7), autogroup)
        self.config_dir.mkdir(parents=True, exist_ok=True)
        if config is not None:
            self.configure(config)

    def configure(self, config: dict[str, Any]) -> None:
        """Write gateway.yaml; JSON is YAML."""
        (self.config_dir / "gateway.yaml").write_text(json.dumps(config, indent=1))
        self._tells = {"documents", "http"} <= config.keys()

    def launch(self, *before: str) -> None:
        """Start the gateway without waiting. `before` is a command prefix."""
        self.runs += 1
        command = [*before, sys.executable, *self._program, "run", str(self.config_dir)]
        with self.log_path.open("wb") as log:
            self.process = subprocess.Popen(
                [*command, "--state", str(self.state), *self._options],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self._env, cwd=self.folder,
                start_new_session=self.is_apart,
            )  # fmt: skip

    def start(self, *before: str) -> None:
        """Start the gateway and wait until it is running and responds."""
        self.launch(*before)
        self.await_log("gateway runs")
        self.get("/healthz")

    def kill(self) -> None:
        """Send SIGKILL to simulate a power cut. Do nothing if the gateway is not running."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None
            self._check_log_for_patient_data()

    def stop(self, number: signal.Signals = signal.SIGTERM, *, within_s: float = STOP_S) -> tuple[int, float]:
        """Send a signal, and return the exit code and the seconds that stopping took."""
        process = self.running
        if self._tells and "HTTP service listens" in self.log:
            with suppress(OSError, http.client.HTTPException):  # it may already be stopping
                self.get("/v1/status")
                self.get("/metrics")
        start, limit, slowest = time.monotonic(), Deadline(within_s + 10), 1.0
        process.send_signal(number)
        while (code := process.poll()) is None:
            with suppress(subprocess.TimeoutExpired):
                process.wait(within_s / 10)
                continue
            slowest = max(slowest, slowness())
            if limit.has_expired():
                self.kill()
                raise AssertionError(f"still runs long after {number.name}\n{self.log}")
        self.process = None
        took_s = time.monotonic() - start
        self._check_log_for_patient_data()
        assert took_s <= within_s * slowest, f"took {took_s:.1f} s to stop, {within_s:g} promised\n{self.log}"
        return code, took_s

    def wait(self, *, within_s: float = READY_S) -> int:
        """Wait for the gateway to exit and return its exit code."""
        code = self.running.wait(scaled_timeout(within_s))
        self.process = None
        self._check_log_for_patient_data()
        return code

    def _check_log_for_patient_data(self) -> None:
        """Check the last run's log for patient data."""
        assert_no_patient_data(self.log_path.read_bytes(), f"the log of {self.folder}")

    def reload(self) -> str:
        """Send SIGHUP and return the resulting log output."""
        before = len(self.log)
        self.running.send_signal(signal.SIGHUP)
        until(lambda: _RELOADED.search(self.log, before), "an answer to SIGHUP in the log")
        return self.log[before:]

    @property
    def running(self) -> subprocess.Popen[bytes]:
        """The running process. Raises if there is none."""
        assert self.process is not None, "the gateway is not started"
        return self.process

    @property
    def log_path(self) -> Path:
        """The log file of the last run."""
        return self.folder / f"run-{self.runs}.log"

    @property
    def log(self) -> str:
        """The last run's log so far."""
        return self.log_path.read_text(errors="replace")

    def logs(self) -> str:
        """Return the logs of all runs."""
        return "".join(
            (self.folder / f"run-{i}.log").read_text(errors="replace") for i in range(1, self.runs + 1)
        )

    def await_log(self, text: str, *, within_s: float = READY_S) -> None:
        """Wait until `text` appears in the last run's log."""

        def is_logged() -> bool:
            assert self.running.poll() is None or text in self.log, f"ended\n{self.log}"
            return text in self.log

        try:
            until(is_logged, f"{text!r} in the log", within_s=within_s)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.log}") from None

    @property
    def http(self) -> tuple[str, int]:
        """The address of the HTTP service."""
        match = re.search(r"HTTP service listens.*?(127\.0\.0\.1):(\d+)", self.log)
        assert match is not None, f"no HTTP service\n{self.log}"
        return match[1], int(match[2])

    def get(self, path: str) -> HttpResponse:
        """Send a GET request to the HTTP service."""
        link = http.client.HTTPConnection(*self.http, timeout=scaled_timeout(READY_S))
        try:
            link.request("GET", path)
            reply = link.getresponse()
            response = HttpResponse(reply.status, reply.read())
        finally:
            link.close()
        assert_no_patient_data(response.body, path)
        return response

    def status(self) -> Any:
        """Return `/v1/status`."""
        return self.get("/v1/status").json

    def link(self, name: str) -> Any:
        """Return the status of a link."""
        return next(link for link in self.status()["links"] if link["name"] == name)

    def server(self, name: str = "") -> Any:
        """Return the status of a server, by default the only one."""
        return next(server for server in self.status()["servers"] if name in {"", server["name"]})

    def server_port(self, name: str = "") -> int:
        """Wait for a server to listen, which may happen after "gateway runs", and return its port."""
        until(lambda: self.server(name)["state"] == "up", f"server {name} listens")
        return int(self.server(name)["address"].rpartition(":")[2])

    def uplink(self, name: str = "broker") -> Any:
        """Return the status of an uplink."""
        return next(uplink for uplink in self.status()["uplinks"] if uplink["name"] == name)

    def metric(self, name: str) -> float:
        """Return the value of an unlabelled metric, or 0 if it is absent."""
        text = self.get("/metrics").body.decode()
        match = re.search(rf"^{name} (\S+)$", text, re.MULTILINE)
        return float(match[1]) if match is not None else 0.0

    def points(self) -> dict[str, Any]:
        """Return `/v1/points` by name."""
        return {point["name"]: point for point in self.get("/v1/points").json["points"]}

    def await_good(self, pattern: str = "*") -> None:
        """Wait until all points that match the glob pattern are good. Each request is a separate update."""

        def qualities() -> set[str]:
            return {point["quality"] for name, point in self.points().items() if fnmatchcase(name, pattern)}

        until(lambda: qualities() == {"good"}, lambda: f"good values of {pattern}, found {qualities()}")

    def audit(self, stem: str = "commands") -> list[Any]:
        """Return the audit records, except one that the running gateway is still writing."""
        data = b"".join(map(Path.read_bytes, sorted((self.state / "audit").glob(f"{stem}-*.jsonl"))))
        complete = data if self.process is None else data[: data.rfind(b"\n") + 1]
        return [msgspec.json.decode(line) for line in complete.splitlines()]

    def await_connected(self, name: str = "broker") -> None:
        """Wait until the uplink is connected. The status lacks it while a reload replaces it."""
        until(
            lambda: any((item["name"], item["state"]) == (name, "up") for item in self.status()["uplinks"]),
            f"uplink {name} up",
        )


class Stored(NamedTuple):
    """One record of the journal."""

    epoch: int
    seq: int
    stream: str
    batch: Batch


@data_check()
def dump_journal(state: Path) -> list[Stored]:
    """Return all complete journal records in (epoch, seq) order, without modifying the journal.

    Fail on damage.
    """
    filesystem = RealFileSystem()
    records: list[Stored] = []
    for view in inspect_journal(journal_directory(state), filesystem):
        records += [
            Stored(*record.position, record.stream, record.batch) for record in view.records(filesystem)
        ]
        assert not view.damage, view.damage
    return sorted(records, key=lambda record: record[:2])


def counts_on_disk(state: Path, stream: str = "") -> set[int]:
    """Return the plant's counter values in the journal, from streams whose name contains `stream`."""
    rows = [row for record in dump_journal(state) if stream in record.stream for row in record.batch.rows()]
    return {value for point, value, *_ in rows if point.tag == "count" and isinstance(value, int)}


# Log checks


def no_tracebacks(gateways: Iterable[Gateway]) -> None:
    """Check that the logs contain no Python traceback or warning."""
    for gateway in gateways:
        text = gateway.logs()
        match = re.search(
            r"Traceback|\w(Error|Warning|Exception): |task crashed|never (awaited|retrieved)", text
        )
        assert match is None, f"{match and match[0]!r} in the log of {gateway.folder}\n{text}"
