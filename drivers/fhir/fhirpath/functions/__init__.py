"""The FHIRPath functions, by name.

Start with the table below; `existence` has the simplest functions.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from drivers.fhir.fhirpath.closures import Function
from drivers.fhir.fhirpath.functions import (
    aggregates,
    conversion,
    existence,
    filtering,
    mathematics,
    resources,
    sorting,
    strings,
    subsetting,
    times,
    type_tests,
)

FUNCTIONS: Final[Mapping[str, Function]] = {
    **existence.FUNCTIONS,
    **filtering.FUNCTIONS,
    **sorting.FUNCTIONS,
    **subsetting.FUNCTIONS,
    **conversion.FUNCTIONS,
    **strings.FUNCTIONS,
    **mathematics.FUNCTIONS,
    **times.FUNCTIONS,
    **aggregates.FUNCTIONS,
    **type_tests.FUNCTIONS,
    **resources.FUNCTIONS,
}
