# driver.py reads these imports at run time.

from gateway.aio.clock import SystemClock
from gateway.aio.connection_steps import raw_connection, step_connect, step_listen, step_open_port
from gateway.aio.endpoint import Endpoint, RestoredWhen
from gateway.aio.environment import current_environment
from gateway.aio.link_report import link_report, server_report
from gateway.aio.openers import stream_opener
from gateway.aio.server.listener import Listener
from gateway.aio.tasks.backoff import Backoff
from gateway.aio.tls import TlsFiles
from gateway.aio.transport.close_cause import CloseCause
from gateway.aio.transport.device_socket import Attempt, DeviceSocket
from gateway.aio.transport.pump import Pump
from gateway.aio.transport.serial import SerialOpener
from gateway.aio.transport.tcp import TcpOpener
from gateway.aio.transport.udp import UdpOpener
from gateway.config.document_models import DestinationModel, SourceModel
from gateway.config.draft import PLACEHOLDER_HOST, Draft, DraftDevice, DraftTag, Remark
from gateway.config.form_hints import SECURITY, FormHints
from gateway.config.keys.certificate_keys import certificate_files, pair_problems
from gateway.config.keys.lines import Port, Rs485Mode, SerialSettings, canonical_port
from gateway.config.keys.reconnect import Reconnect
from gateway.config.keys.web_client import WebClientKeys
from gateway.config.kinds import DocumentModels, DriverModels, ServerModels
from gateway.config.model import Model, defaults
from gateway.config.parsing.bounded_read import read_bounded
from gateway.config.parsing.tree import FilePosition
from gateway.config.plugins.packages import lazy_part
from gateway.config.pulsed_write import PulsedWrite
from gateway.config.secret_marks import NotSecret, Secret, SecretEntries, SecretInUrl
from gateway.config.section_models.heartbeat import HeartbeatDevice
from gateway.config.section_models.links import Demote, Device, Link
from gateway.config.section_models.servers import Exposed, Exposure, ServerLink
from gateway.config.site import DeviceSpec, ExposedPoint, LinkSpec, ScanClass, Site
from gateway.config.tag import Tag, TagValue
from gateway.config.tag_parts import Write
from gateway.config.tags.device_tags import per_template
from gateway.config.tags.tag_spec import TagSpec
from gateway.config.values import (
    Duration,
    FileRef,
    Host,
    HostPort,
    Size,
    fault,
    host_port,
    is_name,
    parsed_by,
)
from gateway.core import quality
from gateway.core.batch import Batch, BatchCause, BatchKind, Recurrence
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.command import Action, Command, CommandResult, Operation, Outcome, RejectionCause
from gateway.core.contracts.browse import (
    BrowsePage,
    BrowseParameter,
    BrowseQuery,
    Browser,
    BrowseTarget,
    Candidate,
    Column,
    MakeBrowser,
    Node,
)
from gateway.core.contracts.connection_test import Claim, ConnectionTest, Tester, no_claims
from gateway.core.contracts.document_transport import (
    AccessAudit,
    AcknowledgedAtSource,
    AcknowledgementIntake,
    AcknowledgementMatch,
    ArchivedContent,
    ArchivedDocument,
    CommittingDestination,
    ConfirmationFollows,
    CountingTransport,
    DocumentArchive,
    DocumentDestination,
    DocumentIntake,
    DocumentSource,
    HoldQueue,
    MakeDestination,
    MakeSource,
    OrderedDestination,
    OutgoingDocument,
    ParsingDestination,
    RandomAccessArchive,
    RejectingSource,
    RejectionStoringDestination,
    SizedChunks,
    UplinkIntakes,
    WaitsForEarlierVersion,
)
from gateway.core.contracts.explain_steps import Explainer, Read, Step, StepDetails
from gateway.core.contracts.firmware import (
    BoardFirmware,
    FirmwareDriver,
    FirmwareLink,
    FirmwareOrder,
    FirmwareState,
    FirmwareStep,
    FirmwareUpdates,
    FirmwareWait,
    HashedFirmwareLink,
    OrderedFirmwareDriver,
)
from gateway.core.contracts.gated_driver import TakingOverDriver, UsesGate, WriteGuard
from gateway.core.contracts.map_discovery import MapDiscovery
from gateway.core.contracts.resume import ResumePositions, ResumingDriver
from gateway.core.contracts.trust import CertificateUse, StoredCertificate, TrustStore
from gateway.core.documents.document import Document, DocumentKind
from gateway.core.driver import (
    AdaptingDriver,
    AdaptingLink,
    AdaptingServer,
    AddDevices,
    CompiledLink,
    CompiledServer,
    CompileLink,
    CompileServer,
    ConcurrentLink,
    ConditionalDriver,
    CurrentValueLink,
    DeviceDiscoveryDriver,
    DeviceReader,
    DeviceReport,
    DeviceState,
    DiscoveredDevice,
    DiscoveredTagsCallback,
    DiscoveryDeferredError,
    DrainingDriver,
    EventFeed,
    FindValue,
    HandingOverDriver,
    IgnoringLink,
    InheritingDriver,
    KeepsFiles,
    LinkDriver,
    LinkReport,
    LinkState,
    LinkWithWarnings,
    MessageLink,
    NamedReader,
    OnDemandDriver,
    PastValues,
    PointServer,
    PolledLink,
    ReadsDevices,
    ReadsHistory,
    ReportingLink,
    ScanCost,
    ScanningLink,
    ScanRepeater,
    ScheduledLink,
    SourceFilteringLink,
    TagDiscoveryDriver,
    TagReader,
    ValueHoldingDriver,
)
from gateway.core.encoding import ber
from gateway.core.encoding.csv_reader import Row, read_table
from gateway.core.encoding.float32 import as_singles, shortest_singles
from gateway.core.encoding.text_codec import decode_text, encode_text
from gateway.core.encoding.text_files import decode_file
from gateway.core.errors import (
    AccessRejectedError,
    ConfigError,
    GatewayError,
    LinkError,
    LocalProtocolError,
    Problem,
    RemoteProtocolError,
    StorageError,
)
from gateway.core.formatting import first_few, format_count, rfc3339
from gateway.core.frames import FrameLog
from gateway.core.health.accounting import DropReason
from gateway.core.health.line_load import Line, LineDemand, SharedLineLink
from gateway.core.health.wire_counts import WireCounts
from gateway.core.history import HistoryPage, HistoryQuery
from gateway.core.native_type import NativeType
from gateway.core.outputs import part_of
from gateway.core.pair.duty import Output
from gateway.core.pair.late_inhibition import (
    has_lost_role,
    inhibition_check,
    is_withdrawn,
    reject_if_inhibited,
)
from gateway.core.plugin import AddressingCases, CaseCodec, DriverPlugin, ImportFormat
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.ports import (
    CommandService,
    CommandTarget,
    LogsEvents,
    Receipt,
    RoundingTarget,
    SelectTarget,
    ServerEventLog,
    Sink,
    ValidatingTarget,
)
from gateway.core.quality import Quality
from gateway.core.serial_line import SerialLine
from gateway.core.session import Session
from gateway.core.snapshot import Snapshot
from gateway.core.tasks import Launch
from gateway.core.validation import CustomValidator, Finding, Validate, Verdict
from gateway.core.values.dates import DateForm
from gateway.core.values.limit import Limit, apply_limit
from gateway.core.values.point_kind import DOUBLE_OFF, DOUBLE_ON, PointKind, PointTraits
from gateway.core.values.raw_conversion import ValueForm
from gateway.core.values.scale import Scale, ScaleTable
from gateway.core.values.written_values import UsesWrittenValues, WrittenValues, is_same_value
from gateway.kit.backpressure_buffer import BackpressureBuffer
from gateway.kit.browsing import PointDescription, ReportedPoints, raise_first, select_page
from gateway.kit.commit_acknowledger import CommitAcknowledger
from gateway.kit.connection import ClientConnection, LocalLink, raise_if_cancelled
from gateway.kit.cycle_estimate import CycleEstimate
from gateway.kit.device_clock import report_clock
from gateway.kit.device_health import DeviceHealth, SharedLinkState
from gateway.kit.event_batcher import EventBatcher
from gateway.kit.http.web_client import WebClient, WebCredentials
from gateway.kit.ignored_input import IgnoredInput
from gateway.kit.layouts import device_layout, layouts_by_scan, scan_layouts
from gateway.kit.line_queue import LineQueue
from gateway.kit.link_keys import backoff_of, limits_of, open_tls, tls_files
from gateway.kit.lost_events import report_lost_events
from gateway.kit.lost_values import LostValues
from gateway.kit.one_shot import close_once, load_client_context, open_once
from gateway.kit.parse_error_log import ParseErrorLog
from gateway.kit.polled_controller import ControllerPlan, ControllerScan, ControllerTarget, PolledController
from gateway.kit.polling import Polling
from gateway.kit.probe.links import confirm_request, link_of_config, link_of_options
from gateway.kit.ranges import format_ranges, ranges_of
from gateway.kit.reading import OnReading, Reading
from gateway.kit.simulate.command import station_command
from gateway.kit.simulate.raw_values import raw_generator
from gateway.kit.simulate.simulated_server import SimulatedValues
from gateway.kit.simulate.simulated_values import ValueLimits, ValueShape, generator_for
from gateway.kit.simulate.site import SimulatedSite, Witness
from gateway.kit.timetable import Timetable
from gateway.kit.unmapped_points import UnmappedPoints
from gateway.kit.variable_controller import VariableController
from gateway.kit.variable_plan import VariablePlan, VariableTarget
from gateway.kit.watches import Watches
from gateway.kit.writes.command_slots import CommandSlots
from gateway.kit.writes.commands import CommandExecutor, DeviceCommands, command_limits
from gateway.kit.writes.read_back import ReadBack
from gateway.kit.writes.write_outcome import OnSending, WriteError, write_outcome
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.outboxes.outbox_entry import DeliveryEntry
from gateway.pipeline.flow.reporting.deadbands import deadband_of
from gateway.pipeline.plan.tables.workbook import is_workbook, read_sheets
from gateway.terminal.json_output import emit, json_option
from gateway.terminal.options import DURATION
from gateway.terminal.text import echo

