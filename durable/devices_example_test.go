package durable_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"postrider/durable"
	"postrider/node"
)

// A relay is off unless a run holds it. This one is driven by a tool. A device on MQTT has Command and Report instead.
func ExampleDevices() {
	board := make(chan string, 3) // stands for the hardware
	setPin := durable.NewTool("set_pin", func(_ context.Context, c durable.DeviceCommand[int]) (struct{}, error) {
		board <- fmt.Sprintf("pin %s is %d", c.Device, c.Value)
		return struct{}{}, nil
	}).Idempotent()
	relays := durable.NewDevices("relay", []string{"17"}, durable.DeviceOptions[int]{Tool: setPin, Rest: new(0)})

	fan := durable.NewAgent("fan", durable.On("humidity", func(_ *struct{}, s *durable.Step, percent int) error {
		if percent > 70 {
			relays.Hold(s, "17", 1, 10*time.Minute) // it ends even if the sensor dies
		} else {
			relays.Release(s, "17")
		}
		return nil
	}))

	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)

	ctx := context.Background()
	n, err := durable.App{setPin, relays, fan}.Open(ctx, filepath.Join(dir, "edge.db"), node.Options{Name: "edge-1"})
	if err != nil {
		panic(err)
	}
	defer n.Close()
	go n.Run(ctx)

	fmt.Println("at the start,", <-board)
	for _, percent := range []string{"85", "50"} {
		if _, err := n.Send(ctx, node.Input{Agent: "fan", Run: "bath", Type: "humidity", Data: []byte(percent)}); err != nil {
			panic(err)
		}
		fmt.Printf("at %s%%, %s\n", percent, <-board)
	}
	// Output:
	// at the start, pin 17 is 0
	// at 85%, pin 17 is 1
	// at 50%, pin 17 is 0
}
