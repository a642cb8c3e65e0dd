// This program is a Postrider agent that counts the inputs of each run.
// It reads one JSON request per line from stdin, and writes one JSON reply per line to stdout.
package main

import (
	"encoding/json"
	"log"
	"os"
)

type State struct {
	Count int `json:"count"`
}

type Request struct {
	ID    string `json:"id"`
	Run   string `json:"run"`
	State State  `json:"state"` // the zero value in the first step of a run
	Input struct {
		Type string          `json:"type"`
		Data json.RawMessage `json:"data"` // the sender's JSON
	} `json:"input"`
}

// A Reply may also have "commands" for timers and other agents, and "messages" for devices.
// If the agent drives a device, host it with --unattended, so that no failure stops it.
type Reply struct {
	ID     string  `json:"id"`
	State  State   `json:"state"`
	Events []Event `json:"events"`
}

type Event struct {
	Type string `json:"type"`
	Data any    `json:"data"`
}

// step computes one step. Keep everything in the state, because one process serves many runs.
func step(request Request) Reply {
	state := request.State
	state.Count++

	// Stderr goes to the node's log.
	log.Printf("run %s got an input of type %s", request.Run, request.Input.Type)

	// Postrider commits the state and the events together, and then publishes the events.
	return Reply{
		ID:     request.ID,
		State:  state,
		Events: []Event{{Type: "counted", Data: map[string]int{"count": state.Count}}},
	}
}

func main() {
	log.SetFlags(0) // the node adds the time

	// A Decoder has no limit on the length of a line, and os.Stdout needs no flushing.
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for in.More() {
		var request Request
		if err := in.Decode(&request); err != nil {
			log.Fatal(err)
		}
		if err := out.Encode(step(request)); err != nil {
			log.Fatal(err)
		}
	}
}
