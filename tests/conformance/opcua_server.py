"""An OPC UA server for the conformance suite: one namespace of variables, without security."""

import asyncio
import itertools
import math
import os
from collections import deque
from functools import partial
from types import SimpleNamespace

from driver_conformance import (
    FLOW,
    LEVEL,
    NEIGHBOUR,
    SETPOINT,
    Adapter,
    Cable,
    Extreme,
    OutputTag,
    WriteFault,
    listen,
)
from drivers.opcua import structures as ua
from drivers.opcua.channel import Request, ServerChannel
from drivers.opcua.security.security_policies import NONE_URI
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, DataValue, NodeId, Variant
from gateway.core.command import Outcome
from tests.conformance.memory_state import PARAMETERS, SharedWrites, pulsed

VALUE_ATTRIBUTE, DATA_TYPE_ATTRIBUTE, NAMESPACE_ARRAY, CURRENT_TIME = 13, 14, 2255, 2258
YEAR_1601_NS = -11_644_473_599 * 10**9
YEAR_9999_NS = 253_402_300_799 * 10**9
EXTREMES = {  # tag: keys, ordinary value, extreme value, exact value
    "nan": ({}, 0.0, Variant(BuiltInType.DOUBLE, math.nan), None),
    "above_double": ({}, 0, Variant(BuiltInType.INT64, 2**53 + 1), 2**53 + 1),
    "largest": ({}, 0, Variant(BuiltInType.UINT64, 2**64 - 1), 2**64 - 1),
    "last_date": (
        {"type": "string"},
        10**18,
        Variant(BuiltInType.DATE_TIME, YEAR_9999_NS),
        "9999-12-31T23:59:59Z",
    ),
    "first_date": (
        {"type": "string"},
        10**18,
        Variant(BuiltInType.DATE_TIME, YEAR_1601_NS),
        "1601-01-01T00:00:01Z",
    ),
    "latin1": ({"type": "string"}, "", Variant(BuiltInType.STRING, "Gr??e"), None),
    "matrix": (
        {"type": "structure"},
        [0],
        Variant(BuiltInType.INT32, [1, 2, 3, 4, 5, 6], (2, 3)),
        [[1, 2, 3], [4, 5, 6]],
    ),
}


class Subscription:
    """A subscription, which belongs to the connection that created it and ends with that connection."""

    def __init__(self, number, keep_alive_s):
        self.number, self.keep_alive_s = number, keep_alive_s
        self.handles = {}  # by tag
        self.deadbands = {}  # by tag: the deadband and the last queued value
        self.queue = []
        self.sequence = 1
        self.changed = asyncio.Event()

    def passes_filter(self, tag, value):
        if tag in self.deadbands and value.value is not None:
            band, last = self.deadbands[tag]
            if abs(value.value.value - last) <= band:
                return False
            self.deadbands[tag] = band, value.value.value
        return True


