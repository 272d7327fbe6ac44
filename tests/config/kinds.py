"""Re-export of the table of driver and uplink kinds from `app`, for configuration tests."""

from __future__ import annotations

from gateway.pipeline.plan.kinds import kinds

__all__ = ["kinds"]
