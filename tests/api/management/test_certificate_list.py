"""The list of a site's certificates, and changes of trust as a link's own check sees them."""

import datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding

from drivers.opcua.security.application_certificate import make_certificate
from drivers.opcua.security.certificates import CertificateFolder
from drivers.opcua.wire.chunks import ChannelError
from gateway.api.management.certificate_list import list_certificates, trust_store
from gateway.config.load import load
from gateway.pipeline.plan.certificates import expiries
from gateway.pipeline.plan.kinds import kinds

NOW = datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC)
SITE = """
version: 1
gateway: {name: g, site: s}
links:
  mes: {driver: opcua, role: server, listen: 127.0.0.1, certificates: pki}
  press: {driver: opcua, url: "opc.tcp://127.0.0.1"}
uplinks:
  cloud: {kind: mqtt, url: "mqtts://127.0.0.1", ca: ca.pem}
"""


@pytest.fixture(scope="module")
def make():
    key = rsa.generate_private_key(65537, 2048)

    def certificate(age_days=0, encoding=Encoding.DER):
        created_ns = int(NOW.timestamp() - age_days * 86_400) * 10**9
        return make_certificate(key, "urn:peer", ["peer"], created_ns, years=1).public_bytes(encoding)

    return certificate


@pytest.fixture
def site(tmp_path, make):
    (tmp_path / "gateway.yaml").write_text(SITE)
    (tmp_path / "ca.pem").write_bytes(make(350, Encoding.PEM))
    return load(tmp_path / "gateway.yaml", kinds())


def write(path, data):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)
    return data


def test_certificates_are_listed_with_their_validity_and_unreadable_files_are_named(site, tmp_path, make):
    write(tmp_path / "pki/trusted/windows.CER", make(400, Encoding.PEM).replace(b"\n", b"\r\n"))
    write(tmp_path / "pki/trusted/cut.der", make()[:200])
    write(tmp_path / "pki/rejected/early.der", make(-10))
    write(tmp_path / "opcua/press/own/certificate.der", make())
    listed = list_certificates(site, tmp_path, NOW)
    assert [(item.owner, item.use, item.validity) for item in listed.certificates] == [
        ("server mes", "rejected", "not_yet_valid"),
        ("link press", "own", "valid"),
        ("server mes", "trusted", "expired"),
        ("uplink cloud", "configured", "expiring"),
    ]
    assert listed.errors == ["server mes: trusted/cut.der is not a certificate in PEM or DER format"]


def pem(subject, issuer, days):
    key = ec.generate_private_key(ec.SECP256R1())
    names = [x509.Name.from_rfc4514_string(f"CN={name}") for name in (issuer, subject)]
    builder = x509.CertificateBuilder(*names, key.public_key(), 1).not_valid_before(NOW.replace(year=2020))
    builder = builder.not_valid_after(NOW + datetime.timedelta(days))
    return builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM)


def test_all_certificates_of_a_file_are_listed_and_a_chain_expires_with_its_issuer(site, tmp_path):
    write(tmp_path / "ca.pem", pem("leaf", "middle", 300) + pem("middle", "root", 5) + pem("old", "old", -1))
    listed = [(item.name, item.validity) for item in list_certificates(site, tmp_path, NOW).certificates]
    assert listed == [("old", "expired"), ("middle", "expiring"), ("leaf", "valid")]
    [expiry] = expiries(site)
    assert expiry.is_due(NOW)
    assert f"an issuer in {tmp_path}/ca.pem expires in 5 days" in expiry.warning(NOW)


def test_a_large_bundle_does_not_fill_the_list(site, tmp_path):
    write(tmp_path / "ca.pem", b"".join(pem(number, number, 300) for number in range(30)))
    assert len(list_certificates(site, tmp_path, NOW).certificates) == 10


@pytest.mark.parametrize(("age_days", "validity"), [(400, "expired"), (-10, "not_yet_valid")])
def test_a_peer_that_is_rejected_for_its_dates_is_listed(site, tmp_path, make, age_days, validity):
    folder, der = CertificateFolder(tmp_path / "pki"), make(age_days)

    def connect():
        with pytest.raises(ChannelError, match="only valid from"):
            folder.check(der, int(NOW.timestamp()) * 10**9)
        listed = list_certificates(site, tmp_path, NOW).certificates
        return [(item.use, item.validity) for item in listed if item.link]

    assert connect() == [("rejected", validity)]
    trust_store(site, "mes", tmp_path).trust(der)
    assert connect() == [("trusted", validity)]


def test_a_change_of_trust_applies_to_all_copies_and_to_no_other_certificate(site, tmp_path, make):
    folder, store = CertificateFolder(tmp_path / "pki"), trust_store(site, "mes", tmp_path)
    old, new = (write(tmp_path / f"pki/{name}/peer.der", make()) for name in ("trusted", "rejected"))
    store.trust(new)
    assert folder.check(old, None) != folder.check(new, None)
    write(tmp_path / "pki/trusted/copy.der", old)
    store.distrust(old)
    folder.check(new, None)
    with pytest.raises(ChannelError, match="not trusted"):
        folder.check(old, None)


def test_a_file_with_several_certificates_is_not_moved(site, tmp_path, make):
    write(tmp_path / "pki/rejected/two.pem", make(0, Encoding.PEM) + make(0, Encoding.PEM))
    store = trust_store(site, "mes", tmp_path)
    with pytest.raises(ValueError, match="other certificates too"):
        store.trust(next(store.certificates(pytest.fail)).der)


def test_a_client_link_never_returns_to_trust_on_first_use(site, tmp_path, make):
    store = trust_store(site, "press", tmp_path)
    old, new = (write(tmp_path / f"opcua/press/trusted/{name}.der", make()) for name in "ab")
    store.distrust(old)
    with pytest.raises(ValueError, match="only trusted certificate"):
        store.distrust(new)
