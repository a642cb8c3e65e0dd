package record

import (
	"errors"
	"fmt"
	"strings"
)

func checkFilter(s string) error {
	switch {
	case s == "":
		return errors.New("is empty")
	case len(s) > maxTopic:
		return fmt.Errorf("%.40q… is longer than %d bytes", s, maxTopic)
	case s[0] == '$':
		return fmt.Errorf("%.40q starts with $", s)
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

// filtersOverlap reports whether some topic matches both filters.
func filtersOverlap(a, b string) bool {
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

// filterMatches reports whether topic matches a filter that does not start with $.
func filterMatches(filter, topic string) bool {
	if filter == "" || topic == "" || topic[0] == '$' {
		return false
	}
	return filtersOverlap(filter, topic)
}
