"""The driver for microcontroller boards with a real-time operating system. It uses `firmware_bridge`.

Start with `plugin`, then `driver`.
"""
