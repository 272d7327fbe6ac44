"""Call (Part 4, 5.12.2): everything is checked before anything runs."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import Final

from drivers.opcua import structures
from drivers.opcua.browsing import check_count
from drivers.opcua.methods.method import Method, Result
from drivers.opcua.methods.method_nodes import MethodNodes
from drivers.opcua.nodes.address_space import AddressSpace
from drivers.opcua.nodes.point_nodes import own
from drivers.opcua.services import Service, ServiceError, ServiceSet, Session
from drivers.opcua.structures import Structure
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import NodeId
from gateway.core.bounded import Bound, Level
from gateway.core.tasks import Launch

# Limit (OPC UA): Methods in one Call request to the server.
# Beyond: `BadTooManyOperations`.
METHODS_MAX: Final = 100
"""Calls in one request."""

UNDER_WAY_MAX: Final = 100
"""Requests of all clients."""

CALLS: Final = Bound(
    noun="opcua_server_calls",
    unit="calls",
    what="requests of clients whose methods are running",
    beyond="further ones are refused",
    lost="refused",
    labels=("server",),
)
_log = logging.getLogger("gateway.opcua")


class CallService(ServiceSet):
    """The service of one server. What runs goes on when its client's session ends."""

    def __init__(
        self,
        space: AddressSpace,
        methods: MethodNodes,
        of_standard: Callable[[NodeId, int], Method | None],
        *,
        server: str,
        launch: Launch,
    ) -> None:
        """`of_standard(object, number)`: a method of the standard. `server`: the link, for the log."""
        self._space: Final = space
        self._methods: Final = methods
        self._of_standard: Final = of_standard
        self._server: Final = server
        self._launch: Final = launch
        self._under_way = 0
        self._refused = 0

    @property
    def services(self) -> Mapping[type[Structure], Service]:
        """As `ServiceSet.services`."""
        return {structures.CallRequest: self.call}

    def level(self) -> Level:
        """How many calls are under way."""
        return CALLS.at(self._under_way, UNDER_WAY_MAX, self._refused)

    def call(self, session: Session, request: structures.CallRequest, _now_ns: int) -> None:
        """The answer comes when all have ended. They run one after the other, as the client listed them."""
        check_count(len(request.methods_to_call), METHODS_MAX)
        if self._under_way >= UNDER_WAY_MAX:
            self._refused += 1
            raise ServiceError(StatusCode.BadTooManyOperations, f"{self._under_way} calls are in progress")
        found = [self._check(session, one) for one in request.methods_to_call]
        self._under_way += 1
        self._launch("opcua call", self._run(session, request, found))

    def _check(self, session: Session, asked: structures.CallMethodRequest) -> Method | Result:
        if self._space.find(asked.object_id) is None:
            return Result(StatusCode.BadNodeIdUnknown)
        namespace, identifier = asked.method_id
        if namespace or not isinstance(identifier, int):
            method = self._methods.method(asked.method_id)
            if method is not None and asked.object_id != own(method.owner):
                method = None
        else:
            method = self._of_standard(asked.object_id, identifier)
        if method is None:
            return Result(StatusCode.BadMethodInvalid)
        if session.role < method.role:
            return Result(StatusCode.BadUserAccessDenied)
        return method.objection(asked.input_arguments) or method

    async def _run(
        self, session: Session, request: structures.CallRequest, found: list[Method | Result]
    ) -> None:
        results = [Result(StatusCode.BadInternalError)] * len(found)
        try:
            for place, (asked, one) in enumerate(zip(request.methods_to_call, found, strict=True)):
                results[place] = one if isinstance(one, Result) else await self._call(session, asked, one)
        finally:
            self._under_way -= 1
            session.answer(request, structures.CallResponse(results=[_result(one) for one in results]))

    async def _call(self, session: Session, asked: structures.CallMethodRequest, method: Method) -> Result:
        facts = {"link": self._server, "method": method.name, "client": session.client}
        try:
            result = await method.call(session, method.values(asked.input_arguments))
        except Exception:  # noqa: BLE001 - of one method: the client is told, others run
            _log.exception("a method failed", extra=facts)
            return Result(StatusCode.BadInternalError)
        if not method.is_sound(result):
            _log.error("a method returned something else than it promises", extra=facts)
            return Result(StatusCode.BadInternalError)
        return result


def _result(one: Result) -> structures.CallMethodResult:
    return structures.CallMethodResult(
        status_code=one.status, input_argument_results=one.arguments, output_arguments=one.outputs
    )
