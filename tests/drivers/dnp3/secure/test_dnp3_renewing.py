"""Update key changes as master and as outstation. A new key is written to the key file before it is used."""

from __future__ import annotations

import asyncio
import stat
from pathlib import Path

import pytest

from drivers.dnp3.cipher import CIPHER
from drivers.dnp3.keys import KeyFileError, UserKey, read_authorities, read_keys, write_keys
from drivers.dnp3.wire.controls import crob
from drivers.dnp3.wire.events import Event, KeysChanged
from drivers.dnp3.wire.secure.secure_master import SecureMasterSession
from drivers.dnp3.wire.secure.secure_outstation import SecureOutstationSession
from drivers.dnp3.wire.terms import Operation, Status
from drivers.dnp3.wire.update_keys import Authority, Credential
from gateway.config.load import ConfigErrors
from gateway.core.command import Outcome
from gateway.core.errors import ConfigError
from tests.drivers.dnp3.outstation_rig import POINTS, compile_config
from tests.drivers.dnp3.outstation_site import ControlCentre, OutstationSite
from tests.drivers.dnp3.remote_end import Outstation, RemoteEnd, Rig, compile_parts, run_driver
from tests.support.virtual_time import now_ns, run

KEY = bytes(range(16))
ALICE = Credential((KEY,), b"Alice")
AUTHORITY = Authority(bytes(range(32)), b"bay-7")
SITE = """
links:
  line:
    {driver: dnp3, host: 10.0.0.5, security: KEYS, authority: TRUST, key_age: 2h, poll: {class1: 10m}}
devices:
  rtu:
    link: line
    remote: 10
    tags: {a: {at: "ai:1"}, trip: {at: "bo:2", write: {mode: sbo}}}
"""


class Renewable(Outstation):
    """An outstation that accepts new update keys."""

    def __init__(self) -> None:
        super().__init__()
        self.changed: list[KeysChanged] = []
        self.secure = SecureOutstationSession(
            self.plant, {7: ALICE}, CIPHER, settings=self.session.settings, buffer=self.buffer,
            authority=AUTHORITY,
        )  # fmt: skip
        self.session = self.secure

    def handle_event(self, event: Event) -> None:
        super().handle_event(event)
        if isinstance(event, KeysChanged):
            self.changed.append(event)
            self.secure.on_keys_stored(event, now_ns())


def files(folder: Path, keys: str, *, authority: int = 10) -> str:
    (folder / "keys").write_text(keys)
    (folder / "trust").write_text(f"{authority} {AUTHORITY.key.hex()} bay-7\n")
    for name in ("keys", "trust"):
        (folder / name).chmod(0o600)
    return SITE.replace("KEYS", str(folder / "keys")).replace("TRUST", str(folder / "trust"))


def test_update_key_is_renewed_after_key_age(tmp_path: Path) -> None:
    async def script(rig: Rig) -> None:
        station = rig.station
        assert isinstance(station, Renewable)
        await asyncio.sleep(130)
        awaited, done = station.changed
        assert (awaited.is_awaited, done.is_awaited, len(done.credential.keys)) == (True, False, 1)
        (stored,) = read_keys(tmp_path / "keys")[10]
        assert stored.credential == Credential(done.credential.keys, b"Alice")
        assert stored.since_ms > 1_700_000_000_000
        assert (await rig.command("trip", True)).outcome is Outcome.SENT
        await asyncio.sleep(7000)
        assert len(station.changed) == 2
        await asyncio.sleep(200)
        assert len(station.changed) == 4, "the next one after two hours"
        assert not rig.driver.devices["rtu"].reason

    text = files(tmp_path, f"# ours\n10 7 {KEY.hex()} name=Alice  # of the bay\n")
    run_driver(text, script, far=lambda: RemoteEnd(Renewable()))
    assert (tmp_path / "keys").read_text().startswith("# ours\n10 7 ")
    assert (tmp_path / "keys").read_text().endswith("# of the bay\n")


@pytest.mark.parametrize("is_synchronised", [True, False])
def test_key_dated_in_future_is_renewed_only_with_synchronised_clock(
    tmp_path: Path, is_synchronised: bool
) -> None:
    async def script(rig: Rig) -> None:
        rig.clock.synchronised = is_synchronised
        await asyncio.sleep(130)
        assert isinstance(rig.station, Renewable)
        assert len(rig.station.changed) == (2 if is_synchronised else 0)

    text = files(tmp_path, f"10 7 {KEY.hex()} name=Alice since=2100-01-01T00:00:00Z\n")
    run_driver(text, script, far=lambda: RemoteEnd(Renewable()))


def test_key_that_cannot_be_stored_is_not_sent(tmp_path: Path) -> None:
    async def script(rig: Rig) -> None:
        (tmp_path / "keys").write_text("# a hand took it out\n")
        await asyncio.sleep(130)
        assert isinstance(rig.station, Renewable)
        assert not rig.station.changed
        assert "it could not be stored locally" in rig.driver.devices["rtu"].reason
        assert (await rig.command("trip", True)).outcome is Outcome.SENT

    run_driver(files(tmp_path, f"10 7 {KEY.hex()} name=Alice\n"), script, far=lambda: RemoteEnd(Renewable()))


