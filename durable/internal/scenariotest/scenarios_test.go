// Package scenariotest plays the scenarios of testdata/sdk on apps of package durable. It has only tests.
package scenariotest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"postrider/internal/rawjson"
	"postrider/internal/test/leaktest"
	"postrider/internal/test/testsize"
)

const testdata = "../../../testdata/sdk"

func TestMain(m *testing.M) { leaktest.Main(m) }

// scenario is one combination of a scenario's alternatives.
type scenario struct {
	name   string // FILE: NAME
	number int    // of the combination, from 1
	play   func(*testing.T) (failure string)
}

func TestScenarios(t *testing.T) { playAll(t, workflowScenarios()) }

func TestJournalsAndChecksums(t *testing.T) { playAll(t, slices.Concat(journals(), checksums())) }

func TestExceptionsNameExistingScenarios(t *testing.T) {
	all := slices.Concat(journals(), checksums(), workflowScenarios())
	for reason, entries := range exceptions {
		for _, entry := range entries {
			if !exists(entry, all) {
				t.Errorf("%q is listed under %q, but does not exist", entry, reason)
			}
		}
	}
}

func workflowScenarios() (all []scenario) {
	scripts, err := filepath.Glob(filepath.Join(testdata, "scripted", "*.json"))
	must(err)
	for _, path := range append(scripts, testdata+"/scenarios.json", testdata+"/simulations.json", testdata+"/nesting.json") {
		all = append(all, readScenarios(path)...)
	}
	return all
}

func playAll(t *testing.T, all []scenario) {
	counts, played := map[string]int{}, map[string]int{}
	for _, s := range all {
		reason := exceptionFor(s)
		counts[reason]++
		if played[s.name+reason]++; played[s.name+reason] > limitFor(reason) {
			continue
		}

		t.Run(fmt.Sprintf("%s (%d)", s.name, s.number), func(t *testing.T) {
			t.Parallel()
			switch failure := s.play(t); {
			case reason == "" && failure != "":
				t.Error(failure)
			case reason != "" && failure == "":
				t.Errorf("it passes, but is listed under %q", reason)
			case reason != "":
				t.Log("as expected:", failure)
			}
		})
	}

	for _, reason := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%4d %s", counts[reason], cmp.Or(reason, "apply"))
	}
}

// limitFor returns how many combinations of a scenario are played.
func limitFor(reason string) int {
	if reason != "" {
		return testsize.Full(0, math.MaxInt)
	}
	return testsize.Full(2, math.MaxInt)
}

// parseEntry splits an entry of exceptions. Without numbers, it stands for all combinations.
func parseEntry(entry string) (name string, numbers []int) {
	name, ranges, _ := strings.Cut(entry, " #")
	for r := range strings.FieldsSeq(ranges) {
		from, to, _ := strings.Cut(r, "-")
		for n := integer(from); n <= integer(cmp.Or(to, from)); n++ {
			numbers = append(numbers, n)
		}
	}
	return name, numbers
}

func exceptionFor(s scenario) (reason string) {
	for _, reason := range slices.Sorted(maps.Keys(exceptions)) {
		for _, entry := range exceptions[reason] {
			if name, numbers := parseEntry(entry); name == s.name && (numbers == nil || slices.Contains(numbers, s.number)) {
				return reason
			}
		}
	}
	return ""
}

func exists(entry string, all []scenario) bool {
	name, numbers := parseEntry(entry)
	highest := slices.Max(append(numbers, 1))
	return slices.ContainsFunc(all, func(s scenario) bool { return s.name == name && s.number == highest })
}

func readFile(path string) []byte {
	content, err := os.ReadFile(path)
	must(err)
	return content
}

// member is a member of a JSON object.
type member struct {
	key   string
	value json.RawMessage
}

// members keeps the order of an object, because the keys of a step apply in order.
func members(text []byte) (all []member) {
	d := json.NewDecoder(bytes.NewReader(text))
	_, err := d.Token()
	for must(err); d.More(); {
		key, err := d.Token()
		must(err)
		all = append(all, member{key: key.(string)})
		must(d.Decode(&all[len(all)-1].value))
	}
	return all
}

func elements(text []byte) (all []json.RawMessage) {
	must(json.Unmarshal(text, &all))
	return all
}

func readScenarios(path string) (all []scenario) {
	file := strings.TrimSuffix(filepath.Base(path), ".json")
	isScripted := file != "scenarios" && file != "simulations"
	top := members(readFile(path))
	shared := map[string]json.RawMessage{"$bug_location": encode(`^panic at script_test.go:\d+$`)}
	for _, m := range top {
		if strings.HasPrefix(m.key, "$") {
			shared[m.key] = m.value
		}
	}

	for _, m := range top {
		if shared[m.key] != nil {
			continue
		}

		for i, instructions := range combinations(elements(m.value), shared) {
			if !isScripted && instructions[0].key != "app" {
				instructions = slices.Insert(instructions, 0, instruction{"app", list{"shop", 1}})
			}
			all = append(all, scenario{file + ": " + m.key, i + 1, func(t *testing.T) string {
				p := &player{pending: instructions, variables: object{}, parts: object{}, mayPause: !isScripted}
				p.deep = deepList(m.key)
				p.failsTogether = file == "interruption" || slices.Contains(withAll, file+": "+m.key)
				for name, value := range shared {
					p.variables[name] = decode(value)
				}
				return p.play(t)
			}})
		}
	}
	return all
}

// deepList returns lists that are nested too deeply for a journal, or as deeply as the SDKs allow.
func deepList(scenario string) string {
	depth := rawjson.MaxDepth - 2
	if strings.Contains(scenario, "deepest") {
		depth = 900
	}
	return strings.Repeat("[", depth) + strings.Repeat("]", depth)
}

// combinations returns the instructions for each choice of alternatives.
func combinations(steps []json.RawMessage, shared map[string]json.RawMessage) [][]instruction {
	if len(steps) == 0 {
		return [][]instruction{nil}
	}

	var all [][]instruction
	rests := combinations(steps[1:], shared)
	for _, step := range alternatives(steps[0], shared) {
		for _, rest := range rests {
			all = append(all, slices.Concat(instructionsOf(step), rest))
		}
	}
	return all
}

// alternatives leaves out those for one language. If no others remain, Go takes Python's.
func alternatives(step json.RawMessage, shared map[string]json.RawMessage) []json.RawMessage {
	keys := members(step)
	if len(keys) != 1 || keys[0].key != "each" {
		return []json.RawMessage{step}
	}

	each := keys[0].value
	if name := text(decode(each)); name != "" {
		each = shared[name]
	}
	byLanguage := map[string][]json.RawMessage{}
	for _, alternative := range elements(each) {
		language := text(at(decode(alternative), "only"))
		byLanguage[language] = append(byLanguage[language], alternative)
	}
	if byLanguage[""] == nil {
		return byLanguage["python"]
	}
	return byLanguage[""]
}

// instructionsOf splits the keys that do two things, because a new app needs a new bubble.
func instructionsOf(step json.RawMessage) (all []instruction) {
	for _, m := range members(step) {
		switch m.key {
		case "flow":
			all = append(all, instruction{"declare", decode(m.value)}, instruction{"begin", nil})
		case "pauses":
			parts := elements(m.value)
			all = append(append(all, instructionsOf(parts[0])...), instruction{"paused", decode(parts[1])})
		default:
			all = append(all, instruction{m.key, decode(m.value)})
		}
	}
	return all
}
