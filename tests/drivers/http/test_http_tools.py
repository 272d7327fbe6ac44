"""The commissioning tools, against Python's own server and the simulator."""

import asyncio
import contextlib
import http.server
import json
import ssl
import threading
from functools import partial
from pathlib import Path

import pytest
from click.testing import CliRunner

from drivers.http import cases, explain
from drivers.http.tools.commands import probe
from drivers.http.tools.simulate import SimulatedLink
from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core import quality as q
from gateway.core.errors import LinkError
from gateway.features.demo.ports import free_port
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.api.connections import connection_rig
from tests.api.connections.connection_rig import assert_result
from tests.drivers import browse_rig
from tests.drivers.http.http_rig import TOKEN, WEBHOOK, in_virtual_time, load_site, reasons, running
from tests.support.certificates import Authority

STATUS = {"name": "roof", "sensors": [{"speed": 4.5}], "pm2.5": "12", "on": True}
FIELDS = {"name": "roof", "sensors[0].speed": 4.5, '["pm2.5"]': 12, "on": True}


class Files(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


@pytest.fixture
def https(tmp_path):
    """Yield the keys of a link to a TLS server that has status.json."""
    (tmp_path / "status.json").write_text(json.dumps(STATUS))
    authority, tls = Authority(tmp_path, "ca"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.issue("server"))
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), partial(Files, directory=tmp_path)) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield {"driver": "http", "url": f"https://127.0.0.1:{server.server_port}", "ca": str(authority.file)}
        server.shutdown()
        thread.join()


def test_probe_lists_the_fields(tmp_path, https):
    result = CliRunner().invoke(probe, [f"{https['url']}/status.json", "--ca", https["ca"]])
    assert 'sensors_0_speed: {at: "sensors[0].speed", type: float}' in result.output, result.exception
    load_site(tmp_path, https, {"roof": {"path": "status.json", "tags": {}}})
    assert CliRunner().invoke(probe, [str(tmp_path), "roof"]).output == result.output
    lines = CliRunner().invoke(probe, [str(tmp_path), "roof", "--json"]).stdout.splitlines()
    fields = [(record["keys"]["at"], record["problem"]) for record in map(json.loads, lines)]
    assert fields == [(line.split()[0], None) for line in result.output.splitlines()[1:]] != []
    assert "certificate" in str(CliRunner().invoke(probe, [https["url"]]).exception)


def test_a_browsed_field_becomes_a_tag_with_the_same_value(tmp_path, https):
    async def main():
        device = {"path": "status.json"}
        async with browse_rig.browsing(browse_rig.site_of(tmp_path, https, device)) as browser:
            candidates = browse_rig.by_label(await browse_rig.read_page(browser))
        assert {label: candidate.value for label, candidate in candidates.items()} == FIELDS
        assert await browse_rig.read_as_tags(tmp_path, https, device, [*candidates.values()]) == [
            *FIELDS.values()
        ]

    asyncio.run(main())


@pytest.mark.slow
def test_connection_test(tmp_path, https):
    async def main():
        async with connection_rig.running(tmp_path, secrets={"hook": TOKEN}) as rig:
            device = {"path": "status.json", "tags": {"on": {"at": "on", "type": "bool"}}}
            assert_result(await rig.device(https, device), "passed", "the fields of 1 tag")
            assert_result(await rig.device(https, device | {"path": "other"}), "failed", "404 Not Found")
            assert_result(await rig.device(https, device | {"path": "ca.pem"}), "failed", "not json")
            assert_result(
                await rig.device(https, device | {"tags": {"x": {"at": "x"}}}), "failed", "such as x"
            )
            link = {"driver": "http", "listen": f"127.0.0.1:{free_port()}", "token_file": "credential:hook"}
            assert_result(await rig.new("links.hook", link), "passed", "can listen")

    asyncio.run(main())


def test_the_simulator_serves_the_sample(tmp_path):
    sample = (Path(cases.__file__).parent / "sample.yaml").read_text()
    (tmp_path / "gateway.yaml").write_text(sample)
    parts = compile_site(load(tmp_path, kinds(state=tmp_path))).links["weather"]
    simulated = SimulatedLink(parts, SystemClock())
    shown, read = simulated.move(7), {}
    for name, plan in parts.devices.items():
        body = simulated.body([other for other in parts.devices.values() if other.target == plan.target])
        read |= {f"{name}/{tag}": explain.read_steps(parts, name, tag, body).value for tag in plan.spec.tags}
    assert read == shown
    assert len(read) == 5


def test_the_simulator_sends_webhooks_that_browse_and_explain_show(tmp_path):
    link = WEBHOOK | {"driver": "http", "listen": f"127.0.0.1:{free_port()}"}
    device = {"where": {"id": 7}, "tags": {"level": {"at": "tank.level", "scale": 0.5}}}

    async def main():
        async with running(tmp_path, link, {"dev": device}) as (driver, disk, _):
            site, clock, lines = browse_rig.site_of(tmp_path, link, device, device["tags"]), driver._clock, []
            parts = compile_site(site).links["line"]
            async with browse_rig.browsing(site, None, clock) as browser:
                with pytest.raises(LinkError, match="not running"):
                    await browse_rig.read_page(browser)
            async with browse_rig.browsing(site, driver, clock) as browser:
                assert (await browse_rig.read_page(browser)).is_loading
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(2.5):
                        await SimulatedLink(parts, clock).run(1, lines.append)
                assert (
                    browse_rig.by_label(await browse_rig.read_page(browser))["tank.level"].configured
                    == "level"
                )
            assert lines == ["line: POST / for dev: 200 OK"]
            read = explain.read_steps(parts, "dev", "level", explain.held(parts, driver, "dev", "level"))
            assert (read.value, read.quality) == disk.last("dev/level")

    in_virtual_time(main)


def test_cases_use_the_records_of_the_device(tmp_path):
    device = {"where": {"id": 2}, "tags": {"v": {"at": "v", "scale": 0.1}}}
    parts = compile_site(load_site(tmp_path, cases.MODEL, {"d": device})).links["web"]
    assert cases.read_case(parts, {"body": b'[{"id": 2, "v": 3}, {"id": 1, "v": 9}]'}) == {"v": (0.3, q.GOOD)}
    with pytest.raises(ValueError, match="expected only a body"):
        cases.read_case(parts, {"other": b"{}"})


def test_the_simulator_serves_only_the_paths_of_its_devices(tmp_path):
    link = {"url": f"http://127.0.0.1:{free_port()}"}
    devices = {name: {"path": name, "tags": {"v": {"at": "v"}}} for name in ("roof", "cellar")}
    parts = compile_site(load_site(tmp_path, link, {"roof": devices["roof"]})).links["web"]

    async def main():
        async with running(tmp_path, link, devices) as (driver, disk, report):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(60.5):
                    await SimulatedLink(parts, driver._clock).run(1, print)
            assert disk.last("roof/v")[1] == q.GOOD
            assert "404 Not Found" in reasons(report())["cellar"]

    in_virtual_time(main)
