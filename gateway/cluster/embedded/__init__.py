"""The cluster member as a service of the running gateway.

Start with `service`.
"""
