"""Commands for alarms that come as messages: `{"do": "acknowledge", "name": "tank/level:high"}`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final
from urllib.parse import urlencode

import msgspec

from gateway.api.answers import Refusal
from gateway.config.alarms import AlarmCommands, topic_of
from gateway.core.decoding import DECODE_ERRORS
from gateway.features.alarms.api import AlarmsDone, AlarmSource, request_of
from gateway.pipeline.commands.beside_commands import BesideCommands
from gateway.pipeline.flow.uplink import CommandMessage, UplinkCommands

AT_ONCE_MAX: Final = 100
ID_CHARACTERS_MAX: Final = 128


class CommandsWithAlarms(BesideCommands):
    """The command service of one uplink, which also takes commands for alarms.

    The keys of a message are those of a request to `/v1/alarms`, and `id`, which the answer repeats.
    """

    def __init__(
        self,
        commands: UplinkCommands,
        rules: Iterable[AlarmCommands],
        names: Mapping[str, str],
        alarms: Callable[[], object],
    ) -> None:
        """`names`: of gateway and site. `alarms()`: the alarm service, None where there is none."""
        self._rules: Final = {topic_of(one.topic, names): one for one in rules}
        filters = [(topic, one.qos) for topic, one in self._rules.items()]
        super().__init__(commands, self._hear_command, self._rules, filters)
        self._names: Final = dict(names)
        self._alarms: Final = alarms
        self._under_way = 0

    def _hear_command(self, message: CommandMessage) -> None:
        rule, identity = self._rules[message.topic], ""

        def answer(found: AlarmsDone | Refusal) -> None:
            if rule.reply:
                said = {**msgspec.to_builtins(found), **({"id": identity} if identity else {})}
                message.reply(topic_of(rule.reply, self._names).encode(), msgspec.json.encode(said), rule.qos)
            message.acknowledge()

        try:
            fields = _fields(message)
            identity = str(fields.pop("id", ""))[:ID_CHARACTERS_MAX]
            request = request_of(urlencode(fields, doseq=True), who=f"uplink:{message.uplink}")
            alarms = self._alarms()
            if not isinstance(alarms, AlarmSource):
                raise ValueError("this gateway has no alarms")
            if self._under_way >= AT_ONCE_MAX:
                raise ValueError(f"{AT_ONCE_MAX} commands for alarms are under way, try again")
        except ValueError as error:
            answer(Refusal(str(error)))
            return
        self._under_way += 1

        def settle(found: AlarmsDone | Refusal) -> None:
            self._under_way -= 1
            answer(found)

        alarms.execute(request, done=settle, refused=lambda _code, why: settle(Refusal(why)))


def _fields(message: CommandMessage) -> dict[str, Any]:
    """Raises `ValueError`, for people."""
    if message.skipped_bytes:
        raise ValueError(f"found {message.skipped_bytes} bytes, which is too long for a command")
    try:
        found = msgspec.json.decode(message.payload)
    except DECODE_ERRORS as error:
        raise ValueError(f"found no JSON ({error}), expected an object with do and name") from None
    if not isinstance(found, dict):
        raise ValueError("found no object, expected one with do and name")
    for key, value in found.items():
        if not isinstance(value, str | int) and not (key == "name" and isinstance(value, list)):
            raise ValueError(f"{key}: found {type(value).__name__}, expected text")
    return found
