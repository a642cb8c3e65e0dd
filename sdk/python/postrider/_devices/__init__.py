"""The agent behind app.devices, which keeps each device in its desired state."""
