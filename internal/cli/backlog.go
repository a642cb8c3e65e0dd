package cli

import (
	"strconv"
	"strings"

	"postrider/internal/cli/cmdkit"
)

// parseBacklog parses --max-backlog, which is N or N,M. It refuses a pair that looks like one number with a thousands
// separator: nobody pads a limit with zeros, and a tenant's limit above the node's would have no effect.
func parseBacklog(s string) (total, tenant int64, err error) {
	if s == "" {
		return 0, 0, nil
	}
	first, second, pair := strings.Cut(s, ",")
	first, second = strings.TrimSpace(first), strings.TrimSpace(second)
	if total, err = strconv.ParseInt(first, 10, 64); err == nil && pair {
		tenant, err = strconv.ParseInt(second, 10, 64)
	}
	if err != nil || total < 0 || tenant < 0 {
		return 0, 0, cmdkit.Usagef("--max-backlog: %q is not N or N,M, where N and M are record counts without thousands separators", s)
	}
	const ambiguous = "--max-backlog: %q is ambiguous; write %s for one limit of that many records, or "
	switch {
	case total > 0 && tenant > total:
		return 0, 0, cmdkit.Usagef(ambiguous+"%d for a limit of %[3]d in total, or 0,%d for a limit of %[4]d for each tenant", s, first+second, total, tenant)
	case len(second) > 1 && tenant == 0:
		return 0, 0, cmdkit.Usagef(ambiguous+"%d for a limit of %[3]d", s, first+second, total)
	case len(second) > 1 && second[0] == '0':
		return 0, 0, cmdkit.Usagef(ambiguous+"%d,%d for separate limits for the node and for each tenant", s, first+second, total, tenant)
	}
	return total, tenant, nil
}
