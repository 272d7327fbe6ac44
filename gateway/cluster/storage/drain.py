"""Takes a gateway out of service without a failed call: programs go on at another one."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import msgspec

from gateway.cluster.storage.calls import Context, Judge
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import MEMBERS
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_UNAVAILABLE
from gateway.cluster.storage.objects.members import MemberRecord
from gateway.cluster.wire.changes import end_of

MOVE_S: Final = 5.0  # in which programs hear where to go: watches have a word every 2 s
CALLS_S: Final = 60.0  # that calls under way have to end
ENDLESS: Final = ("/Watch", "/SubscribeTags")  # they go on elsewhere from where they were
_decode: Final = msgspec.msgpack.Decoder(MemberRecord).decode


class Drain:
    """Whether this gateway serves programs, and who does instead."""

    def __init__(self) -> None:
        self.is_on = False
        self.elsewhere: Sequence[str] = ()

    def begin(self, elsewhere: Sequence[str]) -> None:
        """Send programs to these addresses."""
        self.is_on, self.elsewhere = True, elsewhere

    def end(self) -> None:
        """Serve again."""
        self.is_on = False

    def check(self) -> None:
        """Raises `Failure` where programs are to go elsewhere."""
        if self.is_on:
            where = ", ".join(self.elsewhere)
            text = f"this gateway is taken out of service: ask {where or 'another one'}"
            raise Failure(REASON_UNAVAILABLE, text, field="gateway", found="drained", expected=where)


class DrainingJudge:
    """As another `Judge`, while nobody drains this gateway."""

    def __init__(self, judge: Judge, drain: Drain) -> None:
        self._judge: Final = judge
        self._drain: Final = drain
        self.judge: Final = judge.judge

    def admit(self, method: str, request: Any, context: Context) -> Any:
        """As `Judge.admit`."""
        self._drain.check()
        return self._judge.admit(method, request, context)

    def readmit(self, method: str, request: Any, application: Any, answer: Any) -> float:
        """As `Judge.readmit`. What is answered once ends here: it may have changed something."""
        if self._drain.is_on and method.endswith(ENDLESS):
            self._drain.check()
        return self._judge.readmit(method, request, application, answer)


def others(copy: StoreCopy, member: int) -> list[str]:
    """Where programs reach the other gateways of this site."""
    own = MEMBERS + str(member).encode()
    found = copy.range(MEMBERS, end_of(MEMBERS))
    return [_decode(item.value).address for key, item in found if key != own]
