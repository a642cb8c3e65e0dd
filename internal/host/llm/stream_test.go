package llm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"

	"postrider/internal/test/llmtest"
)

func unlimited(int) error { return nil }

// parseBody interprets the response to a request for a stream.
func parseBody(r io.Reader) (*reply, *failure) {
	body, events, err := readBody(r, unlimited)
	if err != nil {
		return nil, &failure{text: err.Error()}
	}
	return parseResponse(nil, true, http.StatusOK, body, events, func(s string) string { return s })
}

func chunk(members string) string { return `{"choices":[{"delta":{` + members + `}}]}` }

func callDelta(members string) string { return chunk(`"tool_calls":[{` + members + `}]`) }

const finishChunk = `{"choices":[{"delta":{},"finish_reason":"stop"}],"usage":{"prompt_tokens":100,"completion_tokens":10}}`

// streamedMessages holds the chunks of a message, and the same message without streaming.
var streamedMessages = []struct {
	name   string
	chunks []string
	whole  string
}{
	{"repeated pieces", []string{chunk(`"role":"assistant","content":"ha"`), chunk(`"role":"assistant","content":"ha"`)},
		`"content":"haha"`},
	{"reasoning", []string{chunk(`"reasoning_content":"a","content":null`), chunk(`"reasoning_content":"a"`),
		chunk(`"reasoning_content":null,"content":"b"`)}, `"reasoning_content":"aa","content":"b"`},
	{"fields of the chunk", []string{chunk(`"reasoning":"a","channel":"analysis"`), chunk(`"content":"b","index":0`)},
		`"reasoning":"a","content":"b"`},
	{"parts", []string{chunk(`"content":[{"type":"thinking","thinking":[]},{"type":"text","text":"a"}]`), chunk(`"content":"b"`)},
		`"content":"ab"`},
	{"refusal", []string{chunk(`"refusal":"N"`), chunk(`"refusal":"o"`)}, `"refusal":"No"`},
	{"signed blocks", []string{
		chunk(`"reasoning_details":[{"type":"reasoning.text","text":"a","format":"f","index":0,"signature":""}]`),
		chunk(`"reasoning_details":[{"type":"reasoning.text","text":"a","format":"f","index":0}]`),
		chunk(`"reasoning_details":[{"type":"reasoning.text","signature":"s","format":"f","index":0}]`),
		chunk(`"reasoning_details":[{"type":"reasoning.text","text":"b","index":0}]`),
		chunk(`"reasoning_details":[{"type":"reasoning.text","text":"c","index":1}]`),
		chunk(`"reasoning_details":[{"type":"reasoning.encrypted","data":"x","index":1}]`),
		chunk(`"reasoning_details":[{"type":"reasoning.encrypted","data":"y","index":1}]`),
		chunk(`"reasoning_details":[]`)},
		`"reasoning_details":[{"type":"reasoning.text","text":"aa","format":"f","index":0,"signature":"s"},` +
			`{"type":"reasoning.text","text":"b","index":0},{"type":"reasoning.text","text":"c","index":1},` +
			`{"type":"reasoning.encrypted","data":"x","index":1},{"type":"reasoning.encrypted","data":"y","index":1}]`},
	{"interleaved calls", []string{callDelta(`"index":0,"id":"a","type":"function","function":{"name":"pay","arguments":"{"}`),
		callDelta(`"index":1,"id":"b","function":{"name":"pay","arguments":"{}"}`),
		callDelta(`"index":0,"id":"a","type":"function","function":{"name":"pay","arguments":"}"}`)},
		`"tool_calls":[{"id":"a","function":{"name":"pay","arguments":"{}"}},{"id":"b","function":{"name":"pay","arguments":"{}"}}]`},
	{"thought signature", []string{callDelta(`"id":"a","function":{"name":"pay","arguments":"{"},"extra_content":{"google":{"n":1.0}}`),
		callDelta(`"function":{"arguments":"}"},"extra_content":{"google":{"thought_signature":"c2ln"}}`),
		callDelta(`"extra_content":{"google":{"thought_signature":"c2ln"}}`)},
		`"tool_calls":[{"id":"a","function":{"name":"pay","arguments":"{}"},` +
			`"extra_content":{"google":{"n":1.0,"thought_signature":"c2ln"}}}]`},
	{"no index or ID", []string{callDelta(`"id":"","function":{"name":"pay","arguments":"{}"}`),
		callDelta(`"function":{"name":"pay","arguments":"{}"}`)},
		`"tool_calls":[{"function":{"name":"pay","arguments":"{}"}},{"function":{"name":"pay","arguments":"{}"}}]`},
	{"an ID for each piece", []string{callDelta(`"index":0,"id":"a","function":{"name":"pay"}`),
		callDelta(`"index":0,"id":"b","function":{"arguments":"{}"}`)},
		`"tool_calls":[{"id":"a","function":{"name":"pay","arguments":"{}"}}]`},
	{"function_call", []string{chunk(`"function_call":{"name":"pay","arguments":"{"}`), chunk(`"function_call":{"arguments":"}"}`)},
		`"function_call":{"name":"pay","arguments":"{}"}`},
}

