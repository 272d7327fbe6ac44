"""Fixtures for all OPC UA tests."""

from __future__ import annotations

import itertools
from functools import cache
from types import SimpleNamespace

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa

from drivers.opcua.security import certificates


@cache
def _numbered_key(_number: int, **options: int) -> rsa.RSAPrivateKey:
    return rsa.generate_private_key(**options)


@pytest.fixture(autouse=True)
def _reuse_generated_keys():
    """Reuse RSA keys across tests, because generating one is slow. Within a test, all keys differ."""
    numbers = itertools.count()
    module = SimpleNamespace(**vars(rsa))
    module.generate_private_key = lambda **options: _numbered_key(next(numbers), **options)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(certificates, "rsa", module)
        yield
