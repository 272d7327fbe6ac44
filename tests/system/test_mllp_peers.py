"""HL7 senders and receivers that nobody here wrote, all at once, with the gateway between them."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.system.mllp_peer_rig import bad_lines_and_kills, exchange
from tests.system.process import Gateway
from tests.system.waiting import Background


@pytest.mark.interop
def test_every_sender_is_answered_and_every_receiver_has_everything_in_order(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    exchange(tmp_path, background, make_gateway)


@pytest.mark.long
@pytest.mark.interop
@pytest.mark.kills
def test_nothing_acknowledged_is_lost_on_lines_that_cut_delay_and_swallow(
    tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    exchange(tmp_path, background, make_gateway, bad_lines_and_kills(background))
