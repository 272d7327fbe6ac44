"""The API conforms to its OpenAPI description, as checked by the third-party tool Schemathesis."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.api.roles import RIGHTS
from tests.console.console_process import Console
from tests.console.documents_site import start_with_documents
from tests.console.http_requests import send_request
from tests.console.page_rig import Client
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.system.plant import CountingUnits

# Long: it generates requests for routes that have their own tests.
pytestmark = [pytest.mark.interop, pytest.mark.long]

# Schemathesis would delete its own token and restart the gateway. Other tests cover both operations.
EXCLUDED_OPERATIONS = ("deleteTokensName", "postRestart")
CHECKS = "not_a_server_error,response_schema_conformance,content_type_conformance,status_code_conformance"


@pytest.fixture(scope="module")
def console(plant: CountingUnits, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Console]:
    """A console with documents configured, so that all pages and routes exist."""
    site = start_with_documents(tmp_path_factory.mktemp("site"), plant)
    yield site
    site.kill()
    site.gateway.kill()


@pytest.mark.parametrize(
    ("phase", "examples"),
    [
        ("fuzzing", 2),
        pytest.param("fuzzing", 10, marks=pytest.mark.long),
        pytest.param("coverage", 10, marks=pytest.mark.long),
    ],
)
def test_responses_match_description_for_any_request(
    console: Console, tmp_path: Path, phase: str, examples: int
) -> None:
    """The coverage phase sends about 2,300 boundary requests, and the fuzzing phase sends random ones."""
    require("schemathesis")
    client = Client(console, "anna")
    paths = client.request("GET", "openapi.json")["paths"]
    described = {f"{method.upper()} {path}" for path, operations in paths.items() for method in operations}
    assert described == {line.replace(" ", " /api/v1").replace("*}", "}") for line in RIGHTS}
    # With a token, Schemathesis has no session to end. It cannot restore either: that needs the gateway's
    # name.
    token = client.request("POST", "tokens", {"name": f"{phase}{examples}", "role": "administrator"})["token"]
    done = subprocess.run(
        [
            str(Path(sys.executable).with_name("st")), "run", f"{console.url}/api/v1/openapi.json",
            "--url", console.url, "--header", f"Authorization: Bearer {token}", "--checks", CHECKS,
            "--phases", phase, "--max-examples", str(examples), "--seed", "1", "--no-color",
            "--request-timeout", str(scaled_timeout(10)), "--continue-on-failure",
            "--suppress-health-check", "too_slow",  # it times the generation of requests, not the gateway
            "--warnings", "off",  # they would push the errors out of the message below
            *[argument for name in EXCLUDED_OPERATIONS for argument in ("--exclude-operation-id", name)],
        ],
        cwd=tmp_path, capture_output=True, text=True, timeout=scaled_timeout(120), check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout[-8000:]
    status = send_request(console.url, "GET", "api/v1/status", token=token)
    assert (status.code, status.json["health"]["ok"]) == (200, True)
