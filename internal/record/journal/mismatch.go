package journal

import "slices"

// Counterpart returns the recorded operation with an ID if a new one differs from it only in its arguments, or else nil.
// It has a position among the total of its step's operations of that kind and name.
func (j *Journal) Counterpart(id, operation string) (op *Operation, position, total int) {
	now := parseOperation(operation)
	alike := slices.DeleteFunc(j.Operations(nil, false), func(o *Operation) bool {
		return o.Kind != now.Kind || o.Name != now.Name || o.Status == NotSent
	})

	i := slices.IndexFunc(alike, func(o *Operation) bool { return o.ID == id })
	if i < 0 {
		return nil, 0, 0
	}
	op = alike[i]

	alike = slices.DeleteFunc(alike, func(o *Operation) bool { return o.Started.Step != op.Started.Step })
	return op, slices.Index(alike, op), len(alike)
}
