"""The interfaces between an uplink and the gateway.

`gateway/uplink/<kind>/plugin.py`, or a package with an entry point in the group `edge_gateway.uplinks`,
provides an `UplinkPlugin`. Its `compile_uplink` prepares everything that needs no network and returns a
`CompiledUplink`. That creates the `Uplink`, which sends records from the journal.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Protocol, TypeAlias, runtime_checkable

import msgspec

from gateway.config.models import UplinkModel
from gateway.config.site import PublishRule, Site, UplinkSpec
from gateway.core.batch import Batch
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.command import Arrival, CommandResult, Policy
from gateway.core.driver import LinkState
from gateway.core.errors import Problem
from gateway.core.health.accounting import RecordCounts
from gateway.core.pair.duty import OutputGate
from gateway.core.point import Layout, Value
from gateway.core.quality import Quality
from gateway.core.tasks import Launch, RunInThread
from gateway.disk.filesystem import FileSystem
from gateway.pipeline.flow.outboxes.listener_queue import ListenerQueue
from gateway.pipeline.flow.outboxes.outbox import Outbox, Position
from gateway.pipeline.flow.outboxes.rejected import RejectedStore
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.translate.commands.command import RejectedCommand
from gateway.pipeline.translate.commands.command_group import ParsedMessage

if TYPE_CHECKING:  # needed only for an annotation
    from gateway.core.contracts.connection_test import Tester

CONTRACT: Final = 1
"""Version of the interfaces in this module."""

IN_FLIGHT: Final = QueueLimit(
    noun="uplink_in_flight",
    unit="messages",
    what="messages that have been sent but not yet acknowledged",
    beyond="further ones wait",
    lost="",
    labels=("uplink",),
)


class Counters(msgspec.Struct):
    """An uplink's message counters since startup."""

    published: int = 0
    acknowledged: int = 0
    own_acknowledged: int = 0
    quarantined: int = 0
    sent_again: int = 0  # records resent because the connection was lost before delivery was certain
    replies_dropped: int = 0
    commands: int = 0


class UplinkReport(msgspec.Struct, frozen=True, kw_only=True):
    """Status of one uplink. Counters start when the uplink is created."""

    state: LinkState  # UP: the receiver accepts records
    address: str  # address of the receiver
    reason: str = ""  # why the uplink is not up
    refusal: str = ""  # the reason if the receiver responds but does not accept records
    error: str = ""  # error of the last connection attempt
    in_flight: int = 0  # sent and not acknowledged
    in_flight_max: int = 0
    published: int = 0  # sent, including retransmissions
    acknowledged: int = 0
    # acknowledged messages without values or documents: status, replies, announcements
    own_acknowledged: int = 0
    quarantined: int = 0  # messages that the receiver rejected, or that could not be written
    restrictions: str = ""  # subscriptions and internal topics that the receiver rejects while connected
    remark: str = ""  # shown while it is healthy, for example that delivery cannot be verified
    is_batching: bool = False  # it sends batches, of which the receiver can reject single rows
    strays: int = 0  # acknowledgements of messages that were never sent
    connects: int = 0
    bytes_received: int = 0
    bytes_sent: int = 0
    ip_bytes: int = 0  # size of the IP packets in both directions; 0 if unknown
    carries: float = 0.0  # link capacity in bytes/s, estimated from acknowledgements; 0 if unknown
    line_full_ns: int = 0  # total time that the line has been saturated
    is_carries_exact: bool = False  # False: `carries` is a lower bound, because the link was never saturated

    @property
    def is_up(self) -> bool:
        """Whether the receiver accepts records now."""
        return self.state is LinkState.UP


@runtime_checkable
class HasRemark(Protocol):
    """A `CompiledUplink` that provides an informational note for `gateway check`."""

    def remark(self) -> str:
        """Return one sentence, or an empty string."""


class Route(msgspec.Struct, frozen=True):
    """One publish rule for one layout. It turns batches into messages."""

    rule: int  # index of the rule, for counters
    messages: Callable[..., list[tuple[bytes, bytes]]]  # (batch, *, historical) → (topic, payload) of each
    qos: int
    retain: bool
    live_first: bool
    topics: Callable[[], Iterable[tuple[bytes, str]]] = lambda: ()  # each topic, with its tag or device


Routes: TypeAlias = Callable[[str, Layout], Sequence[Route]]
"""(stream, layout) → the rules that apply."""


