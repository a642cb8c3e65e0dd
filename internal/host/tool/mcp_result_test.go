package tool

import (
	"strings"
	"testing"
)

func TestAnyServerMaySendJSONOrAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	result := func(text, more string) string {
		return `{"content":[{"type":"text","text":` + string(jsonString(text)) + `}],` + more + `}`
	}
	const isJSON, uncertain = `"_meta":{"postrider/json":true}`, `"isError":true,"_meta":{"postrider/uncertain":true}`

	for raw, want := range map[string]string{
		result(`{"n": 12345678901234567890}`, isJSON):       `ok: {"n": 12345678901234567890}`,
		result("[1]", `"_meta":{"postrider/json":false}`):   `ok: "[1]"`,
		result("[1]", `"_meta":[]`):                         `ok: "[1]"`,
		result("NaN", isJSON):                               "uncertain: the tool ran, but its result is not the JSON text~",
		result("no", `"isError":true,`+isJSON):              "error: no",
		result("Timeout\n  in pay", uncertain):              "uncertain: Timeout\n  in pay",
		result("", uncertain):                               "uncertain: the tool reported an unknown outcome",
		result("A"+strings.Repeat("x", 1e5)+"Z", uncertain): "uncertain: Ax~x\n…\nx~xZ",
	} {
		value, err := callResult([]byte(raw), 100)
		expect(t, outcome(value, reportedOutcome(err)), want)
	}
}
