"""Commands see the credentials that systemd has loaded by name, but only for the service's configuration."""

from __future__ import annotations

from gateway.config import credentials
from gateway.config.credentials import credential_path


def test_service_credential_is_found_only_for_the_services_configuration(tmp_path, monkeypatch):
    site, other, loaded, unit = (tmp_path / name for name in ("site", "other", "loaded", "unit"))
    loaded.mkdir()
    (loaded / "mqtt").touch()
    (loaded / "gateway_deleted").touch()  # a stale copy from start-up, which the next start will not have
    unit.write_text(f"[Service]\nLoadCredential=gateway:{site}/credentials\n")
    monkeypatch.setattr(credentials, "SERVICE_CREDENTIALS", loaded)
    monkeypatch.setattr(credentials, "SERVICE_UNITS", (tmp_path / "missing", unit))
    assert credential_path("mqtt", site, {}) == loaded / "mqtt"
    assert credential_path("deleted", site, {}) == site / "credentials/deleted"
    assert credential_path("mqtt", other, {}) == other / "credentials/mqtt"
    assert credential_path("mqtt", site, {"CREDENTIALS_DIRECTORY": "/given"}).parent.name == "given"