class UplinkFeed(msgspec.Struct, frozen=True, kw_only=True):
    """The records and publish rules that an uplink is configured to send."""

    lanes: Sequence[Sequence[Outbox]]  # highest priority first; pass to `DeliveryQueue.connect`
    routes: Routes  # turns records into the topics and formats of the publish rules
    streams: Sequence[tuple[Stream, PublishRule | None]]  # everything that its rules report
    site: Site
    layouts: Sequence[Layout]
    # by stream: the rule that now encodes the backlog of a rule whose topic or table was changed
    successors: Mapping[str, PublishRule] = {}
    # gives the current names to a record that the uplink has stored itself
    rename: Callable[[Batch], Batch] = lambda batch: batch
    draining: frozenset[str] = frozenset()  # the names of the streams that only deliver a backlog


class CommandMessage(msgspec.Struct, frozen=True, kw_only=True):
    """A message received on a command topic."""

    uplink: str
    topic: str
    payload: bytes
    arrival: Arrival  # what is known about the age of the message
    skipped_bytes: int = 0  # size of a payload that is too long for a command; otherwise 0
    # called once the command is on disk or rejected, so the broker need not resend it
    acknowledge: Callable[[], None]
    reply: Callable[[bytes, bytes, int], None]  # (topic, payload, QoS of the rule)


class UplinkCommands(Protocol):
    """The command service, for commands in messages."""

    def filters(self, uplink: str) -> Sequence[tuple[str, int]]:
        """Return the topics to subscribe to, with their QoS."""
        ...

    def on_message(self, message: CommandMessage) -> None:
        """Parse the message according to the rules in `commands`, and execute the command."""
        ...

    def offline_reason(self, device: str) -> str:
        """Return why a device is offline; see `CommandService.offline_reason`."""
        ...

    async def command(
        self,
        device: str,
        tag: str,
        value: Value,
        *,
        issuer: str,
        issued_ns: int | None = None,
        arrival: Arrival = ...,
        policy: Policy = ...,
    ) -> CommandResult:
        """Execute a command from a message that a rule with this `policy` accepts; see
        `CommandService.command`.
        """
        ...

    async def execute(
        self, parsed: ParsedMessage, *, issuer: str, arrival: Arrival = ..., policy: Policy = ...
    ) -> CommandResult:
        """Execute a parsed command, which may have several values, or audit an invalid one."""
        ...

    async def refuse(self, rejection: RejectedCommand, *, issuer: str) -> None:
        """Write an invalid or forbidden command to the audit file."""
        ...

    def flooded(self) -> None:
        """Count a command that was rejected without an audit record, because too many are in progress."""
        ...


class UplinkPorts(msgspec.Struct, frozen=True, kw_only=True):
    """The services that the gateway provides to one uplink."""

    clock: Clock
    launch: Launch  # runs a coroutine once in a task of its own
    run_in_thread: RunInThread  # for reading and writing small files
    filesystem: FileSystem
    state: Path  # the state directory
    commands: UplinkCommands
    image: Callable[[], Image]  # the last values
    position: Callable[[], Position]  # position of the newest record; the image includes everything up to it
    status: Callable[[], Mapping[str, Any]]  # the content of the status topic
    caught_up: Callable[[], bool]  # signals that the backlog has been sent; if it returns False, retry later
    tell_again: Callable[[], None]  # publishes all values again, for a new subscriber
    # (topic, payload); see `DocumentIntake.accept`
    accept_document: Callable[[bytes, bytes], Awaitable[None]]
    refused: RejectedStore | None = None  # stores rejected messages; always set in a running gateway
    listeners: ListenerQueue | None = None  # always set in a running gateway
    # the counts of a stream, for an uplink that keeps set-aside records in a file of its own
    counts: Callable[[str], RecordCounts] = lambda _stream: RecordCounts()
    key: str = ""  # names the uplink's own files, and outlasts a rename; always set in a running gateway
    is_on_probation: Callable[[], bool] = lambda: False  # whether the configuration may be rolled back
    gate: OutputGate | None = None  # set on a gateway of a redundant pair
    report_takeover: Callable[[], None] = lambda: None  # see `TakeoverSigns`
    # signals that the receiver may have lost the last values; call it before sending on that connection
    receiver_may_be_empty: Callable[[], None] = lambda: None
    # That call omits the values of messages. These ask whether the broker should retain any, and resend
    # those that arrived before a monotonic time.
    has_retained_events: Callable[[], bool] = lambda: False
    restore_events: Callable[[int], None] = lambda _before_ns: None
    unrestorable_streams: Callable[[], Sequence[str]] = tuple  # those with retained messages that it omits


