package main

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"postrider/durable"
)

const prompt = "You look after a line of pumps. Stop a pump only if it is hotter than 90 °C."

var (
	flags     = flag.NewFlagSet("assistant", flag.ContinueOnError)
	modelURL  = flags.String("model-url", "http://127.0.0.1:11434/v1", "`URL` of an OpenAI-compatible API; MODEL_KEY has its key")
	modelName = flags.String("model-name", "qwen3", "`NAME` of the model")

	client = &http.Client{Timeout: 2 * time.Minute}
)

// Message is a part of a conversation, in the format of the API.
type Message struct {
	Role       string     `json:"role"`
	Content    string     `json:"content"`
	ToolCalls  []ToolCall `json:"tool_calls,omitempty"`
	ToolCallID string     `json:"tool_call_id,omitempty"`
}

// ToolCall is a call that the model asks for.
type ToolCall struct {
	ID       string   `json:"id"`
	Type     string   `json:"type"`
	Function Function `json:"function"`
}

// Function has the tool and the arguments of a call.
type Function struct {
	Name      string `json:"name"`
	Arguments string `json:"arguments"` // JSON
}

// complete asks the model for its next message. A replay does not execute it, so the prompt and the model may change
// freely. The workflow retries every error but a final Failure.
func complete(ctx context.Context, messages []Message) (Message, error) {
	var tools []any
	for _, t := range offered {
		function := map[string]any{"name": t.Name, "description": t.Description, "parameters": t.Schema}
		tools = append(tools, map[string]any{"type": "function", "function": function})
	}
	messages = append([]Message{{Role: "system", Content: prompt}}, messages...)

	var response struct{ Choices []struct{ Message Message } }
	err := post(ctx, map[string]any{"model": *modelName, "messages": messages, "tools": tools}, &response)
	if err != nil {
		return Message{}, err
	}
	if len(response.Choices) == 0 {
		return Message{}, durable.Fail("the model has sent no message")
	}

	reply := response.Choices[0].Message
	if strings.TrimSpace(reply.Content) == "" && len(reply.ToolCalls) == 0 {
		return Message{}, durable.Fail("the model's message is empty")
	}
	return reply, nil
}

func post(ctx context.Context, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	url := strings.TrimSuffix(*modelURL, "/") + "/chat/completions"
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	if key := os.Getenv("MODEL_KEY"); key != "" {
		req.Header.Set("Authorization", "Bearer "+key)
	}

	resp, err := client.Do(req)
	if err != nil {
		return err // the text of a plain error stays on the node
	}
	defer resp.Body.Close()

	// A Failure's text is published, so it leaves out the response's body, which may quote the key.
	if status := resp.StatusCode; status != http.StatusOK {
		temporary := status == http.StatusRequestTimeout || status == http.StatusTooManyRequests || status >= 500
		return &durable.Failure{Text: fmt.Sprint("the model's server has answered with status ", status), Final: !temporary}
	}
	return json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(response)
}
