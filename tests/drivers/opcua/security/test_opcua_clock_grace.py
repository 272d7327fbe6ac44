"""Expired certificates during the grace period of an upgraded site."""

from __future__ import annotations

import pytest

from drivers.opcua.wire.chunks import ChannelError
from gateway.core.clock_grace import GRACE_NS, ClockGrace, GraceClock
from tests.drivers.opcua.attached import AttachedServer, Clock
from tests.drivers.opcua.dated_certificates import valid_between
from tests.drivers.opcua.scripted_client import der


@pytest.mark.parametrize("is_user", [False, True])
def test_only_a_trusted_expired_certificate_passes_and_only_for_seven_days(tmp_path, is_user):
    clock = Clock()
    grace = ClockGrace(clock, clock.wall_ns() + GRACE_NS)
    server = AttachedServer(tmp_path, clock=GraceClock(clock, grace))
    endpoints = server.server.endpoints
    check = endpoints.check_time if is_user else lambda certificate: endpoints.check(der(certificate))
    expired, renewed, future = certificates = (
        valid_between(2000, 2001),
        valid_between(2002, 2200),
        valid_between(2199, 2200),
    )
    server.trusted.mkdir(parents=True, exist_ok=True)
    for number, certificate in enumerate(certificates):
        (server.trusted / f"{number}.der").write_bytes(der(certificate))
    with pytest.raises(ChannelError, match="is not trusted"):
        endpoints.check(der(valid_between(2000, 2001, "unknown")))
    with pytest.raises(ChannelError, match="is only valid from"):
        check(future)
    assert not grace.certificate_warnings()
    check(expired)
    (warning,) = grace.certificate_warnings()
    assert "mes' expired on" in warning
    check(renewed)
    assert not grace.certificate_warnings()
    clock.now_ns += GRACE_NS
    with pytest.raises(ChannelError, match="is only valid from"):
        check(expired)
