"""The gateway as an outstation whose masters must authenticate."""

from __future__ import annotations

from pathlib import Path

import pytest

from drivers.dnp3.cipher import CIPHER
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.controls import crob
from drivers.dnp3.wire.events import Failed
from drivers.dnp3.wire.master import MasterSession
from drivers.dnp3.wire.secure.secure_master import SecureMasterSession
from drivers.dnp3.wire.terms import Operation, Status
from drivers.dnp3.wire.update_keys import Credential
from tests.drivers.dnp3.outstation_site import ControlCentre, OutstationSite
from tests.support.virtual_time import run

KEY = bytes(range(16))
USER = Credential((KEY,))


def make_site(folder: Path, more: str = "") -> OutstationSite:
    """Return a site in which master 1 has user 7."""
    keys = folder / "keys.txt"
    keys.write_text(f"1 7 {KEY.hex()}  # the control room\n")
    keys.chmod(0o600)
    return OutstationSite(folder, outstation=f", security: {keys}{more}")


def test_only_authenticated_master_can_control(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    site = make_site(tmp_path)

    async def main() -> None:
        async with site.serving():
            centre = ControlCentre(site, session=SecureMasterSession(7, USER, CIPHER))
            await centre.start()
            assert await centre.operate(crob(1, Operation.LATCH_ON), select=True) == [Status.SUCCESS]
            assert site.plant.registers[1][20] == 1
            wrong_key_sessions = [SecureMasterSession(7, Credential((bytes(16),)), CIPHER) for _ in range(2)]
            for session in (*wrong_key_sessions, MasterSession()):
                other = ControlCentre(site, session=session)
                assert other.connect()
                await other.request(requests.events(1, 2))
                request = requests.direct_operate(crob(1, Operation.LATCH_OFF))
                other.session.submit(request, token=other)
                other.flush()
                await other.until(lambda other=other: any(isinstance(e, Failed) for e in other.events))  # type: ignore[misc]  # bound now
            assert site.plant.registers[1][20] == 1, "unauthenticated commands had no effect"
            assert site.outstation.exceptions["not authenticated"] > 1
            assert caplog.text.count("master authentication failed") == 1, "repeated failures are logged once"

    run(main())


def test_aggressive_mode_needs_no_challenge_when_accepted(tmp_path: Path) -> None:
    site = make_site(tmp_path, ", aggressive_mode: accept")

    async def main() -> None:
        async with site.serving():
            centre = ControlCentre(site, session=SecureMasterSession(7, USER, CIPHER, aggressive_mode=True))
            await centre.start()
            received_before = len(centre.octets)
            assert await centre.operate(crob(1, Operation.LATCH_ON)) == [Status.SUCCESS]
            assert site.plant.registers[1][20] == 1
            assert len(centre.octets) - received_before < 50, "an echo, and no challenge"

    run(main())
