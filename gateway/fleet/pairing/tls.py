"""TLS between a gateway and its fleet server. Keys decide; neither addresses nor the gateway's clock do."""

from __future__ import annotations

import ssl
from typing import Final

# X509_V_FLAG_NO_CHECK_TIME of openssl/x509_vfy.h, for which Python has no name.
NO_CHECK_TIME: Final = 0x200000
CERTIFICATE_PATH: Final = "/v1/certificate"


def fleet_context(protocol: ssl._SSLMethod, authority: str) -> ssl.SSLContext:
    """For either end: TLS 1.3, and a certificate of the fleet's authority, whatever its names and dates.

    The authority signs nothing but gateways and fleet servers, and OpenSSL checks which of the two a
    certificate is for. Raises `ssl.SSLError`.
    """
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False
    context.verify_flags |= NO_CHECK_TIME
    context.load_verify_locations(cadata=authority)
    return context
