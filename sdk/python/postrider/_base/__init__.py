"""What all other folders build on: errors, JSON, time, topics and stack inspection."""
