"""The server's end of pairing.

Only a person makes the server remember a code. A gateway that waits for that person takes no place here, so
strangers cannot use up the places.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final

import msgspec

from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.fleet.errors import FleetError
from gateway.fleet.identity import Member
from gateway.fleet.pairing.code import VALID_S, PairingCode
from gateway.fleet.pairing.exchange import (
    Admission,
    Challenge,
    Confirmation,
    Hello,
    NotProved,
    ServerSide,
    Welcome,
)
from gateway.fleet.server.server_view import WaitingGateway

_log = logging.getLogger("gateway.fleet")

TYPED_S: Final = 20.0  # for the gateway to answer; it asks every 2 s. Less than a local question may take
SHOWN_S: Final = 10.0  # a gateway that asks no more is listed for so long
SHOWN_MAX: Final = 200
SHOWN_OF_ONE_ADDRESS_MAX: Final = 20
_WRONG: Final = (
    "the gateway and this server have different codes, or somebody stands between them. "
    "The code is used up: run `sudo gateway fleet pair` at the gateway again"
)


class Invitation(msgspec.Struct, frozen=True, kw_only=True):
    """What the person said who typed a code."""

    code: PairingCode
    group: str
    by: str
    name: str = ""  # in place of the one that the gateway asks for
    may_replace: bool = False


class _Pairing:
    def __init__(self, invitation: Invitation) -> None:
        self.invitation: Final = invitation
        self.outcome: Final[asyncio.Future[Member | GatewayError]] = (
            asyncio.get_running_loop().create_future()
        )
        self.challenged: tuple[ServerSide, Member] | None = None

    def end(self, outcome: Member | GatewayError) -> None:
        if not self.outcome.done():
            self.outcome.set_result(outcome)


class Pairings:
    """`invite` is for people, `hello` and `confirm` for the network."""

    def __init__(
        self,
        clock: Clock,
        *,
        check: Callable[[Member, Invitation], None],
        admit: Callable[[Member], Awaitable[Admission]],
    ) -> None:
        """`check` raises `FleetError` where the registry would refuse; `admit` enters a gateway there."""
        self._clock: Final = clock
        self._check: Final = check
        self._admit: Final = admit
        self._typed: Final[dict[str, _Pairing]] = {}  # these three by the public part of the code
        self._used: dict[str, float] = {}  # until when
        self._shown: dict[str, tuple[WaitingGateway, float]] = {}

    async def invite(self, invitation: Invitation) -> Member:
        """Returns once the gateway with this code is a member. Raises `GatewayError`."""
        code = invitation.code
        if code.public_part in self._used or code.public_part in self._typed:
            raise FleetError(
                f"the code {code} was used already: run `sudo gateway fleet pair` at the gateway again"
            )
        pairing = self._typed[code.public_part] = _Pairing(invitation)
        try:
            await asyncio.wait([pairing.outcome], timeout=TYPED_S)
        finally:
            self._typed.pop(code.public_part, None)
        if not pairing.outcome.done():
            raise FleetError(
                f"no gateway with the code {code} has asked within {TYPED_S:g} s: is `gateway fleet pair` "
                "still running there, with the address of this server?"
                if pairing.challenged is None
                else "the gateway did not finish in time: see what `gateway fleet pair` says there"
            )
        outcome = pairing.outcome.result()
        if isinstance(outcome, GatewayError):
            raise outcome
        return outcome

    def hello(self, hello: Hello, address: str, server_sha256: bytes) -> Challenge | None:
        """None while nobody has typed its code. Raises `FleetError`."""
        if hello.code in self._used:
            raise FleetError("this code was used already")
        pairing = self._typed.get(hello.code)
        if pairing is None or pairing.outcome.done():
            self._show(hello, address)
            return None
        invitation = pairing.invitation
        member = Member(
            gateway=invitation.name or hello.gateway,
            group=invitation.group,
            signing_key=hello.signing_key,
            encryption_key=hello.encryption_key,
            admitted_ms=self._clock.wall_ns() // 1_000_000,
            admitted_by=invitation.by,
        )
        try:
            self._check(member, invitation)
        except FleetError as error:  # no guess was made: the person may type the same code with another name
            pairing.end(error)
            return None
        self._used[hello.code] = self._now_s() + VALID_S
        self._shown.pop(hello.code, None)
        try:
            side = ServerSide(invitation.code, hello, server_sha256)
        except NotProved:
            raise _failed(pairing, address) from None
        pairing.challenged = side, member
        return side.challenge

    async def confirm(self, confirmation: Confirmation, address: str) -> Welcome:
        """Raises `GatewayError`."""
        pairing = self._typed.get(confirmation.code)
        if pairing is None or pairing.challenged is None:
            raise FleetError("no pairing with this code is under way")
        del self._typed[confirmation.code]  # one proof, right or wrong
        side, member = pairing.challenged
        try:
            side.check(confirmation)
        except NotProved:
            raise _failed(pairing, address) from None
        try:
            self._check(member, pairing.invitation)  # another pairing may have taken the name meanwhile
            admission = await self._admit(member)
        except GatewayError as error:
            pairing.end(error)
            raise
        pairing.end(member)
        return side.welcome(admission)

    def waiting(self) -> list[WaitingGateway]:
        """Longest first. One that is not listed can be admitted all the same."""
        return [one for one, _ in self._shown.values()]

    def each_second(self) -> None:
        """Forget what is over."""
        now_s = self._now_s()
        self._used = {code: until_s for code, until_s in self._used.items() if until_s > now_s}
        self._shown = {code: shown for code, shown in self._shown.items() if shown[1] > now_s}

    def _show(self, hello: Hello, address: str) -> None:
        if hello.code in self._shown:
            one = self._shown[hello.code][0]
        elif (
            len(self._shown) < SHOWN_MAX
            and sum(other.address == address for other in self.waiting()) < SHOWN_OF_ONE_ADDRESS_MAX
        ):
            now_ms = self._clock.wall_ns() // 1_000_000
            one = WaitingGateway(
                gateway=hello.gateway, address=address, code_begins=hello.code[:4], since_ms=now_ms
            )
        else:
            return
        self._shown[hello.code] = one, self._now_s() + SHOWN_S

    def _now_s(self) -> float:
        return self._clock.monotonic_ns() / 1e9


def _failed(pairing: _Pairing, address: str) -> NotProved:
    _log.warning(
        "a pairing has failed: the codes differ", extra={"peer": address, "by": pairing.invitation.by}
    )
    error = NotProved(_WRONG)
    pairing.end(error)
    return error
