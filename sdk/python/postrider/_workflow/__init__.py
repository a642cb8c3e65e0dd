"""Runs workflows by replaying their journals."""
