"""The manual's tables of configuration keys, generated from the models. Run this module to update them.

A key inherited from a model in `SHARED` is omitted, because that model has its own table.
"""

from __future__ import annotations

import re
from pathlib import Path

from drivers.bacnet.models import BacnetDevice, BacnetLink, BacnetTag, BacnetWrite
from drivers.can.models import CanDevice, CanLink, CanTag, CanWrite
from drivers.can.signals.keys import MessageKeys
from drivers.dicom.config import DicomDestination, DicomSource, FetchKeys, WorklistKeys
from drivers.dicomweb.config import DicomWebClient, DicomWebDestination, DicomWebSource
from drivers.dnp3.config import Dnp3Device, Freeze, Read
from drivers.dnp3.exposed import Dnp3Exposed, Dnp3Exposure
from drivers.dnp3.link import Dnp3Link, Poll
from drivers.dnp3.outstation_link import Dnp3OutstationLink, KnownMaster
from drivers.dnp3.tag import Dnp3Tag, Dnp3Write, Pulse
from drivers.dnp3.wiring import Wiring
from drivers.fhir.config import FhirDestination, FhirSource
from drivers.folder.config import FolderDestination, FolderSource
from drivers.hl7.config import Hl7Destination, Hl7Source
from drivers.http.models import HttpDevice, HttpLink
from drivers.iec104.config import ClockSync, Counters, Iec104Device, Interrogation
from drivers.iec104.link import AsduSizes, Iec104Link, ProtocolParameters
from drivers.iec104.server_link import Iec104Exposed, Iec104Exposure, Iec104ServerLink
from drivers.iec104.tag import Iec104Tag, Iec104Write
from drivers.iec61850.config import (
    Iec61850Device,
    Iec61850Link,
    Iec61850Tag,
    Iec61850Write,
    OsiAddress,
    ReportBlock,
)
from drivers.logix.models import LogixLink, LogixTag
from drivers.mbus.models import MbusDevice, MbusLink, MbusTag
from drivers.memory.models import MemoryTag
from drivers.modbus.coding import Coding
from drivers.modbus.config import Beat, ModbusDevice, Watch
from drivers.modbus.link import ModbusLink
from drivers.modbus.server_link import ModbusExposed, ModbusExposure, ModbusServerLink
from drivers.modbus.tag import ModbusTag, ModbusWrite
from drivers.mqtt.models import Availability, MqttDevice, MqttLink, MqttTag, MqttWrite
from drivers.opcua.client.link import OpcUaDevice, OpcUaLink, OpcUaTag
from drivers.opcua.methods.method_model import MethodModel
from drivers.opcua.server_link import OpcUaExposed, OpcUaExposure, OpcUaServerLink
from drivers.python.models import PythonDevice, PythonLink, PythonTag
from drivers.rtos.config import FirmwareKeys, RtosDevice, RtosLink, RtosTag
from drivers.s7.models import S7Device, S7Expect, S7Link, S7Tag
from drivers.slmp.models import SlmpDevice, SlmpLink, SlmpTag
from drivers.snmp.models import SnmpDevice, SnmpLink, SnmpTag
from drivers.sparkplug.models import SparkplugDevice, SparkplugLink, SparkplugTag
from drivers.text.models import TextDevice, TextLink
from gateway.cluster.config import ClusterSection
from gateway.cluster.settings.cache import CacheSection
from gateway.cluster.settings.send_config import ClassPattern, SendByClass, SendByLabel
from gateway.cluster.settings.sites import OtherSite, SiteLine, SiteRule, SitesSection
from gateway.cluster.settings.storage import EtcdSection, NatsSection, S3Section, StorageSection
from gateway.config.document_models import DestinationModel, DocumentRoute, SourceModel
from gateway.config.keys.alarms import AlarmCondition, AlarmLimit, AlarmRate, DeviceAlarm, TagAlarm
from gateway.config.keys.console import ConsoleOpenId, ConsoleProxy, ConsoleSection
from gateway.config.keys.journal import HistorySection, JournalSection
from gateway.config.keys.lines import Rs485Mode
from gateway.config.keys.meter_key import MeterKey
from gateway.config.keys.patients import PatientsSection
from gateway.config.keys.proxy import HttpProxy
from gateway.config.keys.publish import AlarmBuffer, Buffer, Publish, PublishReport, Replay
from gateway.config.keys.reconnect import Reconnect
from gateway.config.keys.slow_lines import Budget, SlowReport
from gateway.config.model import Model
from gateway.config.models import (
    CommandPolicy,
    Commands,
    Demote,
    Device,
    EventServerLink,
    Exposed,
    Exposure,
    GatewaySection,
    HttpCaller,
    HttpSection,
    Link,
    ScanSection,
)
from gateway.config.pulsed_write import PulsedWrite
from gateway.config.resolve.bridges import DeviceBridge, ServerBridge
from gateway.config.section_models.heartbeat import TagHeartbeat
from gateway.config.tag import HomeAssistantTag, Tag, Write
from gateway.config.tags.virtual import VirtualTag
from gateway.features.alarms.config import AlarmCommands, AlarmPublish, AlarmsSection
from gateway.features.alarms.notifications.config import MailServer, MessageTopic, NotifySection, Recipient
from gateway.features.consumption.config import BillsSection
from gateway.features.documents.config import DocumentsSection
from gateway.features.forecasts.config import AnalyzeSection
from gateway.features.records.config import Record
from gateway.features.redundancy.config import RedundancySection
from gateway.features.shadows.config import Sync
from gateway.fleet.config import FleetProxy, FleetSection, FleetServer, FleetShare, FleetWebhook
from gateway.kit.messages import models as messages
from gateway.uplink.backoff import Backoff
from gateway.uplink.batching.config import Batching, BatchingModel
from gateway.uplink.http.config import HttpUplink, PostingModel
from gateway.uplink.influx.config import InfluxUplink
from gateway.uplink.kafka.config import KafkaUplink
from gateway.uplink.mqtt.config import BrokerUplink, HomeAssistant, Limits, MqttUplink
from gateway.uplink.mysql.config import MysqlUplink
from gateway.uplink.postgres.config import PostgresUplink
from gateway.uplink.sparkplug.config import SparkplugUplink
from gateway.uplink.sql.config import SqlUplink
from script.generators.key_table import key_table