func streamOf(chunks []string) string {
	return sse(strings.Join(chunks, "\r\n\r\ndata: "), finishChunk, "[DONE]").Body
}

func TestStreamedReplyEqualsThePlainOne(t *testing.T) {
	t.Parallel()
	framings := map[string]*strings.Replacer{
		"CRLF":           strings.NewReplacer(),
		"no empty lines": strings.NewReplacer("\r\n\r\n", "\n", "data: ", "data:"),
		"several lines":  strings.NewReplacer(`{"choices":`, "{\ndata: \"choices\":"),
		"other events":   strings.NewReplacer(": keep-alive", "\uFEFF\nretry: 1", "data: ", "event: ping\ndata: x\n\nid: 1\ndata: "),
		"no [DONE]":      strings.NewReplacer("\r\n\r\ndata: [DONE]\r\n\r\n", ""),
	}
	for _, tt := range streamedMessages {
		want, _ := parseBody(strings.NewReader(llmtest.Assistant("{"+tt.whole+"}", "stop").Body))
		for framing, r := range framings {
			got, f := parseBody(iotest.OneByteReader(strings.NewReader(r.Replace(streamOf(tt.chunks)))))
			if f != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%s, %s: %v\n got %s\nwant %s", tt.name, framing, f, describeReply(got), describeReply(want))
			}
		}
	}
}

func describeReply(r *reply) string {
	if r == nil {
		return "nothing"
	}
	return fmt.Sprintf("%q %s %+v", r.content, encode(r.extra), r.calls)
}

func TestCutOffStreamIsNoReply(t *testing.T) {
	t.Parallel()
	for _, tt := range streamedMessages {
		body := streamOf(tt.chunks)
		for n := range strings.Index(body, finishChunk) + len(finishChunk) {
			for _, end := range []string{"", "\n\ndata: [DONE]\n\n"} {
				if r, f := parseBody(strings.NewReader(body[:n] + end)); f == nil {
					t.Fatalf("%q is taken for %s", body[:n]+end, describeReply(r))
				}
			}
		}
	}

	call := callDelta(`"id":"a","function":{"name":"pay"}`)
	for name, r := range map[string]io.Reader{
		"reset after a finish reason": io.MultiReader(strings.NewReader(sse(call, finishChunk).Body),
			iotest.ErrReader(io.ErrUnexpectedEOF)),
		"a call after a finish reason": strings.NewReader(sse(call, finishChunk, call).Body),
		"a garbled event":              strings.NewReader(sse(call, `{"choi`, finishChunk, "[DONE]").Body),
	} {
		if _, f := parseBody(r); f == nil {
			t.Errorf("%s: the reply is taken for complete", name)
		}
	}
}

func TestErrorInAStreamIsReported(t *testing.T) {
	t.Parallel()
	for _, event := range []string{`data: {"error":{"message":"boom"}}`, `error: {"code":500,"message":"boom"}`, `{"error":"boom"}`,
		"event: error\ndata: {\"message\":\"boom\"}", "event: error\ndata: boom"} {
		_, f := parseBody(strings.NewReader(sse(chunk(`"content":"a"`)).Body + event + "\n\n" + sse(finishChunk, "[DONE]").Body))
		if !f.is(faulty) || !strings.Contains(f.text, "boom") {
			t.Errorf("%s: %v", event, f)
		}
	}
}

func TestSizeLimitIsOnTheReplyAndNotOnTheStream(t *testing.T) {
	t.Parallel()
	padding := strings.Repeat("x", 1<<20)
	padded := "data: " + `{"obfuscation":"` + padding + `","choices":[{"delta":{"content":"a"}}]}` + "\n\n"
	if r, f := parseBody(strings.NewReader(strings.Repeat(padded, 17) + "data: " + finishChunk)); f != nil || len(r.content) != 17 {
		t.Errorf("a short reply in a long stream: %v", f)
	}

	for _, piece := range []string{"data: " + chunk(`"content":"`+padding+`"`), "data: " + chunk(`"list":["`+padding+`"]`),
		"data: " + padding, padding} {
		if _, _, err := readBody(strings.NewReader(strings.Repeat(piece+"\n", 17)), unlimited); !errors.Is(err, errOversized) {
			t.Errorf("%.50s: %v", piece, err)
		}
	}
}

