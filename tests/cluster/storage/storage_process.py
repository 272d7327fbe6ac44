"""Black-box control of a `gateway storage` process next to a running gateway."""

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
from tests.kit.simulate.simulator import gateway as say
from tests.support.grpc_stubs.application_service_pb2_grpc import ApplicationServiceStub
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway
from tests.system.waiting import ROOT, STOP_S, until

Metadata: TypeAlias = tuple[tuple[str, str], ...]
EVERYTHING: Final = "everything"
RENEW_S: Final = 300.0


class _WithToken(grpc.UnaryUnaryClientInterceptor, grpc.UnaryStreamClientInterceptor):
    """An interceptor that adds the token to every call."""

    def __init__(self, metadata: Metadata) -> None:
        self._metadata: Final = metadata

    def _intercept(self, continuation: Any, details: Any, request: Any) -> Any:
        more = _Details(details.method, details.timeout, (*(details.metadata or ()), *self._metadata))
        return continuation(more, request)

    intercept_unary_unary = intercept_unary_stream = _intercept


class _Details(NamedTuple):
    method: str
    timeout: float | None
    metadata: Any
    credentials: None = None
    wait_for_ready: None = None
    compression: None = None


class Storage:
    """The storage platform process of one gateway."""

    def __init__(self, gateway: Gateway) -> None:
        self.gateway: Final = gateway
        self._log: Final = gateway.folder / "storage.log"
        self.process: subprocess.Popen[bytes] | None = None
        self.address = ""
        self.is_apart = True  # see `Gateway.is_apart`
        self._secrets: Final[dict[str, str]] = {}
        self._everything: tuple[float, Metadata] = (0.0, ())

    def start(self, *before: str) -> None:
        """Start the process and wait until it listens. `before` is a command prefix."""
        self.launch(*before)
        self.read_address()

    def launch(self, *before: str) -> None:
        """Start the process without waiting."""
        command = [sys.executable, "-m", "gateway.cli.main", "storage", "--state", str(self.gateway.state)]
        with self._log.open("wb") as log:
            self.process = subprocess.Popen(
                [*before, *command],
                stdout=log,
                stderr=log,
                env={**os.environ, "PYTHONPATH": str(ROOT)},
                start_new_session=self.is_apart,
            )

    def read_address(self, which: int = -1) -> None:
        """Read the listen address from the log. `which` selects among all logged addresses."""

        def logged_addresses() -> list[str]:
            return re.findall(r"storage platform listens.*?address=\"?([^\s\"]+)", self.log)

        self.address = until(logged_addresses, lambda: f"a platform that listens: {self.log}")[which]

    def stop(self) -> int:
        """Send SIGTERM and return the exit code."""
        assert self.process is not None
        self.process.send_signal(signal.SIGTERM)
        code = self.process.wait(scaled_timeout(STOP_S + 10))
        self.process = None
        return code

    def kill(self) -> None:
        """Send SIGKILL, if the process is running."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    def app(self, *arguments: str) -> str:
        """Run `gateway app …` and return its output."""
        done = say("app", *arguments, "--state", str(self.gateway.state))
        return done.stdout + done.stderr

    def log_in(self, name: str, *may: str) -> Metadata:
        """Add an application and return call metadata with a token that is valid for ten minutes."""
        output = self.app("add", name, *(argument for right in may for argument in ("--may", right)))
        match = re.search(r"secret: (\S+)", output)
        assert match is not None, output
        self._secrets[name] = match[1]
        return self._await_token(name)

    def _new_token(self, name: str) -> Metadata:
        with grpc.insecure_channel(self.address) as channel:
            request = GetTokenRequest(id=name, secret=self._secrets[name])
            token = ApplicationServiceStub(channel).GetToken(request, timeout=scaled_timeout(10)).token
        return (("authorization", f"Bearer {token}"),)

    def await_applications(self) -> None:
        """Wait until the applications are loaded. After a restart, the platform listens before that."""
        self._await_token(EVERYTHING)

    def _await_token(self, name: str) -> Metadata:
        def token_if_loaded() -> Metadata:
            try:
                return self._new_token(name)
            except grpc.RpcError as error:
                if error.code() != grpc.StatusCode.UNAVAILABLE:
                    raise
                return ()

        return until(token_if_loaded, lambda: f"a platform that knows its applications: {self.log}")

    def credentials(self) -> tuple[str, str]:
        """Return the ID and secret of an application that has all rights."""
        self.metadata()
        return EVERYTHING, self._secrets[EVERYTHING]

    def metadata(self) -> Metadata:
        """Return the call metadata of that application, renewing its token before it expires."""
        now_s = time.monotonic()
        if EVERYTHING not in self._secrets:
            self._everything = now_s, self.log_in(EVERYTHING, "read,write *", "read-tags,command *")
        elif now_s - self._everything[0] > RENEW_S:
            self._everything = now_s, self._new_token(EVERYTHING)
        return self._everything[1]

    def channel(self) -> grpc.Channel:
        """Return an unencrypted channel that is authenticated as the application with all rights."""
        return grpc.intercept_channel(grpc.insecure_channel(self.address), _WithToken(self.metadata()))

    @property
    def log(self) -> str:
        """The output of the process."""
        return self._log.read_text(errors="replace")

    def status(self) -> dict[str, object]:
        """Return the storage platform's section of the gateway status."""
        gateway_status = json.loads(self.gateway.get("/v1/status").body)
        return dict(gateway_status.get("services", {}).get("storage") or {})
