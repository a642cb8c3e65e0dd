"""Modules of traps.py."""
