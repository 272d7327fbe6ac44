"""`gateway simulate PROTOCOL` starts with the driver's sample, and says why it cannot start."""

import contextlib
import functools
import re
import socket
import subprocess
from http.client import HTTPConnection
from pathlib import Path

import pytest

from tests.kit.simulate.simulator import COMMAND, gateway
from tests.support.peers import free_port

ROOT = Path(__file__).parents[2]
CONFIGURED = ["bacnet", "http", "logix", "mbus", "mqtt", "snmp", "text"]


def write_sample(folder, driver, new_port=free_port):
    """Write the driver's sample with other ports."""
    address = functools.cache(lambda _old: f"127.0.0.1:{new_port()}")
    sample = (ROOT / "drivers" / driver / "sample.yaml").read_text()
    text = re.sub(r"127\.0\.0\.1:\d+", lambda match: address(match[0]), sample)
    (folder / "gateway.yaml").write_text(text)
    return text


@contextlib.contextmanager
def started(*arguments):
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen([*COMMAND, *arguments], **pipes, text=True, cwd=ROOT) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.fixture
def taken_port():
    with (
        socket.create_server(("127.0.0.1", port := free_port())),
        socket.socket(type=socket.SOCK_DGRAM) as udp,
    ):
        udp.bind(("127.0.0.1", port))
        yield port


@pytest.mark.integration
@pytest.mark.parametrize("driver", CONFIGURED)
def test_sample_is_simulated_until_a_signal(tmp_path, driver):
    text = write_sample(tmp_path, driver)
    with started(driver, tmp_path) as process:
        line = process.stdout.readline()
        process.terminate()
        assert "Traceback" not in process.communicate()[1]
        assert process.returncode == 0
    assert re.search(r"listening on .*(127\.0\.0\.1:\d+)", line)[1] in text


@pytest.mark.parametrize("driver", CONFIGURED)
def test_configuration_without_the_driver_is_rejected(driver):
    done = gateway("simulate", driver, str(ROOT / "drivers/memory/sample.yaml"))
    assert done.returncode
    assert re.search(rf"found no .*driver:? {driver}", done.stderr)


@pytest.mark.parametrize("driver", ["bacnet", "logix", "mbus", "slmp", "snmp", "text", "rtos"])
def test_port_in_use_is_an_error(tmp_path, driver, taken_port):
    arguments = ["--listen", f"127.0.0.1:{taken_port}"]
    if driver in CONFIGURED:
        ports = [free_port(), taken_port] if driver == "bacnet" else [taken_port, free_port()]
        write_sample(tmp_path, driver, lambda: ports.pop(0))
        arguments = [str(tmp_path)]
    elif driver == "slmp":
        arguments.append(str(ROOT / "drivers/slmp/sample.yaml"))
    done = gateway("simulate", driver, *arguments)
    assert done.returncode
    assert "Traceback" not in done.stderr
    assert re.search(rf"{taken_port}.*in use", done.stderr)


@pytest.mark.integration
def test_simulated_monitor_reaches_the_simulated_receiver():
    with started("hl7", "--listen", address := f"127.0.0.1:{free_port()}") as receiver:
        assert receiver.stdout.readline() == f"listening on {address}\n"
        with started("hl7", "--to", address) as monitor:
            assert any(line.endswith(": accepted\n") for line in monitor.stdout)
        assert any("R01" in line for line in receiver.stdout)


@pytest.mark.integration
def test_simulated_fhir_server_accepts_a_resource():
    with started("fhir", "--listen", address := f"127.0.0.1:{free_port()}") as server:
        assert f"http://{address}/r4" in server.stdout.readline()
        with contextlib.closing(HTTPConnection(address)) as client:
            client.request(
                "POST",
                "/r4/Patient",
                '{"resourceType": "Patient"}',
                {"Content-Type": "application/fhir+json"},
            )
            with client.getresponse() as response:
                assert response.status == 201
