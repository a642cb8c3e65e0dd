package record

import (
	"slices"
	"testing"
)

func FuzzParsePartitions(f *testing.F) {
	for _, seed := range []string{"0-3,7", " 15 , 2 - 2,2", "3-1", "16", ","} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, text string) {
		got, err := ParsePartitions(text)
		if err != nil {
			return
		}

		ascending := slices.Compact(slices.Sorted(slices.Values(got)))
		if len(got) == 0 || CheckPartitions(got) != nil || !slices.Equal(got, ascending) {
			t.Fatalf("%q was parsed as %v", text, got)
		}
	})
}