class OpcUaServer(SharedWrites, Adapter):
    stale_after_s = 10
    timeout_fails_device = True
    queued_for_s = 0.9

    async def start(self, stack):
        self.subscriptions = []
        self.numbers = itertools.count(1)
        self.requests = self.clock_offset_s = 0
        self.queue_size_max = 1000
        self.is_flow_missing = False
        self.variables = {}
        self.start_shared_writes()
        self.store("horn", Variant(BuiltInType.BOOLEAN, False))
        self.store("zones", Variant(BuiltInType.DOUBLE, [1.0, 1.0]))
        for element in ("zones[0]", "zones[1]"):
            self.store(element, Variant(BuiltInType.DOUBLE, 0.0))
        for tag in PARAMETERS:
            self.store(tag, Variant(BuiltInType.INT16, 0))
        for tag in (SETPOINT, NEIGHBOUR):
            self.set_value(tag, 0)
        for tag, (_, ordinary, extreme, _) in EXTREMES.items():
            self.store(tag, Variant(extreme.type, ordinary))
        self.cable = await Cable.forward_to(await listen(stack, self.serve), stack)
        self.resume()

    def link(self):
        return {"driver": "opcua", "url": f"opc.tcp://127.0.0.1:{self.cable.port}", "security": "none"}

    def device(self):
        keys = {LEVEL: {}, FLOW: {"scan": "slow"}, SETPOINT: {"write": {}}, NEIGHBOUR: {"write": {}}}
        keys |= {tag: extreme[0] for tag, extreme in EXTREMES.items()}
        return {"tags": {tag: {"at": f"nsu=urn:device;s={tag}", **more} for tag, more in keys.items()}}

    def output_tags(self):
        return super().output_tags() | {
            "horn": pulsed({"at": "nsu=urn:device;s=horn", "type": "bool"}),
            **{name: OutputTag.number({"at": f"nsu=urn:device;s={name}"}) for name in PARAMETERS},
            "zone0": OutputTag.number({"at": "nsu=urn:device;s=zones[0]"}),
            "zone1": OutputTag.number({"at": "nsu=urn:device;s=zones[1]"}),
            "zones": OutputTag(
                keys={"at": "nsu=urn:device;s=zones", "type": "structure", "write": {}},
                values=([6, 7], [8, 9], [51, 1], [1, 0]),
                parts=lambda array: {"zone0": array[0], "zone1": array[1]},
            ),
        }

    def device_state(self):
        state = {}
        for node, value in self.writes:
            if node == "zones":
                state["zone0"], state["zone1"] = value
            else:
                state[{"zones[0]": "zone0", "zones[1]": "zone1"}.get(node, node)] = value
        return state

    def now_ns(self):
        return self.clock.wall_ns() + self.clock_offset_s * 10**9

    def set_value(self, tag, value):
        self.store(tag, Variant(BuiltInType.DOUBLE, float(value)))

    def store(self, tag, variant):
        self.variables[tag] = DataValue(variant, 0, self.now_ns())
        self.notify(tag, self.variables[tag])

    def notify(self, tag, value):
        for subscription in self.subscriptions:
            if tag in subscription.handles and subscription.passes_filter(tag, value):
                value = value._replace(server_time_ns=self.now_ns())
                subscription.queue.append(
                    ua.MonitoredItemNotification(client_handle=subscription.handles[tag], value=value)
                )
                subscription.changed.set()

    def silence(self):
        self.cable.stall()

    def losing_packets(self, after):
        return self.cable.losing_packets(after)

    def hold_responses(self):
        self.cable.hold_responses()

    def resume(self):
        self.is_flow_missing = self.is_flow_silent = self.is_publishing_stuck = False
        self.write_fault = None
        self.cable.repair()

    def outages(self):
        return self.silence, self.cable.cut, self.withhold_values

    def silence_part(self):
        """Stop the subscription of the scan class `slow`."""
        self.is_flow_silent = True

    def remove_point(self):
        """Delete the node `FLOW`. Its monitored item reports that exactly once (Part 4, 5.13.1.6)."""
        self.is_flow_missing = True
        self.notify(FLOW, DataValue(None, StatusCode.BadNodeIdUnknown))
        for subscription in self.subscriptions:
            subscription.handles.pop(FLOW, None)

    def request_count(self):
        return self.requests

    def withhold_values(self):
        self.is_publishing_stuck = True

    def extremes(self):
        return [
            Extreme(tag=tag, send=partial(self.store, tag, variant), exact=exact)
            for tag, (_, _, variant, exact) in EXTREMES.items()
        ]

    def write_faults(self):
        def fault(status, outcome):
            name = "no response" if status is None else status.name
            return WriteFault(
                name=name, outcome=outcome, arm=partial(setattr, self, "write_fault", (status, outcome))
            )

        return [
            fault(StatusCode.BadOutOfRange, Outcome.REJECTED),
            fault(StatusCode.BadTimeout, Outcome.UNKNOWN),
            fault(StatusCode.BadCommunicationError, Outcome.UNKNOWN),
            fault(StatusCode.BadInternalError, Outcome.UNKNOWN),
            fault(None, Outcome.UNKNOWN),
        ]

    def shift_clock(self, offset_s):
        self.clock_offset_s = offset_s

    def queue_values(self, tag, values):
        """Publish nothing until a publishing interval ends."""
        self.is_publishing_stuck = True
        asyncio.get_running_loop().call_later(self.queued_for_s, self.end_interval)
        for value in values:
            self.set_value(tag, value)
        return values

    def end_interval(self):
        self.is_publishing_stuck = False
        for subscription in self.subscriptions:
            subscription.changed.set()

    def send_old_event(self, tag, value, *, age_s):
        self.notify(
            tag, DataValue(Variant(BuiltInType.DOUBLE, float(value)), 0, self.now_ns() - age_s * 10**9)
        )

    def grant_less(self):
        self.queue_size_max = 1
        return "queue"

    async def serve(self, reader, writer):
        security = SimpleNamespace(check_mode=lambda *_: None)
        channel = ServerChannel(
            channel_id=1, security=security, random=os.urandom, wall_ns=self.now_ns, message_size_max=1 << 20
        )
        session = Session(self, channel, writer)
        try:
            while data := await reader.read(65536):
                for event in channel.receive(data, self.clock.monotonic_ns()):
                    if isinstance(event, Request):
                        session.handle(event.id, ua.decode(event.body))
                session.flush()
        finally:
            await session.close()


