//go:build !linux

package sqlite

import "errors"

func allocate(int, int64, int64) error { return errors.ErrUnsupported }

func dropCache(int) {}
