package record

// Limits on the effects of one step. The executor enforces them.
const (
	MaxStepRecords = 1000
	MaxStepBytes   = 8 << 20 // total data of the records

	// MaxWorkflowRecords leaves room for a question and its timer for each entry that a journal can have.
	MaxWorkflowRecords = 10_000
)
