"""Keeps suspended workflows in memory between steps."""
