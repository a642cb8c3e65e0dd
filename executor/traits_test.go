package executor

import "postrider/internal/trait"

func (scriptedWorkflow) Traits() trait.Set { return trait.Set{Workflow: true} }
