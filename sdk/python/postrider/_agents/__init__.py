"""Tools, agents with handlers, and the effects and subscriptions that workflows also use."""
