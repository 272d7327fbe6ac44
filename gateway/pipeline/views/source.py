"""Status of a running gateway: the response structs of `/v1/…` and the protocol that provides them.

`gateway watch` displays them and user scripts depend on them, so fields may be added but never renamed or
redefined. Times are RFC 3339 in UTC, durations are seconds and sizes are bytes. `*_total` is a monotonic
count since the gateway started; `*_per_s` is measured over the last few seconds.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Any, Literal, Protocol, TypeAlias

import msgspec

from gateway.core.formatting import rfc3339
from gateway.core.health.accounting import Account, DataLoss
from gateway.core.health.attention import Attention
from gateway.core.health.metrics import MetricFamily
from gateway.core.point import Point, Value
from gateway.core.quality import Quality, describe, is_bad
from gateway.pipeline.bridges.status import BridgeStatus
from gateway.pipeline.translate.payload import label_of
from gateway.pipeline.views.interventions import InterventionView

LinkState: TypeAlias = Literal["up", "connecting", "down", "stopped"]
PlainValue: TypeAlias = bool | int | float | str | list[Any] | dict[str, Any] | None


class PointView(msgspec.Struct, frozen=True, kw_only=True):
    """The current state of one point.

    If no value is available, `value` is null and `quality` gives the reason.
    """

    name: str  # device/tag
    value: PlainValue  # engineering units; bytes as hexadecimal digits
    text: str | None = None  # the label of an enumerated value
    unit: str = ""
    quality: str  # good, bad/comm-lost, uncertain/out-of-range+substituted …
    time: str | None = None  # timestamp of the value; null if it was never read
    time_origin: Literal["device", "gateway"] | None = None  # the clock that `time` came from
    age_s: float | None = None  # time since the last read, changed or not; null if never read
    changed: int = 0  # the change counter at which value or quality last changed
    writable: bool = False
    description: str = ""
    neutral: str | msgspec.UnsetType = msgspec.UNSET  # why a quality other than good is no fault


class Points(msgspec.Struct, frozen=True, kw_only=True):
    """The last values of all points, or only of those that changed. Counters restart with each epoch."""

    epoch: int
    counter: int  # pass as ?since= to get only later changes
    points: list[PointView]


class PointCounts(msgspec.Struct, frozen=True, kw_only=True):
    """The number of points at each quality level."""

    good: int = 0
    uncertain: int = 0
    bad: int = 0

    @property
    def total(self) -> int:
        return self.good + self.uncertain + self.bad


class DeviceStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The status of one device on a link."""

    name: str
    state: Literal["ok", "degraded", "demoted", "unknown"]  # unknown: not read yet
    reason: str = ""  # human-readable reason if the state is not ok
    scans_total: int = 0
    failures_total: int = 0  # requests that got no response or were rejected, counting each attempt
    overruns_total: int = 0  # scans skipped because the previous scan had not finished
    identity: dict[str, str] = {}  # identification reported by the device, if it is requested
    discovered_by: str = ""  # for a discovered device, the entry of `devices` that has the wildcards
    is_waiting: bool = False  # its first message, or its turn on a slow bus, is not overdue yet
    is_disabled: bool = False  # it has `enabled: false`; its state is then `unknown`


class LinkStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The status of one southbound link to devices."""

    name: str
    driver: str
    peer: str  # host:port, or the name of the serial port
    state: LinkState
    since: str | None = None  # when it entered that state
    reason: str = ""  # human-readable reason if the link is not up
    requests_total: int = 0
    requests_per_s: float = 0.0
    points_per_s: float = 0.0
    errors_total: int = 0  # exception responses and unusable responses from devices
    timeouts_total: int = 0
    late_replies_total: int = 0  # responses that arrived after their timeout and were dropped
    mismatched_replies_total: int = 0  # responses that did not match their request
    check_errors_total: int = 0  # frames with a wrong checksum, on serial lines
    exceptions_total: dict[str, int] = {}  # exception responses by code; included in `errors_total`
    utilisation_percent: float = 0.0  # share of the last few seconds with at least one request in flight
    reconnects_total: int = 0
    received_bytes_total: int = 0
    sent_bytes_total: int = 0
    in_flight: int = 0
    in_flight_limit: int = 0
    warning: str = ""  # human-readable problem of a link that is up
    counters: dict[str, int] = {}  # additional protocol-specific counters
    devices: tuple[DeviceStatus, ...] = ()

    @property
    def is_disconnected(self) -> bool:
        """Whether the link is down because it has no connection, rather than because no device responds."""
        return self.state == "down"


class UnresponsiveLinkStatus(LinkStatus, frozen=True):
    """The status of a link whose open connection delivers no values. It is encoded like any `LinkStatus`."""

    @property
    def is_disconnected(self) -> bool:
        """Always false."""
        return False


class LimitStatus(msgspec.Struct, frozen=True):
    """The current usage and the limit of a bounded resource."""

    now: int
    limit: int


class ServerStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The status of a server on which clients read the gateway's points."""

    name: str
    driver: str
    address: str  # listening address, or the name of the serial port
    state: LinkState
    reason: str = ""  # human-readable reason if the server is not up
    points: int = 0  # number of exposed points
    connections: int = 0
    connections_limit: int = 0
    requests_total: int = 0
    exceptions_total: dict[str, int] = {}  # exception responses by code
    refused_total: int = 0  # rejected connections
    backlog: int = 0  # approximate number of event records that not every client group has confirmed
    limits: dict[str, LimitStatus] = {}  # protocol limits, such as sessions and subscriptions
    counters: dict[str, int] = {}  # additional protocol-specific counters


LineQuality: TypeAlias = Literal["good", "limited", "bad", "offline"]


class BudgetStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The data budget of an uplink, as the network provider counts it."""

    used_bytes: int  # in the current month or day
    limit_bytes: int
    ends: str


class UplinkStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The status of one northbound uplink.

    `backlog` is journal data that the peer has not yet acknowledged.
    """

    name: str
    kind: str
    peer: str
    state: LinkState
    since: str | None = None
    reason: str = ""
    backlog: int = 0  # batches
    backlog_bytes: int = 0
    backlog_age_s: float | None = None  # age of the oldest batch; null if the backlog is empty
    in_flight: int = 0  # messages sent and not acknowledged
    in_flight_limit: int = 0
    published_total: int = 0  # messages sent, including retransmissions
    acknowledged_total: int = 0
    # acknowledged messages without values or documents: status, replies, announcements
    own_acknowledged_total: int = 0
    messages_per_s: float = 0.0  # acknowledged messages
    quarantined_total: int = 0  # permanently rejected by the peer and quarantined
    dropped_total: int = 0  # includes earlier runs; `Status.receivers` has the reasons
    # values removed from the backlog because the buffer was full, over all runs
    thinned_values_total: int = 0
    reconnects_total: int = 0
    received_bytes_total: int = 0
    sent_bytes_total: int = 0
    line: LineQuality = "good"  # how well the line copes with the traffic
    line_bytes_per_s: float | None = None  # link capacity; null if not known yet
    line_at_least: bool = False  # the link was never saturated, so the capacity is a lower bound
    need_bytes_per_s: float = 0.0  # data rate of new values over the last 30 seconds
    budget: BudgetStatus | None = None  # null if no budget is configured
    sends_less: str = ""  # human-readable reason for sending less data; empty while everything is sent
    spared_values_total: int = 0  # values skipped because of `sends_less`; they are not sent later


class HistoryStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The status of the history that is retained beyond what uplinks still need."""

    size_bytes: int  # size of the fully delivered segments
    limit_bytes: int  # limit for the whole journal, except data that is still to be delivered
    keep_s: float  # retention, measured in running time
    oldest: str | None = None  # gateway time of the oldest retained record; null while all records are recent
    deleted_bytes_total: int = 0
    gave_way_bytes_total: int = 0  # bytes deleted early because the disk was full
    compacted_bytes: int = 0  # the part of `size_bytes` whose values are stored by tag
    aggregates_bytes: int = 0  # the part that has only hourly aggregates
    values_from: str | None = None  # only aggregates are kept before this time; null if there are none
    compaction_error: str = ""  # why the last attempt to compact failed


class JournalStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The status of the journal, the durable log that feeds the uplinks."""

    state: Literal["ok", "full", "live_only", "failed", "off"]
    reason: str = ""
    size_bytes: int = 0
    limit_bytes: int | None = None  # null if only the disk size limits it
    free_bytes: int | None = None  # free space on the journal's file system
    committed_epoch: int = 0
    committed_seq: int = 0
    commits_total: int = 0
    commit_seconds_total: float = 0.0  # time spent in commits: write, sync and any creation of a segment
    commit_p99_s: float = 0.0  # over the recent commits of the slowest lane; 0 before the first commit
    # records of `durability: spill` rules that are only in memory; a power cut would lose them
    held_records: int = 0
    held_bytes: int = 0
    # records of spill rules written to disk because they were not acknowledged in time
    spilled_records_total: int = 0
    damaged_total: int = 0  # records quarantined because their checksum did not match
    # committed records found missing at the last start, because a file or part of one was lost
    missing_records_total: int = 0
    history: HistoryStatus | None = None  # null if no history is configured


class FailedCommand(msgspec.Struct, frozen=True, kw_only=True):
    """The latest of the commands that failed with the same tag, issuer and cause."""

    time: str
    tag: str  # `device/tag`, or the topic if the message named no tag
    issuer: str
    request: str  # the value or operation, as text; empty if the message could not be parsed
    outcome: str  # rejected, expired or unknown
    reason: str
    count: int = 1


class CommandCounts(msgspec.Struct, frozen=True, kw_only=True):
    """Command counts by outcome. `last` is a one-line description of the latest command."""

    accepted_total: int = 0
    sent_total: int = 0
    verified_total: int = 0
    rejected_total: int = 0
    expired_total: int = 0
    unknown_total: int = 0
    last: str = ""
    failures: tuple[FailedCommand, ...] = ()  # of the last 24 hours, newest first


