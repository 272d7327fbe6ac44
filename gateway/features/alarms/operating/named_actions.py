"""The operator actions of the `Alarms` interface, each on one named alarm."""

from __future__ import annotations

from gateway.core.alarms import AlarmAction
from gateway.features.alarms.operating.actions import Request
from gateway.features.alarms.operating.operator_actions import OperatorActions


class NamedActions:
    """The base class of `AlarmService` that turns calls into requests for `OperatorActions`."""

    _requests: OperatorActions

    async def acknowledge(self, name: str, *, by: str, comment: str = "", sequence: int | None = None) -> str:
        """Acknowledge an alarm. Return the rejection reason, or "" on success."""
        return await self._execute_action(
            name, Request(action=AlarmAction.ACKNOWLEDGE, by=by, comment=comment, sequence=sequence)
        )

    async def confirm(self, name: str, *, by: str, comment: str = "", sequence: int | None = None) -> str:
        """Confirm that an alarm's cause is resolved. Return the rejection reason, or "" on success."""
        return await self._execute_action(
            name, Request(action=AlarmAction.CONFIRM, by=by, comment=comment, sequence=sequence)
        )

    async def comment(self, name: str, text: str, *, by: str) -> str:
        """Add a comment to an alarm. Return the rejection reason, or "" on success."""
        return await self._execute_action(name, Request(action=AlarmAction.COMMENT, by=by, comment=text))

    async def shelve(
        self, name: str, *, for_ns: int | None, by: str, comment: str = "", once: bool = False
    ) -> str:
        """Shelve an alarm, for the maximum time if `for_ns` is None. Return the rejection reason, or ""."""
        for_ns = self._requests.shelve_max_ns if for_ns is None else for_ns
        request = Request(action=AlarmAction.SHELVE, by=by, comment=comment, for_ns=for_ns, once=once)
        return await self._execute_action(name, request)

    async def unshelve(self, name: str, *, by: str, comment: str = "") -> str:
        """Unshelve an alarm. Return the rejection reason, or "" on success."""
        return await self._execute_action(name, Request(action=AlarmAction.UNSHELVE, by=by, comment=comment))

    async def take_out_of_service(self, name: str, *, by: str, comment: str = "") -> str:
        """Take an alarm out of service. Return the rejection reason, or "" on success."""
        return await self._execute_action(
            name, Request(action=AlarmAction.OUT_OF_SERVICE, by=by, comment=comment)
        )

    async def return_to_service(self, name: str, *, by: str, comment: str = "") -> str:
        """Return an alarm to service. The result is the rejection reason, or "" on success."""
        return await self._execute_action(
            name, Request(action=AlarmAction.IN_SERVICE, by=by, comment=comment)
        )

    async def _execute_action(self, name: str, request: Request) -> str:
        return (await self._requests.execute(request, [name]))[name]
