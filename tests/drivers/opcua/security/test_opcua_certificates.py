"""Trusting and rejecting client certificates, and persisting the application certificate."""

from __future__ import annotations

import datetime
import socket
from pathlib import Path

import pytest
from click.testing import CliRunner
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.x509.oid import NameOID

from drivers.opcua.security.application_certificate import make_certificate
from drivers.opcua.security.certificates import REJECTED_MAX, CertificateFolder, application_uris
from drivers.opcua.security.host_names import local_host_names
from drivers.opcua.security.security_policies import POLICIES
from drivers.opcua.tools.commands import opcua
from drivers.opcua.wire.chunks import ChannelError
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.status_codes import StatusCode
from gateway.core.errors import ConfigError, GatewayError
from tests.drivers.opcua.attached import AttachedServer
from tests.drivers.opcua.scripted_client import CLIENT_URI, WALL_NS, certificate_of, der, key_of
from tests.support.declared_limits import reaches

pytestmark = pytest.mark.slow

YEAR_NS = 366 * 86_400 * 1_000_000_000
PEM = serialization.Encoding.PEM


@pytest.fixture
def folder(tmp_path: Path) -> CertificateFolder:
    for name in ("trusted", "issuers"):
        (tmp_path / name).mkdir()
    return CertificateFolder(tmp_path)


def status_of(folder: CertificateFolder, sent: bytes, now_ns: int | None = WALL_NS) -> StatusCode | None:
    """Return the status code of the rejection, or None if the certificate is accepted."""
    try:
        folder.check(sent, now_ns)
    except ChannelError as error:
        return error.status
    return None


def authority(name: str, issuer: str = "") -> x509.Certificate:
    """Return a CA certificate."""
    return signed_certificate(name, issuer or name, is_authority=True)


def signed_certificate(
    name: str, issuer: str, *, is_authority: bool = False, signs: bool = True
) -> x509.Certificate:
    names = [
        x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)]) for common_name in (name, issuer)
    ]
    start = datetime.datetime.fromtimestamp(WALL_NS / 1e9, datetime.UTC)
    usage = x509.KeyUsage(signs, signs, signs, signs, False, is_authority, is_authority, False, False)
    return (
        x509.CertificateBuilder(names[1], names[0], key_of(name).public_key(), 7)
        .not_valid_before(start)
        .not_valid_after(start + datetime.timedelta(days=400))
        .add_extension(x509.BasicConstraints(ca=is_authority, path_length=None), critical=True)
        .add_extension(x509.SubjectAlternativeName([x509.UniformResourceIdentifier(CLIENT_URI)]), False)
        .add_extension(usage, critical=True)
        .sign(key_of(issuer), hashes.SHA256())
    )


def test_own_certificate_is_created_once(folder):
    first = folder.open_identity("urn:gw", ["gw.local", "10.0.0.9"], WALL_NS)
    reopened = folder.open_identity("urn:other", ["elsewhere"], WALL_NS + 30 * YEAR_NS)
    assert reopened.certificate == first.certificate
    certificate = x509.load_der_x509_certificate(first.certificate)
    assert application_uris(certificate) == ["urn:gw"]
    assert 19 * YEAR_NS < first.ends_ns - WALL_NS < 20 * YEAR_NS
    assert (folder.folder / "own/key.pem").stat().st_mode & 0o777 == 0o600


def test_certificate_for_another_uri_is_kept_and_logged(folder, caplog):
    folder.open_identity("urn:gw", [], WALL_NS)
    caplog.clear()
    folder.open_identity("urn:renamed", [], WALL_NS)
    assert [record.server for record in caplog.records] == ["urn:renamed"]


def test_certificate_created_with_clock_at_1970_is_valid_today(folder):
    identity = folder.open_identity("urn:gw", [], 0)
    certificate = x509.load_der_x509_certificate(identity.certificate)
    assert certificate.not_valid_before_utc.timestamp() * 1e9 < WALL_NS < identity.ends_ns - 19 * YEAR_NS


def test_a_new_certificate_is_for_the_addresses_of_the_machine():
    name, *addresses = local_host_names("0.0.0.0")
    assert name == socket.gethostname()
    assert "127.0.0.1" not in addresses
    assert local_host_names("10.1.2.3") == [name, "10.1.2.3"]