class Notice(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A timestamped message for the operator."""

    time: str
    level: Literal["info", "warning", "error"]
    text: str  # the message and its fields in one line, which is cut if it is long
    message: str = ""
    fields: dict[str, str] = {}


class MemberView(msgspec.Struct, frozen=True, kw_only=True):
    """A cluster member as seen by the local member."""

    number: int
    address: str
    role: Literal["voter", "learner", "witness", "outside"]
    # whether it receives from the local member and participates; true for the local member
    is_connected: bool
    trouble: str = ""  # reason why it is not connected, if known
    version: str = ""  # the release that it runs or ran last; empty if it was never reached
    duplicate: str = ""  # the host of a second instance of this member, which is rejected
    chunks: int | None = None  # object chunks of which it has a copy; null if it has none, or if unknown


class ObjectCopiesView(msgspec.Struct, frozen=True, kw_only=True):
    """The copies of the storage platform's objects."""

    copies: int | None = None  # number that each chunk should have; null if this gateway has no count
    missing: int = 0  # copies that repair has yet to make
    repaired: int = 0  # copies made since the last time that none was missing
    lost_chunks: int = 0
    lost: tuple[str, ...] = ()  # keys of the first objects with a lost chunk
    trouble: str = ""  # why there is no count, or why repair has failed
    used_bytes: int | None = None  # of the chunks on this gateway's disk; null if unknown
    free_bytes: int | None = None  # for more chunks on this gateway's disk


class ExternalStoreView(msgspec.Struct, frozen=True, kw_only=True):
    """A server that holds the data of programs instead of the cluster's members."""

    name: str  # etcd, NATS or S3
    holds: Literal["keys", "objects"]
    survives: int | None = None  # failures of its servers that it tolerates now; null if unknown
    trouble: str = ""  # why it does not accept writes, or which redundancy it has lost
    move: str = ""  # the progress or end of the move from the members
    is_in_use: bool = True  # false during a move of the keys, and after a return from it


class ClusterView(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster as seen by this gateway; also the response to `GET /v1/cluster`."""

    name: str
    member: int
    state: str  # leader, follower …, or stopped
    reason: str = ""  # reason why this member is not participating
    leader: int | None = None
    term: int = 0
    committed: int = 0  # committed log entries
    applied: int = 0
    keys: int = 0
    revision: int = 0
    survives: int = 0  # number of simultaneous member failures that the cluster tolerates
    members: tuple[MemberView, ...] = ()
    size_bytes: int = 0  # total size of the store's keys and values
    objects: ObjectCopiesView | None = None  # null if the members store no objects
    quorum_survives: int | None = None  # `survives` regardless of objects and files; null without effect
    unlisted: tuple[int, ...] = ()  # members of the cluster that this gateway's `members` omits
    # If one of these holds the keys, the fields above describe only the gateways' own store.
    external: tuple[ExternalStoreView, ...] = ()

    @property
    def spare_voters(self) -> int:
        """The number of members that may fail before the store stops accepting writes."""
        return self.survives if self.quorum_survives is None else self.quorum_survives


class Health(msgspec.Struct, frozen=True, kw_only=True):
    """Whether the gateway is working.

    A failed device gives bad points but does not make the gateway unhealthy.
    """

    ok: bool
    reasons: tuple[str, ...] = ()  # reasons why it is unhealthy, one line each
    warnings: tuple[str, ...] = ()  # problems that need attention although no values are lost, one line each
    notices: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET  # worth knowing, but no problem


class Liveness(msgspec.Struct, frozen=True, kw_only=True):
    """The response of `/livez`: `ok` is false only if restarting the gateway would help."""

    ok: bool
    reasons: tuple[str, ...] = ()


class ComponentStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The health of one component that can fail independently."""

    id: str  # kind/name
    kind: str  # link, server, source, journal, uplink, destination, recipient, index, member, replica, …
    name: str
    state: Literal["ok", "starting", "standby", "degraded", "down"]
    reason: str = ""  # reason if the state is not ok; otherwise an optional remark
    since: str | None = None  # when it was first seen in this state
    last_progress: str | None = None  # null if it has completed no work yet, or does not count any
    progress_age_s: float | None = None
    pending: int = 0
    pending_unit: str = "items"
    waiting_for: str = ""  # the id of the failed component that blocks its pending work
    state_warnings: tuple[str, ...] = ()  # health warnings that only report that it or its devices fail

    @property
    def is_finding(self) -> bool:
        """Whether an operator has to act."""
        return self.state in {"degraded", "down"}


class Status(msgspec.Struct, frozen=True, kw_only=True):
    """An overview of the gateway's state."""

    gateway: str
    site: str
    version: str  # software version
    config_version: str  # changes whenever the compiled configuration does
    config_errors: tuple[str, ...] = ()  # why the last reload was rejected; empty if it was not
    epoch: int
    seq: int = 0  # the last sequence number assigned
    time: str  # now, by the gateway's clock
    time_synchronised: bool
    time_undetermined: str | msgspec.UnsetType = msgspec.UNSET  # why the clock's state cannot be queried
    started: str
    uptime_s: float
    points: PointCounts
    points_per_s: float = 0.0  # points read per second
    changes_per_s: float = 0.0  # changes per second after report-by-exception
    links: tuple[LinkStatus, ...] = ()
    servers: tuple[ServerStatus, ...] = ()
    uplinks: tuple[UplinkStatus, ...] = ()
    receivers: tuple[Account, ...] = ()
    losses: tuple[DataLoss, ...] = ()  # not acknowledged yet
    bridges: tuple[BridgeStatus, ...] = ()
    cluster: ClusterView | None = None
    journal: JournalStatus
    commands: CommandCounts = CommandCounts()
    interventions: tuple[InterventionView, ...] = ()  # active operator interventions on tags
    notices: tuple[Notice, ...] = ()  # the last few, newest last
    health: Health = Health(ok=True)
    attention: Attention = Attention()
    warnings_by_source: dict[str, tuple[str, ...]] = {}  # the health warnings that each service reports
    components: tuple[ComponentStatus, ...] = ()
    services: dict[str, Any] | msgspec.UnsetType = msgspec.UNSET  # status reported by other services, by name


class FrameView(msgspec.Struct, frozen=True, kw_only=True):
    """One captured frame of a link."""

    number: int  # increasing; gaps show where frames were discarded
    time: str
    way: Literal["sent", "received", "fault"]  # fault: an error instead of a frame
    hex: str  # unit, then the PDU
    text: str  # human-readable description


class Frames(msgspec.Struct, frozen=True, kw_only=True):
    """Up to 200 frames captured on a link. Continue with ?since=<last number>."""

    link: str
    watched_s: float  # remaining capture time; 0 if no capture is running
    last: int  # number of the newest frame
    missed: int  # frames after `since` that have already been discarded
    frames: list[FrameView]


class StatusSource(Protocol):
    """Provides the status.

    Implemented by the running gateway; called from the event loop and never blocks.
    """

    def health(self) -> Health:
        """Return whether the gateway is working, with the reasons if it is not."""
        ...

    def liveness(self) -> Liveness:
        """Return whether a restart would help."""
        ...

    def status(self) -> Status:
        """Return an overview of the gateway's state."""
        ...

    def points(self, since: int) -> Callable[[], Points]:
        """Take a snapshot of the points whose `changed` is above `since`, in configuration order; 0 selects
        all.

        The returned function builds the response. Such functions run on another thread, one at a time.
        """
        ...

    def frames(self, link: str, since: int) -> Frames | None:
        """Return the captured frames of a link with a number above `since`, or None if
        the link is unknown.
        """
        ...

    def watch_frames(self, link: str, for_ns: int) -> Frames | None:
        """Capture the frames of a link for `for_ns`; 0 stops the capture.

        Return None if the link is unknown.
        """
        ...

    def families(self) -> tuple[MetricFamily, ...]:
        """Return the metrics of individual packages, in addition to those derived from `status`."""
        ...


def point_view(
    point: Point,
    value: Value,
    quality: Quality,
    *,
    source_time_ns: int | None,
    is_of_span: bool = False,
    received_ns: int | None,
    age_s: float | None,
    changed: int,
) -> PointView:
    """Build the API view of a point.

    `is_of_span` means that the source time is a span's start, by the gateway's clock.

    A bad value is shown as null, regardless of earlier readings. The device's timestamp is preferred; without
    one the receive time is used, as `time_origin` indicates. A point that was never read has neither time nor
    age.
    """
    json_value = None if is_bad(quality) else to_json_value(value)
    time_ns = received_ns if source_time_ns is None else source_time_ns
    origin: Literal["device", "gateway"] = "gateway" if source_time_ns is None or is_of_span else "device"
    return PointView(
        name=point.name,
        value=json_value,
        text=label_of(point, json_value),
        unit=point.unit,
        quality=describe(quality),
        time=None if time_ns is None else rfc3339(time_ns),
        time_origin=None if time_ns is None else origin,
        age_s=None if age_s is None else round(age_s, 3),
        changed=changed,
        writable=point.writable,
        description=point.description,
    )


def to_json_value(value: Value) -> PlainValue:
    """Convert a value for JSON, recursively: bytes become hexadecimal digits and non-finite numbers None."""
    if type(value) is float:  # the most common case
        return value if math.isfinite(value) else None  # JSON has no infinity or NaN
    if isinstance(value, list):
        return [to_json_value(part) for part in value]
    if isinstance(value, dict):
        return {name: to_json_value(part) for name, part in value.items()}
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, float) and not math.isfinite(value):
        return None
    return value
