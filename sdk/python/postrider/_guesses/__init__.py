"""The rules of an app that is not strict. Released programs depend on their results, so they never change."""
