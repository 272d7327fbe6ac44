"""Conformance cases, runners and store sections for the SDK tests."""

from __future__ import annotations

import json
import sys
import time
from collections import Counter
from pathlib import Path
from typing import Any, Final

import edge_gateway as eg
import pytest

from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_UNKNOWN
from tests.clients.programs import CLIENTS, build, cargo, node
from tests.cluster.storage.engines.etcd_members import EtcdMembers
from tests.cluster.storage.engines.nats_servers import NatsServers
from tests.cluster.storage.local_authorizer import LocalAuthorizer
from tests.cluster.storage.storage_process import Storage

CONFORMANCE: Final = CLIENTS / "conformance"
CASES, TAGS = (
    [case["name"] for case in json.loads((CONFORMANCE / name).read_text())["cases"]]
    for name in ("cases.json", "tags.json")
)
COMPILED: Final = [pytest.mark.long, pytest.mark.timeout(1800)]
LANGUAGES: Final = (
    *("python", "javascript"),
    *(pytest.param(language, marks=COMPILED) for language in ("go", "rust")),
)


def runner(language: str, folder: Path) -> list[str | Path]:
    """Return the command of a language's conformance runner. Compiled files go in `folder`."""
    if language == "python":
        return [sys.executable, CONFORMANCE / "run.py"]
    if language == "javascript":
        return [node(), CONFORMANCE / "run.mjs"]
    if language == "rust":
        return [cargo("build", "--example", "conformance") / "examples/conformance"]
    build("go", "build", "-o", folder / "conformance", "./conformance", cwd=CLIENTS / "go")
    return [folder / "conformance"]


def credentials(storage: Storage) -> list[str]:
    """Return the runner's options for logging in."""
    name, secret = storage.credentials()
    return ["--application", name, "--secret", secret]


def results(output: str) -> list[dict[str, Any]]:
    """Parse the result of each case from a runner's output."""
    return [json.loads(line) for line in output.splitlines() if line.startswith("{")]


MIB = 1 << 20


class ResponseDropper(LocalAuthorizer):
    """Drops responses: `lose["Write"] = {1}` drops the first response to a Write.

    `responses` counts the responses.
    """

    def __init__(self) -> None:
        super().__init__()
        self.lose: dict[str, set[int]] = {}
        self.responses: Counter[str] = Counter()
        self.reason = REASON_UNKNOWN
        self.delay_s = 0.0  # delay before the caller gets the error

    def readmit(self, method: str, request: Any, application: object, response: Any) -> float:
        name = method.rpartition("/")[2]
        self.responses[name] += 1
        if self.responses[name] in self.lose.get(name, ()):
            time.sleep(self.delay_s)
            raise Failure(self.reason, "the answer was lost")
        return 0.0


def make_client(*members: Any, **options: Any) -> eg.AsyncClient:
    return eg.AsyncClient(*[f"127.0.0.1:{member.port}" for member in members], **options)


def etcd_section(etcd: EtcdMembers) -> dict[str, Any]:
    return {"engine": "etcd", "etcd": {"addresses": list(etcd.settings().addresses)}}


def nats_section(nats: NatsServers) -> dict[str, Any]:
    settings = nats.settings()
    section = {"addresses": list(settings.addresses), "monitoring": list(settings.monitoring)}
    return {"engine": "nats", "nats": section}
