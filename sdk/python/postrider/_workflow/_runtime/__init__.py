"""Makes asyncio deterministic within a workflow."""
