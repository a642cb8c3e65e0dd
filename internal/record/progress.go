package record

// NodeProgress returns the topic on which a node retains its latest ship sequence, in the format of a Birth. Only the node
// itself reads it, to detect a rollback. Unlike the node state, it is never overwritten by a will.
func (t Topics) NodeProgress(node string) string { return t.base() + "nodes/" + node + "/progress" }
