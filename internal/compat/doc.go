// Package compat contains only tests. They check that programs, scripts and databases that worked with the released
// commit ff44241 still work. The files in testdata/compat record what that commit offers. A later version may add to
// them, but may not remove or change anything.
package compat
