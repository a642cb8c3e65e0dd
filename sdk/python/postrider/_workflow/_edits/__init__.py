"""Handles edits of a workflow's code while its runs are open."""
