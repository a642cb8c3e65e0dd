package rawjson

import "bytes"

// ValidAfter is Valid for a later version of previous; see SkipMemberAfter.
func ValidAfter(b, previous []byte) bool {
	end, ok := skipAppended(b, 0, previous, MaxDepth)
	return ok && end == len(b) || Valid(b)
}

// SkipMemberAfter is SkipValue for a member of an object, which uses up one level of MaxDepth. previous is an earlier
// version of the value, and must be empty or valid. If it is an object that ends in a list to which the value only appends,
// as with a workflow's journal, the old items are compared instead of parsed. So are lists that have only lost a few items.
func SkipMemberAfter(b []byte, i int, previous []byte) (int, error) {
	if end, ok := skipAppended(b, i, previous, MaxDepth-1); ok {
		return end, nil
	}
	return skipValue(b, i, MaxDepth-1)
}

// skipAppended returns the index after the value at b[i] if that is valid, has no white space at its top level, and
// appends to the list that ends previous.
//
// A parser is in the same state before each member of both objects. If equal bytes follow, it is in the same state after
// them too, and the end of previous shows which state that is: after an item of a list in the object. FuzzValidAfter.
func skipAppended(b []byte, i int, previous []byte, maxDepth int) (end int, ok bool) {
	old, ok := bytes.CutSuffix(previous, []byte("]}"))
	if !ok || !bytes.ContainsAny(old[max(len(old)-1, 0):], `}]"`) { // b may continue a number, or fill an empty list
		return 0, false
	}

	head := old[:len(old)/2] // beyond it, parsing both versions costs more than the comparison saves
	j, before := 0, byte('{')
	for tries := 0; ; tries, before = tries+1, ',' {
		if tries == maxHeadMembers || !hasByte(b, i, before) || !hasByte(head, j, before) {
			return 0, false
		}
		if n, ok := matchShortened(b[i:], old[j:]); ok {
			i += n
			break
		}

		// Members before a journal come and go, so the version that reaches it first waits for the other.
		oldWaits, newWaits := bytes.HasPrefix(old[j:], journalMember), bytes.HasPrefix(b[i:], journalMember)
		if !oldWaits || newWaits {
			j = skipMember(head, j+1, maxDepth-1)
		}
		if j < len(head) && (!newWaits || oldWaits) {
			i = skipMember(b, i+1, maxDepth-1)
		}
	}

	var err error
	for hasByte(b, i, ',') {
		if i, err = skipValue(b, i+1, maxDepth-2); err != nil {
			return 0, false
		}
	}
	return i + 2, bytes.HasPrefix(b[i:], []byte("]}"))
}

// matchShortened returns the length of the prefix of b that equals old without a few items of its lists. old is a part of
// valid JSON, which stays valid without them. A result in a fan-out removes an item from two lists with thousands.
func matchShortened(b, old []byte) (n int, ok bool) {
	const maxRemoved, chunk = 4, 512
	for range maxRemoved + 1 {
		equal, limit := 0, min(len(b)-n, len(old))
		for equal+chunk <= limit && bytes.Equal(b[n+equal:][:chunk], old[equal:][:chunk]) {
			equal += chunk
		}
		for equal < limit && b[n+equal] == old[equal] {
			equal++
		}
		if equal == len(old) {
			return n + equal, true
		}

		start, end, ok := itemAround(old, equal)
		if !ok {
			break
		}
		n += start
		old = old[end:]
	}
	return 0, false
}

// itemAround finds an item of a list, together with one comma, that starts shortly before b[i] or there. b is a part of
// valid JSON. So a quote between punctuation and a letter opens a string, although b is not parsed from its start.
func itemAround(b []byte, i int) (start, end int, ok bool) {
	const reach = 128
	for start = min(i+1, len(b)); start > max(i-reach, 0); start-- {
		text := bytes.TrimPrefix(b[start:], []byte("{"))
		opensString := len(text) > 1 && text[0] == '"' && 'a' <= text[1] && text[1] <= 'z'
		followsComma := b[start-1] == ','
		if !opensString || !followsComma && b[start-1] != '[' {
			continue
		}

		end, err := SkipValue(b, start)
		switch {
		case err != nil:
			return 0, 0, false
		case hasByte(b, end, ',') && start <= i:
			return start, end + 1, true
		case hasByte(b, end, ']'):
			return start - 1, end, followsComma
		}
	}
	return 0, 0, false
}

// maxHeadMembers bounds the comparisons of skipAppended, each of which may read most of the value.
const maxHeadMembers = 16

var journalMember = []byte(`,"journal":[`)

func hasByte(b []byte, i int, c byte) bool { return i < len(b) && b[i] == c }

// skipMember returns the index after the member at b[i], or len(b) if it is invalid.
func skipMember(b []byte, i, maxDepth int) int {
	i, err := skipName(b, i)
	if err == nil {
		i, err = skipValue(b, i, maxDepth)
	}
	if err != nil {
		return len(b)
	}
	return i
}
