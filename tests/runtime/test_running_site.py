"""Reloads, routes and failures that need all parts of a running gateway, in virtual time."""

import asyncio
import json
from unittest.mock import Mock

import pytest

from gateway.core.errors import InvariantError
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from tests.runtime.virtual_site import VirtualSite
from tests.simulation.gateway.machine import Machine
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

SITE = """
version: 1
gateway: {name: gw}
http: {listen: "127.0.0.1:8080", commands: {hmi: {token_file: token, match: "d/speed"}}}
links: {memory: {driver: memory}}
devices:
  d:
    link: memory
    tags:
      speed: {type: float, write: {}}
      speeds: {type: float, write: {}}
  calc: {tags: {answer: {expr: "6 * 7", scan: normal}}}
uplinks: {cloud: {kind: mqtt, url: "mqtt://127.0.0.1"}}
publish: [{uplink: cloud, match: "calc/*", topic: "plant/{tag}", report: {on: bend}}]
"""
TOKEN = "0123456789abcdef" * 4


def scenario(story):
    def test(tmp_path):
        async def main():
            machine = Machine(1, tmp_path)
            machine.configure(SITE)
            (machine.config / "token").write_text(TOKEN)
            await machine.start()
            try:
                await asyncio.sleep(3)
                await story(machine)
            finally:
                await machine.stop()

        run(main())

    return test


async def get(machine, path):
    response = await machine.request("GET", path)
    assert response.status == 200
    return json.loads(response.body)


async def send_command(target, token):
    reader, writer = await asyncio.open_connection("127.0.0.1", 8080)
    writer.write(
        f"POST /v1/commands/{target} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n"
        f"Authorization: Bearer {token}\r\nContent-Type: application/json\r\nContent-Length: 12\r\n\r\n"
        '{"value": 1}'.encode()
    )
    response = (await reader.read()).decode()
    writer.close()
    return int(response.split()[1]), response


@scenario
async def test_a_reload_repeats_no_value_of_an_unchanged_bend_rule(machine):
    machine.configure(SITE.replace("speeds", "limit"))
    assert not await machine.reload()
    await asyncio.sleep(3)
    assert (await get(machine, "/v1/status"))["uplinks"][0]["backlog"] == 1
    assert (await machine.request("GET", "/metrics")).status == 200


@scenario
async def test_an_uplink_that_never_connected_has_no_measured_capacity(machine):
    (uplink,) = (await get(machine, "/v1/uplinks"))["uplinks"]
    assert (uplink["name"], uplink["carries"], uplink["at_least"]) == ("cloud", None, False)


@scenario
async def test_only_permitted_tags_are_suggested_to_a_program(machine):
    status, response = await send_command("d/speedss", TOKEN)
    assert status == 404
    assert "speed" in response.partition("did you mean")[2]
    assert "speeds" not in response.replace("speedss", "")


@scenario
async def test_commands_with_a_wrong_token_are_audited_up_to_a_limit(machine):
    for _ in range(33):
        assert (await send_command("d/speed", "outdated"))[0] == 401
    assert machine.gateway._ports.host(CommandDispatcher).unaudited == 3


@scenario
async def test_a_violated_invariant_stops_the_gateway_with_an_error(machine):
    async def fail():
        raise InvariantError("the journal runs backwards")

    async def launch():
        machine.gateway._supervisor.launch("check", fail())

    await machine.call(launch)
    assert await machine.wait() == 1
    assert "stopping: internal invariant violated" in [record.getMessage() for record in machine.logs]


@scenario
async def test_a_removed_rule_keeps_its_backlog_when_its_uplink_is_renamed(machine):
    machine.configure(SITE.partition("publish:")[0].replace("cloud: {", "office: {uid: cloud, "))
    assert not await machine.reload()
    await asyncio.sleep(3)
    (uplink,) = (await get(machine, "/v1/status"))["uplinks"]
    assert (uplink["name"], uplink["backlog"], uplink["dropped_total"]) == ("office", 1, 0)


@scenario
async def test_explain_shows_when_a_detector_begins(machine):
    machine.configure(SITE.replace("{answer:", '{odd: {expr: "outlier(answer)"}, answer:'))
    assert not await machine.reload()
    assert "results begin after a tenth" in str(await get(machine, "/v1/explain?tag=calc/odd"))


@scenario
async def test_a_sliding_window_drops_the_results_of_old_spans(machine):
    windows = 'inner: {expr: "max(answer)", every: 10s}, outer: {expr: "count(inner)", over: 1m}'
    machine.configure(SITE.replace("{answer:", f"{{{windows}, answer:"))
    assert not await machine.reload()
    await asyncio.sleep(150)
    assert machine.gateway._core.read("calc", "outer").value in {5, 6}


@scenario
async def test_metrics_include_the_batch_of_an_http_uplink(machine):
    uplink = '{kind: http, url: "http://127.0.0.1:9000/values"}'
    machine.configure(
        SITE.partition("uplinks:")[0] + f"uplinks: {{web: {uplink}}}\npublish: [{{uplink: web}}]"
    )
    assert not await machine.reload()
    lines = (await machine.request("GET", "/metrics")).body.decode().splitlines()
    assert any("in_flight" in line and 'uplink="web"' in line for line in lines)


def test_discovery_that_is_enabled_by_a_reload_subscribes_on_the_open_connection(tmp_path):
    async def main():
        site = VirtualSite(tmp_path)
        site.subscriber._packet = packets = Mock(wraps=site.subscriber._packet)
        site.subscriber._message = Mock()
        async with site.running() as gateway:
            await asyncio.sleep(3)
            with (site.config / "gateway.yaml").open("a") as file:
                file.write(
                    "  - {uplink: broker, topic: '{device}/{tag}', retain: true, home_assistant: true}\n"
                )
            assert not await gateway._reloader.reload()
            await asyncio.sleep(1)
        subscribes = [call.args[1] for call in packets.call_args_list if call.args[1][0] == 0x82]
        assert b"homeassistant/status" in b"".join(subscribes)
        assert site.subscriber.connects == 1

    run(main())
