"""A reload changes the exposed points. The server and its sessions keep running."""

import asyncio
from functools import partial

from drivers.opcua.server import OpcUaServer
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import NodeId
from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime import runtime
from tests.aio.memory import until
from tests.drivers.opcua.served import ServedSite, point
from tests.support.dead_port import dead_port
from tests.support.running import server_of

CONFIG = """\
version: 1
gateway: {name: g1}
http: {listen: "127.0.0.1:0"}
links:
  plc: {driver: modbus, host: "127.0.0.1:%d"}
  mes: {driver: opcua, role: server, listen: "127.0.0.1:0"%s}
devices: {d: {link: plc, unit: 1, tags: {a: {at: "hr:0", type: uint16}, b: {at: "hr:1", type: uint16}}}}
expose: [{link: mes, points: {%s}}]
"""


def test_running_server_applies_new_points(tmp_path):
    config = tmp_path / "gateway.yaml"

    async def main(port: int) -> list[object]:
        config.write_text(CONFIG % (port, "", "d/a: {}"))
        gateway = runtime.Gateway(config, state=tmp_path / "state", clock=SystemClock())
        task = asyncio.get_running_loop().create_task(gateway.run(load(config, kinds())))
        await until(lambda: server_of(gateway, "mes") is not None)

        def shows(count: int) -> bool:
            server = server_of(gateway, "mes")  # None while it restarts
            return server is not None and server.points == count

        servers = []
        for link, points, count in (
            ("", "d/a: {}", 1),
            ("", "d/*: {}", 2),
            (", security: sign", "d/b: {}", 1),
        ):
            config.write_text(CONFIG % (port, link, points))
            gateway._reloader.request()
            await until(partial(shows, count))
            servers.append(server_of(gateway, "mes"))
        gateway._stop.set()
        await task
        return servers

    first, second, third = asyncio.run(main(dead_port()))
    assert isinstance(first, OpcUaServer)
    assert second is first
    assert third is not first  # the link's own settings changed


def test_reload_adds_removes_and_changes_nodes(tmp_path):
    site = ServedSite(tmp_path, '{"press-1/temp": {}, "press-1/sp": {write: true}}')
    previous_source = site.parts.made_from
    site.reload('{"press-1/temp": {}, "press-2/temp": {}}')
    assert site.parts.made_from == previous_source
    site.put("press-1/temp", 21.5)
    temp, other, removed = site.read(point("press-1/temp"), point("press-2/temp"), point("press-1/sp"))
    assert temp.value.value == 21.5
    assert other.status == StatusCode.BadWaitingForInitialData
    assert removed.status == StatusCode.BadNodeIdUnknown
    assert site.names(point("/"), reference_type_id=NodeId(0, 35)) == ["press-1", "press-2"]


def test_node_ids_do_not_depend_on_configuration_order(tmp_path):
    tags = ["x: {at: 'hr:0', type: float32}", "y: {at: 'hr:2', type: float32}"]
    for step in (1, -1):
        devices = [
            f"{name}: {{link: plc, unit: {unit}, tags: {{{', '.join(tags[::step])}}}}}"
            for unit, name in enumerate("ab", 1)
        ]
        text = CONFIG.partition("devices:")[0] % (502, "") + f"devices: {{{', '.join(devices[::step])}}}\n"
        site = ServedSite(tmp_path, '{"*/*": {}}', text + "expose: [{link: mes, points: %s}]\n")
        names = ["a/x", "a/y", "b/x", "b/y"]
        for value, name in enumerate(names):
            site.put(name, float(value))
        assert [data.value.value for data in site.read(*map(point, names))] == [0.0, 1.0, 2.0, 3.0]
