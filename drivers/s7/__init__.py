"""The driver for Siemens S7 controllers.

Start with `plugin`; `blocks` groups tags into requests, and `driver` polls them.
"""