func TestLargeCompressedResponsesAreReadOneAtATime(t *testing.T) {
	t.Parallel()
	c := &client{expanding: make(chan struct{}, 1)}
	read := func(ctx context.Context, body string, compressed bool, want error) {
		t.Helper()
		resp := &http.Response{Body: io.NopCloser(strings.NewReader(body)), Uncompressed: compressed}
		if _, _, err := c.readResponse(ctx, resp); !errors.Is(err, want) {
			t.Errorf("%.50s: got %v, want %v", body, err, want)
		}
	}
	impatient, cancel := context.WithCancel(t.Context())
	cancel()

	text := strings.Repeat("x", largeResponse/8)
	for _, piece := range []string{text, text + "\n", "data: " + chunk(`"content":"`+text+`"`) + "\n\n"} {
		large := strings.Repeat(piece, 10)
		if read(t.Context(), large, true, nil); len(c.expanding) > 0 {
			t.Fatal("the slot was not released")
		}

		c.expanding <- struct{}{}
		read(impatient, large, true, context.Canceled)
		read(impatient, large, false, nil)
		read(impatient, piece, true, nil)
		read(impatient, strings.Repeat(": "+text+"\n", 10), true, nil) // a long stream that adds up to little
		<-c.expanding
	}
}

func TestReplyDoesNotWaitForTheConnectionToClose(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(w, sse(chunk(`"content":"ok"`), finishChunk, "[DONE]").Body)
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}))
	defer server.Close()

	c := &chat{t: t, agent: newAgent(t, server.URL, "", Options{})}
	c.expect(c.say("hi") + " answer: ok")
}

func TestStreamsUnlessTheFileOrTheServerObjects(t *testing.T) {
	t.Parallel()
	const option, streaming = `"stream_options"`, `"stream"`
	for _, tt := range []struct {
		settings, refused string
		refusal           llmtest.Reply
		stream, usage     bool
	}{
		{"", "nothing", llmtest.Reply{}, true, true},
		{"stream: false\noptions: {stream_options: {include_usage: true}}", "nothing", llmtest.Reply{}, false, false},
		{"", option, llmtest.Error(400, "Unknown parameter: 'stream_options'."), true, false},
		{"", option, llmtest.Reply{Status: 422, Body: `{"detail":[{"loc":["body","stream_options"]}]}`}, true, false},
		{"", option, llmtest.Error(400, "Bad request"), true, false},
		{"", streaming, llmtest.Error(422, "Bad request"), false, false},
		{"", streaming, llmtest.Error(400, "Your organization must be verified to stream this model."), false, false},
		{"", streaming, llmtest.Error(400, "Unsupported value: 'stream' does not support true with this model."), false, false},
		{"", streaming, llmtest.Error(400, "Tool calls do not currently support streaming"), false, false},
		{"", streaming, llmtest.Error(500, "Cannot use tools with stream"), false, false},
		{"", streaming, llmtest.Error(501, "Streaming is not implemented"), false, false},
	} {
		c := newChat(t, payTool+tt.settings, func(r llmtest.Request) llmtest.Reply {
			if strings.Contains(r.Body, tt.refused) {
				return tt.refusal
			}
			return llmtest.Text("ok")
		})
		c.expect(c.say("remember me") + " answer: ok")
		before := len(c.server.Requests())
		c.expect(c.say("next") + " answer: ok")

		r := c.lastRequest()
		if r.Stream != tt.stream || (r.StreamOptions != nil) != tt.usage || len(c.server.Requests()) != before+1 || len(r.Messages) != 4 {
			t.Errorf("%s%s: %d requests, the last: %s", tt.settings, tt.refusal.Body, len(c.server.Requests()), r.Body)
		}
		if got, _ := UsageOf(c.state); (tt.usage || !tt.stream) && got.InputTokens < 200 {
			t.Errorf("%s%s: the usage is %+v", tt.settings, tt.refusal.Body, got)
		}
	}
}

// The result does not depend on how the bytes arrive, and a read error never yields another reply than the whole body does.
func FuzzStream(f *testing.F) {
	for _, tt := range streamedMessages {
		f.Add([]byte(streamOf(tt.chunks)), uint16(200))
	}
	f.Add([]byte("event: error\ndata: a\ndata: b\n\nerror: {}\n{\"error\":1}"), uint16(9))
	f.Fuzz(func(t *testing.T, body []byte, cut uint16) {
		whole, _ := parseBody(bytes.NewReader(body))
		if r, _ := parseBody(iotest.OneByteReader(bytes.NewReader(body))); !reflect.DeepEqual(r, whole) {
			t.Errorf("byte by byte: %s, at once: %s", describeReply(r), describeReply(whole))
		}

		start := body[:min(int(cut), len(body))]
		r, _ := parseBody(io.MultiReader(bytes.NewReader(start), iotest.ErrReader(io.ErrUnexpectedEOF)))
		if r != nil && (!bytes.Contains(start, []byte("[DONE]")) || whole != nil && !reflect.DeepEqual(r, whole)) {
			t.Errorf("the first %d bytes give %s, and all give %s", len(start), describeReply(r), describeReply(whole))
		}
	})
}