class Session:
    """The services of one connection. A method named after a request returns its response."""

    def __init__(self, server, channel, writer):
        self.server, self.channel, self.writer = server, channel, writer
        self.publish_requests = deque()
        self.publishers = {}

    def flush(self):
        chunks = self.channel.to_send(self.server.clock.monotonic_ns())
        if not self.writer.is_closing():
            self.writer.writelines(chunks)

    async def close(self):
        for subscription, task in self.publishers.items():
            self.server.subscriptions.remove(subscription)
            task.cancel()

    def handle(self, request_id, request):
        if isinstance(request, ua.PublishRequest):
            self.publish_requests.append((request_id, request))
            for subscription in self.publishers:
                if subscription.queue:
                    subscription.changed.set()
            return
        self.server.requests += 1
        service = getattr(self, type(request).__name__, None)
        service_fault = ua.ServiceFault(
            response_header=ua.ResponseHeader(service_result=StatusCode.BadServiceUnsupported)
        )
        if response := service(request) if service else service_fault:
            self.respond(request_id, request, response)

    def respond(self, request_id, request, response):
        response.response_header.request_handle = request.request_header.request_handle
        response.response_header.timestamp = self.server.now_ns()
        self.channel.send(request_id, ua.encode(response).replace(b"Gr??e", "Größe".encode("latin-1")))
        self.flush()

    async def publish(self, subscription):
        while True:
            timer = asyncio.get_running_loop().call_later(subscription.keep_alive_s, subscription.changed.set)
            await subscription.changed.wait()
            timer.cancel()
            subscription.changed.clear()
            is_silent = self.server.is_flow_silent and FLOW in subscription.handles
            if self.publish_requests and not self.server.is_publishing_stuck and not is_silent:
                message = ua.NotificationMessage(
                    sequence_number=subscription.sequence, publish_time=self.server.now_ns()
                )
                if subscription.queue:
                    message.notification_data = [
                        ua.DataChangeNotification(monitored_items=subscription.queue)
                    ]
                    subscription.queue, subscription.sequence = [], subscription.sequence + 1
                response = ua.PublishResponse(
                    subscription_id=subscription.number, notification_message=message
                )
                self.respond(*self.publish_requests.popleft(), response)

    def endpoints(self):
        anonymous = ua.UserTokenPolicy(policy_id="anonymous", token_type=ua.UserTokenType.ANONYMOUS)
        url = self.server.link()["url"]
        return [
            ua.EndpointDescription(
                endpoint_url=url,
                security_mode=1,
                security_policy_uri=NONE_URI,
                user_identity_tokens=[anonymous],
            )
        ]

    def read(self, node, attribute=VALUE_ATTRIBUTE):
        server, tag = self.server, node.identifier
        if node == NodeId(0, NAMESPACE_ARRAY):
            return DataValue(Variant(BuiltInType.STRING, ["http://opcfoundation.org/UA/", "urn:device"]))
        if node == NodeId(0, CURRENT_TIME):
            return DataValue(Variant(BuiltInType.DATE_TIME, server.now_ns()))
        if tag not in server.variables or (tag == FLOW and server.is_flow_missing):
            return DataValue(None, StatusCode.BadNodeIdUnknown)
        if attribute == DATA_TYPE_ATTRIBUTE:
            return DataValue(Variant(BuiltInType.NODE_ID, NodeId(0, int(server.variables[tag].value.type))))
        if attribute != VALUE_ATTRIBUTE:
            return DataValue(None, StatusCode.BadAttributeIdInvalid)
        return server.variables[tag]._replace(server_time_ns=server.now_ns())

    def GetEndpointsRequest(self, request):
        return ua.GetEndpointsResponse(endpoints=self.endpoints())

    def CreateSessionRequest(self, request):
        token = NodeId(1, next(self.server.numbers))
        return ua.CreateSessionResponse(
            session_id=token,
            authentication_token=token,
            revised_session_timeout=request.requested_session_timeout,
            server_nonce=os.urandom(32),
            server_endpoints=self.endpoints(),
        )

    def ActivateSessionRequest(self, request):
        return ua.ActivateSessionResponse(server_nonce=os.urandom(32))

    def CloseSessionRequest(self, request):
        return ua.CloseSessionResponse()

    def ReadRequest(self, request):
        return ua.ReadResponse(
            results=[self.read(node.node_id, node.attribute_id) for node in request.nodes_to_read]
        )

    def WriteRequest(self, request):
        server, results = self.server, []
        if not server.accepts_write(len(request.nodes_to_write)):
            header = ua.ResponseHeader(service_result=StatusCode.BadTooManyOperations)
            return ua.ServiceFault(response_header=header)
        for node in reversed(request.nodes_to_write):
            status, outcome = server.write_fault or (StatusCode.Good, Outcome.SENT)
            if node.node_id.identifier in server.protected:
                status, outcome = StatusCode.BadUserAccessDenied, Outcome.REJECTED
            if outcome is not Outcome.REJECTED:
                server.writes.append((node.node_id.identifier, node.value.value.value))
                server.record_state()
            results.insert(0, status)
        return None if None in results else ua.WriteResponse(results=results)

    def CreateSubscriptionRequest(self, request):
        keep_alive_s = request.requested_publishing_interval * request.requested_max_keep_alive_count / 1000
        subscription = Subscription(next(self.server.numbers), keep_alive_s)
        self.server.subscriptions.append(subscription)
        self.publishers[subscription] = asyncio.create_task(self.publish(subscription))
        return ua.CreateSubscriptionResponse(
            subscription_id=subscription.number,
            revised_publishing_interval=request.requested_publishing_interval,
            revised_lifetime_count=request.requested_lifetime_count,
            revised_max_keep_alive_count=request.requested_max_keep_alive_count,
        )

    def DeleteMonitoredItemsRequest(self, request):
        return ua.DeleteMonitoredItemsResponse(results=[StatusCode.Good] * len(request.monitored_item_ids))

    def CreateMonitoredItemsRequest(self, request):
        (subscription,) = [s for s in self.publishers if s.number == request.subscription_id]
        results = []
        for item in request.items_to_create:
            node, parameters = item.item_to_monitor.node_id, item.requested_parameters
            value = self.read(node)
            if not value.status:
                subscription.handles[node.identifier] = parameters.client_handle
                subscription.deadbands.pop(node.identifier, None)
                if isinstance(parameters.filter, ua.DataChangeFilter):
                    band = parameters.filter.deadband_value
                    subscription.deadbands[node.identifier] = band, value.value.value
                subscription.queue.append(
                    ua.MonitoredItemNotification(client_handle=parameters.client_handle, value=value)
                )
                subscription.changed.set()
            results.append(
                ua.MonitoredItemCreateResult(
                    status_code=value.status,
                    monitored_item_id=next(self.server.numbers),
                    revised_sampling_interval=parameters.sampling_interval,
                    revised_queue_size=min(parameters.queue_size, self.server.queue_size_max),
                )
            )
        return ua.CreateMonitoredItemsResponse(results=results)
