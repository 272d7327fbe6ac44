"""What a gateway and its console say to each other over a local socket: frames, without I/O.

A frame is its length, four bytes, and a message in MessagePack. The console asks, the gateway answers each
request under its number, in any order; what changes of the tags comes by itself while the console wants it.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, TypeAlias

import msgspec

from gateway.core.components import ListenerLoad
from gateway.core.decoding import DECODE_ERRORS
from gateway.core.errors import RemoteProtocolError
from gateway.core.fullness import TableLoad

VERSION: Final = 1
FRAME_BYTES_MAX: Final = 64 << 20  # the list of 100,000 tags has some 20 MB
_LENGTH_BYTES: Final = 4
NEXT: Final = "Gateway-Next"  # header of a reply that is the first part of a file: where the rest begins

Column: TypeAlias = "int | list[int | None] | None"
PlainValue: TypeAlias = "bool | int | float | str | None"  # bytes in hexadecimal digits, structures as JSON


class Ask(msgspec.Struct, frozen=True, array_like=True, tag=0):
    """A request of somebody who is logged in, or who wants to be. `path` begins behind `/api/v1`."""

    number: int
    method: str
    path: str
    query: str = ""
    credential: str = ""  # of the session or the token; empty: nobody yet. From the gateway: who wants it
    peer: str = ""  # address of the browser or program
    body: bytes = b""
    content_type: str = ""
    proxy_user: str = ""  # whom a proxy names that the configuration trusts; then there is no credential
    if_match: str = ""  # the header
    connected_ns: int = 0  # since when its connection is open, by the running time; 0: not known
    application: str = ""  # of the storage platform, which has judged that it may; then no credential


class Reply(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """The answer to the request of that number."""

    number: int
    code: int
    body: bytes
    content_type: str = "application/json"
    headers: tuple[tuple[str, str], ...] = ()


class GiveUp(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Nobody waits for that answer any more."""

    number: int


