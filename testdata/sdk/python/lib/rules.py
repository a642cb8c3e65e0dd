"""A module of traps.py that a test edits."""

DISCOUNT = 5
