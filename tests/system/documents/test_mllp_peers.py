"""Third-party HL7 senders and receivers exchange messages concurrently through the gateway."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.system.documents.mllp_peer_rig import bad_lines_and_kills, exchange
from tests.system.process import Gateway
from tests.system.waiting import Background


@pytest.mark.interop
def test_all_messages_are_acknowledged_and_arrive_in_order(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    exchange(tmp_path, background, make_gateway)


@pytest.mark.interop
@pytest.mark.kills
def test_no_acknowledged_message_is_lost_despite_network_faults(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    exchange(tmp_path, background, make_gateway, bad_lines_and_kills(background))
