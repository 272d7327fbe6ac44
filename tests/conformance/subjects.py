"""The adapters of the shipped drivers."""

from tests.conformance.bacnet_device import BacnetCovDevice, BacnetDevice
from tests.conformance.can_nodes import CanOpenNode, J1939Node, RawCanNode
from tests.conformance.dnp3_outstation import Dnp3Outstation
from tests.conformance.http_devices import HttpServer, WebhookSender
from tests.conformance.iec101_station import BalancedIec101Station, Iec101Station
from tests.conformance.iec104_station import Iec104Station
from tests.conformance.iec61850_relay import PolledRelay, ReportingRelay
from tests.conformance.logix_controller import LogixController
from tests.conformance.mbus_meter import MbusMeter
from tests.conformance.modbus_device import ModbusDevice
from tests.conformance.mqtt_device import MqttSensor
from tests.conformance.opcua_server import OpcUaServer
from tests.conformance.python_device import PythonDevice
from tests.conformance.rtos_board import RtosBoard
from tests.conformance.s7_controller import S7Controller
from tests.conformance.slmp_controller import SlmpController
from tests.conformance.snmp_agent import SnmpAgent
from tests.conformance.sparkplug_node import SparkplugNode
from tests.conformance.text_device import PolledInstrument, StreamingInstrument

SHIPPED = {  # adapter, folder with quality.yaml, section
    "modbus": (ModbusDevice, "drivers/modbus", "conformance"),
    "dnp3": (Dnp3Outstation, "drivers/dnp3", "conformance"),
    "iec104": (Iec104Station, "drivers/iec104", "conformance"),
    "iec101": (Iec101Station, "drivers/iec104", "conformance"),
    "iec101-balanced": (BalancedIec101Station, "drivers/iec104", "conformance"),
    "iec61850": (ReportingRelay, "drivers/iec61850", "conformance"),
    "iec61850-polled": (PolledRelay, "drivers/iec61850", "conformance without reports"),
    "opcua": (OpcUaServer, "drivers/opcua", "conformance"),
    "s7": (S7Controller, "drivers/s7", "conformance"),
    "logix": (LogixController, "drivers/logix", "conformance"),
    "slmp": (SlmpController, "drivers/slmp", "conformance"),
    "can": (RawCanNode, "drivers/can", "conformance of raw CAN"),
    "j1939": (J1939Node, "drivers/can", "conformance of J1939"),
    "canopen": (CanOpenNode, "drivers/can", "conformance of CANopen"),
    "python": (PythonDevice, "drivers/python", "conformance"),
    "rtos": (RtosBoard, "drivers/rtos", "conformance"),
    "mqtt": (MqttSensor, "drivers/mqtt", "conformance"),
    "sparkplug": (SparkplugNode, "drivers/sparkplug", "conformance"),
    "http": (HttpServer, "drivers/http", "conformance"),
    "webhook": (WebhookSender, "drivers/http", "conformance of webhooks"),
    "bacnet": (BacnetDevice, "drivers/bacnet", "conformance"),
    "bacnet-cov": (BacnetCovDevice, "drivers/bacnet", "conformance of COV"),
    "snmp": (SnmpAgent, "drivers/snmp", "conformance"),
    "mbus": (MbusMeter, "drivers/mbus", "conformance"),
    "text": (StreamingInstrument, "drivers/text", "conformance"),
    "text-polled": (PolledInstrument, "drivers/text", "conformance with a request"),
}
