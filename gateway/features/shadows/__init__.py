"""Device shadows and shared folders, which both the gateway and a cloud may change while offline.

Start with `feature`, then `service`.
"""
