"""The health model, the status and the logs, built from what each part reports.

Start with `model`, then `status`.
"""
