"""Imports a signal list into `expose`."""
