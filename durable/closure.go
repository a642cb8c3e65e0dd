package durable

import (
	"reflect"
	"unsafe"
)

// inDataSegment marks an address behind the executable's code and read-only data.
var inDataSegment = 1

// mayCapture is false only if the function f cannot reach the variables of any execution.
//
// A func value points to an object with the address of the code and the captured variables. For a declared function, and
// for a literal that captures nothing, the linker puts that object between the executable's code and its data. An object
// that is created at run time cannot be there. With another layout, the result is true, which only costs replays.
func mayCapture[F any](f F) bool {
	object := *(*uintptr)(unsafe.Pointer(&f))
	code, data := reflect.ValueOf(thisFile).Pointer(), uintptr(unsafe.Pointer(&inDataSegment))
	return object < code || object > data
}
