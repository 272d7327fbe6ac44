"""Handles alarm commands that arrive from uplinks, such as `{"do": "acknowledge", "name":
"tank/level:high"}`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import partial
from typing import Any, Final
from urllib.parse import urlencode

import msgspec

from gateway.api.ports import Ports
from gateway.api.request import ErrorBody
from gateway.api.topics import UplinkTopics
from gateway.config.resolve.topics import render_topic
from gateway.config.site import Site
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.pair.duty import Output, OutputGate
from gateway.features.alarms.config import AlarmCommands, alarms_section
from gateway.features.alarms.payloads import AlarmsDone, AlarmSource, parse_request
from gateway.pipeline.flow.uplink import CommandMessage

IN_FLIGHT_MAX: Final = 100
ID_CHARACTERS_MAX: Final = 128


def topics(site: Site) -> Iterator[UplinkTopics]:
    """Yield the topics on which each uplink receives alarm commands."""
    names = {"gateway": site.public_name, "site": site.site}
    for uplink in site.uplinks:
        commands = alarms_section(site).section.commands
        if rules := {render_topic(rule.topic, names): rule for rule in commands if rule.uplink == uplink}:
            filters = {topic: rule.qos for topic, rule in rules.items()}
            yield UplinkTopics(
                uplink=uplink, filters=filters, receiver=partial(AlarmCommandReceiver, rules, names)
            )


class AlarmCommandReceiver:
    """Receives the alarm commands of one uplink.

    A message has the same keys as a request to `/v1/alarms`, and an `id` that the response repeats.
    """

    def __init__(self, rules: Mapping[str, AlarmCommands], names: Mapping[str, str], ports: Ports) -> None:
        """`rules` is keyed by topic. `names` holds the gateway and site names for topic placeholders."""
        self._rules: Final = rules
        self._names: Final = names
        self._ports: Final = ports
        self._in_flight = 0

    def __call__(self, message: CommandMessage) -> None:
        """Execute the command, then reply and acknowledge the message."""
        if not self._ports.host(OutputGate).allows(Output.PUBLISH):  # the active partner responds
            message.acknowledge()
            return
        rule, identity = self._rules[message.topic], ""

        def respond(result: AlarmsDone | ErrorBody) -> None:
            if rule.reply:
                payload = {**msgspec.to_builtins(result), **({"id": identity} if identity else {})}
                message.reply(
                    render_topic(rule.reply, self._names).encode(), msgspec.json.encode(payload), rule.qos
                )
            message.acknowledge()

        try:
            fields = _parse_fields(message)
            identity = str(fields.pop("id", ""))[:ID_CHARACTERS_MAX]
            request = parse_request(urlencode(fields, doseq=True), who=f"uplink:{message.uplink}")
            alarms = self._ports.service(AlarmSource, running_only=False)
            if alarms is None:
                raise ValueError("this gateway has no alarms")
            if self._in_flight >= IN_FLIGHT_MAX:
                raise ValueError(
                    f"too many alarm commands in progress (limit {IN_FLIGHT_MAX}): try again later"
                )
        except ValueError as error:
            respond(ErrorBody(str(error)))
            return
        self._in_flight += 1

        def finish(result: AlarmsDone | ErrorBody) -> None:
            self._in_flight -= 1
            respond(result)

        alarms.execute(request, done=finish, refused=lambda _code, why: finish(ErrorBody(why)))


def _parse_fields(message: CommandMessage) -> dict[str, Any]:
    """Parse a command's JSON payload. Raises `ValueError` with a message for the sender."""
    if message.skipped_bytes:
        raise ValueError(f"the command is too long: {message.skipped_bytes} bytes")
    try:
        parsed = msgspec.json.decode(message.payload)
    except DECODE_ERRORS as error:
        raise ValueError(f"found invalid JSON ({error}), expected an object with do and name") from None
    if not isinstance(parsed, dict):
        raise ValueError("found another JSON type, expected an object with do and name")
    for key, value in parsed.items():
        if not isinstance(value, str | int) and not (key == "name" and isinstance(value, list)):
            raise ValueError(f"{key}: found {type(value).__name__}, expected text")
    return parsed
