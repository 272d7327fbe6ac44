"""The errors of a configuration, for tests of the examples in the manual."""

from collections.abc import Sequence
from pathlib import Path

from gateway.config.load import ConfigErrors, check
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds


def errors_in(directory: Path) -> Sequence[str]:
    """Return the errors of the configuration in `directory`, one line each, as `gateway
    check` prints them.
    """
    report = check(directory, kinds())
    if report.site is None:
        return report.errors
    try:
        compile_site(report.site)
    except ConfigErrors as error:
        return error.errors
    return ()
