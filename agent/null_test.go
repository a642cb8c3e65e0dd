package agent

import (
	"reflect"
	"testing"
)

// Dataclasses, Pydantic models and Go structs write null for every field that is not set.
func TestNullMeansAbsent(t *testing.T) {
	const noEffects = `"events":null,"commands":null,"messages":null,"cancel":null,"next":null`
	for with, without := range map[string]string{
		`{"id":"a","error":null,"heartbeat":null,"log":null,` + noEffects + `}`:                                        `{"id":"a"}`,
		`{"id":"a","state":null,"error":null}`:                                                                         `{"id":"a","state":null}`,
		`{"id":"a","events":[{"type":"e","data":1,"subject":null}]}`:                                                   `{"id":"a","events":[{"type":"e","data":1}]}`,
		`{"id":"a","commands":[{"type":"c","agent":null,"run":null,"id":null,"in":null,"at":null,"expires_in":null}]}`: `{"id":"a","commands":[{"type":"c"}]}`,
		`{"id":"a","commands":[{"in":null,"at":"2030-01-01T00:00:00Z"},{"in":"5m","at":null}]}`:                        `{"id":"a","commands":[{"at":"2030-01-01T00:00:00Z"},{"in":"5m"}]}`,
		`{"id":"a","messages":[{"data":1,"text":null,"base64":null,"retain":null,"expires_in":null}]}`:                 `{"id":"a","messages":[{"data":1}]}`,
		`{"id":"a","messages":[{"data":null,"text":"ON","base64":null},{"data":null,"text":""}]}`:                      `{"id":"a","messages":[{"text":"ON"},{"text":""}]}`,
		`{"id":"a","messages":[{"data":null,"text":null,"base64":"AA=="}]}`:                                            `{"id":"a","messages":[{"base64":"AA=="}]}`,
		`{"id":"a","messages":[{"data":null,"text":null,"base64":null}]}`:                                              `{"id":"a","messages":[{"text":"null"}]}`,
		`{"id":"a","error":{"code":"terminal","message":null,"retry_after":null},"state":null,` + noEffects + `}`:      `{"id":"a","error":{"code":"terminal"}}`,
		`{"id":"a","error":{"code":"busy"},"events":[],"commands":[],"messages":[],"cancel":[]}`:                       `{"id":"a","error":{"code":"busy"}}`,
		`{"id":"a","heartbeat":true,"error":null,"log":null,"state":null,` + noEffects + `}`:                           `{"id":"a","heartbeat":true}`,
		`{"id":null,"log":"x","heartbeat":null,"error":null,"state":null,` + noEffects + `}`:                           `{"log":"x"}`,
	} {
		want, err := DecodeReply([]byte(without))
		if err != nil {
			t.Fatalf("%s: %v", without, err)
		}
		if got, err := DecodeReply([]byte(with)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s\ngot  %+v, %v\nwant %+v", with, got, err, want)
		}
	}
}

func TestNullDoesNotHideAMistake(t *testing.T) {
	for in, want := range map[string]string{
		`{"id":null}`:                                         "id: missing",
		`{"id":"a","nxt":null}`:                               "nxt: unknown field",
		`{"id":"a","next":null,"next":"done"}`:                "next: duplicate field",
		`{"id":"a","next":"done","next":null}`:                "next: duplicate field",
		`{"id":"a","error":{"code":"busy"},"calls":[{}]}`:     "error: must be the only field besides id",
		`{"id":"a","error":{"code":"busy"},"pause":"x"}`:      "error: must be the only field besides id",
		`{"id":"a","cancel":[null]}`:                          "cancel[0]: want a string, not null",
		`{"id":"a","messages":[{"text":null}]}`:               "messages[0]: needs exactly one of data, text, base64",
		`{"id":"a","error":{"code":null}}`:                    `error.code: want retryable, terminal, busy, pause or broken, not ""`,
		`{"id":"a","error":{"code":"busy"},"cancel":["x"]}`:   "error: must be the only field besides id",
		`{"id":"a","error":{"code":"busy"},"next":"done"}`:    "error: must be the only field besides id",
		`{"id":"a","error":{"code":"busy"},"heartbeat":true}`: "heartbeat: must be true, with no other field except id",
	} {
		if _, err := DecodeReply([]byte(in)); err == nil || err.Error() != want {
			t.Errorf("%s: got error %v, want %s", in, err, want)
		}
	}
}
