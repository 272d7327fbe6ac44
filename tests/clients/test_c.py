"""The C library: its header, its example, and the conformance list through each binding."""

from __future__ import annotations

import importlib
import json
import re
import socketserver
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from tests.clients.failing_site import FailingCluster, run_conformance
from tests.clients.faults import run_faults
from tests.clients.programs import CLIENTS, build, cargo, first_code, node, run
from tests.clients.sdk_rig import CASES, CONFORMANCE, TAGS, credentials, results
from tests.cluster.storage.storage_process import Storage

pytestmark = [pytest.mark.long, pytest.mark.kills, pytest.mark.timeout(3600)]

FOLDER = CLIENTS / "c"
sys.path.append(str(FOLDER / "python"))
edge_gateway_c = importlib.import_module("edge_gateway_c")


@pytest.fixture(scope="module")
def library() -> Path:
    return cargo("build", cwd=FOLDER) / "libedge_gateway_c.so"


def test_header_declares_exactly_the_exported_symbols(library: Path) -> None:
    header = re.sub(r"/\*.*?\*/", "", (FOLDER / "edge_gateway.h").read_text(), flags=re.DOTALL)
    declared = set(re.findall(r"\b(eg_\w+)\(", header))
    symbols = run("nm", "--dynamic", "--defined-only", library)
    assert declared == set(re.findall(r"\bT (eg_\w+)", symbols))


@pytest.mark.parametrize(("language", "standard"), [("c", "c99"), ("c++", "c++11"), ("c++", "c++23")])
def test_header_compiles_with_other_standards(language: str, standard: str) -> None:
    strict = ["-Wall", "-Wextra", "-Werror", "-pedantic", "-fsyntax-only"]
    build("cc", "-x", language, f"-std={standard}", *strict, "edge_gateway.h", cwd=FOLDER)


def compile_program(source: Path, library: Path, folder: Path) -> Path:
    """Compile a C program as the README describes."""
    flags: list[str | Path] = [
        "-std=c23",
        "-Wall",
        "-Wextra",
        "-Werror",
        "-I",
        FOLDER,
        "-L",
        library.parent,
        f"-Wl,-rpath,{library.parent}",
    ]
    build("cc", source, *flags, "-l", "edge_gateway_c", "-o", folder / source.stem, cwd=folder)
    return folder / source.stem


def test_first_readme_example_runs(storage: Storage, library: Path, tmp_path: Path) -> None:
    (tmp_path / "first.c").write_text(first_code("c", storage))
    output = run(compile_program(tmp_path / "first.c", library, tmp_path))
    assert json.loads(output)["value"] == "speed=42"


def test_readme_lists_every_call(storage: Storage, library: Path) -> None:
    client = edge_gateway_c.Client(str(library), addresses=[storage.address])
    with client, pytest.raises(edge_gateway_c.Error) as raised:
        client.call("nothing")
    names = re.findall(r"`(\w+)`", str(raised.value).partition("expected")[2])
    table = re.findall(r"^\| (`.*?) \|", (FOLDER / "README.md").read_text(), re.MULTILINE)
    assert sorted(names) == sorted(re.findall(r"`(\w+)`", " ".join(table)))


def test_the_example_runs(storage: Storage, library: Path, tmp_path: Path) -> None:
    example = compile_program(FOLDER / "example.c", library, tmp_path)
    name, secret = storage.credentials()
    options = {"addresses": [storage.address], "application": name, "secret": secret}
    value, listed, missing = run(example, json.dumps(options)).splitlines()
    assert value == "speed=42"
    assert json.loads(listed)[0]["key"] == "recipes/7"
    assert json.loads(missing)["text"] == "key recipes/8 not found"
    invalid = subprocess.run([example, '{"addresses": ["http://a"]}'], check=False)
    assert invalid.returncode == 2


