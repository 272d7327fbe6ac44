"""The public interface for drivers: see docs/development/drivers.md.

`driver.pyi` lists the names. Each is imported on first use.
"""

from gateway.kit.lazy_exports import export_lazily

export_lazily(globals())
