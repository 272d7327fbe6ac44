"""The main job with peers from PyPI: pymodbus, a gateway process, rumqttd and paho, in both directions."""

from __future__ import annotations

from contextlib import ExitStack, closing

from pymodbus.client import ModbusTcpClient

from gateway.features.demo import broker as brokers
from gateway.features.demo.ports import free_port
from tests.drivers.modbus.pymodbus_server import pymodbus_server
from tests.support.timeouts import scaled_timeout
from tests.system.listeners import PahoListener
from tests.system.plant import ANSWERS_WITHIN
from tests.system.process import Gateway, no_tracebacks


def site(*, device_port: int, broker_port: int) -> dict:
    tags = {
        "level": {"at": "hr:0", "type": "int16", "expr": "value / 10"},
        "setpoint": {"at": "hr:1", "type": "int16", "write": {"max": 100, "verify": "readback"}},
    }
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "links": {"plc": {"driver": "modbus", "host": f"127.0.0.1:{device_port}", "timeout": ANSWERS_WITHIN}},
        "devices": {"tank": {"link": "plc", "unit": 1, "tags": tags}},
        "uplinks": {"broker": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{broker_port}"}},
        "publish": [{"uplink": "broker", "topic": "plant/{device}/{tag}"}],
        "commands": [
            {
                "uplink": "broker",
                "match": "*/*",
                "topic": "set/{device}/{tag}",
                "reply": "plant/{device}/{tag}/ack",
            }
        ],
    }


def test_values_reach_the_broker_and_a_command_reaches_the_device(tmp_path):
    with ExitStack() as stack:
        port = stack.enter_context(pymodbus_server(unit=1, bits=[[False], [False]], words=[[215, 0], [0]]))
        device = stack.enter_context(ModbusTcpClient("127.0.0.1", port=port, timeout=scaled_timeout(5)))
        broker = brokers.start(brokers.BrokerKind.EMBEDDED, directory=tmp_path, port=free_port())
        stack.callback(broker.child.stop)
        broker.wait_ready()
        station = stack.enter_context(closing(PahoListener(broker.port, "plant/#", clean=True)))
        gateway = Gateway(tmp_path / "gateway", site(device_port=port, broker_port=broker.port))
        stack.callback(gateway.kill)
        gateway.start()

        def await_value(tag, value):
            station.wait_for(
                lambda message: (message.topic, message.json.get("v")) == (f"plant/tank/{tag}", value),
                f"{tag} = {value}",
            )

        await_value("level", 21.5)
        device.write_register(0, 0xFFFB)
        await_value("level", -0.5)

        station.publish("set/tank/setpoint", {"id": "first", "v": 42})
        station.wait_for(lambda message: message.json.get("outcome") == "verified", "the command's result")
        assert device.read_holding_registers(1).registers == [42]
        await_value("setpoint", 42)
        assert gateway.stop()[0] == 0
    no_tracebacks([gateway])
