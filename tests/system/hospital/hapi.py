"""HAPI's JPA server, the database server that many hospitals run, behind a proxy that the test controls."""

from __future__ import annotations

import http.client
import json
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from gateway.features.demo.ports import free_port
from tests.drivers.fhir.rest.fhir_servers import BASE, ReceivedRequest, StubResponse
from tests.support.timeouts import scaled_timeout
from tests.system.hospital.server import Resource, Server
from tests.system.waiting import LOOPBACK, until

PEER: Final = Path(__file__).parent / "hapi_peer"
TYPES: Final = ("Patient", "Encounter", "DiagnosticReport", "Observation")
HEADERS: Final = {"accept": "application/fhir+json", "content-type": "application/fhir+json"}


class HapiServer(Server):
    def __init__(self, port: int) -> None:
        super().__init__()
        self.port = port
        self.start_history()

    def process(self, request: ReceivedRequest) -> StubResponse:
        with closing(
            http.client.HTTPConnection(LOOPBACK, self.port, timeout=scaled_timeout(60))
        ) as connection:
            connection.request(request.method, request.target, request.body or None, request.headers)
            response = connection.getresponse()
            body = response.read()
        headers = tuple(
            header for header in response.getheaders() if header[0].lower() in {"etag", "location"}
        )
        return StubResponse(response.status, json.loads(body) if body else None, headers)

    def store(self, resource: Resource, path: str) -> None:
        response = self.process(
            ReceivedRequest("PUT", f"{BASE}/{path}", HEADERS, json.dumps(resource).encode())
        )
        assert response.status == 200, response

    def read(self, types: Iterable[str] = TYPES) -> dict[str, Resource]:
        return {f"{type_}/{resource['id']}": resource for type_ in types for resource in self._search(type_)}

    def _search(self, type_: str) -> Iterator[Resource]:
        return self.search(f"{type_}?_lastUpdated=gt{self._since}&_count=50")

    def search(self, query: str) -> Iterator[Resource]:
        """Yield the results of `Type?parameters`, from all pages."""
        targets = [f"{BASE}/{query}"]
        while targets:
            response = self.process(
                ReceivedRequest("GET", targets[0], {**HEADERS, "cache-control": "no-cache"}, b"")
            )
            assert response.status == 200, response
            yield from (entry["resource"] for entry in response.body.get("entry", ()))
            links = [urlsplit(link["url"]) for link in response.body["link"] if link["relation"] == "next"]
            targets = [f"{link.path}?{link.query}" for link in links]

    def start_history(self) -> None:
        self._since = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


@contextmanager
def hapi_server(folder: Path) -> Iterator[HapiServer]:
    """Build and run the server in `folder`. This needs Maven and a JDK."""
    copy = ["mvn", "-q", "-B", "-f", PEER, "dependency:copy-dependencies", f"-DoutputDirectory={folder}/lib"]
    subprocess.run(copy, check=True, timeout=scaled_timeout(400))
    path, port, output = f"{folder}/lib/*:{folder}", free_port(), folder / "hapi.txt"
    compile_ = ["javac", "-proc:none", "-cp", path, "-d", folder, PEER / "HapiDatabase.java"]
    subprocess.run(compile_, check=True, timeout=scaled_timeout(60))
    command = [
        "java",
        "-XX:TieredStopAtLevel=1",
        "-Duser.timezone=UTC",
        "-cp",
        path,
        "HapiDatabase",
        str(port),
    ]
    with output.open("wb") as file:
        process = subprocess.Popen(command, stdout=file, stderr=file, cwd=folder)
    try:
        until(
            lambda: "READY" in output.read_text() or process.poll() is not None, "HAPI listens", within_s=240
        )
        assert process.poll() is None, output.read_text()
        yield HapiServer(port)
    finally:
        process.kill()
        process.wait()