__all__ = [
    "DOUBLE_OFF", "DOUBLE_ON", "DURATION", "PLACEHOLDER_HOST", "SECURITY", "AccessAudit",
    "AccessRejectedError",
    "AcknowledgedAtSource", "AcknowledgementIntake", "AcknowledgementMatch", "Action", "AdaptingDriver",
    "AdaptingLink", "AdaptingServer", "AddDevices", "AddressingCases", "ArchivedContent", "ArchivedDocument",
    "Attempt", "Backoff", "BackpressureBuffer", "Batch", "BatchCause", "BatchKind", "BoardFirmware",
    "BrowsePage", "BrowseParameter", "BrowseQuery", "BrowseTarget", "Browser", "Candidate", "CaseCodec",
    "CertificateUse", "Claim", "ClientConnection", "Clock", "CloseCause", "Column", "Command",
    "CommandExecutor", "CommandResult", "CommandService", "CommandSlots", "CommandTarget",
    "CommitAcknowledger", "CommittingDestination", "CompileLink", "CompileServer", "CompiledLink",
    "CompiledServer", "ConcurrentLink", "ConditionalDriver", "ConfigError", "ConfirmationFollows",
    "ConnectionTest", "ControllerPlan", "ControllerScan", "ControllerTarget", "CountingTransport",
    "CurrentValueLink", "CustomValidator", "CycleEstimate", "DateForm", "DeliveryEntry", "DeliveryQueue",
    "Demote", "DestinationModel", "Device", "DeviceCommands", "DeviceDiscoveryDriver", "DeviceHealth",
    "DeviceReader", "DeviceReport", "DeviceSocket", "DeviceSpec", "DeviceState", "DiscoveredDevice",
    "DiscoveredTagsCallback", "DiscoveryDeferredError", "Document", "DocumentArchive", "DocumentDestination",
    "DocumentIntake", "DocumentKind", "DocumentModels", "DocumentSource", "Draft", "DraftDevice", "DraftTag",
    "DrainingDriver", "DriverModels", "DriverPlugin", "DropReason", "Duration", "Endpoint", "EventBatcher",
    "EventFeed", "Explainer", "Exposed", "ExposedPoint", "Exposure", "FilePosition", "FileRef", "FindValue",
    "Finding", "FirmwareDriver", "FirmwareLink", "FirmwareOrder", "FirmwareState", "FirmwareStep",
    "FirmwareUpdates", "FirmwareWait", "FormHints", "FrameLog", "GatewayError", "HandingOverDriver",
    "HashedFirmwareLink", "HeartbeatDevice", "HistoryPage", "HistoryQuery", "HoldQueue", "Host", "HostPort",
    "IgnoredInput", "IgnoringLink", "ImportFormat", "InheritingDriver", "KeepsFiles", "Launch", "Layout",
    "Limit", "Line", "LineDemand", "LineQueue", "Link", "LinkDriver", "LinkError", "LinkReport", "LinkSpec",
    "LinkState", "LinkWithWarnings", "Listener", "LocalLink", "LocalProtocolError", "LogsEvents",
    "LostValues", "MakeBrowser", "MakeDestination", "MakeSource", "MapDiscovery", "MessageLink", "Model",
    "NamedReader", "NativeType", "Node", "NotSecret", "OnDemandDriver", "OnReading", "OnSending", "Operation",
    "OrderedDestination", "OrderedFirmwareDriver", "Outcome", "OutgoingDocument", "Output", "ParseErrorLog",
    "ParsingDestination", "PastValues", "Point", "PointDescription", "PointKind", "PointServer",
    "PointTraits", "PolledController", "PolledLink", "Polling", "Port", "Problem", "PulsedWrite", "Pump",
    "Quality", "QueueLevel", "QueueLimit", "RandomAccessArchive", "Read", "ReadBack", "Reading",
    "ReadsDevices", "ReadsHistory", "Receipt", "Reconnect", "Recurrence", "RejectingSource", "RejectionCause",
    "RejectionStoringDestination", "Remark", "RemoteProtocolError", "ReportedPoints", "ReportingLink",
    "RestoredWhen", "ResumePositions", "ResumingDriver", "RoundingTarget", "Row", "Rs485Mode", "Scale",
    "ScaleTable", "ScanClass", "ScanCost", "ScanRepeater", "ScanningLink", "ScheduledLink", "Secret",
    "SecretEntries", "SecretInUrl", "SelectTarget", "SerialLine", "SerialOpener", "SerialSettings",
    "ServerEventLog", "ServerLink", "ServerModels", "Session", "SharedLineLink", "SharedLinkState",
    "SimulatedSite", "SimulatedValues", "Sink", "Site", "Size", "SizedChunks", "Snapshot",
    "SourceFilteringLink", "SourceModel", "Step", "StepDetails", "StorageError", "StoredCertificate",
    "SystemClock", "Tag", "TagDiscoveryDriver", "TagReader", "TagSpec", "TagValue", "TakingOverDriver",
    "TcpOpener", "Tester", "Timetable", "TlsFiles", "TrustStore", "UdpOpener", "UnmappedPoints",
    "UplinkIntakes", "UsesGate", "UsesWrittenValues", "Validate", "ValidatingTarget", "Value", "ValueForm",
    "ValueHoldingDriver", "ValueLimits", "ValueShape", "ValueType", "VariableController", "VariablePlan",
    "VariableTarget", "Verdict", "WaitsForEarlierVersion", "Watches", "WebClient", "WebClientKeys",
    "WebCredentials", "WireCounts", "Witness", "Write", "WriteError", "WriteGuard", "WrittenValues",
    "apply_limit", "as_singles", "backoff_of", "ber", "canonical_port", "certificate_files", "close_once",
    "command_limits", "confirm_request", "current_environment", "deadband_of", "decode_file", "decode_text",
    "defaults", "device_layout", "echo", "emit", "encode_text", "fault", "first_few", "format_count",
    "format_ranges", "generator_for", "has_lost_role", "host_port", "inhibition_check", "is_name",
    "is_same_value", "is_withdrawn", "is_workbook", "json_option", "layouts_by_scan", "lazy_part",
    "limits_of", "link_of_config", "link_of_options", "link_report", "load_client_context", "no_claims",
    "open_once", "open_tls", "pair_problems", "parsed_by", "part_of", "per_template", "quality",
    "raise_first", "raise_if_cancelled", "ranges_of", "raw_connection", "raw_generator", "read_bounded",
    "read_sheets", "read_table", "reject_if_inhibited", "report_clock", "report_lost_events", "rfc3339",
    "scan_layouts", "select_page", "server_report", "shortest_singles", "station_command", "step_connect",
    "step_listen", "step_open_port", "stream_opener", "tls_files", "write_outcome",
]  # fmt: skip
