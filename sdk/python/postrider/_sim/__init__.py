"""Sim, an in-memory node for tests."""
