package cli

import (
	"cmp"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/record"
	"postrider/internal/units"
	"postrider/node"
)

// skipFlags defines --max-age and --latest. parseSkip reads them.
func skipFlags(f *pflag.FlagSet) {
	f.StringArray("max-age", nil, "skip an input from --subscribe that has waited too long, as `FILTER=DURATION`; "+
		"may be repeated; not read from the environment")
	f.StringArray("latest", nil, "on the --subscribe topics that match `FILTER`, keep only the newest pending input "+
		"per topic and run; may be repeated; not read from the environment")
	setFlagGroup(f, groupMessaging, "max-age", "latest")
}

func parseSkip(f *pflag.FlagSet) (s node.Skip, err error) {
	for _, value := range f.Lookup("max-age").Value.(pflag.SliceValue).GetSlice() {
		filter, age, err := parseMaxAge(value)
		if err != nil {
			return s, cmdkit.WithHint(err, "write it like --max-age 'sensors/+/temperature=30s'")
		}

		if s.MaxAge == nil {
			s.MaxAge = map[string]time.Duration{}
		}
		s.MaxAge[filter] = min(age, cmp.Or(s.MaxAge[filter], age))
	}

	for _, filter := range f.Lookup("latest").Value.(pflag.SliceValue).GetSlice() {
		if err := record.CheckFilter(filter); err != nil {
			return s, cmdkit.WithHint(cmdkit.Usagef("--latest: filter %w", err),
				"write it like --latest 'sensors/+/temperature'")
		}
		s.Latest = append(s.Latest, filter)
	}
	return s, nil
}

// parseMaxAge splits FILTER=DURATION at the last =, because a filter may contain that character.
func parseMaxAge(value string) (filter string, age time.Duration, err error) {
	i := strings.LastIndexByte(value, '=')
	if i < 0 {
		return "", 0, cmdkit.Usagef("--max-age: %.80q is not FILTER=DURATION", value)
	}

	filter = strings.TrimSpace(value[:i])
	if err := record.CheckFilter(filter); err != nil {
		return "", 0, cmdkit.Usagef("--max-age: filter %w", err)
	}
	if age, err = units.ParseDuration(value[i+1:]); err != nil {
		return "", 0, cmdkit.Usagef("--max-age: %w", err)
	}
	if age < time.Millisecond {
		return "", 0, cmdkit.Usagef("--max-age: %s is below the minimum of 1ms", age)
	}
	return filter, age, nil
}