ROOT = Path(__file__).parents[2]
SHARED = (
    DestinationModel, SourceModel, Link, Device, Tag, Write, Exposure, Exposed, EventServerLink, BrokerUplink,
    Wiring, ProtocolParameters, Coding, AlarmCondition, BatchingModel, PostingModel, SqlUplink,
    messages.MessageKeys, messages.MessageTag, PulsedWrite,
)  # fmt: skip
DOCUMENTS: dict[Path, tuple[type[Model], ...]] = {
    ROOT / "docs/reference/configuration.md": (
        GatewaySection, HttpSection, HttpCaller, JournalSection, HistorySection, ClusterSection, CacheSection,
        AnalyzeSection, BillsSection, FleetSection, FleetProxy, FleetShare, FleetServer, FleetWebhook,
        DocumentsSection, SourceModel, DestinationModel, DocumentRoute,
        Link, Reconnect, Rs485Mode, ScanSection, Device, Demote, TagHeartbeat, Tag, Write, PulsedWrite,
        HomeAssistantTag, MeterKey, VirtualTag,
        BrokerUplink, MqttUplink, SparkplugUplink, Backoff, Limits, HomeAssistant,
        BatchingModel, Batching, SqlUplink, PostgresUplink, MysqlUplink,
        PostingModel, HttpUplink, InfluxUplink, KafkaUplink,
        Publish, PublishReport, SlowReport, Buffer, AlarmBuffer, Replay, Commands, CommandPolicy,
        Exposure, Exposed, EventServerLink, DeviceBridge, ServerBridge,
    ),
    ROOT / "docs/reference/send-keys.md": (Record, Sync, Budget, HttpProxy),
    ROOT / "docs/reference/message-keys.md": (
        messages.MessageKeys, messages.QualityField, messages.MessageTag,
    ),
    ROOT / "docs/reference/alarm-keys.md": (
        TagAlarm, AlarmCondition, AlarmLimit, AlarmRate, DeviceAlarm,
        AlarmsSection, AlarmPublish, AlarmCommands, NotifySection, MailServer, Recipient, MessageTopic,
    ),
    ROOT / "docs/reference/redundancy-keys.md": (RedundancySection,),
    ROOT / "docs/reference/storage-keys.md": (StorageSection, EtcdSection, NatsSection, S3Section),
    ROOT / "docs/reference/sites-keys.md": (
        SitesSection, OtherSite, SiteLine, SiteRule, SendByLabel, SendByClass, ClassPattern,
    ),
    ROOT / "docs/reference/console-keys.md": (ConsoleSection, ConsoleOpenId, ConsoleProxy),
    ROOT / "docs/reference/modbus-keys.md": (
        ModbusLink, ModbusDevice, Watch, Beat, Coding, ModbusTag, ModbusWrite,
        ModbusServerLink, ModbusExposure, ModbusExposed,
    ),
    ROOT / "docs/reference/dnp3-keys.md": (
        Wiring, Dnp3Link, Poll, Dnp3Device, Read, Freeze, Dnp3Tag, Dnp3Write, Pulse,
        Dnp3OutstationLink, KnownMaster, Dnp3Exposure, Dnp3Exposed,
    ),
    ROOT / "docs/reference/can-keys.md": (CanLink, CanDevice, MessageKeys, CanTag, CanWrite),
    ROOT / "docs/reference/mqtt-keys.md": (MqttLink, MqttDevice, Availability, MqttTag, MqttWrite),
    ROOT / "docs/reference/http-keys.md": (HttpLink, HttpDevice),
    ROOT / "docs/reference/memory-keys.md": (MemoryTag,),
    ROOT / "docs/reference/python-keys.md": (PythonLink, PythonDevice, PythonTag),
    ROOT / "docs/reference/text-keys.md": (TextLink, TextDevice),
    ROOT / "docs/reference/iec61850-keys.md": (
        Iec61850Link, OsiAddress, Iec61850Device, ReportBlock, Iec61850Tag, Iec61850Write,
    ),
    ROOT / "docs/reference/snmp-keys.md": (SnmpLink, SnmpDevice, SnmpTag),
    ROOT / "docs/reference/mbus-keys.md": (MbusLink, MbusDevice, MbusTag),
    ROOT / "docs/reference/logix-keys.md": (LogixLink, LogixTag),
    ROOT / "docs/reference/slmp-keys.md": (SlmpLink, SlmpDevice, SlmpTag),
    ROOT / "docs/reference/bacnet-keys.md": (BacnetLink, BacnetDevice, BacnetTag, BacnetWrite),
    ROOT / "docs/reference/s7-keys.md": (S7Link, S7Device, S7Expect, S7Tag),
    ROOT / "docs/reference/rtos-keys.md": (RtosLink, RtosDevice, FirmwareKeys, RtosTag),
    ROOT / "docs/reference/sparkplug-keys.md": (SparkplugLink, SparkplugDevice, SparkplugTag),
    ROOT / "docs/reference/patient-keys.md": (PatientsSection,),
    ROOT / "docs/reference/fhir-keys.md": (FhirSource, FhirDestination),
    ROOT / "docs/reference/folder-keys.md": (FolderSource, FolderDestination),
    ROOT / "docs/reference/dicom-keys.md": (DicomSource, DicomDestination, FetchKeys, WorklistKeys),
    ROOT / "docs/reference/dicomweb-keys.md": (DicomWebSource, DicomWebClient, DicomWebDestination),
    ROOT / "docs/reference/hl7-keys.md": (Hl7Source, Hl7Destination),
    ROOT / "docs/reference/iec104-keys.md": (
        ProtocolParameters, AsduSizes, Iec104Link, Iec104Device, Interrogation, Counters, ClockSync,
        Iec104Tag, Iec104Write, Iec104ServerLink, Iec104Exposure, Iec104Exposed,
    ),
    ROOT / "docs/reference/opcua-keys.md": (
        OpcUaLink, OpcUaDevice, OpcUaTag, OpcUaServerLink, OpcUaExposure, OpcUaExposed, MethodModel,
    ),
}  # fmt: skip
TABLE = re.compile(r"<!-- keys: (\w+) -->\n(?:\|.*\n)*")


def with_tables(text: str, models: tuple[type[Model], ...]) -> str:
    """Return the text with every key table regenerated from the models."""
    tables = {model.__name__: key_table(model, known=SHARED) for model in models}
    return TABLE.sub(lambda found: f"<!-- keys: {found[1]} -->\n{tables[found[1]]}", text)


if __name__ == "__main__":
    for document, documented in DOCUMENTS.items():
        document.write_text(with_tables(document.read_text(), documented))
