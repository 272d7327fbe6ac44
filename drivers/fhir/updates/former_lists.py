"""Finds the lists of a patient that were keyed by a message, because the maps saw no number in it.

0.5.0 did this if the first repetition of PID-3 had no number. It also happens if there is only PID-4. The
patient has the identifier of each such ADT message.
"""

from __future__ import annotations

from drivers.fhir.results.identity import UNIQUE, identifier_tokens
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.results.numbers import derived_urn
from drivers.fhir.updates.server_state import ServerState


async def former_list_keys(key: str, patient: str, lookup: ResultLookup, server: ServerState) -> set[str]:
    """Return the other keys of the list `NAME.OWNER`. `patient` is the fullUrl of its Patient entry."""
    condition, name = lookup.patient_condition(patient), key.partition(".")[0]
    return {
        f"{name}.{derived_urn(f'identifier={UNIQUE}|{value}')}"
        for record in (await server.matching("Patient", condition) if condition else ())
        for system, value in identifier_tokens(record)
        if system == UNIQUE
    }
