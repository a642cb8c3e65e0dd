package errcode

import "fmt"

// SizeLimit says where a limit on the size of a user's data comes from.
type SizeLimit string

// The flags that set such a limit, and Fixed for all other limits.
const (
	MaxRecord     SizeLimit = "--max-record"
	ToolMaxResult SizeLimit = "--tool-max-result"
	Fixed         SizeLimit = "a fixed limit"
)

// Advice returns the end of every error about the limit.
func (l SizeLimit) Advice() string {
	return "(" + string(l) + "); keep large data in a file, and pass a reference to it"
}

// Exceeded returns the error for data of size bytes, which follows the name of a field.
func (l SizeLimit) Exceeded(size, limit int) error {
	return fmt.Errorf("has %d bytes; at most %d are allowed %s", size, limit, l.Advice())
}