def test_mismatched_or_missing_key_is_an_error(folder):
    folder.open_identity("urn:gw", [], WALL_NS)
    pem = key_of("other").private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    (folder.folder / "own/key.pem").write_bytes(pem)
    with pytest.raises(ConfigError, match="restore both together"):
        folder.open_identity("urn:gw", [], WALL_NS)
    (folder.folder / "own/key.pem").unlink()
    with pytest.raises(
        ConfigError, match=r"key\.pem is missing: a backup includes it only if made with --with-secrets"
    ):
        folder.open_identity("urn:gw", [], WALL_NS)
    folder.retire()
    folder.open_identity("urn:gw", [], WALL_NS)


def test_rejected_client_is_accepted_after_moving_file_to_trusted(folder):
    client = der(certificate_of("client"))
    assert status_of(folder, client) == StatusCode.BadCertificateUntrusted
    assert status_of(folder, client) == StatusCode.BadCertificateUntrusted
    (file,) = (folder.folder / "rejected").iterdir()
    assert file.name.startswith("Edge-Gateway-client.test-")
    file.rename(folder.folder / "trusted" / file.name)
    assert status_of(folder, client) is None
    (folder.folder / "trusted" / file.name).unlink()
    assert status_of(folder, client) == StatusCode.BadCertificateUntrusted


@reaches("drivers.opcua.security.certificates.REJECTED_MAX")
def test_number_of_rejected_certificates_is_limited(folder):
    key = key_of("client")
    for number in range(REJECTED_MAX + 5):
        status_of(folder, der(make_certificate(key, "urn:x", [f"host-{number}"], WALL_NS)))
    assert len(list((folder.folder / "rejected").iterdir())) == REJECTED_MAX


def test_certificates_issued_by_trusted_ca_are_accepted(folder):
    root, between, client = (
        authority("root"),
        authority("plant", "root"),
        signed_certificate("client", "plant"),
    )
    (folder.folder / "trusted/root.pem").write_bytes(root.public_bytes(PEM))
    assert status_of(folder, der(client)) == StatusCode.BadCertificateUntrusted
    with pytest.raises(ChannelError, match="the issuer 'CN=plant' is in neither `trusted` nor `issuers`"):
        folder.check(der(client), WALL_NS)
    # the client sends the intermediate certificate
    assert status_of(folder, der(client) + der(between)) is None
    (folder.folder / "issuers/plant.der").write_bytes(der(between))
    assert status_of(folder, der(client)) is None
    assert (
        status_of(folder, der(signed_certificate("client", "stranger"))) == StatusCode.BadCertificateUntrusted
    )


def test_a_client_that_sends_its_intermediate_ca_gets_a_session(tmp_path):
    server = AttachedServer(tmp_path)
    (server.trusted / "root.der").write_bytes(der(authority("root")))
    chain = signed_certificate("client", "plant"), authority("plant", "root")
    client = server.connect(next(iter(POLICIES)), SecurityMode.SIGN_AND_ENCRYPT, chain=chain)
    assert type(client.log_in()).__name__ == "ActivateSessionResponse"


def test_issuer_without_ca_flag_is_not_trusted(folder):
    (folder.folder / "trusted/root.der").write_bytes(der(signed_certificate("root", "root")))
    assert status_of(folder, der(signed_certificate("client", "root"))) == StatusCode.BadCertificateUntrusted


def revocation_list(issuer: str) -> x509.CertificateRevocationList:
    start = datetime.datetime.fromtimestamp(WALL_NS / 1e9, datetime.UTC)
    revoked = x509.RevokedCertificateBuilder(7).revocation_date(start).build()
    return (
        x509.CertificateRevocationListBuilder(authority(issuer).subject, revoked_certificates=[revoked])
        .last_update(start)
        .next_update(start + datetime.timedelta(days=9))
        .sign(key_of(issuer), hashes.SHA256())
    )


def test_revoked_certificate_is_rejected(folder):
    root, client = authority("root"), signed_certificate("client", "root")
    (folder.folder / "trusted/root.der").write_bytes(der(root))
    assert status_of(folder, der(client)) is None
    (folder.folder / "trusted/root.crl").write_bytes(der(revocation_list("root")))
    assert status_of(folder, der(client)) == StatusCode.BadCertificateRevoked


@pytest.mark.parametrize(
    ("sent", "status"),
    [
        (b"", StatusCode.BadCertificateInvalid),
        (b"\x30\x82\x10\x00", StatusCode.BadCertificateInvalid),
        (b"\x30\x00" * 9, StatusCode.BadCertificateInvalid),
        (b"no certificate at all", StatusCode.BadCertificateInvalid),
    ],
)
def test_malformed_certificate_is_rejected(folder, sent, status):
    assert status_of(folder, sent) == status


