"""`gateway storage` beside a running gateway, seen from outside."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
import time
from typing import Any, Final, NamedTuple, TypeAlias

import grpc

from gateway.cluster.storage.generated.application_service_pb2 import GetTokenRequest
from gateway.cluster.storage.generated.application_service_pb2_grpc import ApplicationServiceStub
from tests.client.simulate.simulator import gateway as say
from tests.patience import patience
from tests.system.process import Gateway
from tests.system.waiting import ROOT, STOP_S, until

Metadata: TypeAlias = tuple[tuple[str, str], ...]
EVERYTHING: Final = "everything"
RENEW_S: Final = 300.0


class _WithToken(grpc.UnaryUnaryClientInterceptor, grpc.UnaryStreamClientInterceptor):
    """Each call has it."""

    def __init__(self, metadata: Metadata) -> None:
        self._metadata: Final = metadata

    def _intercept(self, go_on: Any, details: Any, request: Any) -> Any:
        more = _Details(details.method, details.timeout, (*(details.metadata or ()), *self._metadata))
        return go_on(more, request)

    intercept_unary_unary = intercept_unary_stream = _intercept


class _Details(NamedTuple):
    method: str
    timeout: float | None
    metadata: Any
    credentials: None = None
    wait_for_ready: None = None
    compression: None = None


class Storage:
    """Of one gateway."""

    def __init__(self, gateway: Gateway) -> None:
        self.gateway: Final = gateway
        self._log: Final = gateway.folder / "storage.log"
        self.process: subprocess.Popen[bytes] | None = None
        self.address = ""
        self.is_apart = True  # as `Gateway.is_apart`
        self._secrets: Final[dict[str, str]] = {}
        self._everything: tuple[float, Metadata] = (0.0, ())

    def start(self, *before: str) -> None:
        """Return once it listens; `before` are words in front of the command."""
        command = [sys.executable, "-m", "gateway.cli.main", "storage", "--state", str(self.gateway.state)]
        with self._log.open("wb") as log:
            self.process = subprocess.Popen(
                [*before, *command],
                stdout=log,
                stderr=log,
                env={**os.environ, "PYTHONPATH": str(ROOT)},
                start_new_session=self.is_apart,
            )
        self.find()

    def find(self, which: int = -1) -> None:
        """Where it listens; `which`: of all that it has said."""

        def look() -> list[str]:
            return re.findall(r"storage platform listens.*?address=\"?([^\s\"]+)", self.log)

        self.address = until(look, lambda: f"a platform that listens: {self.log}")[which]

    def stop(self) -> int:
        """SIGTERM; the exit code."""
        assert self.process is not None
        self.process.send_signal(signal.SIGTERM)
        code = self.process.wait(patience(STOP_S + 10))
        self.process = None
        return code

    def kill(self) -> None:
        """SIGKILL; nothing where it is down."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    def app(self, *words: str) -> str:
        """`gateway app …`; what it said."""
        done = say("app", *words, "--state", str(self.gateway.state))
        return done.stdout + done.stderr

    def log_in(self, name: str, *may: str) -> Metadata:
        """Add an application; what its calls need for the next ten minutes."""
        said = self.app("add", name, *(word for right in may for word in ("--may", right)))
        found = re.search(r"secret: (\S+)", said)
        assert found is not None, said
        self._secrets[name] = found[1]
        return self._new_token(name)

    def _new_token(self, name: str) -> Metadata:
        with grpc.insecure_channel(self.address) as channel:
            asked = GetTokenRequest(id=name, secret=self._secrets[name])
            token = ApplicationServiceStub(channel).GetToken(asked, timeout=patience(10)).token
        return (("authorization", f"Bearer {token}"),)

    def await_applications(self) -> None:
        """After a new start it listens before the store has said who may call."""

        def knows() -> bool:
            try:
                return bool(self._new_token(EVERYTHING))
            except grpc.RpcError as error:
                if error.code() != grpc.StatusCode.UNAVAILABLE:
                    raise
                return False

        until(knows, lambda: f"a platform that knows its applications: {self.log}")

    def credentials(self) -> tuple[str, str]:
        """Id and secret of an application that may do everything."""
        self.metadata()
        return EVERYTHING, self._secrets[EVERYTHING]

    def metadata(self) -> Metadata:
        """For its calls; renewed in time."""
        now_s = time.monotonic()
        if EVERYTHING not in self._secrets:
            self._everything = now_s, self.log_in(EVERYTHING, "read,write *", "read-tags,command *")
        elif now_s - self._everything[0] > RENEW_S:
            self._everything = now_s, self._new_token(EVERYTHING)
        return self._everything[1]

    def channel(self) -> grpc.Channel:
        """To it, without TLS, for that application."""
        return grpc.intercept_channel(grpc.insecure_channel(self.address), _WithToken(self.metadata()))

    @property
    def log(self) -> str:
        """What it wrote."""
        return self._log.read_text(errors="replace")

    def status(self) -> dict[str, object]:
        """As the gateway shows it."""
        found = json.loads(self.gateway.get("/v1/status").body)
        return dict(found.get("services", {}).get("storage") or {})
