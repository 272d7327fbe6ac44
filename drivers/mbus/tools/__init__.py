"""The probe, the bus scan and the simulator of the M-Bus driver.

Start with `commands.py`.
"""
