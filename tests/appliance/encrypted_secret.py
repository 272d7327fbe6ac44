"""Upgrades a gateway whose secret is loaded by `LoadCredentialEncrypted=`, as described in
docs/start/appliance.md.
"""

from __future__ import annotations

from typing import Final

from tests.appliance.appliance import Appliance

SECRET: Final = "/etc/edge-gateway/credentials/mqtt-password"
ENCRYPTED: Final = "/etc/credstore.encrypted/mqtt-password"


def upgrades_with_an_encrypted_secret(appliance: Appliance) -> str:
    run = appliance.machine.run
    drop_in = appliance.machine.root / "etc/systemd/system/edge-gateway.service.d/secret.conf"
    run("mkdir", "-p", "/etc/credstore.encrypted")
    run("systemd-creds", "encrypt", "--with-key=host", SECRET, ENCRYPTED)
    run("rm", SECRET)
    drop_in.write_text(f"[Service]\nLoadCredentialEncrypted=mqtt-password:{ENCRYPTED}\n")
    try:
        run("systemctl", "daemon-reload")
        run("systemctl", "restart", "edge-gateway")
        appliance.wait_for_values()
        before = appliance.pid()
        output = run("dpkg", "-i", "/srv/2.deb")
        assert appliance.pid() not in {0, before}, output
        appliance.wait_for_values()
        appliance.wait_until_up("gateway")
    finally:
        drop_in.unlink()
        appliance.configure()
        run("systemctl", "daemon-reload")
        run("systemctl", "restart", "edge-gateway")
    return "the check finds the secret, and the new version runs"
