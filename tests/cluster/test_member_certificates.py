"""`gateway cluster certificates --cluster` gives members and caches certificates that they accept."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.cluster.member_rig import cache_gateway
from tests.cluster.members import NAME, Members
from tests.kit.simulate.simulator import gateway as say
from tests.system.process import Gateway
from tests.system.waiting import until


def install(gateway: Gateway, certs: Path, stem: str) -> None:
    for source, target in (("ca.pem", "ca.pem"), (f"{stem}.pem", "own.pem"), (f"{stem}.key", "own.key")):
        (gateway.config_dir / target).write_bytes((certs / source).read_bytes())


@pytest.mark.integration
@pytest.mark.kills
def test_members_and_a_cache_connect_with_the_issued_certificates(tmp_path: Path) -> None:
    certs = tmp_path / "certs"
    done = say("cluster", "certificates", "1", "2", "station-4", "--cluster", NAME, "--dir", str(certs))
    assert "cert: member-2.pem" in done.stdout, done.stderr
    members = Members(tmp_path / "site", 2)
    cache = cache_gateway(members, tmp_path / "cache", members.addresses)  # type: ignore[arg-type]  # only the ports are used
    install(cache, certs, "station-4")
    for number, gateway in members.gateways.items():
        install(gateway, certs, f"member-{number}")
    try:
        members.start_all()
        cache.start()
        assert "put is done" in members.cluster(1, "put", "recipe", "180")
        until(
            lambda: say("cluster", "get", "recipe", "--state", str(cache.state)).stdout == "180\n",
            lambda: cache.log,
        )
    finally:
        cache.kill()
        members.stop()


@pytest.mark.parametrize("holder", ["0", "member-1", "ca", "../up"])
def test_a_name_that_would_replace_another_file_is_rejected(tmp_path: Path, holder: str) -> None:
    done = say("cluster", "certificates", holder, "--cluster", NAME, "--dir", str(tmp_path / "certs"))
    assert (done.returncode, "expected" in done.stderr, list(tmp_path.iterdir())) == (1, True, [])
