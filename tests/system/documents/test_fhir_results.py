"""The example in documents.md: laboratory results go through a real gateway to a FHIR server."""

from __future__ import annotations

import re
import socket
from collections.abc import Callable
from typing import Any

from gateway.config.parsing.reader import read
from gateway.config.parsing.tree import to_python
from gateway.features.demo.ports import free_port
from tests.drivers.fhir.rest.fhir_servers import BASE, serving
from tests.support.timeouts import scaled_timeout
from tests.system.hospital.server import MemoryServer
from tests.system.process import Gateway
from tests.system.waiting import ROOT, Background, until

REPORT = (
    "MSH|^~\\&|LAB||GW||20260131080000||ORU^R01|{id}|P|2.5.1\r"
    "PID|||886420133^^^CLINIC||DOE^JANE\r"
    "OBR|1||F1^LAB|E^Electrolytes\r"
    "OBX|1|NM|K^Potassium||{value}|mmol/l|||||{status}\r"
)


def example() -> Any:
    text = (ROOT / "docs/hospitals/documents.md").read_text()
    (block,) = re.findall(r"^```yaml fhir\n(.*?)^```$", text, re.DOTALL | re.MULTILINE)
    node, errors = read(block.encode(), "documents.md")
    assert node is not None
    assert not errors
    return to_python(node)


def send_mllp(connection: socket.socket, message: str) -> bytes:
    """Send a message over MLLP and return the response."""
    connection.sendall(b"\x0b" + message.encode() + b"\x1c\r")
    response = b""
    while not response.endswith(b"\x1c\r"):
        response += connection.recv(4096)
    return response


def test_results_reach_the_server_and_a_correction_changes_them(
    make_gateway: Callable[..., Gateway], background: Background
) -> None:
    chart = MemoryServer()
    servers = serving(chart.respond)
    server = background.call(servers.__aenter__())

    def transactions() -> list[bytes]:
        return [request.body for request in server.asked if b'"type":"transaction"' in request.body]

    config, port = example(), free_port()
    config["http"] = {"listen": "127.0.0.1:0"}
    config["documents"]["sources"]["lab"] |= {"listen": f"127.0.0.1:{port}", "allow": ["127.0.0.1"]}
    config["documents"]["destinations"]["ehr"]["url"] = f"http://127.0.0.1:{server.port}{BASE}"
    gateway = make_gateway(config)
    gateway.start()
    gateway.await_log(f"127.0.0.1:{port}")  # the source may listen after "gateway runs"
    with socket.create_connection(("127.0.0.1", port), timeout=scaled_timeout(10)) as lab:
        for id_, value, status in (("1", "10.10", "F"), ("2", "4.1", "C")):
            assert b"MSA|AA|" in send_mllp(lab, REPORT.format(id=id_, value=value, status=status))
    until(lambda: len(transactions()) == 2 and not waiting(gateway), "both reports")
    assert b'"value":10.10,' in transactions()[0]
    stored = {resource["resourceType"]: resource for resource in chart.read().values()}
    assert len(chart.read()) == len(stored)
    assert set(stored) == {"Patient", "ServiceRequest", "DiagnosticReport", "Observation"}
    result = stored["Observation"]
    assert (result["status"], result["valueQuantity"]["value"]) == ("corrected", 4.1)
    assert gateway.stop()[0] == 0
    assert "DOE" not in gateway.logs()
    background.call(servers.__aexit__(None, None, None))


def waiting(gateway: Gateway) -> int:
    """Return the number of queued documents."""
    return sum(
        destination["waiting"] for destination in gateway.status()["services"]["documents"]["destinations"]
    )