def test_validity_period_key_usage_and_key_size_are_checked(folder):
    client = certificate_of("client")
    (folder.folder / "trusted/client.der").write_bytes(der(client))
    for now_ns in (WALL_NS - YEAR_NS, WALL_NS + 21 * YEAR_NS):
        assert status_of(folder, der(client), now_ns) == StatusCode.BadCertificateTimeInvalid
    assert status_of(folder, der(client), None) is None  # the current time is unknown
    only_reads = signed_certificate("client", "client", signs=False)
    assert status_of(folder, der(only_reads)) == StatusCode.BadCertificateUseNotAllowed
    small = make_certificate(key_of("small", 1024), CLIENT_URI, [], WALL_NS)
    assert status_of(folder, der(small)) == StatusCode.BadCertificatePolicyCheckFailed


def test_invalid_certificate_files_are_logged_and_ignored(folder, caplog):
    (folder.folder / "trusted/notes.der").write_text("call Eve")
    (folder.folder / "trusted/readme.txt").write_text("hello")
    assert status_of(folder, der(certificate_of("client"))) == StatusCode.BadCertificateUntrusted
    assert [record.message for record in caplog.records] == ["invalid certificate file"]


def run(*args: str) -> str:
    """Run `gateway opcua` with these arguments and return its output."""
    result = CliRunner().invoke(opcua, args)
    assert result.exception is None, result.output
    return result.output


def test_trust_and_renew_commands(tmp_path, caplog):
    link_dir = tmp_path / "opcua" / "mes"
    folder = CertificateFolder(link_dir)
    old = folder.open_identity("urn:gw", ["gw.local", "10.0.0.9"], WALL_NS)
    client = der(certificate_of("client"))
    assert status_of(folder, client) == StatusCode.BadCertificateUntrusted
    state = ("--state", str(tmp_path))
    output = run("certificates", *state)
    assert [line.split()[0] for line in output.splitlines()] == ["own", "rejected"]
    assert not [record for record in caplog.records if record.levelname != "INFO"], (
        "the own key is no wrong certificate"
    )
    assert output.splitlines()[1].endswith(CLIENT_URI)
    run("trust", "client.test", *state, "--link", "mes")
    assert status_of(folder, client) is None
    with pytest.raises(GatewayError, match="0 rejected certificates matching 'x'"):
        CliRunner().invoke(opcua, ["trust", "x", *state], catch_exceptions=False)
    (link_dir / "trusted/notes.der").write_text("call Eve")
    assert f"{link_dir}/trusted/notes.der is not a valid certificate: " in run("certificates", *state)
    CertificateFolder(tmp_path / "opcua" / "press").open_identity("urn:gw:press", ["gw.local"], WALL_NS)
    heads = [line for line in run("certificates", *state).splitlines() if line.endswith(":")]
    assert heads == ["mes:", "press:"]
    with pytest.raises(GatewayError, match=r"several links \(mes, press\): select one with --link"):
        CliRunner().invoke(opcua, ["renew", "--yes", *state], catch_exceptions=False)
    run("renew", "--yes", "--link", "mes", *state)
    new = folder.open_identity("urn:gw", ["gw.local"], WALL_NS)
    assert new.certificate != old.certificate
    assert (link_dir / "own/certificate.der.old").read_bytes() == old.certificate


LEADING_TEXTS = [
    b"",
    "Bag Attributes\n    friendlyName: Müller\nsubject=CN = root\n".encode(),
    b"\xef\xbb\xbf",
]


@pytest.mark.parametrize("text", LEADING_TEXTS, ids=["none", "attributes", "byte order mark"])
@pytest.mark.parametrize("issuers", [["root"], ["plant", "root"]], ids=["one list", "two lists"])
def test_pem_files_may_have_leading_text_and_several_revocation_lists(folder, text, issuers):
    client = der(signed_certificate("client", "root"))
    (folder.folder / "trusted/root.pem").write_bytes(text + authority("root").public_bytes(PEM))
    assert status_of(folder, client) is None
    lists = [text + revocation_list(issuer).public_bytes(PEM) for issuer in issuers]
    (folder.folder / "trusted/root.crl").write_bytes(b"".join(lists))
    assert status_of(folder, client) == StatusCode.BadCertificateRevoked
