"""The interfaces between an uplink and the gateway.

`gateway/uplink/<kind>/plugin.py`, or a package with an entry point in the group `edge_gateway.uplinks`, has
an `UplinkPlugin`. Its `compile_uplink` works out everything that needs no network, and returns a
`CompiledUplink`. This makes the `Uplink`, which sends records from the journal.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, Protocol, TypeAlias, runtime_checkable

import msgspec

from gateway.config.models import Uplink as UplinkModel
from gateway.config.site import PublishRule, Site, UplinkSpec
from gateway.core.batch import Batch
from gateway.core.bounded import Bound, Level
from gateway.core.clock import Clock
from gateway.core.command import Arrival, CommandResult, Policy
from gateway.core.driver import LinkState
from gateway.core.errors import Problem
from gateway.core.point import Layout, Value
from gateway.core.quality import Quality
from gateway.core.tasks import Launch, RunInThread
from gateway.disk.filesystem import FileSystem
from gateway.pipeline.flow.hub import Stream
from gateway.pipeline.flow.image import Image
from gateway.pipeline.flow.outbox import Outbox, Position
from gateway.pipeline.flow.refused import RefusedStore
from gateway.pipeline.translate.command import Refusal

CONTRACT: Final = 1
"""Version of the interfaces in this module."""

IN_FLIGHT: Final = Bound(
    noun="uplink_in_flight",
    unit="messages",
    what="messages that are sent and not acknowledged",
    beyond="further ones wait",
    lost="",
    labels=("uplink",),
)


class Counters(msgspec.Struct):
    """Counters since the start."""

    published: int = 0
    acknowledged: int = 0
    own_acknowledged: int = 0
    quarantined: int = 0
    sent_again: int = 0  # records whose connection was lost before the broker had certainly read them
    replies_dropped: int = 0
    commands: int = 0


class UplinkReport(msgspec.Struct, frozen=True, kw_only=True):
    """Status of one uplink. Counters begin when it is made."""

    state: LinkState  # UP: the receiver accepts records
    address: str  # of the receiver
    reason: str = ""  # why it is not up
    refusal: str = ""  # the same, if the receiver answers but does not accept records
    error: str = ""  # of the last attempt to connect
    in_flight: int = 0  # sent and not acknowledged
    in_flight_max: int = 0
    published: int = 0  # sent, including repetitions
    acknowledged: int = 0
    own_acknowledged: int = 0  # of those, without values or documents: its status, replies, announcements
    quarantined: int = 0  # messages that the receiver refused, or that could not be written
    restrictions: str = ""  # subscriptions and own topics that the receiver refuses while it is up
    remark: str = ""  # shown while it is healthy, for example that delivery cannot be verified
    strays: int = 0  # acknowledgements of messages that were never sent
    connects: int = 0
    bytes_received: int = 0
    bytes_sent: int = 0
    ip_bytes: int = 0  # whole IP packets, both ways; 0: not known
    carries: float = 0.0  # bytes a second that the line takes, learned from acknowledgements; 0: not known
    line_full_ns: int = 0  # how long the line was full, since the start
    is_carries_exact: bool = False  # False: it is at least so much, because the line was never full

    @property
    def is_up(self) -> bool:
        """Whether the receiver accepts records now."""
        return self.state is LinkState.UP


@runtime_checkable
class HasRemark(Protocol):
    """A `CompiledUplink` that has something to say in `gateway check` which is not a problem."""

    def remark(self) -> str:
        """Return one sentence, or an empty string."""


class Route(msgspec.Struct, frozen=True):
    """One publish rule for one layout. It turns batches into messages."""

    rule: int  # index of the rule, for counters
    messages: Callable[..., list[tuple[bytes, bytes]]]  # (batch, *, historical) → (topic, payload) of each
    qos: int
    retain: bool
    live_first: bool


Routes: TypeAlias = Callable[[str, Layout], Sequence[Route]]
"""(stream, layout) → the rules that apply."""


class UplinkFeed(msgspec.Struct, frozen=True, kw_only=True):
    """What an uplink has to send from now on."""

    lanes: Sequence[Sequence[Outbox]]  # the most urgent first: for `DeliveryQueue.connect`
    routes: Routes  # turns records into the topics and formats of the publish rules
    streams: Sequence[tuple[Stream, PublishRule | None]]  # everything that its rules report
    site: Site
    layouts: Sequence[Layout]


class CommandMessage(msgspec.Struct, frozen=True, kw_only=True):
    """A message on a topic for commands."""

    uplink: str
    topic: str
    payload: bytes
    arrival: Arrival  # what is known about the age of the message
    skipped_bytes: int = 0  # size of a payload that is too long for a command; otherwise 0
    acknowledge: Callable[[], None]  # called when it is on disk or refused: the broker need not repeat it
    reply: Callable[[bytes, bytes, int], None]  # (topic, payload, QoS of the rule)


class UplinkCommands(Protocol):
    """The command service, for commands in messages."""

    def filters(self, uplink: str) -> Sequence[tuple[str, int]]:
        """Topics to subscribe to, with their QoS."""
        ...

    def on_message(self, message: CommandMessage) -> None:
        """Read the message by the rules in `commands`, and have the command executed."""
        ...

    def offline_reason(self, device: str) -> str:
        """As `CommandService.offline_reason`."""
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
        """As `CommandService.command`, for a message that a rule with this `policy` accepts."""
        ...

    async def refuse(self, refusal: Refusal, *, issuer: str) -> None:
        """Write an invalid or forbidden command to the audit file."""
        ...

    def flooded(self) -> None:
        """Count a command that was refused without an audit line, because too many are in progress."""
        ...


class UplinkPorts(msgspec.Struct, frozen=True, kw_only=True):
    """What the gateway offers one uplink."""

    clock: Clock
    launch: Launch  # runs a coroutine once in a task of its own
    run_in_thread: RunInThread  # for reading and writing small files
    filesystem: FileSystem
    state: Path  # the state directory
    commands: UplinkCommands
    image: Callable[[], Image]  # the last values
    position: Callable[[], Position]  # of the newest record; the image contains everything up to it
    status: Callable[[], Mapping[str, Any]]  # the content of the status topic
    caught_up: Callable[[], bool]  # tells that the backlog was sent; False: try again later
    tell_again: Callable[[], None]  # publishes all values again, for a new subscriber
    accept_document: Callable[[bytes, bytes], Awaitable[None]]  # (topic, payload): as `DocumentIntake.accept`
    refused: RefusedStore | None = None  # keeps what the receiver refuses; a running gateway always has one


@runtime_checkable
class TakesDocuments(Protocol):
    """An uplink that sends documents too, each as a message."""

    async def publish_document(self, topic: bytes, payload: bytes) -> str | None:
        """Return None once the receiver has it, or the reason if it refuses it for good.

        Raises `LinkError` if it is to be sent again later.
        """
        ...


@runtime_checkable
class Uplink(Protocol):
    """Sends records to a receiver. What it cannot send waits in the journal and delays no reader."""

    def connect(self, feed: UplinkFeed) -> None:
        """Set what is to be sent. Called before `run`, and after each change of the rules."""
        ...

    async def run(self) -> None:
        """Send until cancelled. After an exception, which is logged, only this uplink is started again."""
        ...

    def wake(self) -> None:
        """Called whenever there is something new to send: must be quick."""
        ...

    @property
    def is_idle(self) -> bool:
        """Whether everything that was sent has been acknowledged."""
        ...

    def report(self) -> UplinkReport:
        """The current status, from memory."""
        ...

    def levels(self) -> tuple[Level, ...]:
        """How full each queue and buffer is, with its limit."""
        ...


@runtime_checkable
class CompiledUplink(Protocol):
    """An uplink, prepared as far as possible without a network."""

    @property
    def made_from(self) -> tuple[object, ...]:
        """Equal for two configurations of the same uplink with the same files: a reload leaves it running."""
        ...

    @property
    def problems(self) -> Sequence[Problem]:
        """Errors of the configuration that the model cannot find."""
        ...

    def make_uplink(self, ports: UplinkPorts) -> Uplink:
        """Make the uplink. It opens nothing before `run`."""
        ...


@runtime_checkable
class OwnMessages(Protocol):
    """A compiled uplink that has topics and payloads of its own, and describes them for people."""

    def reports(self, site: Site, layouts: Sequence[Layout]) -> str:
        """A line for `gateway plan`: what it announces, and the size."""
        ...

    def message(self, rule: PublishRule, batch: Batch) -> tuple[str, bytes]:
        """For test cases of a site: the topic, and the content of the payload as JSON."""
        ...

    def said_of(self, device: str, name: str, value: str, quality: Quality) -> tuple[str, str]:
        """For `gateway explain`: topic, and the value as in a message. `name`: the tag's name there."""
        ...

    def command_topic(self, device: str) -> str:
        """The topic of commands for a device."""
        ...


CompileUplink: TypeAlias = Callable[[Site, UplinkSpec], CompiledUplink]
"""`compile_uplink(site, spec)`. It reads files, but opens no connection."""


class UplinkPlugin:
    """One kind of uplink. Both methods are required, and import their part when they are called."""

    contract: int = 0  # the `CONTRACT` for which it was written

    def model(self) -> type[UplinkModel] | None:
        """The keys of the uplink."""
        return None

    def uplink(self) -> CompileUplink | None:
        """`compile_uplink`, see above."""
        return None
