"""The running gateway: start, reload and stop. It does not refer to any specific feature.

Start with `runtime`; `services` runs the services of the host and of the features.
"""
