package adminapi

import (
	"strings"

	"postrider/executor/query"
	"postrider/outbox"
)

// The patterns use only syntax that means the same in ECMAScript, Python and Go. They describe the form of a value, so the
// parsers still refuse a day that does not exist or a duration that is too long.
const (
	nameForm     = `[A-Za-z0-9_-]{1,64}`
	controls     = `\x00-\x1F\x7F-\x9F`
	durationForm = `(([0-9]+(\.[0-9]*)?|\.[0-9]+) *(ns|us|µs|μs|ms|s|m|h|d|w) *)+`
	dateForm     = `[0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])`
	hourForm     = `([01][0-9]|2[0-3])`
	minuteForm   = `[0-5][0-9]`
	zoneForm     = `( ?([Zz]|UTC|GMT)|( ?[-+]| )` + hourForm + `(:?` + minuteForm + `)?)` // an unescaped + arrives as a space
	timeForm     = dateForm + `[Tt ]` + hourForm + `:` + minuteForm + `(:` + minuteForm + `(\.[0-9]+)?)?` + zoneForm
)

// namedPatterns are the patterns to which the source of the OpenAPI document refers by name.
var namedPatterns = map[string]string{
	"name":         `^` + nameForm + `$`,
	"receiver":     `^` + nameForm + `(@` + nameForm + `)?$`,
	"text":         `^[^` + controls + `]*$`,
	"key":          `^([^" ` + controls + `][^` + controls + `]*|"([^"\\` + controls + `]|\\["\\])+")$`,
	"branch":       `^[0-7][0-9A-HJKMNP-TV-Z]{25}$`,
	"base64":       `^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/][AQgw]==|[A-Za-z0-9+/]{2}[AEIMQUYcgkosw048]=)?$`,
	"duration":     `^ *\+?(0|` + durationForm + `) *$`,
	"time":         `^ *` + timeForm + ` *$`,
	"pastTime":     `^ *(now|(-?0|[-+]?` + durationForm + `)( *ago)?|` + timeForm + `) *$`,
	"inputStates":  listPattern(query.InputStates),
	"recordStates": listPattern(outbox.States),
	"callStatuses": listPattern(query.CallStatuses),
}

// listPattern matches one or more of the values and "all", separated by commas.
func listPattern(values []string) string {
	item := ` *(all|` + strings.Join(values, "|") + `) *`
	return `^` + item + `(,` + item + `)*$`
}

// expandPatterns replaces the name of each pattern in a document with the pattern.
func expandPatterns(value any) {
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			expandPatterns(item)
		}
	case map[string]any:
		for _, member := range v {
			expandPatterns(member)
		}
		if name, _ := v["pattern"].(string); namedPatterns[name] != "" {
			v["pattern"] = namedPatterns[name]
		}
	}
}
