"""A value that a webhook has acknowledged survives `kill -9`."""

import http.client
import json
from contextlib import closing

import pytest

from gateway.features.demo.ports import free_port
from tests.drivers.http.http_rig import TOKEN, configuration
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway, dump_journal, no_tracebacks
from tests.system.waiting import until

pytestmark = pytest.mark.slow


def test_acknowledged_values_are_on_disk_after_a_kill(tmp_path):
    port = free_port()
    link = {"listen": f"127.0.0.1:{port}", "token_file": "token"}
    config = configuration(link, {"meter": {"tags": {"n": {"at": "n", "type": "int"}}}}) | {
        "http": {"listen": "127.0.0.1:0"},
        "uplinks": {"broker": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{free_port()}"}},
        "publish": [{"uplink": "broker", "topic": "{device}/{tag}"}],
    }
    gateway = Gateway(tmp_path, config)
    (gateway.config_dir / "token").touch(0o600)
    (gateway.config_dir / "token").write_text(TOKEN)
    try:
        gateway.start()
        until(lambda: gateway.link("web")["state"] == "up", lambda: gateway.log)
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=scaled_timeout(30))) as client:
            for first in range(0, 500, 50):
                body = json.dumps([{"n": n} for n in range(first, first + 50)])
                client.request("POST", "/meter", body, {"Authorization": f"Bearer {TOKEN}"})
                assert json.load(client.getresponse()) == {"stored": 50, "ignored": 0}
            gateway.kill()
    finally:
        gateway.kill()
    stored = {value for record in dump_journal(gateway.state) for value in record.batch.values}
    assert stored >= set(range(500))
    no_tracebacks([gateway])