@runtime_checkable
class HasSession(Protocol):
    """A `CompiledUplink` that states whether both gateways of a pair may be connected at once.

    An installed uplink without this method runs only while its gateway publishes.
    """

    def is_exclusive(self) -> bool:
        """Return whether the receiver allows only one client."""
        ...


@runtime_checkable
class ReportsFailedStart(Protocol):
    """A `CompiledUplink` that can notify its receiver although the gateway cannot run."""

    async def report_failed_start(self, reason: str, clock: Clock) -> bool:
        """Send the reason, and nothing else. Return False if no status is configured."""
        ...


@runtime_checkable
class TakesDocuments(Protocol):
    """An uplink that sends documents too, each as a message."""

    async def publish_document(self, topic: bytes, payload: bytes) -> str | None:
        """Send a document. Return None once it is delivered, or the reason for a permanent rejection.

        Raises `LinkError` if it should be retried later.
        """
        ...


@runtime_checkable
class RetainsMessages(Protocol):
    """An uplink whose receiver keeps the last message of a topic for later subscribers."""

    async def publish_retained(self, topic: bytes, payload: bytes) -> str | None:
        """Send a retained message, with the results of `TakesDocuments.publish_document`."""
        ...


@runtime_checkable
class Uplink(Protocol):
    """Sends records to a receiver.

    Records that it cannot send wait in the journal and do not delay reading.
    """

    def connect(self, feed: UplinkFeed) -> None:
        """Set what is to be sent. Called before `run`, and after each change of the rules."""
        ...

    async def run(self) -> None:
        """Send until cancelled. An exception is logged and restarts only this uplink."""
        ...

    def wake(self) -> None:
        """Signal that there is something new to send. Must return quickly."""
        ...

    @property
    def is_idle(self) -> bool:
        """Whether everything that was sent has been acknowledged."""
        ...

    def report(self) -> UplinkReport:
        """Return the current status, without I/O."""
        ...

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the usage and limit of each queue and buffer."""
        ...


@runtime_checkable
class CompiledUplink(Protocol):
    """An uplink, prepared as far as possible without a network."""

    @property
    def made_from(self) -> tuple[object, ...]:
        """The inputs of the compilation: configuration and files.

        A reload leaves the uplink running if they are equal.
        """
        ...

    @property
    def problems(self) -> Sequence[Problem]:
        """Configuration errors that model validation cannot detect."""
        ...

    def make_uplink(self, ports: UplinkPorts) -> Uplink:
        """Create the uplink. It opens nothing before `run`."""
        ...


@runtime_checkable
class CustomMessages(Protocol):
    """A compiled uplink that defines its own topics and payloads, and can describe them to users."""

    def reports(self, site: Site, layouts: Sequence[Layout]) -> str:
        """Return a line for `gateway plan` that describes what the uplink announces, and its size."""
        ...

    def message(self, rule: PublishRule, batch: Batch) -> tuple[str, bytes]:
        """Return the topic and the payload as JSON, for a site's test cases."""
        ...

    def describe_message(self, device: str, name: str, value: str, quality: Quality) -> tuple[str, str]:
        """Return the topic and the value as they appear in a message, for `gateway explain`.

        `name` is the tag's name in the message.
        """
        ...

    def command_topic(self, device: str) -> str:
        """Return the topic on which commands for a device are received."""
        ...


@runtime_checkable
class ChecksLayouts(Protocol):
    """A compiled uplink whose rules depend on which tags are reported together."""

    def layout_problems(
        self, site: Site, layouts: Sequence[Layout], partial: Collection[Layout]
    ) -> Sequence[Problem]:
        """Return configuration errors. `partial` are the layouts whose batches often lack some points."""
        ...


CompileUplink: TypeAlias = Callable[[Site, UplinkSpec], CompiledUplink]
"""`compile_uplink(site, spec)`. It reads files, but opens no connection."""


class UplinkPlugin:
    """One kind of uplink. `model` and `uplink` are required. Each method imports its part when called."""

    contract: int = 0  # the `CONTRACT` for which it was written

    def model(self) -> type[UplinkModel] | None:
        """Return the model of the uplink's configuration keys."""
        return None

    def uplink(self) -> CompileUplink | None:
        """Return the function that compiles the uplink; see `CompileUplink`."""
        return None

    def connection_tester(self) -> Tester | None:
        """Return the console's test for this kind of uplink."""
        return None
