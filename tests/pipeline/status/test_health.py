"""Clock steps and expiring certificates are reported in time."""

from __future__ import annotations

import datetime
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import load_pem_x509_certificate

from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.status.health import ClockAndCertificates
from tests.support.certificates import Authority
from tests.support.unprivileged import denied

S = 1_000_000_000


class Clock:
    def __init__(self) -> None:
        self.now_ns = 0
        self.began_ns = int(datetime.datetime.now(tz=datetime.UTC).timestamp()) * S

    def monotonic_ns(self) -> int:
        return self.now_ns

    def wall_ns(self) -> int:
        return self.began_ns + self.now_ns


class Watched:
    """The clock and certificates of a configuration, checked every second."""

    def __init__(self, site: Any = None) -> None:
        self.clock = Clock()
        resolved_site = site or SimpleNamespace(links={}, uplinks={}, feature_sections={}, left_out=())
        read: Callable[[Callable[[], None]], None] = lambda work: work()  # noqa: E731 - runs inline
        self.part = ClockAndCertificates(lambda: resolved_site, clock=self.clock, read_files=read)  # type: ignore[arg-type]  # a stand-in

    def after(self, seconds: int) -> tuple[str, ...]:
        """Advance by `seconds` and return the warnings."""
        for _ in range(seconds):
            self.clock.now_ns += S
            self.part.each_second()
        health = self.part.health()
        assert not health.reasons, "values are safe on disk"
        return health.warnings


def test_clock_step_is_reported_for_an_hour(caplog: pytest.LogCaptureFixture) -> None:
    site = Watched()
    site.after(5)
    site.clock.began_ns -= 7200 * S
    assert site.after(60) == ("the clock was set back by 2.0 h 59 s ago",)
    assert [record.message for record in caplog.records] == ["the clock was set back by 2.0 h"]
    assert site.after(3600) == ()


def test_certificate_is_reported_before_it_expires(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    authority = Authority(tmp_path, "plant")
    names = {"soon": 5, "late": 400, "gone": -1}
    uplinks = []
    for name, days in names.items():
        cert, key = authority.issue(name, days=days)
        key.chmod(0o600)
        url = f"mqtts://127.0.0.1:{9000 + days}"
        uplinks.append(f"  {name}: {{kind: mqtt, url: '{url}', cert: {cert}, key_file: {key}}}")
    cert, key = authority.issue("der", days=20)
    key.chmod(0o600)
    cert.write_bytes(load_pem_x509_certificate(cert.read_bytes()).public_bytes(Encoding.DER))
    link = f"  press: {{driver: opcua, url: 127.0.0.1, cert: {cert}, key_file: {key}}}"
    text = f"version: 1\ngateway: {{name: gw}}\nlinks:\n{link}\nuplinks:\n" + "\n".join(uplinks) + "\n"
    (tmp_path / "gateway.yaml").write_text(text)
    site = Watched(load(tmp_path, kinds()))
    expired, soon, der = site.after(1)
    assert expired.startswith(f"uplink gone: the certificate {tmp_path}/gone.pem expired on ")
    assert soon.startswith(f"uplink soon: the certificate {tmp_path}/soon.pem expires in 4 days")
    assert der.startswith(f"link press: the certificate {tmp_path}/der.pem expires in 19 days")
    site.after(10)
    assert len(caplog.records) == 3, "once each"

    for name in ("gone", "der"):
        authority.issue(name, days=400)
    assert site.after(30) == (soon, der), "a link may use its old certificate until a reload"
    site.part.check_certificates()
    assert site.after(1) == (soon,)


def test_warning_concerns_the_certificate_in_use(tmp_path: Path) -> None:
    authority = Authority(tmp_path, "plant")
    _, key = authority.issue("up", days=9)
    authority.issue("plc", days=31)
    (tmp_path / "gateway.yaml").write_text(
        "version: 1\ngateway: {name: gw}\n"
        "links: {plc: {driver: modbus, host: 127.0.0.1, transport: tls, cert: plc.pem, key_file: plc.key}}\n"
        "uplinks: {up: {kind: mqtt, url: 'mqtts://127.0.0.1', cert: up.pem, key_file: up.key}}\n"
    )
    site = Watched(load(tmp_path, kinds()))
    assert len(site.after(1)) == 1
    authority.issue("up", days=400)
    authority.issue("plc", days=400)
    with denied(key):
        [warning] = site.after(31)
    assert warning.startswith(f"uplink up: the certificate {tmp_path}/up.pem expires in 8 days")
    assert site.after(31) == ()
    site.clock.now_ns += 2 * 86_400 * S
    [warning] = site.after(1)
    assert warning.startswith(f"link plc: the certificate {tmp_path}/plc.pem expires in 28 days")
    assert warning.endswith("its file has changed, but a reload has not applied that")
    site.part.check_certificates()
    assert site.after(1) == ()
