"""Syntax checks for codes whose code system is not fully included in the definitions."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Final, TypeAlias

from drivers.fhir.fhirpath.units import read_unit

HasCode: TypeAlias = Callable[[str], bool | None]
"""Predicate for whether a system or value set contains a code.

It returns None if that cannot be determined.
"""

MEDIA_TYPES: Final = "urn:ietf:bcp:13"
LANGUAGES: Final = "urn:ietf:bcp:47"
COUNTRIES: Final = "urn:iso:std:iso:3166"
CURRENCIES: Final = "urn:iso:std:iso:4217"
UNITS: Final = "http://unitsofmeasure.org"
PARTIAL_VALUE_SETS: Final[Mapping[str, str]] = {
    COUNTRIES: "http://hl7.org/fhir/ValueSet/iso3166-1-2",
    UNITS: "http://hl7.org/fhir/ValueSet/ucum-common",
}
"""For each of these systems, the standard value set that lists some of its codes."""

_MEDIA_TYPE: Final = re.compile(r"[\w!#$&^.+-]+/[\w!#$&^.+*-]+(?:\s*;.*)?|json|xml|ttl", re.ASCII)
_LANGUAGE: Final = re.compile(r"(?:[a-zA-Z]{2,8}|[xi])(?:-[a-zA-Z0-9]{1,8})*", re.ASCII)
_OTHER_COUNTRY: Final = re.compile(  # ISO 3166-1: includes user-assigned, reserved and former codes
    r"[A-Z]{3}|\d{3}|AA|Q[M-Z]|X[A-Z]|ZZ"
    r"|A[CN]|BU|C[PQS]|DG|E[AUZ]|FX|IC|NT|SU|T[AP]|U[KN]|YU|ZR",
    re.ASCII,
)
_CURRENCY: Final = re.compile(r"[A-Z]{3}", re.ASCII)
_UNIT: Final = re.compile(r"(?:[!-Z\\^-z|~]|\[[!-Z^-~]*\]|\{[ -z|~]*\})+", re.ASCII)  # UCUM 2.1, §2 and §6
_CURRENCIES_NOW: Final = (
    "AED AFN ALL AMD ANG AOA ARS AUD AWG AZN BAM BBD BDT BGN BHD BIF BMD BND BOB BOV BRL BSD BTN BWP BYN "
    "BZD CAD CDF CHE CHF CHW CLF CLP CNY COP COU CRC CUC CUP CVE CZK DJF DKK DOP DZD EGP ERN ETB EUR FJD "
    "FKP GBP GEL GHS GIP GMD GNF GTQ GYD HKD HNL HRK HTG HUF IDR ILS INR IQD IRR ISK JMD JOD JPY KES KGS "
    "KHR KMF KPW KRW KWD KYD KZT LAK LBP LKR LRD LSL LYD MAD MDL MGA MKD MMK MNT MOP MRU MUR MVR MWK MXN "
    "MXV MYR MZN NAD NGN NIO NOK NPR NZD OMR PAB PEN PGK PHP PKR PLN PYG QAR RON RSD RUB RWF SAR SBD SCR "
    "SDG SEK SGD SHP SLE SLL SOS SRD SSP STN SVC SYP SZL THB TJS TMT TND TOP TRY TTD TWD TZS UAH UGX USD "
    "USN UYI UYU UYW UZS VED VES VND VUV WST XAF XAG XAU XBA XBB XBC XBD XCD XCG XDR XOF XPD XPF XPT XSU "
    "XTS XUA XXX YER ZAR ZMW ZWG ZWL"
)  # includes some recently withdrawn codes; a newer code is left unchecked
_KNOWN_CURRENCIES: Final = frozenset(_CURRENCIES_NOW.split())


def undetermined(_code: str) -> None:
    """Return None (undetermined) for any code of an unavailable system."""


def _has_media_type(code: str) -> bool:
    return _MEDIA_TYPE.fullmatch(code) is not None


def _has_language(code: str) -> bool:
    return _LANGUAGE.fullmatch(code) is not None


def _has_country(code: str) -> bool | None:
    return None if _OTHER_COUNTRY.fullmatch(code) else False


def _has_currency(code: str) -> bool | None:
    if code in _KNOWN_CURRENCIES:
        return True
    return None if _CURRENCY.fullmatch(code) else False


def _has_unit(code: str) -> bool | None:
    if not _UNIT.fullmatch(code):
        return False
    return True if read_unit(code) is not None else None


SYNTAX_CHECKS: Final[Mapping[str, HasCode]] = {
    MEDIA_TYPES: _has_media_type,
    LANGUAGES: _has_language,
    COUNTRIES: _has_country,
    CURRENCIES: _has_currency,
    UNITS: _has_unit,
}
"""For each system, the check for a code that is not in its `PARTIAL_VALUE_SETS` value set."""
