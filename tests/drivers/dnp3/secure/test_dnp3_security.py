"""Secure Authentication through the driver: key files, and outstations that require or reject
authentication.
"""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from drivers.dnp3.cipher import CIPHER
from drivers.dnp3.keys import KeyFileError, read_keys
from drivers.dnp3.wire.authentication import Statistic
from drivers.dnp3.wire.secure.secure_outstation import SecureOutstationSession
from drivers.dnp3.wire.update_keys import Credential
from gateway.core.command import Outcome
from gateway.core.errors import ConfigError
from tests.drivers.dnp3.remote_end import Outstation, RemoteEnd, Rig, compile_parts, run_driver

KEY = bytes(range(16))
USER = Credential((KEY,))
SITE = """
links: {line: {driver: dnp3, host: 10.0.0.5, security: FILE}}
devices:
  rtu:
    link: line
    remote: 10
    tags: {a: {at: "ai:1"}, trip: {at: "bo:2", write: {mode: sbo}}}
"""


def wary() -> RemoteEnd:
    station = Outstation()
    station.session = SecureOutstationSession(
        station.plant,
        {7: USER},
        CIPHER,
        settings=station.session.settings,
        buffer=station.buffer,
    )
    return RemoteEnd(station)


def site(folder: Path, key: bytes) -> str:
    (folder / "keys").write_text(f"# outstation, user, key\n\n10 7 {key.hex()}  # of the bay\n")
    (folder / "keys").chmod(0o600)
    return SITE.replace("FILE", str(folder / "keys"))


def test_outstation_that_requires_authentication_accepts_commands(tmp_path: Path) -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        assert rig.shown.points["rtu/a"] == (0.0, "good")
        assert (await rig.command("trip", True)).outcome is Outcome.SENT
        assert rig.station.names()[-2:] == ["SELECT", "OPERATE"]

    run_driver(site(tmp_path, KEY), script, far=wary)


def test_master_can_require_authentication(tmp_path: Path) -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.station.event(7.5, point=1)
        rig.far.flush()
        await asyncio.sleep(1)
        assert rig.shown.points["rtu/a"] == (7.5, "good")
        assert rig.station.confirmed
        for value in (True, False):
            assert (await rig.command("trip", value)).outcome is Outcome.SENT
        session = rig.station.session
        assert isinstance(session, SecureOutstationSession)
        assert session.statistics[Statistic.CRITICAL_SENT] > 5, "critical messages sent are counted"
        assert not rig.driver.devices["rtu"].reason

    more = "aggressive_mode: true, unsolicited: [1, 2, 3], proven: [polls, commands, unsolicited]"
    run_driver(site(tmp_path, KEY).replace("host:", f"{more}, host:"), script, far=wary)


@pytest.mark.parametrize("more", ["aggressive_mode: true", "proven: [polls]"])
def test_security_options_require_keys(more: str) -> None:
    text = SITE.replace("security: FILE", more)
    with pytest.raises(ConfigError, match=f"found {more.partition(':')[0]} without keys"):
        compile_parts(text)


def test_wrong_key_blocks_controls_and_status_gives_the_reason(tmp_path: Path) -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        result = await rig.command("trip", True)
        assert (result.outcome, "Secure Authentication" in result.reason) == (Outcome.REJECTED, True)
        assert "session keys of user 7" in rig.driver.devices["rtu"].reason
        assert "OPERATE" not in rig.station.names()

    run_driver(site(tmp_path, KEY[::-1]), script, far=wary)


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("10 7", "line 1 of keys: 2 fields that are not an address, user and key"),
        ("10 7 xy", "a key that is not hexadecimal"),
        ("10 7 0011", "a key of 2 octets"),
        (f"10 0 {KEY.hex()}", "station 10, user 0"),
        (f"10 7 {KEY.hex()}\n10 7 {KEY.hex()}", "line 2 of keys: duplicate user 7 of station 10"),
        ("10 7 €", "keys, which cannot be read (not plain text)"),
    ],
)
def test_invalid_key_file_is_rejected_without_revealing_a_key(tmp_path: Path, text: str, found: str) -> None:
    (tmp_path / "keys").write_text(text)
    with pytest.raises(KeyFileError) as caught:
        read_keys(tmp_path / "keys")
    assert found in str(caught.value)
    assert KEY.hex() not in str(caught.value)
    assert KEY.hex() not in repr(read_some(tmp_path))


def read_some(folder: Path) -> object:
    (folder / "good").write_text(f"10 7 {KEY.hex()}")
    return read_keys(folder / "good")


def test_key_for_unknown_outstation_is_an_error(tmp_path: Path) -> None:
    text = site(tmp_path, KEY).replace("remote: 10", "remote: 11")
    (problem,) = compile_parts(text).problems
    assert problem.found == "a key for the unknown outstation 10"
