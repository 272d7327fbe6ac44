"""The protocol between a gateway and its console on a local socket: messages and framing, without I/O.

A frame is a four-byte length followed by a MessagePack message. The console sends numbered requests, and the
gateway replies to each with the same number, in any order. The gateway also pushes tag changes while the
console is subscribed.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, TypeAlias

import msgspec

from gateway.core.clock_grace import NOT_STARTED
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import RemoteProtocolError
from gateway.core.health.components import ListenerLoad
from gateway.core.health.fullness import TableLoad

VERSION: Final = 1
FRAME_BYTES_MAX: Final = 64 << 20  # a catalogue of 100,000 tags takes about 20 MB
FORMS_TIMEOUT_S: Final = 120.0  # time for a low-priority process of the gateway to describe the forms
_LENGTH_BYTES: Final = 4
# header of a reply with one chunk of a file: the offset of the next chunk
NEXT_CHUNK_HEADER: Final = "Gateway-Next"

Column: TypeAlias = "int | list[int | None] | None"
# bytes are sent as hexadecimal text, structures as JSON
PlainValue: TypeAlias = "bool | int | float | str | None"


class WireRequest(msgspec.Struct, frozen=True, array_like=True, tag=0):
    """An API request from a client that is logged in or is logging in. `path` is relative to `/api/v1`."""

    number: int
    method: str
    path: str
    query: str = ""
    # session secret or token; empty if not logged in. In a request from the gateway: the requester
    credential: str = ""
    peer: str = ""  # address of the client
    body: bytes = b""
    content_type: str = ""
    proxy_user: str = ""  # user name from a trusted proxy; `credential` is then empty
    if_match: str = ""  # the If-Match header
    connected_ns: int = 0  # monotonic time at which the client connected; 0 if unknown
    # application that the storage platform has already authorised; `credential` is then empty
    application: str = ""


class Reply(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """The response to the request with the same number."""

    number: int
    code: int
    body: bytes
    content_type: str = "application/json"
    headers: tuple[tuple[str, str], ...] = ()


class CancelRequest(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Cancels the request with this number: its response is no longer awaited."""

    number: int


