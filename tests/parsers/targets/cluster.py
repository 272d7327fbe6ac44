"""The protocols between cluster members, their clients, sites, and the gateway's own processes."""

from __future__ import annotations

import contextlib
import zlib
from collections.abc import Callable
from functools import partial
from typing import Any

import msgspec

from gateway.api.management import wire as management
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.storage.sites.changes.messages import Changed, decode_units, encode_units
from gateway.cluster.storage.sites.wire import frames as site_frames
from gateway.cluster.storage.sites.wire import line_session
from gateway.cluster.subscriptions import Subscriptions
from gateway.cluster.wire import caching, commands, frames, history
from gateway.cluster.wire.client import ClientSession
from gateway.cluster.wire.sessions import Receiver, Sender
from gateway.config.editing.document import EditError
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError, InvariantError, RemoteProtocolError
from gateway.features.redundancy import partner
from gateway.features.redundancy.backlog import report
from gateway.features.redundancy.configuration.local_keys import with_local_keys
from tests.parsers.consensus_group import ALGORITHMS, consensus, consensus_seeds
from tests.parsers.entry import Entry, drive, join_chunks, split_chunks
from tests.parsers.site_exchange import exchange, exchange_seeds

COVERS = ("gateway/cluster/wire", "gateway/cluster/storage/sites/wire", "gateway/api/management/wire.py")
HELLO = frames.Hello(version=frames.VERSION, cluster="plant", sender=1, to=2)
PUT = commands.Put(key=b"k", value=b"v")
CHANGE = commands.Transaction(checks=(commands.Check(key=b"k", revision=1),), then=(PUT,))


def partner_configuration(data: bytes) -> None:
    own = b"gateway: {name: b}\nhttp: {listen: 'b:1'}\nlinks: {bus: {port: b}}\n"
    with_local_keys({"gateway.yaml": data}, {"gateway.yaml": own})


def delivery_report(data: bytes) -> object:
    return report.decode_report(zlib.compress(data), report.pack(["a"]))


def _stream(*sent: Any) -> bytes:
    return join_chunks(map(frames.encode_frame, sent))


def member(data: bytes) -> None:
    drive(Receiver(lambda _: "", 0), split_chunks(data))


def connecting(make: Callable[[], Any], data: bytes) -> None:
    session = make()
    session.connect()
    drive(session, split_chunks(data))


def request(data: bytes) -> None:
    commands.operation_error(commands.decode_request(data).operation)


def cache_sync(data: bytes) -> None:
    store = Store()
    store.apply(1, commands.Request(id=1, operation=PUT))
    Subscriptions().sync(msgspec.msgpack.decode(data, type=caching.Sync), store, 0, waited_ns=0)


def history_marks(data: bytes) -> None:
    history.marks_of(frames.Reply(1, None, found=(frames.KeyValue(b"", data, 0),)))


def _site() -> line_session.LineSession:
    session = line_session.LineSession()
    session.send_hello(site_frames.Hello(version=line_session.VERSION, site="a", to="b", line="main"))
    session.send_request("greet", b"body", 1)
    return session


def site(data: bytes) -> None:
    session = _site()
    for chunk in split_chunks(data):
        session.receive(chunk, 0)
        session.to_send(0)
    session.lost(0)


def site_changes(data: bytes) -> None:
    for is_compressed in (True, False):
        with contextlib.suppress(GatewayError):
            decode_units(
                Changed(
                    origin="a",
                    run="r",
                    to="b",
                    stream=0,
                    after=0,
                    upto=1,
                    units=data,
                    is_compressed=is_compressed,
                )
            )


def own_process(data: bytes) -> None:
    reader = management.FrameReader()
    for chunk in split_chunks(data):
        list(reader.receive(chunk))


def _handling(run: Callable[..., object], seeds: list[bytes], *errors: type[Exception]) -> list[Entry]:
    """Return an entry that replaces a message, and one that edits its fields."""
    edits = [seed[:1] + b"\1\1" for seed in seeds]
    return [Entry(run, seeds, errors), Entry(partial(run, is_edit=True), edits, errors)]


def _group(name: str) -> list[Entry]:
    """Return the entries for one algorithm.

    Only PBFT tolerates a Byzantine member; the others stop rather than store a contradiction.
    """
    errors = () if name == "pbft" else (InvariantError,)
    return _handling(partial(consensus, name), consensus_seeds(name), *errors)


MEMBER_STREAMS = [
    _stream(HELLO, frames.Messages(messages=((0, b"m"),), condition=frames.Condition(applied=1))),
    _stream(msgspec.structs.replace(HELLO, size=4, term=1), frames.Part(data=b"ab"), frames.Part(data=b"cd")),
    _stream(
        frames.ClientHello(version=frames.VERSION, cluster="plant"),
        frames.Asks(asks=(frames.ClientRequest(id=1, what=CHANGE),)),
    ),
]
REPLIES = frames.Replies(replies=(frames.Reply(id=1, outcome=commands.Outcome(revision=1)),))
SYNC = caching.Sync(b"id", b"", 100, (b"k",), (caching.Fingerprint(b"a", b"", 1),), (b"b",), (b"", b"z"))
ENTRIES = [
    Entry(member, MEMBER_STREAMS, (RemoteProtocolError,)),
    Entry(partial(connecting, lambda: Sender(HELLO)), [_stream(frames.Welcome())], (RemoteProtocolError,)),
    Entry(
        partial(connecting, lambda: ClientSession("plant")),
        [_stream(frames.Welcome(), REPLIES)],
        (RemoteProtocolError,),
    ),
    Entry(history_marks, [msgspec.msgpack.encode([history.HistoryMark(2, 1, 7)])], (RemoteProtocolError,)),
    Entry(request, [commands.encode_request(commands.Request(id=1, operation=CHANGE))], DECODE_ERRORS),
    Entry(
        partner_configuration,
        [b"gateway: {name: a}\nredundancy: {local: [links.*.port]}\nlinks:\n  bus: {port: a}\n"],
        (EditError,),
    ),
    Entry(
        partner.decode_message,
        [msgspec.msgpack.encode(partner.Message(partner.Kind.REQUEST, 1, "role/switch", b"body"))],
        (RemoteProtocolError,),
    ),
    Entry(
        delivery_report,
        [zlib.decompress(report.encode_report(report.Report(), ["a"]))],
        (RemoteProtocolError,),
    ),
    Entry(site, [join_chunks(_site().to_send(0))], (RemoteProtocolError,)),
    Entry(site_changes, [encode_units([], is_compressed=is_compressed) for is_compressed in (False, True)]),
    Entry(
        own_process,
        [management.encode_frame(management.WireRequest(number=1, method="GET", path="/"))],
        (RemoteProtocolError,),
    ),
    *(entry for name in ALGORITHMS for entry in _group(name)),
    *_handling(exchange, exchange_seeds()),
    Entry(cache_sync, [msgspec.msgpack.encode(SYNC)], DECODE_ERRORS),
]