class Follow(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """Whether the console wants to hear of tags: all there are, then their values, then what changes."""

    is_wanted: bool


class ChangedGroup(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """What changed of the tags that are read together."""

    number: int  # of the group, in the catalogue
    read_ms: int  # when something of it was read last, by the gateway's clock; 0: never
    columns: list[int] | None  # which of its tags changed; None: all, in order
    values: list[PlainValue]
    quality: int | list[int]
    times_ms: Column = None  # of the values, where they have another than `read_ms`


class Changes(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """Once a second: what changed. A group that was only read again comes without values."""

    catalogue: int  # number of the list of tags that this refers to
    now_ms: int
    is_synchronised: bool  # the gateway's clock
    groups: list[ChangedGroup]


class TagInfo(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One tag, whatever its value."""

    name: str  # behind the device's
    type: str = "float"
    unit: str = ""
    description: str = ""
    decimals: int | None = None  # as fine as its deadband; null: as many as the value has
    labels: dict[str, str] = {}  # texts of values
    flags: dict[str, str] = {}  # texts of bits
    writable: bool = False
    role: str = "operator"  # that people need to write it
    low: float | None = None  # of what may be written
    high: float | None = None


class GroupInfo(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Tags that are read together."""

    device: str
    link: str = ""  # empty for what the gateway calculates
    scan: str = ""
    every_s: float | None = None  # null where values come by themselves
    tags: tuple[TagInfo, ...]


class Catalogue(msgspec.Struct, frozen=True, kw_only=True):
    """Groups in the order of their numbers."""

    number: int
    gateway: str
    site: str
    version: str  # of the configuration
    time_zone: str
    groups: tuple[GroupInfo, ...]


class Tags(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """All tags there are: before the first `Changes` of that catalogue."""

    catalogue: int
    body: bytes  # JSON of `Catalogue`


class Settings(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """What the configuration says of the console: at the beginning, and when it is another."""

    listen: str  # host:port
    has_tls: bool
    names: tuple[str, ...] = ()  # for its certificate
    notice: str = ""  # before people log in
    proxy_addresses: tuple[str, ...] = ()
    proxy_user_header: str = ""
    openid_label: str = ""  # with whom people log in; empty: with nobody else
    has_documents: bool = False
    restart_pending: tuple[str, ...] = ()  # changed sections that apply at the next start
    sections: tuple[str, ...] = ()  # the top-level keys of the configuration


class ConsoleState(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """What the gateway is to know of a console."""

    url: str
    certificate_ends_ms: int = 0  # 0: it has none
    listener: ListenerLoad | None = None
    fault: str = ""  # why it does not listen


class AlarmTally(msgspec.Struct, frozen=True, array_like=True, tag=9):
    """How many alarms there are, without those that people silenced: when that changes."""

    active: int
    unacknowledged: int
    urgent: int
    newest: int  # a higher one: another has come


class EtcdSettings(msgspec.Struct, frozen=True, array_like=True):
    """The site's etcd. With `ca`: over TLS."""

    addresses: tuple[str, ...]  # host:port
    ca: bytes = b""  # PEM, as the next two
    certificate: bytes = b""
    certificate_key: bytes = b""
    username: str = ""
    password: str = ""


class NatsSettings(msgspec.Struct, frozen=True, array_like=True):
    """The site's NATS. With `ca`: over TLS."""

    addresses: tuple[str, ...]  # host:port
    monitoring: tuple[str, ...]  # URLs
    ca: bytes = b""  # PEM, as the next two
    certificate: bytes = b""
    certificate_key: bytes = b""
    username: str = ""
    password: str = ""


class S3Settings(msgspec.Struct, frozen=True, array_like=True):
    """An S3 store of the site."""

    url: str
    bucket: str
    region: str
    access_key: str
    secret: str
    ca: bytes = b""  # PEM; empty: authorities of this machine


class SitesSettings(msgspec.Struct, frozen=True, array_like=True):
    """Other sites. The certificates are PEM."""

    own: str  # name of this site
    listen: str  # host:port
    said: str  # the section `sites` as JSON
    ca: bytes
    certificate: bytes
    certificate_key: bytes


class StorageSettings(msgspec.Struct, frozen=True, array_like=True, tag=10):
    """What the configuration says of the storage platform. Without `listen`: there is to be none."""

    listen: str = ""  # host:port
    has_tls: bool = False
    names: tuple[str, ...] = ()  # for its certificate
    certificate: bytes = b""  # the site's own, PEM
    certificate_key: bytes = b""
    store: str = ""  # socket of the cluster's member
    cluster: str = ""
    member: int = 0
    copies: int = 1  # members that have each object
    copies_min: int = 1  # that are enough while others are away
    versions: int = 10  # of before, of each object
    host: str = ""  # of this machine, as the other members know it
    http: str = ""  # host:port; empty: no HTTP
    has_http_tls: bool = False
    etcd: EtcdSettings | None = None  # keeps the keys, instead of the cluster
    s3: S3Settings | None = None  # keeps the chunks of objects, instead of the members' disks
    nats: NatsSettings | None = None  # keeps the keys, instead of the cluster
    sites: SitesSettings | None = None

    @property
    def engine(self) -> str:
        """What keeps the keys; empty: the cluster."""
        return "etcd" if self.etcd is not None else "nats" if self.nats is not None else ""


class ObjectState(msgspec.Struct, frozen=True, array_like=True):
    """Chunks of objects on this member's disk, and what became of them since the process started."""

    chunks: int = 0
    damaged: int = 0  # found so
    mended: int = 0
    lost: int = 0  # that objects have, and no member
    is_full: bool = False
    members_away: tuple[str, ...] = ()
    index_revision: int = -1  # of the store, up to which labels are indexed; -1 while there is no index
    index_failure: str = ""  # why the index has stopped
    index_warning: str = ""  # which entries the index leaves out


class ApplicationState(msgspec.Struct, frozen=True, array_like=True):
    """What an application did since the process started, and keeps in the store."""

    id: str
    calls: int = 0
    denied: int = 0
    stored_bytes: int = 0
    is_counted: bool = True  # False while `stored_bytes` is unknown


class SiteLag(msgspec.Struct, frozen=True, kw_only=True):
    """What another site lacks of one rule."""

    match: str
    keys: int
    bytes: int
    oldest_s: float
    is_paused: bool = False  # a policy holds these changes back


class SiteState(msgspec.Struct, frozen=True, kw_only=True):
    """Another site, as the member sees it that speaks for this one."""

    name: str
    is_reached: bool
    line: str = ""
    round_trip_s: float = 0.0  # 0: not measured yet, as the next one
    bytes_per_s: float = 0.0
    since_s: float = 0.0  # for so long it is as it is
    trouble: str = ""  # why it is not reached
    lags: tuple[SiteLag, ...] = ()
    delivered_bytes: int = 0  # of keys and content, since this member became the agent


class SitesState(msgspec.Struct, frozen=True, kw_only=True):
    """This site among others. Only the member that speaks for it knows how they are."""

    own: str = ""  # empty: the configuration names no others
    speaker: str = ""  # the member that speaks for this site; empty: none does
    others: tuple[SiteState, ...] = ()
    troubles: tuple[str, ...] = ()  # for people


class StorageState(msgspec.Struct, frozen=True, array_like=True, tag=11):
    """What the gateway is to know of the storage platform; it answers with `StorageSettings`."""

    address: str = ""  # empty: it does not listen
    trouble: str = ""  # for people
    certificate_ends_ms: int = 0  # 0: it has none
    revision: int = 0  # of its copy of the store
    keys: int = 0
    watches: int = 0
    objects: ObjectState = ObjectState()
    applications: tuple[ApplicationState, ...] = ()
    sites: SitesState = SitesState()
    listeners: dict[str, ListenerLoad] = {}  # by protocol
    crashes: tuple[str, ...] = ()  # a description of each task that crashes repeatedly
    tables: tuple[TableLoad, ...] = ()  # that clients of any protocol can fill


class AccessNote(msgspec.Struct, frozen=True, array_like=True, tag=12):
    """An application came in to the storage platform, or was refused there: for the audit."""

    application: str  # as it calls itself, where it was refused
    peer: str  # its address
    did: str  # log-in, use-token, call
    whom: str = ""  # the method that it called
    why_not: str = ""  # empty where it came in
    skipped: int = 0  # as many had no line since the last one


class Welcome(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """The first message of the gateway."""

    version: int
    gateway: str


Message: TypeAlias = (
    Ask
    | Reply
    | GiveUp
    | Follow
    | Changes
    | Welcome
    | Tags
    | Settings
    | ConsoleState
    | AlarmTally
    | StorageSettings
    | StorageState
    | AccessNote
)
_encode: Final = msgspec.msgpack.Encoder().encode


def frame_of(message: Message) -> bytes:
    """As it goes over the socket."""
    data = _encode(message)
    return len(data).to_bytes(_LENGTH_BYTES, "big") + data


class FrameReader:
    """Bytes in, messages out. Raises `RemoteProtocolError`."""

    def __init__(self, *, frame_bytes_max: int = FRAME_BYTES_MAX) -> None:
        self._limit: Final = frame_bytes_max
        self._buffer = bytearray()
        self._decode: Final = msgspec.msgpack.Decoder(Message).decode

    def receive(self, data: bytes) -> Iterator[Message]:
        """What became whole with these bytes."""
        buffer = self._buffer
        buffer += data
        begin = 0
        try:
            while len(buffer) - begin >= _LENGTH_BYTES:
                size = int.from_bytes(buffer[begin : begin + _LENGTH_BYTES], "big")
                if size > self._limit:
                    raise RemoteProtocolError(
                        f"found a frame of {size} bytes, expected {self._limit} at most"
                    )
                end = begin + _LENGTH_BYTES + size
                if len(buffer) < end:
                    return
                with memoryview(buffer) as view:
                    whole = bytes(view[begin + _LENGTH_BYTES : end])
                begin = end
                try:
                    yield self._decode(whole)
                except DECODE_ERRORS as error:
                    raise RemoteProtocolError(f"found a message that is none: {error}") from error
        finally:
            del buffer[:begin]
