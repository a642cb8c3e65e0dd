package journal

import "postrider/internal/rawjson"

// ReadProgress returns Summary.Progress as a part of state, or nil. It decodes nothing, and stops at the entries, which the
// SDKs write last.
func ReadProgress(state []byte) []byte {
	if !Is(state) {
		return nil
	}

	for i, more := 1, true; more; {
		name, start, err := memberAt(state, i)
		if err != nil {
			return nil
		}
		if string(name) == "journal" {
			return nil
		}

		end, err := rawjson.SkipValue(state, start)
		if err != nil {
			return nil
		}
		if string(name) == "progress" {
			return state[start:end]
		}
		i, more, _ = rawjson.NextMember(state, end) // more is false after an error
	}
	return nil
}