# --- as an outstation ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("is_kept", [True, False])
def test_new_key_from_master_is_stored_before_use(tmp_path: Path, is_kept: bool) -> None:
    files(tmp_path, f"1 7 {KEY.hex()} name=Alice\n")
    more = f", security: {tmp_path / 'keys'}, authority: {tmp_path / 'trust'}"
    site = OutstationSite(tmp_path, outstation=more)

    async def main() -> None:
        async with site.serving():
            session = SecureMasterSession(7, ALICE, CIPHER)
            centre = ControlCentre(site, session=session)
            await centre.start()
            if not is_kept:
                (tmp_path / "keys").write_text("")
            session.change_update_key(AUTHORITY, 1)
            await centre.until(lambda: key_changes(centre))
            centre.events += session.on_keys_stored(key_changes(centre)[0], now_ns())
            centre.flush()
            await centre.until(lambda: len(session.credential.keys) == 1)
            assert (session.credential.keys != (KEY,)) is is_kept
            assert await centre.operate(crob(1, Operation.LATCH_ON)) == [Status.SUCCESS]
            if is_kept:
                (stored,) = read_keys(tmp_path / "keys")[1]
                assert stored.credential == session.credential
                assert stat.S_IMODE((tmp_path / "keys").stat().st_mode) == 0o600

    run(main())


def key_changes(centre: ControlCentre) -> list[KeysChanged]:
    return [event for event in centre.events if isinstance(event, KeysChanged)]


# --- files --------------------------------------------------------------------------------------------------


def test_key_file_round_trip(tmp_path: Path) -> None:
    path = tmp_path / "keys"
    path.write_text(f"1 7 {KEY.hex()} name=Alice # a\n\n2 7 {KEY.hex()}\n")
    new = Credential((bytes(32), KEY), b"Alice", 1_800_000_000_000)
    write_keys(path, 1, 7, new, 1_700_000_000_123)
    assert read_keys(path) == {1: (UserKey(7, new),), 2: (UserKey(7, Credential((KEY,))),)}
    write_keys(path, 1, 7, new._replace(keys=(KEY,)), 1_800_000_000_123)
    assert not read_keys(path)[1][0].since_ms, "the other station did not take it"
    for now_ms in (1_900_000_000_123, 2_000_000_000_000):
        confirmed = new._replace(keys=(bytes(32),))
        write_keys(path, 1, 7, confirmed, now_ms)
        assert read_keys(path)[1] == (UserKey(7, confirmed, 1_900_000_000_000),)
    assert path.read_text().splitlines()[1:] == ["", f"2 7 {KEY.hex()}"]
    assert sorted(entry.name for entry in tmp_path.iterdir()) == ["keys"]
    with pytest.raises(KeyFileError, match="the line for user 8 of station 1 no longer exists"):
        write_keys(path, 1, 8, new, 0)
    (tmp_path / "keys.new").mkdir()
    with pytest.raises(KeyFileError, match="cannot write keys"):
        write_keys(path, 1, 7, new, 0)


@pytest.mark.parametrize(
    ("more", "found"),
    [
        ("since=yesterday", "the time yesterday, expected one such as"),
        ("nome=Alice", "4 fields that are not an address, user and key"),
        ("name=Alice name=Bob", "5 fields that are not an address, user and key"),
    ],
)
def test_key_attributes_are_validated(tmp_path: Path, more: str, found: str) -> None:
    (tmp_path / "keys").write_text(f"10 7 {KEY.hex()} {more}")
    with pytest.raises(KeyFileError, match=f"line 1 of keys: {found}"):
        read_keys(tmp_path / "keys")


@pytest.mark.parametrize(
    ("text", "found"),
    [
        (f"10 {KEY.hex()} bay-7", "a key of 16 octets"),
        (f"10 {AUTHORITY.key.hex()}", "2 fields that are not an address, key and name"),
        (f"10 {AUTHORITY.key.hex()} a\n10 {AUTHORITY.key.hex()} b", "duplicate outstation 10"),
    ],
)
def test_authority_file_is_validated(tmp_path: Path, text: str, found: str) -> None:
    (tmp_path / "trust").write_text(text)
    with pytest.raises(KeyFileError, match=found) as caught:
        read_authorities(tmp_path / "trust")
    assert AUTHORITY.key.hex() not in str(caught.value)


def test_authority_requires_user_names_and_matching_outstation(tmp_path: Path) -> None:
    (problem,) = compile_parts(files(tmp_path, f"10 7 {KEY.hex()}\n")).problems
    assert problem.found == "outstation 10, whose user has no name in the security file"
    files(tmp_path, f"1 7 {KEY.hex()} name=Alice\n", authority=11)
    more = f", security: {tmp_path / 'keys'}, authority: {tmp_path / 'trust'}"
    with pytest.raises(
        ConfigErrors, match=r"found lines for \[11\], expected one line for the local address 10"
    ):
        compile_config(tmp_path, *POINTS, more=more)
    with pytest.raises(ConfigError, match="found authority without keys"):
        compile_parts(SITE.replace("security: KEYS, ", ""))
    more = f", security: {tmp_path / 'keys'}, authority: {tmp_path / 'trust'}, outstations: {{bay-2: 11}}"
    with pytest.raises(ConfigErrors, match="found authority with several outstations"):
        compile_config(tmp_path, *POINTS, more=more)
