package cmdkit

// QueueHint returns the end of a hint about a paused run, given the description of its queue. It is empty if that is.
func QueueHint(queue string) string {
	if queue == "" {
		return ""
	}
	return "; the run has " + queue + "; runs resume --drop-older DURATION discards the old ones"
}
