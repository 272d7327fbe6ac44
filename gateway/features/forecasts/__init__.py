"""Forecasts of tags from their history, computed in a child process or by a remote analyst.

Start with `feature`, then `service`; `forecast` has the methods.
"""
