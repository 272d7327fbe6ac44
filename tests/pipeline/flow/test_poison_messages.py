"""An MQTT message whose processing raises is rejected and acknowledged once."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from gateway.core.command import Arrival
from gateway.features.shadows.messages import ShadowMessageError, decode
from gateway.pipeline.commands.topic_diverter import TopicDiverter
from gateway.pipeline.flow.uplink import CommandMessage
from tests.support.declared_limits import reaches


@pytest.mark.parametrize("has_acknowledged", [False, True])
def test_a_message_that_raises_is_acknowledged_once(
    has_acknowledged: bool, caplog: pytest.LogCaptureFixture
) -> None:
    def on_message(message: CommandMessage) -> None:
        if has_acknowledged:
            message.acknowledge()
        raise RecursionError

    acknowledged: list[int] = []
    commands = SimpleNamespace(offline_reason=None, command=None, execute=None, refuse=None, flooded=None)
    handler = TopicDiverter(commands, on_message, {"alarms"}, ())
    message = CommandMessage(
        uplink="cloud", topic="alarms", payload=b"", arrival=Arrival(),
        acknowledge=lambda: acknowledged.append(1), reply=lambda *_: None,
    )  # fmt: skip
    handler.on_message(message)
    handler.on_message(message)
    assert len(acknowledged) == 2
    (record,) = caplog.records
    assert "RecursionError" in record.reason


@reaches("gateway.pipeline.translate.command_value.LEVELS_MAX")
@pytest.mark.parametrize("value", [rb'"\ud800"', rb'{"\udfff": 1}', b"[" * 300 + b"]" * 300], ids=range(3))
def test_a_shadow_rejects_a_value_that_it_could_not_save(value: bytes) -> None:
    with pytest.raises(ShadowMessageError, match=r"surrogate|200 levels"):
        decode(b'{"desired": {"sp": %b}}' % value)
