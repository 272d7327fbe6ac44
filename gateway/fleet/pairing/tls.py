"""TLS between a gateway and its fleet server.

Trust depends only on keys, not on addresses or the gateway's clock.
"""

from __future__ import annotations

import ssl
from typing import Final

# X509_V_FLAG_NO_CHECK_TIME from openssl/x509_vfy.h, which Python does not expose.
NO_CHECK_TIME: Final = 0x200000
CERTIFICATE_PATH: Final = "/v1/certificate"


def fleet_context(protocol: ssl._SSLMethod, authority: str) -> ssl.SSLContext:
    """Return a TLS 1.3 context for either side that trusts the fleet's CA, ignoring names and dates.

    The CA signs only gateways and fleet servers, and OpenSSL checks which of the two a certificate is for.
    Raises `ssl.SSLError`.
    """
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False
    context.verify_flags |= NO_CHECK_TIME
    context.load_verify_locations(cadata=authority)
    return context
