# uplink.py reads these imports at run time.

from gateway.aio.connection_steps import raw_connection, step_connect
from gateway.aio.environment import current_environment
from gateway.aio.tasks.backoff import Backoff
from gateway.aio.tls import TlsFiles
from gateway.aio.transport.tcp import TcpOpener
from gateway.config.keys.web_client import WebClientKeys
from gateway.config.model import Model
from gateway.config.secret_marks import NotSecret, Secret, SecretEntries, SecretInUrl
from gateway.config.section_models.uplinks import UplinkModel
from gateway.config.site import DeviceSpec, PublishRule, Site, UplinkSpec
from gateway.config.tags.tag_spec import TagSpec
from gateway.config.values import Duration, FileRef, Host, HostPort, Size
from gateway.core import quality
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.command import Arrival, Command, CommandResult, Outcome, RejectionCause
from gateway.core.contracts.connection_test import Claim, ConnectionTest, Tester, no_claims
from gateway.core.driver import LinkState
from gateway.core.errors import ConfigError, GatewayError, LinkError, Problem, StorageError
from gateway.core.health.accounting import DropReason
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.quality import Quality
from gateway.core.tasks import Launch
from gateway.kit.http.web_client import WebClient, WebCredentials
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.outboxes.outbox_entry import DeliveryEntry
from gateway.pipeline.flow.outboxes.rejected import RejectedMessage, RejectedStore, Rejection, RejectionScope
from gateway.pipeline.flow.uplink import (
    ChecksLayouts,
    CommandMessage,
    CompiledUplink,
    CompileUplink,
    CustomMessages,
    HasSession,
    Route,
    TakesDocuments,
    Uplink,
    UplinkCommands,
    UplinkFeed,
    UplinkPlugin,
    UplinkPorts,
    UplinkReport,
)
from gateway.uplink.batching.compiled import CompiledBatching
from gateway.uplink.batching.config import BatchingModel
from gateway.uplink.batching.sink import (
    BatchRejectedError,
    BatchTooLargeError,
    BusyError,
    NotReadyError,
    Record,
    Row,
    RowRejection,
    Sink,
)
from gateway.uplink.http.posting import PostingSink, load_credentials
from gateway.uplink.undeliverable import drop_unrouted

__all__ = [
    "Arrival", "Backoff", "Batch", "BatchCause", "BatchKind", "BatchRejectedError", "BatchTooLargeError",
    "BatchingModel", "BusyError", "ChecksLayouts", "Claim", "Clock", "Command", "CommandMessage",
    "CommandResult", "CompileUplink", "CompiledBatching", "CompiledUplink", "ConfigError", "ConnectionTest",
    "CustomMessages", "DeliveryEntry", "DeliveryQueue", "DeviceSpec", "DropReason", "Duration", "FileRef",
    "GatewayError", "HasSession", "Host", "HostPort", "Launch", "Layout", "LinkError", "LinkState", "Model",
    "NotReadyError", "NotSecret", "Outcome", "Point", "PostingSink", "Problem", "PublishRule", "Quality",
    "QueueLevel", "QueueLimit", "Record", "RejectedMessage", "RejectedStore", "Rejection", "RejectionCause",
    "RejectionScope", "Route", "Row", "RowRejection", "Secret", "SecretEntries", "SecretInUrl", "Sink",
    "Site", "Size", "StorageError", "TagSpec", "TakesDocuments", "TcpOpener", "Tester", "TlsFiles", "Uplink",
    "UplinkCommands", "UplinkFeed", "UplinkModel", "UplinkPlugin", "UplinkPorts", "UplinkReport",
    "UplinkSpec", "Value", "ValueType", "WebClient", "WebClientKeys", "WebCredentials", "current_environment",
    "drop_unrouted", "load_credentials", "no_claims", "quality", "raw_connection", "step_connect",
]  # fmt: skip