def test_closed_connection_does_not_kill_the_program(library: Path, tmp_path: Path) -> None:
    """SIGPIPE would kill it."""
    example = compile_program(FOLDER / "example.c", library, tmp_path)
    with socketserver.TCPServer(("127.0.0.1", 0), socketserver.BaseRequestHandler) as closing:
        threading.Thread(target=closing.serve_forever).start()
        address = f"127.0.0.1:{closing.server_address[1]}"
        options = json.dumps({"addresses": [address], "timeout_s": 2})
        done = subprocess.run([example, options], capture_output=True, text=True, check=False)
        closing.shutdown()
    assert done.returncode == 1
    assert address in done.stdout


@pytest.mark.parametrize("number", [123456789.12345679, 2**63 - 1, -(2**63), 1e20, 5e-324, 0.1 + 0.2])
def test_numeric_label_round_trips_exactly(storage: Storage, library: Path, number: float) -> None:
    name, secret = storage.credentials()
    labels = {"serial": number, "text": '\\" 18446744073709551616 \\'}
    with edge_gateway_c.Client(
        str(library), addresses=[storage.address], application=name, secret=secret
    ) as client:
        client.call("write", key="numbers/a", value="18446744073709551616", labels=labels)
        assert repr(client.call("read", key="numbers/a")["labels"]) == repr(labels)


@pytest.mark.parametrize("number", [2**63, 2**64 - 1, 2**64, -(2**63) - 1, 10**30])
def test_integer_that_would_be_rounded_is_rejected(storage: Storage, library: Path, number: int) -> None:
    calls: dict[str, dict[str, object]] = {
        "write": {"key": "a", "value": "", "labels": {"serial": number}},
        "transact": {"conditions": [], "then": [{"key": "a", "value": "", "labels": {"serial": number}}]},
        "upload": {"key": "a", "path": __file__, "labels": {"serial": number}},
        "query": {"where": {"label": "serial", "is": "=", "value": number}},
    }
    with edge_gateway_c.Client(str(library), addresses=[storage.address]) as client:
        for name, arguments in calls.items():
            with pytest.raises(edge_gateway_c.Error) as raised:
                client.call(name, **arguments)
            assert (raised.value.status, raised.value.found) == ("invalid", str(number))


def runner(language: str, library: Path, folder: Path) -> list[str | Path]:
    """Return the command of a binding's conformance runner."""
    if language == "python":
        return [sys.executable, FOLDER / "python/conformance.py", "--library", library]
    if language == "javascript":
        assert (FOLDER / "javascript/node_modules").exists(), "script/test all installs it"
        return [node(), FOLDER / "javascript/conformance.mjs", "--library", library]
    flags = f"CGO_LDFLAGS=-L{library.parent} -Wl,-rpath,{library.parent}"
    build("env", flags, "go", "build", "-o", folder / "conformance", "./conformance", cwd=FOLDER / "go")
    return [folder / "conformance"]


@pytest.mark.parametrize("language", ["python", "javascript", "go"])
def test_bindings_pass_the_conformance_cases(
    storage: Storage, library: Path, language: str, tmp_path: Path
) -> None:
    command = [*runner(language, library, tmp_path), *credentials(storage)]
    outcomes = results(run(*command, "--list", CONFORMANCE / "cases.json", storage.address))
    outcomes += results(run(*command, "--list", CONFORMANCE / "tags.json", storage.address))
    assert outcomes == [{"case": name, "fault": ""} for name in (*CASES, *TAGS)]


@pytest.mark.parametrize("language", ["python", "javascript", "go"])
def test_bindings_keep_their_leases_and_timeouts(
    storage: Storage, library: Path, language: str, tmp_path: Path
) -> None:
    run_faults(storage, runner(language, library, tmp_path))


@pytest.mark.parametrize("language", ["python", "javascript", "go"])
def test_bindings_are_unaffected_by_gateway_failures(
    failing_site: FailingCluster, library: Path, language: str, tmp_path: Path
) -> None:
    run_conformance(failing_site, runner(language, library, tmp_path), tmp_path / "output")
