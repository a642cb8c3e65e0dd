"""An app's declarations, and the process that serves them to a node."""
