"""Third-party gRPC clients perform every storage operation, using only the schema or reflection."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from collections.abc import Iterator
from importlib import resources
from pathlib import Path
from typing import Any

import pytest
from grpc_tools import protoc

from gateway.cluster.storage.generated.storage_service_pb2 import DESCRIPTOR
from tests.clients.programs import CLIENTS, build, cargo, go_program, node, run
from tests.cluster.members import Members
from tests.cluster.storage.storage_process import Storage
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

pytestmark = [pytest.mark.kills, pytest.mark.interop]

SCHEMA = Path(__file__).parents[3] / "proto"
SOURCES = [str(path.relative_to(SCHEMA)) for path in SCHEMA.rglob("*.proto")]
WELL_KNOWN = resources.files("grpc_tools") / "_proto"
THIRD_PARTY_CLIENTS = Path(__file__).with_name("strangers")
SERVICE = DESCRIPTOR.services_by_name["StorageService"]
OPERATIONS = {method.name for method in SERVICE.methods}


@pytest.fixture(scope="module")
def storage(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Storage]:
    members = Members(tmp_path_factory.mktemp("site"), 1, site={"storage": {"listen": "127.0.0.1:0"}})
    members.start_all()
    storage = Storage(members.gateways[1])
    storage.start()
    yield storage
    storage.kill()
    members.stop()


def test_client_generated_from_the_schema_does_each_operation(storage: Storage, tmp_path: Path) -> None:
    outputs = [f"--python_out={tmp_path}", f"--grpc_python_out={tmp_path}"]
    assert not protoc.main(["protoc", f"-I{SCHEMA}", f"-I{WELL_KNOWN}", *outputs, *SOURCES])
    program = THIRD_PARTY_CLIENTS / "schema_client.py"
    done = subprocess.run(
        [
            sys.executable,
            "-I",
            str(program),
            str(tmp_path),
            storage.address,
            *storage.credentials(),
            str(scaled_timeout(10)),
        ],
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, done.stderr) == (0, "")
    assert set(done.stdout.split()) == OPERATIONS


STEPS: tuple[tuple[str, dict[str, Any], dict[str, Any]], ...] = (
    ("Write", {"write": {"key": "c/1", "value": "NDI=", "labels": {"line": {"integer": "3"}}}}, {}),
    ("Read", {"key": "c/1"}, {"entry": {"value": "NDI="}}),
    ("WriteMany", {"writes": [{"key": "c/2", "value": "MQ=="}, {"key": "c/3", "value": "MQ=="}]}, {}),
    ("WriteEach", {"writes": [{"write": {"key": "c/4", "value": "MQ=="}}]}, {}),
    ("ReadMany", {"keys": ["c/2"], "freshness": "FRESHNESS_MAY_BE_OLD"}, {}),
    ("List", {"range": {"prefix": "c/"}, "keys_only": True}, {}),
    ("Query", {"filter": {"label": {"label": "line", "comparison": "COMPARISON_EXISTS"}}}, {}),
    ("Transact", {"conditions": [{"key": "x", "revision": 0}], "then": [{"delete": "c/3"}]}, {"held": True}),
    ("OpenSession", {}, {}),
    ("GrantLease", {"ttl": "10s"}, {}),
    ("RenewLeases", {"leases": ["1"]}, {"ended": ["1"]}),
    ("RevokeLeases", {"leases": ["1"]}, {}),
    ("Delete", {"key": "c/1"}, {"was_there": True}),
    ("DeleteMany", {"keys": ["c/2", "c/3"]}, {"count": "1"}),
)  # fmt: skip


def fits(response: Any, expected: Any) -> bool:
    """Return whether `response` contains at least the fields of `expected`."""
    if isinstance(expected, dict):
        return all(name in response and fits(response[name], value) for name, value in expected.items())
    return bool(response == expected)


def check(output: str) -> None:
    """Check a client's output, which has one JSON list of method and response per call."""
    responses = [json.loads(line) for line in output.splitlines()]
    assert [method for method, _ in responses] == [*(method for method, _, _ in STEPS), "Watch"]
    for (method, response), (_, _, expected) in zip(responses, STEPS, strict=False):
        assert fits(response, expected), (method, response)


@pytest.fixture
def steps(tmp_path: Path) -> Path:
    file = tmp_path / "steps.json"
    file.write_text(json.dumps([[method, request] for method, request, _ in STEPS]))
    return file


def test_grpc_js_does_each_operation(storage: Storage, steps: Path) -> None:
    modules = CLIENTS / "javascript/package.json"
    target = storage.address, *storage.credentials()
    check(run(node(), THIRD_PARTY_CLIENTS / "stranger.mjs", modules, SCHEMA, steps, *target))


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_grpc_go_does_each_operation(storage: Storage, steps: Path, tmp_path: Path) -> None:
    (tmp_path / "go").mkdir()
    program = go_program((THIRD_PARTY_CLIENTS / "stranger.go").read_text(), tmp_path / "go")
    check(run(program, steps, storage.address, *storage.credentials()))


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_grpc_java_does_each_operation(storage: Storage, steps: Path, tmp_path: Path) -> None:
    project = tmp_path / "java"
    shutil.copytree(THIRD_PARTY_CLIENTS / "java", project)
    goals = (
        "compile",
        "dependency:copy-dependencies",
        f"-DoutputDirectory={project}/lib",
        f"-Dschema={SCHEMA}",
    )
    build("mvn", "-q", "-B", *goals, cwd=project)
    command = "java", "-cp", f"{project}/target/classes:{project}/lib/*", "Stranger"
    check(run(*command, steps, storage.address, *storage.credentials()))


@pytest.mark.long
@pytest.mark.timeout(3600)
def test_tonic_does_each_operation(storage: Storage, steps: Path, tmp_path: Path) -> None:
    project = tmp_path / "tonic"
    shutil.copytree(THIRD_PARTY_CLIENTS / "tonic", project)
    compiler = Path(sys.executable).with_name("python-grpc-tools-protoc")
    settings = f'env.SCHEMA="{SCHEMA}"', f'env.PROTOC="{compiler}"'
    program = cargo("build", *(f"--config={setting}" for setting in settings), cwd=project) / "stranger"
    check(run(program, steps, storage.address, *storage.credentials()))


@pytest.mark.long
def test_grpcurl_does_each_operation_using_reflection(storage: Storage) -> None:
    program = require("grpcurl")
    [(name, text)] = storage.metadata()
    headers = ["-H", f"{name}: {text}"]

    def call(method: str, request: dict[str, Any], *options: str) -> str:
        name = f"{SERVICE.full_name}/{method}"
        command = [
            program,
            "-plaintext",
            *headers,
            *options,
            "-d",
            json.dumps(request),
            storage.address,
            name,
        ]
        done = subprocess.run(
            command, capture_output=True, text=True, check=False, timeout=scaled_timeout(30)
        )
        assert done.returncode == 0 or options, done.stderr
        return done.stdout

    for method, request, expected in STEPS:
        response = json.loads(call(method, request))
        assert fits(response, expected), (method, response)
    output = call("Watch", {"from_revision": "1"}, "-max-time", "2")
    assert '"key": "c/1"' in output
    assert {method for method, _, _ in STEPS} | {"Watch"} == OPERATIONS
