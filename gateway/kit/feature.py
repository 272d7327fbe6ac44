"""The public interface for features: see docs/development/features.md.

`feature.pyi` lists the names. Each is imported on first use.
"""

from gateway.kit.lazy_exports import export_lazily

export_lazily(globals())
