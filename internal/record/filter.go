package record

import (
	"errors"
	"fmt"
	"strings"
)

// CheckFilter validates an MQTT topic filter, and rejects shared subscriptions. The error text is meant to follow a
// noun.
func CheckFilter(s string) error {
	switch {
	case s == "":
		return errors.New("is empty")
	case len(s) > maxTopic:
		return fmt.Errorf("%.40q… is longer than %d bytes", s, maxTopic)
	case strings.HasPrefix(s, "$share/") || strings.HasPrefix(s, "$queue/"):
		return fmt.Errorf("%.40q is a shared subscription, which would split the inputs of a run among nodes; "+
			"use the filter without its prefix", s)
	}
	if err := CheckText(s); err != nil {
		return err
	}

	for rest, more := s, true; more; {
		var level string
		level, rest, more = strings.Cut(rest, "/")
		if level == "#" && !more || level == "+" || !strings.ContainsAny(level, "+#") {
			continue
		}
		return fmt.Errorf("%.80q: + and # must each occupy a whole level, and # must be last", s)
	}

	return nil
}

// FiltersOverlap reports whether some topic matches both filters.
func FiltersOverlap(a, b string) bool {
	// A wildcard at the first level matches no topic that starts with $.
	if strings.HasPrefix(a, "$") != strings.HasPrefix(b, "$") {
		return false
	}
	for {
		x, restX, moreX := strings.Cut(a, "/")
		y, restY, moreY := strings.Cut(b, "/")
		switch {
		case x == "#" || y == "#":
			return true
		case x != "+" && y != "+" && x != y:
			return false
		case !moreX && !moreY:
			return true
		case !moreX:
			return restY == "#" // # also matches zero levels
		case !moreY:
			return restX == "#"
		}
		a, b = restX, restY
	}
}

// FilterMatches reports whether topic matches filter.
func FilterMatches(filter, topic string) bool {
	return filter != "" && topic != "" && FiltersOverlap(filter, topic)
}
