"""Declares devices, and requests holds. The node runs their rules."""
