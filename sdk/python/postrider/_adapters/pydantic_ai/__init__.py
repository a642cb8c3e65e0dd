"""The parts of the adapter for Pydantic AI."""
