"""For the `opcua` target: requests in an activated session, and responses as the client reads them."""

from __future__ import annotations

import contextlib
import random
import tempfile
from functools import cache
from pathlib import Path
from typing import Any

from asyncua import ua

from drivers.opcua import structures
from drivers.opcua.client.connection.session import decode_response
from drivers.opcua.client.datatypes.values import to_tag_value
from drivers.opcua.describe import describe_message
from drivers.opcua.wire.binary import CODEC_ERRORS, read_data_value, write_data_value
from drivers.opcua.wire.values import BuiltInType, DataValue, ExtensionObject, NodeId, Variant
from gateway.core.alarms import AlarmState
from gateway.core.errors import LinkError, RemoteProtocolError
from gateway.core.point import ValueType
from tests.drivers.opcua.alarm_list import AlarmList
from tests.drivers.opcua.attached import AttachedServer
from tests.drivers.opcua.fuzz_messages import ALARM, SESSION_REQUESTS, random_structure, values_of
from tests.drivers.opcua.served import SITE, ServedSite
from tests.parsers.entry import join_chunks, raising_logged_errors, split_chunks

OWN_SUBSCRIPTION = 1  # in a request: replaced by the ID of the session's subscription


@cache
def _site() -> ServedSite:
    with tempfile.TemporaryDirectory() as folder:
        text = SITE.replace("driver: opcua", "driver: opcua, security: none, anonymous: operator")
        site = ServedSite(Path(folder), text=text)
    site.put("press-1/temp", 21.5)
    return site


def _make_server(folder: Path, *, launch: Any, clock: Any, **_: Any) -> Any:
    site = _site()
    site.commands.seen.clear()
    server = site.parts.make_server(command_service=site.commands, launch=launch, clock=clock)
    server.bind(site.image.snapshot)
    server.set_state_dir(folder)
    alarms = AlarmList(AlarmState(source="press-1/temp", condition="high"), now_ns=clock.wall_ns)
    alarms.change(ALARM, is_active=True)
    server.serve_alarms(alarms)
    return server


def services(data: bytes) -> None:
    """Send each chunk to a new server, with the token of a session that has a subscription."""
    with tempfile.TemporaryDirectory() as folder, raising_logged_errors():
        server = AttachedServer(Path(folder), make=_make_server)
        client = server.connect()
        assert not isinstance(client.log_in(), int)
        subscription_id = client.send_request(
            structures.CreateSubscriptionRequest(publishing_enabled=True)
        ).subscription_id
        for chunk in split_chunks(data):
            describe_message("received", chunk, "client", "")
            client.exchange(
                client.client.encode_raw_request(_in_session(chunk, client.client.token, subscription_id))
            )
        client.exchange(client.client.encode_request(structures.PublishRequest()))
        if server.tasks:
            server.finish()
        server.pass_time(0.5)
        client.receive_messages()
        client.leave()
        server.server._point_services.close()


def _in_session(body: bytes, token: NodeId, subscription_id: int) -> bytes:
    try:
        request: Any = structures.decode(body)
    except RemoteProtocolError:
        return body
    if hasattr(request, "request_header"):
        request.request_header.authentication_token = token
    if getattr(request, "subscription_id", None) == OWN_SUBSCRIPTION:
        request.subscription_id = subscription_id
    if ids := getattr(request, "subscription_ids", None):
        request.subscription_ids = [subscription_id if id_ == OWN_SUBSCRIPTION else id_ for id_ in ids]
    return structures.encode(request)


def service_seeds() -> list[bytes]:
    """Return every request of a session, and monitored items with each kind of filter."""
    dice = random.Random(1)
    names = [*SESSION_REQUESTS, *["CreateMonitoredItemsRequest", "HistoryReadRequest", "CallRequest"] * 4]
    requests: list[Any] = [random_structure(name, dice) for name in names]
    for extension in values_of("ExtensionObject", 0)[1:4]:
        is_event = isinstance(extension, structures.EventFilter)
        node, attribute = (NodeId(0, 2253), 12) if is_event else (NodeId(1, "press-1/temp"), 13)
        item = structures.MonitoredItemCreateRequest(
            item_to_monitor=structures.ReadValueId(node_id=node, attribute_id=attribute),
            monitoring_mode=2,
            requested_parameters=structures.MonitoringParameters(filter=extension, queue_size=2),
        )
        requests.append(structures.CreateMonitoredItemsRequest(items_to_create=[item]))
    for request in requests:
        if hasattr(request, "subscription_id"):
            request.subscription_id = OWN_SUBSCRIPTION
    bodies = [structures.encode(request) for request in requests]
    return [join_chunks(bodies[start : start + 3]) for start in range(0, len(bodies), 3)]


def _convert(value: DataValue) -> None:
    for kind in ValueType:
        to_tag_value(kind, value)


def data_value(data: bytes) -> None:
    """Convert a value for each type of tag."""
    try:
        value, _ = read_data_value(data, 0, 0)
    except CODEC_ERRORS:
        return
    _convert(value)


def data_value_seeds() -> list[bytes]:
    """Return a scalar and an array of each built-in type, and some standard structures."""
    names = {name.upper(): name for name in ua.VariantType.__members__}
    variants = [
        Variant(BuiltInType.EXTENSION_OBJECT, extension) for extension in values_of("ExtensionObject", 0)
    ]
    for kind in list(BuiltInType)[1:]:
        name = names[kind.name.replace("_", "")]
        value = values_of("String" if name == "XmlElement" else name, 3)[-1]
        variants += [Variant(kind, value), Variant(kind, [value, value])]
    seeds = []
    for variant in variants:
        out = bytearray()
        write_data_value(DataValue(variant, 0, 5), out.extend)
        seeds.append(bytes(out))
    return seeds


def response(data: bytes) -> None:
    """Read a response to Read, Publish or HistoryRead, and convert each value in it."""
    for request in (ua.ReadRequest, ua.PublishRequest, ua.HistoryReadRequest):
        with contextlib.suppress(LinkError, RemoteProtocolError, ua.UaStatusCodeError):
            _convert_within(decode_response(object.__new__(request), data))


def _convert_within(part: Any) -> None:
    if isinstance(part, ExtensionObject):
        part = structures.decode_extension(part)
    if isinstance(part, DataValue):
        _convert(part)
    elif isinstance(part, list):
        for item in part:
            _convert_within(item)
    elif isinstance(part, structures.Structure):
        for name in ("results", "notification_message", "notification_data", "monitored_items", "value"):
            _convert_within(getattr(part, name, None))
        for name in ("history_data", "data_values"):
            _convert_within(getattr(part, name, None))


def response_seeds() -> list[bytes]:
    """Return responses that carry a value."""
    value = DataValue(Variant(BuiltInType.DOUBLE, 1.5), 0, 5)
    changes = structures.DataChangeNotification(
        monitored_items=[structures.MonitoredItemNotification(client_handle=1, value=value)]
    )
    history = structures.HistoryReadResult(history_data=structures.HistoryData(data_values=[value]))
    message = structures.NotificationMessage(notification_data=[changes])
    return [
        structures.encode(structures.ReadResponse(results=[value])),
        structures.encode(structures.PublishResponse(notification_message=message)),
        structures.encode(structures.HistoryReadResponse(results=[history])),
    ]
