"""Converts between typed values and JSON."""
