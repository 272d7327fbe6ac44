"""The MQTT uplink against Moquette, which has only MQTT 3.1.1 and closes the connection above 8 kB."""

from __future__ import annotations

import socket
import subprocess
from contextlib import ExitStack, closing

import pytest

from gateway.features.demo.ports import free_port
from tests.support.peers import LOOPBACK, require
from tests.system.listeners import PahoListener
from tests.system.plant import CountingUnits
from tests.system.process import Gateway, dump_journal, no_tracebacks
from tests.system.publishing.delivery_rig import account, check_against, site
from tests.system.waiting import Background, until
from tests.uplink.http.sender import last_step

pytestmark = [pytest.mark.interop, pytest.mark.long, pytest.mark.timeout(200)]

CONFIG = "host {}\nport {}\nallow_anonymous true\ntelemetry_enabled false\npersistence_enabled false\n"


@pytest.fixture(scope="module")
def port(tmp_path_factory):
    directory, port = tmp_path_factory.mktemp("moquette"), free_port()
    (directory / "config").mkdir()
    (directory / "config/moquette.conf").write_text(CONFIG.format(LOOPBACK, port))
    options = ["-Xmx200m", "-XX:TieredStopAtLevel=1", f"-Dmoquette.path={directory}"]
    command = ["java", *options, "-cp", f"{require('moquette')}/*", "io.moquette.broker.Server"]
    log_path = directory / "output"
    with log_path.open("wb") as log, subprocess.Popen(command, cwd=directory, stdout=log, stderr=log) as java:

        def is_listening():
            assert java.poll() is None, log_path.read_text()
            with socket.socket() as probe:
                return probe.connect_ex((LOOPBACK, port)) == 0

        try:
            until(is_listening, "Moquette", within_s=120)
            yield port
        finally:
            java.kill()


def test_the_connection_test_falls_back(port, tmp_path):
    step = last_step(tmp_path, {"kind": "mqtt", "url": f"mqtt://{LOOPBACK}:{port}"}, {"topic": "{device}"})
    assert step.startswith("Login with MQTT 3.1.1 True: the broker accepted the connection with MQTT 3.1.1")


def test_values_arrive_by_default_and_a_large_message_is_named(port, tmp_path):
    with ExitStack() as stack:
        plant = CountingUnits(stack.enter_context(closing(Background())), units=1)
        plant.start()
        listener = stack.enter_context(closing(PahoListener(port, "plant/#", version=4)))
        config = site(plant, port, scan={"fast": "100ms"})
        gateway = Gateway(tmp_path / "gateway")
        stack.callback(gateway.kill)
        gateway.configure(config)
        gateway.start()
        until(lambda: len(listener.heard) > 10, "values", within_s=30)
        assert "uses MQTT 3.1.1" in str(gateway.get("/v1/status").json)
        plant.stop()
        until(lambda: gateway.uplink()["backlog"] == 0, "an empty backlog", within_s=30)
        assert gateway.stop()[0] == 0
        records = [item for item in dump_journal(gateway.state) if item.batch.layout.device == "d1"]
        until(lambda: len(account(listener, in_order=True).payloads) >= len(records), "all records")
        assert check_against(records, account(listener, in_order=True), plant) > 5

        tags = {f"text{n}": {"type": "string", "write": {}} for n in range(400)}
        config["links"]["memory"] = {"driver": "memory"}
        config["devices"]["panel"] = {"link": "memory", "tags": tags}
        gateway.configure(config)
        gateway.start()
        until(lambda: "set `max_packet`" in str(gateway.get("/healthz").json), "the advice", within_s=60)
        assert gateway.stop()[0] == 0
        no_tracebacks([gateway])