class TagSubscription(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """Subscribes to or unsubscribes from tags.

    A subscriber gets the catalogue, then all values, then changes.
    """

    is_wanted: bool


class ChangedGroup(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The changed values in a group of tags that are read together."""

    number: int  # index of the group in the catalogue
    read_ms: int  # gateway time of the group's last read; 0 if never read
    columns: list[int] | None  # indexes of the changed tags; None: all tags, in order
    values: list[PlainValue]
    quality: int | list[int]
    times_ms: Column = None  # timestamps of the values, if they differ from `read_ms`
    # In a group that is not polled: the columns that have received a value, changed or not, and when.
    arrivals_ms: list[tuple[int, int]] | None = None
    # All neutral columns with their reasons; None if they are unchanged.
    neutral: dict[int, str] | None = None


class Changes(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """The tag changes, sent once a second.

    A group that was read but has not changed is sent without values.
    """

    catalogue: int  # number of the catalogue that this message refers to
    now_ms: int
    is_synchronised: bool  # whether the gateway's clock is synchronised
    groups: list[ChangedGroup]


class TagInfo(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The metadata of a tag."""

    name: str  # without the device name
    type: str = "float"
    unit: str = ""
    description: str = ""
    decimals: int | None = None  # decimal places, derived from the deadband; null: as many as the value has
    shown_decimals: int | None = None  # the tag key `decimals`, which takes precedence on pages
    labels: dict[str, str] = {}  # display text for each value
    flags: dict[str, str] = {}  # display text for each bit
    writable: bool = False
    role: str = "operator"  # role that a user needs to write the tag
    low: float | None = None  # lowest value that can be written
    high: float | None = None
    commands: dict[str, str] = {}  # for a double point or a step position: the command for each value


class GroupInfo(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A group of tags that are read together."""

    device: str
    link: str = ""  # empty for tags that the gateway calculates
    scan: str = ""
    every_s: float | None = None  # polling interval; null if values arrive unsolicited
    is_of_spans: bool = False  # each value is the result of a period, dated at its start
    tags: tuple[TagInfo, ...]


class Catalogue(msgspec.Struct, frozen=True, kw_only=True):
    """The metadata of all tags, with the groups in order of their numbers."""

    number: int
    gateway: str
    site: str
    version: str  # configuration version
    time_zone: str
    groups: tuple[GroupInfo, ...]


class Tags(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """Carries a tag catalogue. It is sent before the first `Changes` that refers to that catalogue."""

    catalogue: int
    body: bytes  # the `Catalogue` as JSON


METERS: Final = "meter"
"""Listed among `Settings.sections` while the site has a meter."""


class Settings(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """The console's settings from the configuration, sent on connection and whenever they change."""

    listen: str  # host:port
    has_tls: bool
    names: tuple[str, ...] = ()  # host names for the console's certificate
    notice: str = ""  # text shown on the login page
    proxy_addresses: tuple[str, ...] = ()
    proxy_user_header: str = ""
    openid_label: str = ""  # name of the OpenID provider on the login page; empty if there is none
    has_documents: bool = False
    restart_pending: tuple[str, ...] = ()  # changed sections that apply at the next start
    sections: tuple[str, ...] = ()  # the top-level keys of the configuration, and `METERS`


class ConsoleState(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """The status that a console reports to the gateway."""

    url: str
    certificate_ends_ms: int = 0  # certificate expiry time; 0 if there is no certificate
    listener: ListenerLoad | None = None
    fault: str = ""  # the error, if the console is not listening


class AlarmCounts(msgspec.Struct, frozen=True, array_like=True, tag=9):
    """Alarm counts, excluding alarms that operators have silenced. Sent whenever they change."""

    active: int
    unacknowledged: int
    urgent: int
    newest: int  # increases when a new alarm is raised
    is_known: bool = True  # false while the alarm service is configured but not running


class EtcdSettings(msgspec.Struct, frozen=True, array_like=True):
    """Connection settings for the site's etcd. TLS is used if `ca` is set."""

    addresses: tuple[str, ...]  # host:port
    ca: bytes = b""  # PEM, like the next two fields
    certificate: bytes = b""
    certificate_key: bytes = b""
    username: str = ""
    password: str = ""


class NatsSettings(msgspec.Struct, frozen=True, array_like=True):
    """Connection settings for the site's NATS. TLS is used if `ca` is set."""

    addresses: tuple[str, ...]  # host:port
    monitoring: tuple[str, ...]  # URLs
    ca: bytes = b""  # PEM, like the next two fields
    certificate: bytes = b""
    certificate_key: bytes = b""
    username: str = ""
    password: str = ""


class S3Settings(msgspec.Struct, frozen=True, array_like=True):
    """Connection settings for the site's S3 store."""

    url: str
    bucket: str
    region: str
    access_key: str
    secret: str
    ca: bytes = b""  # PEM; empty: use the system's certificate authorities
    virtual_hosted: bool = False


class SitesSettings(msgspec.Struct, frozen=True, array_like=True):
    """Settings for connections to other sites. The certificates are in PEM format."""

    own: str  # name of this site
    listen: str  # host:port
    section_json: str  # the `sites` section as JSON
    ca: bytes
    certificate: bytes
    certificate_key: bytes


class StorageSettings(msgspec.Struct, frozen=True, array_like=True, tag=10):
    """The storage platform's settings from the configuration.

    The platform is disabled if `listen` is empty.
    """

    listen: str = ""  # host:port
    has_tls: bool = False
    names: tuple[str, ...] = ()  # host names for the platform's certificate
    certificate: bytes = b""  # the site's custom certificate, PEM
    certificate_key: bytes = b""
    store: str = ""  # socket of the local cluster member
    cluster: str = ""
    member: int = 0
    copies: int = 1  # number of members that store each object
    copies_min: int = 1  # number of copies that suffice while members are unavailable
    versions: int = 10  # number of previous versions kept of each object
    host: str = ""  # this machine's host name, as the other members know it
    http: str = ""  # host:port; empty disables HTTP
    has_http_tls: bool = False
    etcd: EtcdSettings | None = None  # stores the keys instead of the cluster
    s3: S3Settings | None = None  # stores object chunks instead of the members' disks
    nats: NatsSettings | None = None  # stores the keys instead of the cluster
    sites: SitesSettings | None = None
    is_on_probation: bool = False  # these settings may be rolled back, so they must not delete data
    clock_grace_end_ns: int = NOT_STARTED
    members: tuple[int, ...] = ()  # the cluster's current members

    @property
    def engine(self) -> str:
        """The name of the external key-value engine, or an empty string for the built-in cluster."""
        return "etcd" if self.etcd is not None else "nats" if self.nats is not None else ""

    @property
    def engine_title(self) -> str:
        """The name of that engine in messages."""
        return self.engine.replace("nats", "NATS")


class Redundancy(msgspec.Struct, frozen=True, array_like=True):
    """The state of an external store's servers."""

    survives: int | None = None  # servers that may fail now; None if the store does not report it
    absent: tuple[str, ...] = ()  # the names or addresses of those that do not serve
    missing_replicas: int = 0  # listed servers that are not set up to hold the keys
    unlisted: tuple[str, ...] = ()  # the addresses of servers that may have replaced the absent ones


class ExternalStore(msgspec.Struct, frozen=True, array_like=True):
    """The result of the last probe of an external store."""

    name: str  # etcd, NATS or S3
    error: str = ""  # why it does not accept writes
    redundancy: Redundancy = Redundancy()
    writers: tuple[str, ...] = ()  # S3: the members whose probes are in the bucket; empty if this one failed


class CopyCount(msgspec.Struct, frozen=True, array_like=True):
    """The copies of object chunks on the members that respond."""

    copies: int = 0  # number that each chunk should have; 0 if an S3 store has the chunks
    placements: tuple[tuple[tuple[str, ...], int], ...] = ()  # members, and how many chunks exactly they have
    missing: int = 0  # copies that repair has yet to make
    repaired: int = 0  # copies made since the last time that none was missing
    is_late: bool = False  # the count waits for a member or a disk, so it may lack new objects


SPACE_SHORT_PERCENT: Final = 80


class ObjectSpace(msgspec.Struct, frozen=True, array_like=True):
    """The space for object chunks on this member's disk."""

    used_bytes: int
    free_bytes: int  # without the reserve for measured values

    @property
    def is_short(self) -> bool:
        """Whether the chunks use `SPACE_SHORT_PERCENT` of the space that they can have."""
        total = self.used_bytes + self.free_bytes
        return total > 0 and 100 * self.used_bytes >= SPACE_SHORT_PERCENT * total


class ObjectState(msgspec.Struct, frozen=True, array_like=True):
    """Statistics of the object chunks on this member's disk, with counters since the process started."""

    chunks: int = 0
    damaged: int = 0  # chunks found to be damaged
    mended: int = 0
    lost: int = 0  # chunks that objects refer to but no member has
    is_full: bool = False
    members_away: tuple[str, ...] = ()
    index_revision: int = -1  # store revision up to which labels are indexed; -1 while there is no index
    index_failure: str = ""  # why indexing has stopped
    index_warning: str = ""  # describes the entries that the index omits
    count: CopyCount | None = None  # None until the copies are counted
    lost_keys: tuple[str, ...] = ()  # the first objects with a lost chunk
    repair_error: str = ""
    owner_warning: str = ""  # why unused chunks are not deleted
    space: ObjectSpace | None = None  # None with an S3 store, and until it is measured
    freeing_obstacle: str = ""  # why deleted objects are not freed although space is short
    # With an S3 store: the members that still have chunks on their disks, and how many. None until counted.
    unmoved: tuple[tuple[str, int], ...] | None = None
    move_obstacle: str = ""  # why this member's chunks stay on its disk, apart from a probation
    is_move_paused: bool = False  # a probation keeps them there
    without_s3: tuple[str, ...] = ()  # with an S3 store: the members that still store chunks on their disks


LATENCY_BOUNDS_S: Final[tuple[float, ...]] = (0.0003, 0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1, 3, 10, 30)


class ApplicationState(msgspec.Struct, frozen=True, array_like=True):
    """An application's call counters since the process started, and its storage usage."""

    id: str
    calls: int = 0
    denied: int = 0
    stored_bytes: int = 0
    is_counted: bool = True  # False while the storage usage is unknown
    errors: dict[str, int] = {}  # by reason
    durations: tuple[int, ...] = ()  # calls in each bucket of `LATENCY_BOUNDS_S`, then the slower ones
    seconds: float = 0.0  # sum of these durations
    quota_used_bytes: int = 0
    quota_bytes: int = 0  # 0: no limit, as for the other quotas
    keys: int = 0
    quota_keys: int = 0
    quota_calls_per_s: int = 0


class SiteLag(msgspec.Struct, frozen=True, kw_only=True):
    """The data that has not yet been replicated to another site under one rule."""

    match: str
    keys: int
    bytes: int
    oldest_s: float
    is_paused: bool = False  # a policy holds these changes back


class SiteState(msgspec.Struct, frozen=True, kw_only=True):
    """The state of another site, as seen by the member that runs this site's agent."""

    name: str
    is_reached: bool
    line: str = ""
    round_trip_s: float = 0.0  # 0 if not measured yet; the same holds for the next field
    bytes_per_s: float = 0.0
    since_s: float = 0.0  # time since the site last became reachable or unreachable
    trouble: str = ""  # the error, if the site is unreachable
    lags: tuple[SiteLag, ...] = ()
    delivered_bytes: int = 0  # bytes of keys and content delivered since this member became the agent
    version: str = ""  # the release that its agent runs; empty while it is unreachable


class SitesState(msgspec.Struct, frozen=True, kw_only=True):
    """The state of multi-site replication.

    Only the member that runs the site agent knows the other sites' state.
    """

    own: str = ""  # name of this site; empty if no other sites are configured
    speaker: str = ""  # the member that runs this site's agent; empty if none does
    others: tuple[SiteState, ...] = ()
    troubles: tuple[str, ...] = ()  # human-readable error messages


class StorageState(msgspec.Struct, frozen=True, array_like=True, tag=11):
    """The status that the storage platform reports to the gateway, which replies with `StorageSettings`."""

    address: str = ""  # listening address; empty if the platform is not listening
    trouble: str = ""  # human-readable error message
    certificate_ends_ms: int = 0  # certificate expiry time; 0 if there is no certificate
    revision: int = 0  # revision of the platform's copy of the store
    keys: int = 0
    watches: int = 0
    objects: ObjectState = ObjectState()
    applications: tuple[ApplicationState, ...] = ()
    sites: SitesState = SitesState()
    listeners: dict[str, ListenerLoad] = {}  # by protocol
    crashes: tuple[str, ...] = ()  # a description of each task that crashes repeatedly
    tables: tuple[TableLoad, ...] = ()  # usage of the tables that clients of any protocol can fill
    stores: tuple[ExternalStore, ...] = ()  # those that have been probed


class AccessEvent(msgspec.Struct, frozen=True, array_like=True, tag=12):
    """An audit event: the storage platform granted or denied access to an application."""

    application: str  # if access was denied, the name that it claimed
    peer: str  # the application's address
    did: str  # the action: log-in, use-token or call
    whom: str = ""  # the method that it called
    why_not: str = ""  # reason for the denial; empty if access was granted
    skipped: int = 0  # number of events that were not logged since the previous record


class Welcome(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """The first message that the gateway sends on a connection."""

    version: int
    gateway: str


Message: TypeAlias = (
    WireRequest
    | Reply
    | CancelRequest
    | TagSubscription
    | Changes
    | Welcome
    | Tags
    | Settings
    | ConsoleState
    | AlarmCounts
    | StorageSettings
    | StorageState
    | AccessEvent
)
_encode: Final = msgspec.msgpack.Encoder().encode


def encode_frame(message: Message) -> bytes:
    """Encode a message as a length-prefixed frame."""
    data = _encode(message)
    return len(data).to_bytes(_LENGTH_BYTES, "big") + data


class FrameReader:
    """Incremental decoder that turns received bytes into messages. Raises `RemoteProtocolError`."""

    def __init__(self, *, frame_bytes_max: int = FRAME_BYTES_MAX) -> None:
        self._limit: Final = frame_bytes_max
        self._buffer = bytearray()
        self._decode: Final = msgspec.msgpack.Decoder(Message).decode

    @property
    def has_partial_frame(self) -> bool:
        """Whether the beginning of a frame has been received, but not its end."""
        return bool(self._buffer)

    def receive(self, data: bytes) -> Iterator[Message]:
        """Add `data` to the buffer and yield each message that is now complete."""
        buffer = self._buffer
        buffer += data
        start = 0
        try:
            while len(buffer) - start >= _LENGTH_BYTES:
                size = int.from_bytes(buffer[start : start + _LENGTH_BYTES], "big")
                if size > self._limit:
                    raise RemoteProtocolError(
                        f"found a frame of {size} bytes, expected at most {self._limit}"
                    )
                end = start + _LENGTH_BYTES + size
                if len(buffer) < end:
                    return
                with memoryview(buffer) as view:
                    payload = bytes(view[start + _LENGTH_BYTES : end])
                start = end
                try:
                    yield self._decode(payload)
                except DECODE_ERRORS as error:
                    raise RemoteProtocolError(f"cannot decode message: {error}") from error
        finally:
            del buffer[:start]
