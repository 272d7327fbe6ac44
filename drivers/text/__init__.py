"""The text driver, which reads lines from scales, barcode scanners and instruments.

Start with `driver.py`. It only moves lines: `gateway.kit.messages` reads their fields.
"""
