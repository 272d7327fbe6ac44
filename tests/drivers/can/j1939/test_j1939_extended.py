"""ETP transfers with another implementation: `etp_agisostack.log` has 1,786 bytes in each direction.

AgIsoStack++ (Open-Agriculture, commit 509a920) sent the frames marked R, and accepted those marked T.
"""

from __future__ import annotations

import datetime
from pathlib import Path

import pytest

from drivers.can.recording.open import Recording
from drivers.can.recording.recorded import Recorded
from drivers.can.wire.j1939.identifier import EXTENDED_CONTROL, split
from drivers.can.wire.j1939.receiving import Message
from drivers.can.wire.j1939.sending import Sent
from drivers.can.wire.j1939.transport import Transport

GATEWAY, PEER, PROPRIETARY = 0xF9, 0x26, 0xEF00
DATA = bytes(number * 7 + number // 256 & 0xFF for number in range(1786))
REQUEST_TO_SEND = 20


def transfers() -> list[list[Recorded]]:
    """Return the recorded frames of both transfers: peer to gateway, then gateway to peer."""
    groups: list[list[Recorded]] = []
    for recorded in Recording((Path(__file__).parents[1] / "etp_agisostack.log"), datetime.UTC):
        identifier, data, _ = recorded.frame
        if split(identifier).pgn == EXTENDED_CONTROL and data[0] == REQUEST_TO_SEND:
            groups.append([])
        groups[-1].append(recorded)
    return groups


@pytest.mark.parametrize("number", [0, 1], ids=["received", "sent"])
def test_frames_match_recorded_exchange_with_peer(number: int) -> None:
    gateway = Transport()
    gateway.set_address(GATEWAY)
    events = []
    if number:
        gateway.send(PROPRIETARY, DATA, destination=PEER, now_ns=0)
    outgoing = gateway.to_send()
    for recorded in transfers()[number]:
        identifier, data, time_ns = recorded.frame
        if recorded.is_sent:
            assert outgoing.pop(0)[:2] == (identifier, data)
        else:
            events += gateway.receive(split(identifier), data, 0, time_ns)
            outgoing += gateway.to_send()
    assert outgoing == []
    if number:
        assert events == [Sent(1, is_confirmed=True)]
    else:
        (message,) = events
        assert isinstance(message, Message)
        assert (message.source, message.pgn, message.data) == (PEER, PROPRIETARY, DATA)
