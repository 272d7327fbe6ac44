"""Field addresses are equal for all spellings of a point, and differ between points."""

import pytest

from drivers.can.models import CanDevice, CanTag
from drivers.iec104.tag import Iec104Tag
from drivers.logix.models import LogixTag
from drivers.modbus.config import ModbusDevice
from drivers.modbus.link import ModbusLink
from drivers.modbus.tag import ModbusTag
from drivers.mqtt.models import MqttDevice, MqttTag
from drivers.opcua.client.link import OpcUaDevice, OpcUaTag
from drivers.s7.models import S7Tag
from drivers.snmp.models import SnmpDevice
from drivers.sparkplug.models import SparkplugDevice


@pytest.mark.parametrize(
    ("model", "keys", "same", "other"),
    [
        (ModbusTag, {"at": "hr:0", "bit": 1}, {"at": 40001}, {"bit": 2}),
        (ModbusTag, {"at": "hr:0", "type": "uint8"}, {"byte": "low"}, {"byte": "high"}),
        (ModbusTag, {"at": "co:0"}, {"write": {"at": "co:0"}}, {"write": {"at": "co:1"}}),
        (ModbusDevice, {"unit": 1}, {"shift": 0}, {"shift": 100}),
        (Iec104Tag, {"at": 1, "type": "single"}, {"write": {"at": 1}}, {"write": {"at": 2}}),
        (S7Tag, {"at": "DB1.DBX1.2"}, {"at": "DB1.DBW0", "type": "word", "bit": 2}, {"at": "DB1.DBX1.3"}),
        (LogixTag, {"at": "Motor.3", "type": "bool"}, {"at": "MOTOR.3"}, {"at": "Motor.4"}),
        (OpcUaTag, {"at": "i=7"}, {"at": "ns=0;i=7"}, {"at": "s=7"}),
        (OpcUaDevice, {"root": "/A"}, {"root": "/&A"}, {"root": "/B"}),
        (CanTag, {"at": "0x12A:0|8@1+"}, {"at": "0x12a:0|8@1+ (2,0)"}, {"at": "0x12A:8|8@1+"}),
        (CanDevice, {"name": "engine@0x00"}, {"name": "engine@0"}, {"name": "engine@1"}),
        (MqttTag, {"at": "a", "topic": "./x"}, {"topic": "{topic}/x", "type": "int"}, {"topic": "./y"}),
        (MqttDevice, {"topic": "t", "where": {"id": 1}}, {"where": {"id": [1]}}, {"where": {"id": 2}}),
        (SnmpDevice, {"index": 1}, {"index": "1"}, {"index": 2}),
        (SparkplugDevice, {"group": "g", "node": "n", "device": "d"}, {"uid": "x"}, {"node": "m"}),
    ],
)
def test_address_depends_only_on_the_point(model, keys, same, other):
    address = model.model_validate(keys).field_address()
    assert model.model_validate(keys | same).field_address() == address
    assert model.model_validate(keys | other).field_address() != address


def test_serial_link_keeps_its_address_when_the_adapter_is_plugged_in(tmp_path):
    link = ModbusLink.model_validate(
        {"driver": "modbus", "transport": "rtu", "serial": "9600-8N1", "port": str(tmp_path / "by-id")}
    )
    address = link.field_address()
    (tmp_path / "by-id").symlink_to(tmp_path / "ttyUSB1")
    assert link.field_address() == address
