// Package device has the rules of devices: a device is at rest unless it is held, every hold ends, and a command is repeated
// until the device reports it. docs/reference/devices.md describes them.
//
// An [Agent] runs them for one declaration, in any language. The rules do no I/O and read no clock. They need the app only
// for the functions of a [Driver], and functions.go limits the time that those can take.
package device

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"time"

	"postrider/internal/record"
)

const (
	year        = 365 * 24 * time.Hour
	longestHold = 292 * year

	// longestOption is low enough that a multiple of it is still a time.Duration.
	longestOption = 10 * year

	timestampLayout = "2006-01-02T15:04:05.000000Z"
)

// Group is the declaration of devices that behave alike.
type Group struct {
	Driver
	Name    string
	Devices []string // sorted
	Rest    Value

	ByHand, Retry, Travel  time.Duration
	ReportOnChange, CutOff bool
	Tolerance              float64

	Notify   string   // the name of an agent
	Notified []string // the types of the notices that the agent Notify handles
	Log      *slog.Logger

	failures *failureLog // set by NewAgent
}

// RunOf returns the name of a device's run.
func (g *Group) RunOf(device string) string { return g.Name + "-" + device }

func (g *Group) has(device string) bool {
	_, found := slices.BinarySearch(g.Devices, device)
	return found
}

// Check returns the first mistake in the declaration.
func (g *Group) Check() error {
	for _, name := range g.Devices {
		if !g.isValidName(name) {
			return fmt.Errorf("the device name %q is empty or too long, or has braces or control characters", name)
		}
	}

	err := cmp.Or(g.Driver.check(g.Devices),
		checkDuration("ByHand", g.ByHand), checkDuration("Retry", g.Retry), checkDuration("Travel", g.Travel))
	if err != nil {
		return err
	}

	needsReports := g.Rest == nil || g.ByHand > 0 || g.ReportOnChange
	switch {
	case !(g.Tolerance >= 0 && g.Tolerance < math.Inf(1)):
		return fmt.Errorf("the Tolerance must be a number that is not negative, such as 0.5, not %v", g.Tolerance)
	case g.Report == "" && needsReports:
		return errors.New("without Report, a device needs Rest, and cannot have ByHand or ReportOnChange")
	}
	return nil
}

// CheckRest keeps an app from starting if it could switch a device on, but not off.
func (g *Group) CheckRest(ctx context.Context) error {
	if g.Rest == nil {
		return nil
	}

	for _, name := range g.Devices {
		if _, err := g.encode(ctx, name, g.Rest, 0); err != nil {
			return fmt.Errorf("cannot command %s to %s: %w", name, wordOf(g.Rest), err)
		}
	}
	return nil
}

func (g *Group) isValidName(device string) bool {
	if device == "" || len(g.RunOf(device)) > record.MaxOriginalName {
		return false
	}
	return !strings.ContainsAny(device, "{}") && record.CheckText(device) == nil
}

func checkDuration(option string, d time.Duration) error {
	if d != 0 && (d < 100*time.Millisecond || d > longestOption) {
		return fmt.Errorf("the option %s must be between 100ms and 10 years, not %v", option, d)
	}
	return nil
}

// CheckHolder returns an error unless a run of the tenant can hold the device.
func (g *Group) CheckHolder(tenant, device string) error {
	switch {
	case tenant != record.DefaultTenant:
		return fmt.Errorf("devices belong to the tenant default, so a run of %s cannot hold them", tenant)
	case !g.has(device):
		return fmt.Errorf("%s has no device %.80q; it has %.200s", g.Name, device, fmt.Sprintf("%q", g.Devices))
	}
	return nil
}

// HoldData returns the data of the input hold.
func (g *Group) HoldData(v any, now time.Time, d time.Duration, lock bool) (map[string]any, error) {
	value, err := ValueOf("the value", v)
	if err != nil {
		return nil, err
	}
	if d > longestHold {
		return nil, errors.New("every hold ends, so its duration must be at most 292 years")
	}

	d = max(d, 0)
	data := map[string]any{
		"value":    value,
		"duration": durationText(d.Round(time.Millisecond)),
		"until":    now.Add(d).UTC().Format(timestampLayout),
	}
	if lock {
		data["lock"] = true
	}
	return data, g.checkLock(value, lock)
}

// checkLock refuses a lock that could keep a pump running.
func (g *Group) checkLock(value Value, lock bool) error {
	if !lock || g.Rest == nil {
		return nil
	}
	if !same(value, g.Rest) {
		return fmt.Errorf("a lock on %s must be at its rest %s, not at %.80s", g.Name, wordOf(g.Rest), wordOf(value))
	}
	return nil
}
