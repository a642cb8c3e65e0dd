package ingress

import "time"

// Skip is an app's declaration of --max-age or --latest, for the inputs of one agent.
type Skip struct {
	Filter, Agent string
	MaxAge        time.Duration // 0: no limit
	Latest        bool
}

// Connect asks for an input at start-up and after each new connection to the devices' broker. Run is in the default
// tenant. "*" stands for the agent's runs that have not ended, in all tenants.
type Connect struct{ Agent, Run string }
